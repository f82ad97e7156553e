//! Adds whole days to a date as integers, in the condition of a join.
//!
//! Arrow goes through the calendar for each value, and a condition is computed for each pair of
//! rows. Other sums stay, because DataFusion derives orders and ranges from them.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{AsArray, Date32Array};
use datafusion::arrow::compute::kernels::numeric::add;
use datafusion::arrow::datatypes::{DataType, Date32Type};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ScalarUDF, lit,
};

use crate::functions::intervals::NANOSECONDS_PER_DAY;
use crate::functions::scalar;
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// The sum of two such numbers of days is within Arrow's calendar.
const SAFE_DAYS_MAX: u32 = 40_000_000;

static PLUS_DAYS: LazyLock<ScalarUDF> = LazyLock::new(|| {
    let operands = vec![DataType::Date32, DataType::Int32];
    scalar("plus_days", operands, DataType::Date32, plus_days)
});

pub(crate) fn replace_in_joins(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        if let LogicalPlan::Join(join) = &mut plan
            && let Some(condition) = join.filter.take()
        {
            let sides = [join.left.schema(), join.right.schema()];
            let condition = condition.rewrite_up(|expr| {
                let call = sides.iter().find_map(|side| as_call(&expr, side));
                Ok(call.map_or(Transformed::no(expr), Transformed::yes))
            })?;
            join.filter = Some(condition.data);
            return Ok(Transformed::new_transformed(plan, condition.transformed));
        }
        Ok(Transformed::no(plan))
    })
}

/// Returns the call for an expression that shifts a date of this side by constant days.
fn as_call(expr: &Expr, side: &DFSchema) -> Option<Expr> {
    let Expr::BinaryExpr(sum) = expr else {
        return None;
    };
    let mut days = whole_days(sum.right.as_literal()?)?;
    if sum.op == Operator::Minus {
        days = days.checked_neg()?;
    } else if sum.op != Operator::Plus {
        return None;
    }
    let is_date = sum.left.get_type(side).ok()? == DataType::Date32;
    is_date.then(|| PLUS_DAYS.call(vec![sum.left.as_ref().clone(), lit(days)]))
}

fn whole_days(value: &ScalarValue) -> Option<i32> {
    let ScalarValue::IntervalMonthDayNano(Some(interval)) = value else {
        return None;
    };
    if interval.months != 0 || interval.nanoseconds % NANOSECONDS_PER_DAY != 0 {
        return None;
    }
    let days = i64::from(interval.days) + interval.nanoseconds / NANOSECONDS_PER_DAY;
    days.try_into().ok()
}

fn plus_days(operands: &[ColumnarValue]) -> Result<ColumnarValue> {
    let [dates, ColumnarValue::Scalar(ScalarValue::Int32(Some(days)))] = operands else {
        return internal_err!("plus_days needs a constant number of days");
    };
    let arrays = ColumnarValue::values_to_arrays(std::slice::from_ref(dates))?;
    let dates = arrays[0].as_primitive::<Date32Type>();

    let is_safe = |days: &i32| days.unsigned_abs() <= SAFE_DAYS_MAX;
    if is_safe(days) && dates.values().iter().all(is_safe) {
        let shifted: Date32Array = dates.unary(|date| date + days);
        return Ok(ColumnarValue::Array(Arc::new(shifted)));
    }
    let interval = ScalarValue::new_interval_mdn(0, *days, 0).to_scalar()?;
    Ok(ColumnarValue::Array(add(dates, &interval)?))
}
