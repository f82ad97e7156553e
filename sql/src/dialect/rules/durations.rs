//! Corrects what DataFusion makes of the distance between two dates or times.
//!
//! ```text
//! day - other_day         =>   days since 1970 - days since 1970
//! minute(stop - start)    =>   minute((stop - start) % 1 hour)
//! ```
//!
//! The days between dates are an integer, but DataFusion's estimates take them for a duration and
//! fail. Arrow counts all minutes of a duration, and not those beyond whole hours. It does the same
//! for hours, which is a released difference.

use datafusion::arrow::compute::DatePart;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, cast, lit};

use crate::inspect::date_part;
use crate::trees::Rewritten;

pub(crate) fn correct(mut expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    if counts_days(&expr, schema)
        && let Expr::BinaryExpr(binary) = expr
    {
        return Ok(Transformed::yes(days(*binary.left) - days(*binary.right)));
    }
    if let Expr::ScalarFunction(call) = &mut expr
        && let ("date_part", [part, duration]) = (call.func.name(), call.args.as_mut_slice())
        && let Some(seconds) = date_part(part).and_then(period_seconds)
        && let Ok(DataType::Duration(unit)) = duration.get_type(schema)
    {
        let ticks = cast(std::mem::take(duration), DataType::Int64);
        let rest = ticks % lit(seconds * ticks_per_second(unit));
        *duration = cast(rest, DataType::Duration(unit));
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}

fn counts_days(expr: &Expr, schema: &DFSchema) -> bool {
    let is_date = |side: &Expr| {
        matches!(
            side.get_type(schema),
            Ok(DataType::Date32 | DataType::Date64)
        )
    };
    matches!(expr, Expr::BinaryExpr(binary)
        if binary.op == Operator::Minus && (is_date(&binary.right) || is_date(&binary.left)))
        && matches!(expr.get_type(schema), Ok(DataType::Int64))
}

fn days(date: Expr) -> Expr {
    cast(cast(date, DataType::Date32), DataType::Int64)
}

/// Returns after how many seconds a part begins at 0 again. Milliseconds include the seconds.
fn period_seconds(part: DatePart) -> Option<i64> {
    match part {
        DatePart::Minute => Some(3_600),
        DatePart::Second | DatePart::Millisecond | DatePart::Microsecond | DatePart::Nanosecond => {
            Some(60)
        }
        _ => None,
    }
}

fn ticks_per_second(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => 1,
        TimeUnit::Millisecond => 1_000,
        TimeUnit::Microsecond => 1_000_000,
        TimeUnit::Nanosecond => 1_000_000_000,
    }
}
