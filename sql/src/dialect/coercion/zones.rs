//! Keeps instants from being taken for local times.
//!
//! `now()` and `to_timestamp(seconds)` show the time in UTC, but have no zone. They get it when
//! they meet another zone.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, cast};

use crate::inspect::pinned;
use crate::lineage::{Origin, origin};

/// The zone that columns of text get, too.
pub(crate) const UTC: &str = "+00:00";

/// Returns true for each of the names that UTC has in files and queries.
pub(super) fn is_utc(zone: &str) -> bool {
    [UTC, "+00", "+0000", "UTC", "Etc/UTC", "GMT", "Z"]
        .iter()
        .any(|name| name.eq_ignore_ascii_case(zone))
}

/// Returns true for a timestamp with a zone other than UTC.
pub(super) fn is_local(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(_, Some(zone)) if !is_utc(zone))
}

/// Gives an instant without a zone its zone, and returns true.
pub(super) fn give_utc(time: &mut Expr, inputs: &[&LogicalPlan], data_type: &DataType) -> bool {
    if let DataType::Timestamp(unit, None) = data_type
        && is_instant(time, inputs)
    {
        *time = cast(
            std::mem::take(time),
            DataType::Timestamp(*unit, Some(UTC.into())),
        );
        return true;
    }
    false
}

fn is_instant(time: &Expr, inputs: &[&LogicalPlan]) -> bool {
    let any = |arguments: &[Expr]| {
        arguments
            .iter()
            .any(|argument| is_instant(argument, inputs))
    };
    match pinned(time).unwrap_or(time) {
        Expr::Alias(alias) => is_instant(&alias.expr, inputs),
        Expr::Column(column) => inputs.iter().any(|input| {
            let index = input.schema().maybe_index_of_column(column);
            index.is_some_and(|index| has_instants(input, index))
        }),
        Expr::ScalarSubquery(query) => has_instants(&query.subquery, 0),
        Expr::BinaryExpr(sum) => is_instant(&sum.left, inputs),
        Expr::AggregateFunction(call) => any(&call.params.args),
        Expr::WindowFunction(call) => any(&call.params.args),
        Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
            ("now" | "from_unixtime", _) => true,
            ("date_trunc" | "date_bin", arguments) => any(arguments),
            ("coalesce" | "nvl" | "nullif", [first, ..]) => is_instant(first, inputs),
            (name, [count]) if name.starts_with("to_timestamp") => count
                .get_type(&merge_schema(inputs))
                .is_ok_and(|own| own.is_numeric()),
            _ => false,
        },
        _ => false,
    }
}

fn has_instants(plan: &LogicalPlan, column: usize) -> bool {
    match origin(plan, column) {
        Some(Origin::Expression(time, input)) => is_instant(time, &[input]),
        Some(Origin::Columns(columns)) => columns
            .into_iter()
            .all(|(input, column)| has_instants(input, column)),
        Some(Origin::Scan(_) | Origin::Literals(_)) | None => false,
    }
}
