//! Puts watches into the expressions of a plan. It runs last, when all types are final.
//!
//! ```text
//! a / b, cast(x as int), whole(c / d)   =>   divide(a, b), cast(watch(x) as int), c / d
//! ```

use std::sync::Arc;

use datafusion::arrow::compute::DatePart;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{
    AggregateUDF, BinaryExpr, ColumnarValue, Expr, ExprSchemable, Operator, ReturnFieldArgs,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, WindowFunctionDefinition,
};
use datafusion::optimizer::analyzer::function_rewrite::ApplyFunctionRewrites;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::datum::apply;

use super::average::WatchedAverage;
use super::kinds::Difference;
use super::suspects::Suspects;
use super::values;
use crate::functions::adapters::Accumulators;
use crate::functions::intervals::GUESSED_DAYS;
use crate::functions::markers::WHOLE;
use crate::functions::self_sorting::sorts_itself;
use crate::inspect::date_part;

pub(super) const WATCH: &str = "watch";
const DIVIDE: &str = "divide";
/// The type of a cast to `decimal` that names no places.
const BARE_DECIMAL: DataType = DataType::Decimal128(38, 10);

pub(crate) fn watching_rule(suspects: Suspects) -> ApplyFunctionRewrites {
    ApplyFunctionRewrites::new(vec![Arc::new(suspects)])
}

/// Returns true for the call of a watch. It has the name of the expression that it watches.
pub(crate) fn is_watch(expr: &Expr) -> bool {
    Watch::from_expr(expr).is_some()
}

/// Returns true if a physical expression calls a watch, at any depth.
pub(crate) fn has_watch(expr: &Arc<dyn PhysicalExpr>) -> bool {
    ScalarFunctionExpr::try_downcast_func::<Watch>(expr.as_ref()).is_some()
        || expr.children().into_iter().any(has_watch)
}

/// Returns the operand of a watch that passes its value on, or else the expression itself.
pub(crate) fn unwatched(expr: &Arc<dyn PhysicalExpr>) -> &Arc<dyn PhysicalExpr> {
    let watch = ScalarFunctionExpr::try_downcast_func::<Watch>(expr.as_ref());
    match watch.map(ScalarFunctionExpr::args) {
        Some([operand]) => unwatched(operand),
        _ => expr,
    }
}

impl FunctionRewrite for Suspects {
    fn name(&self) -> &str {
        "watch_differences"
    }

    fn rewrite(
        &self,
        mut expr: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        Watcher {
            suspects: self,
            schema,
        }
        .expression(&mut expr);
        Ok(Transformed::yes(expr))
    }
}

struct Watcher<'w> {
    suspects: &'w Suspects,
    schema: &'w DFSchema,
}

impl Watcher<'_> {
    fn expression(&self, expr: &mut Expr) {
        match expr {
            Expr::BinaryExpr(binary) => match binary.op {
                Operator::Divide => self.division(expr),
                Operator::RegexMatch
                | Operator::RegexIMatch
                | Operator::RegexNotMatch
                | Operator::RegexNotIMatch => {
                    self.pattern(&mut binary.left, &binary.right);
                }
                _ => {}
            },
            Expr::Cast(cast)
                if *cast.field.data_type() == BARE_DECIMAL
                    && !self.type_of(&cast.expr).is_integer() =>
            {
                self.watch(expr, Difference::DecimalPlaces);
            }
            Expr::Cast(cast) => self.cast(&mut cast.expr, cast.field.data_type()),
            Expr::TryCast(cast) => {
                self.cast(&mut cast.expr, cast.field.data_type());
                if cast.field.data_type().is_integer() && self.type_of(&cast.expr).is_string() {
                    self.watch(&mut cast.expr, Difference::TextCast);
                }
            }
            Expr::ScalarFunction(call) if call.name() == WHOLE => {
                *expr = call.args.swap_remove(0);
                if self.type_of(expr).is_integer() {
                    unwatch_division(expr);
                }
            }
            Expr::ScalarFunction(call) => self.call(call),
            Expr::AggregateFunction(call) => self.aggregate(call),
            Expr::WindowFunction(call) => {
                if let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun {
                    self.average(function, &call.params.args);
                }
            }
            _ => {}
        }
    }

    fn division(&self, division: &mut Expr) {
        let result = self.type_of(division);
        let difference = if result.is_integer() {
            Difference::IntegerDivision
        } else if result.is_decimal() {
            Difference::DecimalDivision
        } else {
            return;
        };
        if self.suspects.contains(difference)
            && let Expr::BinaryExpr(BinaryExpr { left, right, .. }) = division
        {
            let operands = [left, right].map(|operand| std::mem::take(&mut **operand));
            *division = Watch::call(difference, operands.into(), result);
        }
    }

    fn cast(&self, operand: &mut Expr, target: &DataType) {
        let given = self.type_of(operand);
        if target.is_integer() && (given.is_floating() || values::places(&given) > Some(0)) {
            self.watch(operand, Difference::IntegerCast);
        }
        if given.is_string() && matches!(target, DataType::Timestamp(_, None)) {
            self.watch(operand, Difference::AppliedOffset);
        }
        if target.is_string() && matches!(given, DataType::Timestamp(..) | DataType::Duration(_)) {
            self.watch(operand, Difference::TimeAsText);
        }
    }

    fn call(&self, call: &mut ScalarFunction) {
        match (call.func.name(), call.args.as_mut_slice()) {
            ("array_sort", [list] | [list, _]) => self.watch(list, Difference::ListNullsFirst),
            ("substr", [_, start, ..]) if integer(start).is_none_or(|start| start < 0) => {
                self.watch(start, Difference::NegativeStart);
            }
            ("date_part", [unit, time])
                if date_part(unit) == Some(DatePart::Hour)
                    && matches!(self.type_of(time), DataType::Duration(_)) =>
            {
                self.watch(time, Difference::AllHours);
            }
            (GUESSED_DAYS, [interval]) => self.watch(interval, Difference::GuessedDays),
            ("timezone", [zone, time])
                if text(zone) != "utc"
                    && matches!(self.type_of(time), DataType::Timestamp(_, None)) =>
            {
                self.watch(time, Difference::ZoneClock);
            }
            // Rounding looks only at the next digit.
            ("round" | "trunc", [number, places @ ..]) => {
                if let Some(wanted) = places.first().map_or(Some(0), integer)
                    && let Some(kept) = values::places(&self.type_of(number))
                    && wanted < i64::from(kept)
                {
                    unwatch_division(number);
                }
            }
            (name, [searched, pattern, ..]) if name.starts_with("regexp_") => {
                self.pattern(searched, pattern);
            }
            _ => {}
        }
    }

    fn pattern(&self, searched: &mut Expr, pattern: &Expr) {
        if pattern.to_string().to_lowercase().contains(r"\w") {
            self.watch(searched, Difference::WordClass);
        }
    }

    fn aggregate(&self, AggregateFunction { func, params }: &mut AggregateFunction) {
        self.average(func, &params.args);

        // Other aggregates share a sort, which is watched itself, and whose keys must stay alike.
        let needs_no_sort =
            matches!(func.name(), "first_value" | "last_value") || sorts_itself(func);
        if needs_no_sort && !params.distinct && params.filter.is_none() {
            for key in &mut params.order_by {
                if !key.asc && key.nulls_first {
                    self.watch(&mut key.expr, Difference::NullsFirst);
                }
            }
        }
    }

    fn average(&self, function: &mut Arc<AggregateUDF>, arguments: &[Expr]) {
        if let ("avg", [argument]) = (function.name(), arguments)
            && self.suspects.contains(Difference::DecimalAverage)
            && self.type_of(argument).is_decimal()
        {
            *function = WatchedAverage.wrap(function);
        }
    }

    fn watch(&self, operand: &mut Expr, difference: Difference) {
        if self.suspects.contains(difference)
            && let Ok(result) = operand.get_type(self.schema)
        {
            *operand = Watch::call(difference, vec![std::mem::take(operand)], result);
        }
    }

    fn type_of(&self, expr: &Expr) -> DataType {
        expr.get_type(self.schema).unwrap_or(DataType::Null)
    }
}

