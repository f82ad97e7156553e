//! Lets a join go on with the inputs that it has, although its hash table does not fit.
//!
//! The task begins to read the build side. If that turns out too large, it sorts both sides and
//! merges them. Sorts can spill, and hash tables cannot.
//!
//! ```text
//! planned                  run
//! HashJoin                 SortMergeJoin
//!   build: stage 1           Sort: stage 1
//!   probe: stage 2           Sort: stage 2
//! ```
//!
//! A task has all rows that it joins, so both give the same rows, in another order.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{Result, internal_datafusion_err, resources_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::leaf::{Leaf, chained, no_rows, resumed};
use super::{Local, Node, Plan, Role};

/// The fraction of a task's memory for one hash table. Its rows are copied once, and the stage may
/// have further joins.
const MEMORY_DIVISOR: usize = 8;
/// About what a hash table adds to each row.
const ENTRY_BYTES: usize = 32;
/// Every task sorts all of a broadcast. Above this many times its memory, a shuffle costs less.
const BROADCAST_FACTOR: u64 = 4;

impl Local<'_> {
    /// Returns the operator of a node, or one that can spill if it is a hash join.
    pub(super) fn with_spills(&self, node: &Node, operator: Plan) -> Result<Plan> {
        let Some(join) = operator.downcast_ref::<HashJoinExec>() else {
            return Ok(operator);
        };
        // Later operators may rely on the order of the probing side.
        if node.plan.output_ordering().is_some()
            || operator.output_ordering().is_some()
            || !can_merge(join)
        {
            return Ok(operator);
        }
        if let Role::Whole(stage) = node.children[0].role
            && self.stage_bytes(stage)? / BROADCAST_FACTOR > self.memory_bytes as u64
        {
            return resources_err!("the broadcast of a {} is too large", join.name());
        }

        let (join, bytes_max) = (
            Arc::new(join.builder().build()?),
            self.memory_bytes / MEMORY_DIVISOR,
        );
        Ok(Leaf::named(
            operator.name(),
            &operator,
            1,
            move |_, task| {
                let batches = stream::once(joined(join.clone(), bytes_max, task)).try_flatten();
                Ok(Box::pin(RecordBatchStreamAdapter::new(
                    join.schema(),
                    batches,
                )))
            },
        ))
    }
}

/// Returns true if a merge compares the keys as the hash join does.
fn can_merge(join: &HashJoinExec) -> bool {
    let schema = join.left().schema();
    !join.null_aware
        && join.on().iter().all(|(left, right)| {
            // The sort and the merge each compute the keys.
            !is_volatile(left)
                && !is_volatile(right)
                && left.data_type(&schema).is_ok_and(|key| !key.is_nested())
        })
}

async fn joined(
    join: Arc<HashJoinExec>,
    bytes_max: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let mut build = join.left().execute(0, task.clone())?.fuse();
    let (mut taken, mut bytes) = (Vec::new(), 0);
    let mut buffers = RecordBatchMemoryCounter::new();
    while bytes <= bytes_max
        && let Some(batch) = build.try_next().await?
    {
        bytes += buffers.count_batch(&batch) + ENTRY_BYTES * batch.num_rows();
        taken.push(batch);
    }

    let build = resumed(join.left(), taken, build);
    let operator = if bytes <= bytes_max {
        join.builder()
            .with_new_children(vec![build, join.right().clone()])?
            .build_exec()?
    } else {
        merging(&join, build)?
    };
    operator.execute(0, task)
}

fn merging(join: &HashJoinExec, build: Plan) -> Result<Plan> {
    let (left_keys, right_keys) = join.on().iter().cloned().unzip();
    let merge = SortMergeJoinExec::try_new(
        sorted(build, left_keys)?,
        sorted(join.right().clone(), right_keys)?,
        join.on().to_vec(),
        join.filter().cloned(),
        *join.join_type(),
        vec![SortOptions::default(); join.on().len()],
        join.null_equality(),
    )?
    .with_projection(join.projection.as_deref().map(<[usize]>::to_vec))?;
    Ok(Arc::new(GlobalLimitExec::new(
        Arc::new(merge),
        0,
        join.fetch(),
    )))
}

fn sorted(side: Plan, keys: Vec<Arc<dyn PhysicalExpr>>) -> Result<Plan> {
    let order = LexOrdering::new(keys.into_iter().map(PhysicalSortExpr::new_default))
        .ok_or_else(|| internal_datafusion_err!("a hash join has no keys"))?;
    // The order that the plan knows is that of one partition, and the task may have several.
    let unordered = chained(&no_rows(side.schema()), vec![(side, 0)]);
    Ok(Arc::new(SortExec::new(order, unordered)))
}
