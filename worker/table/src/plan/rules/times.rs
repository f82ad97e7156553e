//! Gives `timestamptz` a zone, and compares times in microseconds where that loses nothing.
//!
//! DataFusion would use nanoseconds, which end in the year 2262, while tables mark an open end with
//! the year 9999.
//!
//! ```text
//! valid_to = '9999-12-31'   =>   valid_to = '9999-12-31'::timestamp(6)
//! valid_to > now()          =>   valid_to > now()::timestamp(6)
//! ```

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, cast};
use datafusion::sql::sqlparser::ast::{DataType as SqlType, TimezoneInfo};

use super::floats::UNITING;
use crate::sink::precision::{Input, fits};

/// The zone that columns of text get, too.
const UTC: &str = "+00:00";

/// Plans `timestamptz`. DataFusion's own setting for that would also change `now()` and others.
#[derive(Debug)]
pub(crate) struct ZonedTimestamps;

impl TypePlanner for ZonedTimestamps {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        let SqlType::Timestamp(places, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) = sql_type
        else {
            return Ok(None);
        };
        let unit = match places {
            Some(0) => TimeUnit::Second,
            Some(3) => TimeUnit::Millisecond,
            Some(6) => TimeUnit::Microsecond,
            Some(9) | None => TimeUnit::Nanosecond,
            Some(_) => return Ok(None),
        };
        let zoned = DataType::Timestamp(unit, Some(UTC.into()));
        Ok(Some(Arc::new(Field::new("", zoned, true))))
    }
}

/// Casts the operands beside a timestamp to microseconds. It runs before types are coerced.
#[derive(Debug)]
pub(crate) struct MicrosecondsWin;

impl FunctionRewrite for MicrosecondsWin {
    fn name(&self) -> &str {
        "microseconds_win"
    }

    fn rewrite(
        &self,
        mut expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let mut is_changed = unite(united_operands(&mut expr), schema);
        if let Expr::Case(case) = &mut expr
            && let Some(tested) = &mut case.expr
        {
            let choices = case.when_then_expr.iter_mut().map(|(choice, _)| choice);
            is_changed |= unite(choices.chain([tested]).map(AsMut::as_mut).collect(), schema);
        }
        Ok(Transformed::new_transformed(expr, is_changed))
    }
}

/// Gives the text in `coalesce(valid_to, '9999-12-31')` the type beside it. DataFusion would refuse
/// that call before any rewrite runs.
pub(super) fn type_default_texts(arguments: &mut [Expr], schema: &DFSchema) {
    let is_time = |own: &DataType| matches!(own, DataType::Date32 | DataType::Timestamp(..));
    let time = arguments
        .iter()
        .filter_map(|argument| argument.get_type(schema).ok())
        .filter(is_time)
        .min_by_key(|own| *own == DataType::Date32);
    for argument in arguments {
        if let (Some(time), Expr::Literal(value, _)) = (&time, &*argument)
            && value.data_type().is_string()
        {
            *argument = cast(argument.clone(), time.clone());
        }
    }
}

/// Casts the operands to microseconds, and returns true, if one is a timestamp and all fit.
fn unite(operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    if !operands
        .iter()
        .all(|operand| fits(operand, Input::Columns(schema)))
    {
        return false;
    }
    let types: Vec<DataType> = operands
        .iter()
        .map(|operand| operand.get_type(schema).unwrap_or(DataType::Null))
        .collect();
    let Some(DataType::Timestamp(_, zone)) = types
        .iter()
        .find(|own| matches!(own, DataType::Timestamp(..)))
    else {
        return false;
    };

    for (operand, own) in operands.into_iter().zip(&types) {
        let zone = match own {
            DataType::Timestamp(TimeUnit::Nanosecond, own) => own,
            DataType::Date32 if matches!(zone.as_deref(), None | Some("UTC" | UTC)) => zone,
            text if text.is_string() => zone,
            _ => continue,
        };
        let value = match std::mem::take(operand) {
            // The query's own cast to nanoseconds could overflow.
            Expr::Cast(inner) if matches!(own, DataType::Timestamp(..)) => *inner.expr,
            other => other,
        };
        *operand = cast(
            value,
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone()),
        );
    }
    true
}

/// Returns the operands of an expression that get one type.
fn united_operands(expr: &mut Expr) -> Vec<&mut Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryExpr(binary)
            if matches!(
                binary.op,
                Eq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom | Lt | LtEq | NotEq
            ) =>
        {
            vec![&mut binary.left, &mut binary.right]
        }
        Expr::Between(between) => vec![&mut between.expr, &mut between.low, &mut between.high],
        Expr::InList(test) => std::iter::once(&mut *test.expr)
            .chain(&mut test.list)
            .collect(),
        Expr::Case(case) => {
            let results = case.when_then_expr.iter_mut().map(|(_, result)| result);
            results
                .chain(&mut case.else_expr)
                .map(AsMut::as_mut)
                .collect()
        }
        Expr::ScalarFunction(call) if UNITING.contains(&call.name()) => {
            call.args.iter_mut().collect()
        }
        _ => Vec::new(),
    }
}
