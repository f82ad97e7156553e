//! Plans the operators and calls whose right meaning depends on the types of their operands.

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, TimeUnit};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions_nested::expr_fn::{array_element, array_length};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
    RawWindowExpr,
};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, GetFieldAccess, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility, cast,
};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use crate::dialect::coercion::{self, INTEGER_DIGITS};
use crate::dialect::growth::pins;
use crate::functions::markers::{WHOLE, mark};
use crate::functions::{ADDEND, PIN, intervals, patterns};

/// Holds every unsigned 64-bit integer.
const SIGNED: DataType = DataType::Decimal128(INTEGER_DIGITS, 0);
/// A decimal with so many places may have no digits to spare.
const PLACES_ENOUGH: i8 = 16;
const TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

#[derive(Debug)]
pub(crate) struct OperandTypes;

impl ExprPlanner for OperandTypes {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{And, Divide, Minus, Multiply, Or, Plus, StringConcat};
        if matches!(expr.op, And | Or) {
            return Ok(PlannerResult::Original(expr));
        }
        let is_whole = expr.op == BinaryOperator::DuckIntegerDivide;
        if is_whole {
            expr.op = Divide;
        }
        coercion::coerce_operands(&mut expr, schema)?;
        let (Ok(left_type), Ok(right_type)) =
            (expr.left.get_type(schema), expr.right.get_type(schema))
        else {
            return Ok(PlannerResult::Original(expr));
        };

        let RawBinaryExpr {
            op,
            mut left,
            mut right,
        } = expr;
        match (&op, left_type, right_type) {
            // Ranks and lengths have no sign, but their differences do.
            (Minus, first, second)
                if first.is_unsigned_integer() && second.is_unsigned_integer() =>
            {
                let difference = cast(left, SIGNED) - cast(right, SIGNED);
                return Ok(PlannerResult::Planned(cast(difference, DataType::Int64)));
            }
            (Multiply, interval, factor) if is_interval(&interval) && factor.is_numeric() => {
                return Ok(PlannerResult::Planned(intervals::times(
                    left, right, &factor,
                )));
            }
            (Multiply, factor, interval) if is_interval(&interval) && factor.is_numeric() => {
                return Ok(PlannerResult::Planned(intervals::times(
                    right, left, &factor,
                )));
            }
            (Divide, interval, divisor) if is_interval(&interval) && divisor.is_numeric() => {
                return Ok(PlannerResult::Planned(intervals::divided(left, right)));
            }
            (StringConcat, first, second) if first.is_primitive() && second.is_primitive() => {
                left = cast(left, DataType::Utf8);
            }
            // A date would drop the hours.
            (Plus | Minus, DataType::Date32, DataType::Interval(_))
                if may_have_hours(&right, schema)? =>
            {
                left = cast(left, TIMESTAMP)
            }
            (Plus, DataType::Interval(_), DataType::Date32) if may_have_hours(&left, schema)? => {
                right = cast(right, TIMESTAMP)
            }
            _ => {}
        }
        if is_whole {
            let quotient = coercion::coerce_quotient(left / right, schema);
            let whole = mark(WHOLE, Volatility::Immutable, vec![quotient]);
            return Ok(PlannerResult::Planned(whole));
        }
        Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }))
    }

    fn plan_scalar(
        &self,
        mut call: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        if let Some(marked) = call.args.pop_if(|_| call.func.name() == PIN) {
            return Ok(PlannerResult::Planned(pins::pin(marked, schema)));
        }
        call.args.iter_mut().try_for_each(pins::drop_long_names)?;
        if let Some(mut addend) = call.args.pop_if(|_| call.func.name() == ADDEND) {
            coercion::coerce_number(&mut addend, schema)?;
            return Ok(PlannerResult::Planned(match addend.get_type(schema) {
                Ok(DataType::Boolean) => cast(addend, DataType::Int64),
                Ok(_) | Err(_) => addend,
            }));
        }
        coercion::coerce_arguments(&mut call, schema)?;
        // The rewrite of the syntax tree has checked a literal.
        if let ("to_char", [_, pattern]) = (call.func.name(), call.args.as_mut_slice())
            && pattern.as_literal().is_none()
        {
            *pattern = patterns::checked(pattern.clone());
        }
        // DataFusion would count the characters of a list's text.
        if let ("character_length", [list]) = (call.func.name(), call.args.as_slice())
            && list
                .get_type(schema)
                .is_ok_and(|data_type| data_type.is_list())
        {
            return Ok(PlannerResult::Planned(cast(
                array_length(list.clone()),
                DataType::Int64,
            )));
        }
        Ok(PlannerResult::Original(call))
    }

    /// DataFusion makes `nth_value` of `list(x)[2]`, which ignores `distinct` and `ignore nulls`.
    fn plan_field_access(
        &self,
        access: RawFieldAccessExpr,
        _: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        if let Expr::AggregateFunction(call) = &access.expr
            && call.func.name() == "array_agg"
            && (call.params.distinct || call.params.null_treatment.is_some())
            && let GetFieldAccess::ListIndex { key } = &access.field_access
        {
            let item = array_element(access.expr.clone(), Expr::clone(key));
            return Ok(PlannerResult::Planned(item));
        }
        Ok(PlannerResult::Original(access))
    }

    fn plan_aggregate(
        &self,
        mut call: RawAggregateExpr,
    ) -> Result<PlannerResult<RawAggregateExpr>> {
        add_places(call.func.name(), &mut call.args);
        Ok(PlannerResult::Original(call))
    }

    fn plan_window(&self, mut call: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        add_places(call.func_def.name(), &mut call.args);
        Ok(PlannerResult::Original(call))
    }
}

/// The difference of two timestamps is a duration.
fn is_interval(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

fn may_have_hours(interval: &Expr, schema: &DFSchema) -> Result<bool> {
    interval.exists(|part| {
        Ok(match part {
            Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(own)), _) => own.nanoseconds != 0,
            Expr::Literal(ScalarValue::Utf8(Some(text)), _) => ["hour", "min", "sec", ":"]
                .iter()
                .any(|unit| text.to_lowercase().contains(unit)),
            Expr::ScalarFunction(call) => intervals::makes_fractions(&call.func),
            Expr::Column(_) => !part.get_type(schema)?.is_numeric(),
            _ => false,
        })
    })
}

/// A quantile lies between two values, so it has more places than they do.
fn add_places(aggregate: &str, arguments: &mut [Expr]) {
    let places = match aggregate {
        "median" => 1,
        "percentile_cont" => 4,
        _ => return,
    };
    if let Some(values) = arguments.first_mut() {
        let signature = Signature::any(1, Volatility::Immutable);
        *values = ScalarUDF::from(MorePlaces { places, signature }).call(vec![values.clone()]);
    }
}

/// Casts a decimal to more places, and leaves other types. It is a function, because the planner
/// of an aggregate does not know the types.
#[derive(Debug, PartialEq, Eq, Hash)]
struct MorePlaces {
    places: u8,
    signature: Signature,
}

impl ScalarUDFImpl for MorePlaces {
    fn name(&self) -> &str {
        "more_places"
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        Ok(arguments[0].schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(match given[0] {
            DataType::Decimal32(digits, places)
            | DataType::Decimal64(digits, places)
            | DataType::Decimal128(digits, places)
                if places < PLACES_ENOUGH =>
            {
                let places = places.saturating_add_unsigned(self.places);
                DataType::Decimal128((digits + self.places).min(DECIMAL128_MAX_PRECISION), places)
            }
            ref other => other.clone(),
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        call.args[0].cast_to(call.return_type(), None)
    }
}
