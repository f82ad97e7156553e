//! Hides from a join that its second input is sorted.
//!
//! If one input is sorted by `a` and the other by `b`, DataFusion takes the joined rows to be sorted
//! by `a, b`. They are not if `a` repeats. A later sort is then dropped, and a group is given twice.
//!
//! ```text
//! HashJoin              HashJoin
//!   Sort: b       =>      Unordered
//!   Sort: a                 Sort: b
//!                         Sort: a
//! ```

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PhysicalExpr,
    PlanProperties,
};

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
    if build.is::<UnorderedExec>() {
        let is_needed = is_probe_sorted && input.output_ordering().is_some();
        return Ok(if is_needed { build } else { input }.clone());
    }
    with_inputs(build.clone(), vec![shown(input, is_probe_sorted)?])
}

fn unordered(input: Plan) -> Plan {
    let mut known = input.equivalence_properties().clone();
    known.clear_orderings();
    let properties = Arc::new(PlanProperties::clone(input.properties()).with_eq_properties(known));
    Arc::new(UnorderedExec { input, properties })
}

#[derive(Debug)]
struct UnorderedExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for UnorderedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for UnorderedExec {
    fn name(&self) -> &str {
        "UnorderedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(unordered(children.swap_remove(0)))
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(inputs[0].clone())
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, task)
    }
}