fn unwatch_division(expr: &mut Expr) {
    if let Expr::ScalarFunction(call) = expr
        && let (DIVIDE, [left, right]) = (call.func.name(), call.args.as_mut_slice())
    {
        *expr = std::mem::take(left) / std::mem::take(right);
    }
}

fn integer(expr: &Expr) -> Option<i64> {
    match expr {
        Expr::Cast(cast) => integer(&cast.expr),
        Expr::Literal(ScalarValue::Int32(number), _) => number.map(i64::from),
        Expr::Literal(ScalarValue::Int64(number), _) => *number,
        _ => None,
    }
}

/// Returns a literal text in lower case, or else an empty one.
fn text(expr: &Expr) -> String {
    let text = expr.as_literal().and_then(ScalarValue::try_as_str);
    text.flatten().unwrap_or_default().to_lowercase()
}

/// Passes on its one operand, or the quotient of its two, and looks for a difference in them.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Watch {
    name: &'static str,
    pub(super) difference: Difference,
    pub(super) result: DataType,
    signature: Signature,
}

impl Watch {
    pub(super) fn call(difference: Difference, operands: Vec<Expr>, result: DataType) -> Expr {
        let watch = Self {
            name: if operands.len() == 1 { WATCH } else { DIVIDE },
            difference,
            result,
            signature: Signature::any(operands.len(), Volatility::Immutable),
        };
        ScalarUDF::from(watch).call(operands)
    }

    /// Returns the watch and its operands, if the expression is a call of one.
    pub(super) fn from_expr(expr: &Expr) -> Option<(&Self, &[Expr])> {
        let Expr::ScalarFunction(call) = expr else {
            return None;
        };
        Some((call.func.inner().downcast_ref()?, &call.args))
    }

    fn is_met(&self, operands: &[ColumnarValue], result: &ColumnarValue) -> Result<bool> {
        let operands = ColumnarValue::values_to_arrays(operands)?;
        if let [left, right] = &operands[..] {
            values::is_quotient_cut([left, right, &result.to_array(left.len())?])
        } else {
            values::is_met(self.difference, &operands[0])
        }
    }
}

impl ScalarUDFImpl for Watch {
    fn name(&self) -> &str {
        self.name
    }

    /// The keys of grouping sets have no aliases, so they must keep their names.
    fn schema_name(&self, operands: &[Expr]) -> Result<String> {
        Ok(match operands {
            [left, right] => (left.clone() / right.clone()).schema_name().to_string(),
            _ => operands[0].schema_name().to_string(),
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        if let [operand] = call.arg_fields {
            return Ok(operand.clone());
        }
        let is_nullable = call.arg_fields.iter().any(|operand| operand.is_nullable());
        Ok(Field::new(self.name, self.result.clone(), is_nullable).into())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result = match &call.args[..] {
            [left, right] => apply(left, right, numeric::div)?,
            operands => operands[0].clone(),
        };
        // A watch must never fail a query.
        self.difference
            .note_if(|| self.is_met(&call.args, &result).unwrap_or(false));
        Ok(result)
    }
}
