//! Hides from a join that its second input is sorted.
//!
//! If one input is sorted by `a` and the other by `b`, DataFusion takes the joined rows to be
//! sorted by `a, b`. They are not if `a` repeats. A later sort is then dropped, and a group is
//! given twice.
//!
//! ```text
//! HashJoin              HashJoin
//!   Sort: b       =>      Unordered
//!   Sort: a                 Sort: b
//!                         Sort: a
//! ```

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};

use crate::facts::{Facts, FactsExec};
use crate::trees::{Plan, RewriteTree, Rewritten, with_inputs};

/// Hides the order at every join, before DataFusion adds and removes sorts.
pub(crate) fn hide(plan: Plan) -> Rewritten<Plan> {
    plan.rewrite_up(|plan| {
        // A merge needs the order of both inputs, so that of its output is hidden.
        if plan.is::<SortMergeJoinExec>() {
            return Ok(Transformed::yes(Facts::Unordered.above(plan)));
        }
        let Some(join) = plan.downcast_ref::<HashJoinExec>() else {
            return Ok(Transformed::no(plan));
        };
        let inputs = vec![
            Facts::Unordered.above(join.left().clone()),
            join.right().clone(),
        ];
        with_inputs(plan, inputs).map(Transformed::yes)
    })
}

/// Takes that back where one input is not sorted, so that other rules can see through.
pub(crate) fn show(plan: Plan) -> Rewritten<Plan> {
    plan.rewrite_up(|plan| {
        let Some(join) = plan.downcast_ref::<HashJoinExec>() else {
            return Ok(Transformed::no(plan));
        };
        let probe = join.right().clone();
        let build = shown(join.left(), probe.output_ordering().is_some())?;
        with_inputs(plan, vec![build, probe]).map(Transformed::yes)
    })
}

/// Removes the operator that hides a build side's order, which may be below a new shuffle now.
fn shown(build: &Plan, is_probe_sorted: bool) -> Result<Plan> {
    let inputs = build.children();
    let [input] = inputs[..] else {
        return Ok(build.clone());
    };
    if FactsExec::kind(build) == Some(Facts::Unordered) {
        let is_needed = is_probe_sorted && input.output_ordering().is_some();
        return Ok(if is_needed { build } else { input }.clone());
    }
    with_inputs(build.clone(), vec![shown(input, is_probe_sorted)?])
}
