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
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};

use crate::facts::{FactsExec, unordered};
use crate::trees::{Plan, RewriteTree, with_inputs};

/// Runs before and after DataFusion adds and removes sorts.
#[derive(Debug)]
pub(crate) enum JoinOrders {
    /// Hides the order at every join, because its inputs do not have their sorts yet.
    Hide,
    /// Takes that back where one input is not sorted, so that other rules can see through.
    Show,
}

impl PhysicalOptimizerRule for JoinOrders {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let rewritten = plan.rewrite_up(|plan| match self {
            // A merge needs the order of both inputs, so that of its output is hidden.
            Self::Hide if plan.is::<SortMergeJoinExec>() => Ok(Transformed::yes(unordered(plan))),
            Self::Hide | Self::Show => {
                let Some(join) = plan.downcast_ref::<HashJoinExec>() else {
                    return Ok(Transformed::no(plan));
                };
                let probe = join.right().clone();
                let build = match self {
                    Self::Hide => unordered(join.left().clone()),
                    Self::Show => shown(join.left(), probe.output_ordering().is_some())?,
                };
                with_inputs(plan, vec![build, probe]).map(Transformed::yes)
            }
        });
        Ok(rewritten?.data)
    }

    fn name(&self) -> &str {
        "join_orders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Removes the operator that hides a build side's order, which may be below a new shuffle now.
fn shown(build: &Plan, is_probe_sorted: bool) -> Result<Plan> {
    let inputs = build.children();
    let [input] = inputs[..] else {
        return Ok(build.clone());
    };
    if build.is::<FactsExec>() {
        let is_needed = is_probe_sorted && input.output_ordering().is_some();
        return Ok(if is_needed { build } else { input }.clone());
    }
    with_inputs(build.clone(), vec![shown(input, is_probe_sorted)?])
}
