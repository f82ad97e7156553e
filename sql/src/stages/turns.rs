//! Lets a task finish a large aggregate in turns, each over a few partitions.
//!
//! A hash table of millions of groups waits for the memory at each row, and the kernel must clear
//! all its pages. A small one stays in the processor's cache, and the next reuses its memory. So
//! the stage before writes finer partitions than the plan has:
//!
//! ```text
//! planned   |       0       |       1       |
//! written   | 0 | 1 | 2 | 3 | 4 | 5 | 6 | 7 |
//! ```
//!
//! [`partition_of`](super::exchange::partition_of) scales a hash, so each row stays within its
//! planned partition.

use std::ops::Range;

use datafusion::common::Result;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};

use super::{Division, Local, Node, Plan, Role, Stage};
use crate::inspect::estimated_rows;
use crate::tuning::Tuning;

/// An aggregate is expected to write a group for at least each so many rows.
const ROWS_PER_GROUP: u64 = 4;

/// Returns the stage that a node reads, if the node is an aggregate that can run in turns.
pub(super) fn input_stage(node: &Node) -> Option<u32> {
    let aggregate = node.plan.downcast_ref::<AggregateExec>()?;
    let Role::Partitions(stage) = node.children.first()?.role else {
        return None;
    };
    let is_free = *aggregate.mode() == AggregateMode::FinalPartitioned
        && aggregate.limit_options().is_none()
        && aggregate.input().output_ordering().is_none();
    is_free.then_some(stage)
}

/// Gives finer partitions to the stages that may write many groups, and have no other reader.
pub(super) fn refine_partitions(stages: &mut [Stage], tuning: Tuning) {
    let mut waiting: Vec<&Node> = stages.iter().map(|stage| &stage.root).collect();
    let mut inputs = Vec::new();
    while let Some(node) = waiting.pop() {
        inputs.extend(input_stage(node));
        waiting.extend(&node.children);
    }

    for number in inputs {
        let stage = &mut stages[number as usize];
        if !stage.is_shared
            && let Division::Hash(_, count) = &mut stage.division
            && let Some(groups) = groups_at_most(&stage.root.plan)
        {
            *count = tuning.finer_partitions(*count, groups);
        }
    }
}

/// The distinct values in a footer are those of one row group, so their estimate may be far too
/// low. Needless partitions cost little, because turns follow the true size.
fn groups_at_most(aggregate: &Plan) -> Option<u64> {
    let rows = aggregate
        .children()
        .first()
        .and_then(|input| estimated_rows(input));
    estimated_rows(aggregate).max(rows.map(|rows| rows / ROWS_PER_GROUP))
}

impl Local<'_> {
    /// Returns the written partitions of each turn, for the planned partitions `own` of a node.
    pub(super) fn turns(
        &self,
        node: &Node,
        stage: u32,
        own: &Range<usize>,
    ) -> Result<Vec<Range<usize>>> {
        let written = self.partitions_of(stage)?;
        let factor = written / node.partitions();
        let partition_bytes = self.stage_bytes(stage)? / written as u64;
        let tuning = self.stages.tuning;
        let step = tuning.partitions_per_turn(partition_bytes, self.parts(stage)?.len());

        let end = own.end * factor;
        Ok((own.start * factor..end)
            .step_by(step)
            .map(|start| start..end.min(start + step))
            .collect())
    }
}
