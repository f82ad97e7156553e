//! Hides from sorts that the keys of groups are unique.
//!
//! DataFusion notes such keys by their positions, and a projection does not update those. So it
//! takes `rank` for unique in `select rank, k from (... group by k)`, and drops `order by rank, k`
//! if the rows come by rank.

use datafusion::common::tree_node::Transformed;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::sorts::sort::SortExec;

use crate::facts::{Facts, FactsExec};
use crate::trees::{Plan, RewriteTree, Rewritten};

/// Hides the keys of every aggregate, before DataFusion adds and removes sorts.
pub(crate) fn hide(plan: Plan) -> Rewritten<Plan> {
    plan.rewrite_up(|plan| Ok(without_keys(plan)))
}

/// Takes that back, so that other rules can see through. Sorts and aggregates still test the order
/// of their inputs, so those keep their keys hidden if they have one.
pub(crate) fn show(plan: Plan) -> Rewritten<Plan> {
    plan.rewrite_up(|plan| {
        if FactsExec::kind(&plan) == Some(Facts::Keyless) {
            return Ok(Transformed::yes(plan.children()[0].clone()));
        }
        let tests_order = plan.is::<SortExec>() || plan.is::<AggregateExec>();
        if tests_order && plan.children()[0].output_ordering().is_some() {
            return plan.rewrite_children(|input| Ok(without_keys(input)));
        }
        Ok(Transformed::no(plan))
    })
}

fn without_keys(plan: Plan) -> Transformed<Plan> {
    if plan.equivalence_properties().constraints().is_empty() {
        return Transformed::no(plan);
    }
    Transformed::yes(Facts::Keyless.above(plan))
}
