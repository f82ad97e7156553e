//! Keeps a condition without columns above an aggregate that has a row even for no input.
//!
//! DataFusion moves it below, so `from (select 'a' tag, count(*) from t) where tag = 'b'` would
//! give a row with the count 0.

use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Returns true for a filter, or a chain of them, that must not move.
pub(crate) fn must_stay(mut plan: &LogicalPlan) -> bool {
    let mut has_constant = false;
    while let LogicalPlan::Filter(filter) = plan {
        let parts = split_conjunction(&filter.predicate);
        has_constant |= parts.iter().any(|part| !part.any_column_refs());
        plan = &filter.input;
    }
    has_constant
        && matches!(plan, LogicalPlan::Aggregate(aggregate)
            if matches!(aggregate.group_expr[..], [] | [Expr::GroupingSet(_)]))
}
