//! Finds the columns of a result whose times have no nanoseconds.
//!
//! SQL's `timestamp` counts nanoseconds, which Spark and others refuse in Parquet. All parts of a
//! result need one type, so the plan decides and not the values. In doubt the nanoseconds stay.

use std::cell::RefCell;
use std::collections::HashSet;

use chrono::Utc;
use datafusion::arrow::compute::kernels::cast_utils::{
    string_to_datetime, string_to_time_nanoseconds,
};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast};

use crate::inspect::pinned;
use crate::lineage::{Origin, origin};
use crate::types::contains;

/// The functions that never return nanoseconds.
const COARSE: &[&str] = &[
    "current_date",
    "date_trunc",
    "from_unixtime",
    "make_date",
    "now",
    "to_date",
    "to_timestamp_micros",
    "to_timestamp_millis",
    "to_timestamp_seconds",
];
/// The functions that only choose among their arguments, or convert them without a finer fraction.
const KEEPING: &[&str] = &[
    "any_value",
    "array_agg",
    "coalesce",
    "date_bin",
    "first_value",
    "greatest",
    "lag",
    "last_value",
    "lead",
    "least",
    "make_array",
    "max",
    "min",
    "mode",
    "nth_value",
    "nullif",
    "nvl",
    "quantile_disc",
    "to_local_time",
    "to_timestamp",
];

/// The columns that were looked at. A chain of `case` reaches each on exponentially many paths.
type Visited = RefCell<HashSet<(*const LogicalPlan, usize)>>;

/// What is known of the columns that an expression names.
#[derive(Clone, Copy)]
pub(crate) enum Input<'i> {
    Plan(&'i LogicalPlan, &'i Visited),
    /// Only their types.
    Columns(&'i DFSchema),
}

/// Returns true if the plan shows that the times in a column are whole microseconds.
pub(super) fn fits_microseconds(plan: &LogicalPlan, column: usize) -> bool {
    contains(
        plan.schema().field(column).data_type(),
        DataType::is_temporal,
    ) && column_fits(plan, column, &Visited::default())
}

fn column_fits(plan: &LogicalPlan, column: usize, visited: &Visited) -> bool {
    // The first column that does not fit ends the search.
    if !visited
        .borrow_mut()
        .insert((std::ptr::from_ref(plan), column))
    {
        return true;
    }
    match origin(plan, column) {
        Some(Origin::Scan(_)) => type_fits(plan.schema().field(column).data_type()),
        Some(Origin::Expression(expr, input)) => fits(expr, Input::Plan(input, visited)),
        Some(Origin::Literals(values)) => values
            .iter()
            .all(|value| fits(value, Input::Columns(&DFSchema::empty()))),
        Some(Origin::Columns(columns)) => columns
            .into_iter()
            .all(|(input, column)| column_fits(input, column, visited)),
        None => false,
    }
}

fn type_fits(data_type: &DataType) -> bool {
    match data_type {
        DataType::Date32 | DataType::Date64 | DataType::Time32(_) => true,
        DataType::Timestamp(unit, _) | DataType::Time64(unit) => *unit != TimeUnit::Nanosecond,
        _ => false,
    }
}

/// Returns true if an expression gives whole microseconds.
///
/// The plan's types are not coerced yet: a union or a `case` has the type of its first branch. So
/// only the types of tables, casts and literals are trusted.
pub(crate) fn fits(expr: &Expr, input: Input<'_>) -> bool {
    let schema = match input {
        Input::Plan(plan, _) => plan.schema().as_ref(),
        Input::Columns(schema) => schema,
    };
    let keeps = |name: &str, arguments: &[Expr]| {
        // `to_timestamp` takes an integer for seconds, and the others for a place.
        let takes_integers = ["to_timestamp", "lag", "lead", "nth_value"].contains(&name);
        let is_integer =
            |argument: &Expr| argument.get_type(schema).is_ok_and(|own| own.is_integer());
        KEEPING.contains(&name)
            && arguments
                .iter()
                .all(|argument| (takes_integers && is_integer(argument)) || fits(argument, input))
    };

    match pinned(expr).unwrap_or(expr) {
        Expr::Alias(alias) => fits(&alias.expr, input),
        Expr::Column(column) => {
            schema
                .maybe_index_of_column(column)
                .is_some_and(|index| match input {
                    Input::Plan(plan, visited) => column_fits(plan, index, visited),
                    Input::Columns(_) => type_fits(schema.field(index).data_type()),
                })
        }
        Expr::OuterReferenceColumn(field, _) => type_fits(field.data_type()),
        Expr::ScalarSubquery(query) => column_fits(&query.subquery, 0, &Visited::default()),
        Expr::Literal(value, _) => literal_fits(value),
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            type_fits(field.data_type()) || (field.data_type().is_temporal() && fits(expr, input))
        }
        Expr::BinaryExpr(sum) if matches!(sum.op, Operator::Plus | Operator::Minus) => {
            fits(&sum.left, input) && fits(&sum.right, input)
        }
        Expr::Case(case) => {
            let results = case.when_then_expr.iter().map(|(_, result)| result);
            results
                .chain(&case.else_expr)
                .all(|result| fits(result, input))
        }
        Expr::ScalarFunction(call) => {
            COARSE.contains(&call.name()) || keeps(call.name(), &call.args)
        }
        Expr::AggregateFunction(call) => keeps(call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => keeps(call.fun.name(), &call.params.args),
        _ => false,
    }
}

fn literal_fits(value: &ScalarValue) -> bool {
    let nanoseconds = match value {
        _ if value.is_null() || type_fits(&value.data_type()) => return true,
        ScalarValue::IntervalMonthDayNano(Some(interval)) => Some(interval.nanoseconds),
        ScalarValue::TimestampNanosecond(count, _) | ScalarValue::Time64Nanosecond(count) => *count,
        other => other.try_as_str().flatten().and_then(|text| {
            string_to_datetime(&Utc, text)
                .map(|time| i64::from(time.timestamp_subsec_nanos()))
                .or_else(|_| string_to_time_nanoseconds(text))
                .ok()
        }),
    };
    nanoseconds.is_some_and(|nanoseconds| nanoseconds % 1_000 == 0)
}
