//! Gives structs and lists one order: a null inside them is greater than any value.
//!
//! DataFusion has that order in a plain `order by`. But its `<` and `greatest` put such a null
//! first, `min` and `max` skip the field, and `nulls first` also moves the nulls inside. So all of
//! them compare a key of bytes instead.
//!
//! ```text
//! a < b    =>   order_key(a) < order_key(b)
//! max(a)   =>   from_order_key(max(order_key(a)))
//! ```

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, LargeBinaryArray, new_null_array};
use datafusion::arrow::compute::{SortOptions, cast};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    ColumnarValue, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, Projection,
    ScalarFunctionArgs, Signature, SortExpr, Volatility,
};

use crate::functions::adapters::Computation;
use crate::inspect::{BY_POSITION, columns};
use crate::trees::{RewritePlan, Rewritten, project};

/// Rewrites the orders of calls, before their frames get types.
pub(crate) fn in_calls(mut expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    let has_changed = match &mut expr {
        Expr::WindowFunction(call) => sort_by_keys(&mut call.params.order_by, schema),
        // The order of a distinct aggregate must stay equal to its argument.
        Expr::AggregateFunction(call)
            if BY_POSITION.contains(&call.func.name()) && !call.params.distinct =>
        {
            sort_by_keys(&mut call.params.order_by, schema)
        }
        _ => false,
    };
    Ok(Transformed::new_transformed(expr, has_changed))
}

/// Rewrites all else, after the operands have got one type.
pub(crate) fn in_operators(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let schema = &merge_schema(&plan.inputs());
        let compared = plan.rewrite_parts(|part| {
            comparison(part, schema).transform_data(|part| set_comparison(part, schema))
        })?;
        compared.transform_data(|plan| operator(plan, schema))
    })
}

fn comparison(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    use Operator::{Gt, GtEq, Lt, LtEq};
    let operands: Vec<&mut Expr> = match &mut expr {
        Expr::BinaryExpr(binary) if matches!(binary.op, Lt | LtEq | Gt | GtEq) => {
            vec![&mut binary.right, &mut binary.left]
        }
        Expr::Between(range) => vec![&mut range.low, &mut range.high, &mut range.expr],
        Expr::ScalarFunction(call) if matches!(call.name(), "greatest" | "least") => {
            call.args.iter_mut().collect()
        }
        // DataFusion would keep each distinct value as an array of its own, which is slow.
        Expr::AggregateFunction(call) if call.params.distinct && call.func.name() == "count" => {
            call.params.args.iter_mut().collect()
        }
        _ => Vec::new(),
    };
    let Some(data_type) = operands
        .first()
        .and_then(|first| nested_type(first, schema))
    else {
        return Transformed::no(expr);
    };
    for operand in operands {
        Conversion::ToKey.apply(operand);
    }
    if matches!(expr, Expr::ScalarFunction(_)) {
        Conversion::FromKey(data_type).apply(&mut expr);
    }
    Transformed::yes(expr)
}

