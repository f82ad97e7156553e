//! Moves a table's `limit` below its columns that may fail. Only the limit is then shared, and each
//! reader computes those columns for the rows that it keeps.
//!
//! ```text
//! Limit                       Projection: 1 / n
//!   Projection: 1 / n    =>     Limit
//! ```

use std::sync::Arc;

use datafusion::logical_expr::{Limit, LogicalPlan};

use crate::choices::expressions::may_fail;

/// Returns the limit at the top of a table, and the plan that replaces it.
pub(super) fn lower(table: &LogicalPlan) -> Option<(&LogicalPlan, LogicalPlan)> {
    match table {
        LogicalPlan::Limit(limit) => Some((table, insert(limit, &limit.input)?)),
        LogicalPlan::SubqueryAlias(alias) => lower(&alias.input),
        LogicalPlan::Projection(projection) => lower(&projection.input),
        LogicalPlan::Filter(filter) => lower(&filter.input),
        _ => None,
    }
}

/// Puts a limit below the lowest projection that may fail. Returns `None` if it can reach none.
fn insert(limit: &Limit, plan: &LogicalPlan) -> Option<LogicalPlan> {
    let mut plan = plan.clone();
    let (input, has_failing_item) = match &mut plan {
        LogicalPlan::SubqueryAlias(alias) => (&mut alias.input, false),
        LogicalPlan::Projection(projection) => {
            let schema = projection.input.schema();
            let found = projection.expr.iter().any(|item| may_fail(item, schema));
            (&mut projection.input, found)
        }
        _ => return None,
    };
    // A limit right above a stored table would not be shared, and `select 1` has nothing to store.
    let can_be_shared = !matches!(
        **input,
        LogicalPlan::MaterializedCte(_) | LogicalPlan::EmptyRelation(_)
    );
    let limited = match insert(limit, input) {
        Some(limited) => limited,
        None if has_failing_item && can_be_shared => LogicalPlan::Limit(Limit {
            input: Arc::clone(input),
            ..limit.clone()
        }),
        None => return None,
    };
    *input = Arc::new(limited);
    Some(plan)
}
