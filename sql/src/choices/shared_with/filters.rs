//! Foresees how far the optimizer will move filters. A wrong guess costs only time, but [`tested`]
//! must miss no column: a shared table could then fail for rows that its readers drop.

use std::collections::BTreeSet;

use datafusion::common::Column;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::choices::expressions::computes_failing_column;
use crate::inspect::is_subquery;

/// The positions of a plan's columns that a condition above it compares with constants.
pub(super) type FilteredColumns = BTreeSet<usize>;

/// Returns the column of a condition that depends on nothing else.
pub(super) fn only_column(condition: &Expr) -> Option<&Column> {
    let reads_more = condition.exists(|part| {
        let is_outer = matches!(part, Expr::OuterReferenceColumn(..));
        Ok(is_outer || part.is_volatile_node() || is_subquery(part))
    });
    let columns = condition.column_refs();
    if columns.len() > 1 || reads_more.unwrap_or(true) {
        return None;
    }
    columns.into_iter().next()
}

/// Returns the columns of an input that the operator itself filters.
pub(super) fn own(plan: &LogicalPlan, input: &LogicalPlan) -> FilteredColumns {
    let condition = match plan {
        LogicalPlan::Filter(filter) => Some(&filter.predicate),
        LogicalPlan::Join(join) => join.filter.as_ref(),
        _ => None,
    };
    let columns = condition
        .into_iter()
        .flat_map(split_conjunction)
        .filter(|part| !matches!(part, Expr::IsNotNull(_)))
        .filter_map(only_column);
    positions(columns, input)
}

/// Returns the columns of an input that a filter or a join names in any way.
pub(super) fn tested(plan: &LogicalPlan, input: &LogicalPlan) -> FilteredColumns {
    if !matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_)) {
        return FilteredColumns::new();
    }
    positions(plan.expressions().iter().flat_map(Expr::column_refs), input)
}

/// Returns the column of a subquery, if the operator looks up only filtered rows in it, as in
/// `where day = 1 and id in (subquery)`. The keys of those rows may filter the subquery's scans.
pub(super) fn looked_up(plan: &LogicalPlan, subquery: &LogicalPlan) -> FilteredColumns {
    let (LogicalPlan::Filter(filter), LogicalPlan::Subquery(subquery)) = (plan, subquery) else {
        return FilteredColumns::new();
    };
    let is_looked_up = split_conjunction(&filter.predicate)
        .into_iter()
        .any(|part| match part {
            Expr::InSubquery(test) => !test.negated && test.subquery == *subquery,
            _ => false,
        });
    if is_looked_up && !own(plan, &filter.input).is_empty() {
        FilteredColumns::from([0])
    } else {
        FilteredColumns::new()
    }
}

/// Returns the columns of an input to which the operator passes the filters of its output.
pub(super) fn passed_on(
    plan: &LogicalPlan,
    filtered: &FilteredColumns,
    input: &LogicalPlan,
) -> FilteredColumns {
    let computed = match plan {
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => return filtered.clone(),
        LogicalPlan::Limit(_) => return FilteredColumns::new(),
        LogicalPlan::Projection(projection) => &projection.expr,
        LogicalPlan::Aggregate(aggregate) => &aggregate.group_expr,
        _ => {
            let columns: Vec<Column> = filtered
                .iter()
                .filter_map(|position| plan.schema().iter().nth(*position))
                .map(Column::from)
                .filter(|column| passes_windows(plan, column))
                .collect();
            return positions(columns.iter(), input);
        }
    };
    let columns = filtered
        .iter()
        .filter_map(|position| computed.get(*position))
        .flat_map(Expr::column_refs);
    positions(columns, input)
}

/// Returns true if a filter of these columns would drop rows of some table.
pub(super) fn reach_scan(plan: &LogicalPlan, filtered: &FilteredColumns) -> bool {
    if filtered.is_empty() {
        return false;
    }
    let inputs = plan.inputs();
    inputs.is_empty()
        || inputs
            .iter()
            .any(|input| reach_scan(input, &passed_on(plan, filtered, input)))
}

/// Returns true if a filter of these columns would run before some column that may fail.
pub(super) fn reach_failing_column(plan: &LogicalPlan, filtered: &FilteredColumns) -> bool {
    plan.inputs().into_iter().any(|input| {
        let below = passed_on(plan, filtered, input);
        !below.is_empty() && (computes_failing_column(plan) || reach_failing_column(input, &below))
    })
}

fn passes_windows(plan: &LogicalPlan, column: &Column) -> bool {
    let LogicalPlan::Window(window) = plan else {
        return true;
    };
    let key = Expr::Column(column.clone());
    window.window_expr.iter().all(|call| match call {
        Expr::WindowFunction(call) => call.params.partition_by.contains(&key),
        _ => false,
    })
}

fn positions<'c>(columns: impl Iterator<Item = &'c Column>, plan: &LogicalPlan) -> FilteredColumns {
    columns
        .filter_map(|column| plan.schema().maybe_index_of_column(column))
        .collect()
}