/// Rewrites `x > any (subquery)` and the like.
fn set_comparison(mut expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    if let Expr::SetComparison(set) = &mut expr
        && !matches!(set.op, Operator::Eq | Operator::NotEq)
        && nested_type(&set.expr, schema).is_some()
    {
        let rows = &mut set.subquery.subquery;
        let mut keys = columns(rows);
        for key in keys.iter_mut().chain([&mut *set.expr]) {
            Conversion::ToKey.apply(key);
        }
        *rows = project(keys, rows.clone())?;
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}

fn operator(mut plan: LogicalPlan, schema: &DFSchema) -> Rewritten<LogicalPlan> {
    let has_changed = match &mut plan {
        LogicalPlan::Sort(sort) => sort_by_keys(&mut sort.expr, schema),
        // The first keys must stay those of `on`.
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct
            .sort_expr
            .as_mut()
            .and_then(|order| order.get_mut(distinct.on_expr.len()..))
            .is_some_and(|order| sort_by_keys(order, schema)),
        _ => return extremes(plan, schema),
    };
    Ok(Transformed::new_transformed(plan, has_changed))
}

/// Lets `min` and `max` find a key, and adds a projection that makes a value of it again.
fn extremes(mut plan: LogicalPlan, schema: &DFSchema) -> Rewritten<LogicalPlan> {
    let width = plan.schema().fields().len();
    let calls = match &mut plan {
        LogicalPlan::Aggregate(aggregate) => &mut aggregate.aggr_expr,
        LogicalPlan::Window(window) => &mut window.window_expr,
        _ => return Ok(Transformed::no(plan)),
    };
    let mut keys = Vec::new();
    for (position, call) in (width - calls.len()..).zip(calls) {
        let name = NamePreserver::new_for_projection().save(call);
        if let Some(argument) = extreme_argument(call)
            && let Some(data_type) = nested_type(argument, schema)
        {
            Conversion::ToKey.apply(argument);
            *call = name.restore(std::mem::take(call));
            keys.push((position, data_type));
        }
    }
    if keys.is_empty() {
        return Ok(Transformed::no(plan));
    }

    let mut columns = columns(&plan);
    for (position, data_type) in keys {
        let column = &mut columns[position];
        let (table, name) = column.qualified_name();
        Conversion::FromKey(data_type).apply(column);
        *column = std::mem::take(column).alias_qualified(table, name);
    }
    let values = Projection::try_new(columns, Arc::new(plan.recompute_schema()?))?;
    Ok(Transformed::yes(LogicalPlan::Projection(values)))
}

fn extreme_argument(call: &mut Expr) -> Option<&mut Expr> {
    let (name, arguments) = match call {
        Expr::Alias(alias) => return extreme_argument(&mut alias.expr),
        Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args),
        _ => return None,
    };
    arguments
        .first_mut()
        .filter(|_| matches!(name, "min" | "max"))
}

/// Returns true if some key was nested.
fn sort_by_keys(order: &mut [SortExpr], schema: &DFSchema) -> bool {
    let mut has_changed = false;
    for key in order {
        if nested_type(&key.expr, schema).is_some() {
            Conversion::ToKey.apply(&mut key.expr);
            has_changed = true;
        }
    }
    has_changed
}

fn nested_type(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    let data_type = expr.get_type(schema).ok()?;
    (data_type.is_nested() && converter(&data_type).is_ok()).then_some(data_type)
}

fn converter(data_type: &DataType) -> Result<RowConverter> {
    let field = SortField::new_with_options(data_type.clone(), SortOptions::default().nulls_last());
    Ok(RowConverter::new(vec![field])?)
}

/// A null value has a null key.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Conversion {
    ToKey,
    FromKey(DataType),
}

impl Conversion {
    fn apply(self, operand: &mut Expr) {
        let (name, result) = match &self {
            Self::ToKey => ("order_key", DataType::LargeBinary),
            Self::FromKey(data_type) => ("from_order_key", data_type.clone()),
        };
        let function = self.into_function(name, Signature::any(1, Volatility::Immutable), result);
        *operand = function.call(vec![std::mem::take(operand)]);
    }
}

impl Computation for Conversion {
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let given = call.args[0].to_array(call.number_rows)?;
        Ok(ColumnarValue::Array(match self {
            Self::ToKey => to_keys(&given)?,
            Self::FromKey(data_type) => from_keys(given.as_binary(), data_type)?,
        }))
    }
}

fn to_keys(values: &ArrayRef) -> Result<ArrayRef> {
    let rows = converter(values.data_type())?.convert_columns(&[normalize_floats(values)])?;
    let nulls = values.logical_nulls();
    let keys: LargeBinaryArray = (0..values.len())
        .map(|row| {
            let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
            is_valid.then(|| rows.row(row).data())
        })
        .collect();
    Ok(Arc::new(keys))
}

fn from_keys(keys: &LargeBinaryArray, data_type: &DataType) -> Result<ArrayRef> {
    let converter = converter(data_type)?;
    let null = converter.convert_columns(&[new_null_array(data_type, 1)])?;
    let parser = converter.parser();
    let rows = keys
        .iter()
        .map(|key| key.map_or(null.row(0), |key| parser.parse(key)));
    // A dictionary comes back as its values.
    Ok(cast(&converter.convert_rows(rows)?[0], data_type)?)
}
