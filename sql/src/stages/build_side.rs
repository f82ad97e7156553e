//! Lets a task build its hash table from the side of a join that has turned out smaller.
//!
//! The plan chooses the sides by estimates, which know little of conditions and nothing of key
//! filters. A task knows the true sizes of the earlier stages:
//!
//! ```text
//! planned                            run
//! HashJoin                           HashJoin
//!   build: stage 1, 80 MiB             build: stage 2
//!   probe: stage 2, 3 MiB              probe: stage 1
//! ```
//!
//! A task has all rows that it joins, so either way gives the same rows, in another order. Each
//! attempt of a task sees the same sizes, and so chooses the same way.

use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;

use super::cut::is_row_by_row;
use super::{Local, Node, Plan, Role};

/// Sizes are those of compressed rows, so only a clear difference counts.
const SIZE_FACTOR: u64 = 2;
/// All compressed rows of the new build side must fit in this fraction of the task's memory.
const MEMORY_DIVISOR: u64 = 16;

impl Local<'_> {
    /// Returns the operator of a node, with its sides swapped if it is a join that gains by that.
    pub(super) fn with_smaller_build_side(&self, node: &Node, operator: Plan) -> Result<Plan> {
        let (Some(join), [build, probe]) =
            (operator.downcast_ref::<HashJoinExec>(), &node.children[..])
        else {
            return Ok(operator);
        };
        // Later operators may rely on the order of the probing side.
        let may_swap = join.join_type().supports_swap()
            && !join.null_aware
            && node.plan.output_ordering().is_none()
            && self.stages.tuning.expects_enough_memory();
        if !may_swap {
            return Ok(operator);
        }
        let (Some(build_bytes), Some(stage)) = (self.side_bytes(build)?, exchange_below(probe))
        else {
            return Ok(operator);
        };

        let probe_bytes = self.stage_bytes(stage)?;
        let is_smaller = probe_bytes / u64::from(self.tasks) < build_bytes / SIZE_FACTOR;
        // One key may have nearly all rows of the side.
        let fits = probe_bytes <= self.memory_bytes as u64 / MEMORY_DIVISOR;
        if is_smaller && fits {
            join.swap_inputs(*join.partition_mode())
        } else {
            Ok(operator)
        }
    }

    /// Returns the size of a side in an average task, if it is the unchanged output of a stage.
    fn side_bytes(&self, node: &Node) -> Result<Option<u64>> {
        Ok(match node.role {
            Role::Whole(stage) if node.plan.fetch().is_none() => Some(self.stage_bytes(stage)?),
            Role::Partitions(stage) => Some(self.stage_bytes(stage)? / u64::from(self.tasks)),
            _ => None,
        })
    }
}

/// Returns the stage whose partitions a side reads, if it only filters, computes or groups them.
fn exchange_below(node: &Node) -> Option<u32> {
    match (node.role, &node.children[..]) {
        (Role::Partitions(stage), _) => Some(stage),
        (Role::Each, [input]) if is_row_by_row(&node.plan) || node.plan.is::<AggregateExec>() => {
            exchange_below(input)
        }
        _ => None,
    }
}
