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

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::SortOptions;
use datafusion::common::utils::memory::{RecordBatchMemoryCounter, get_record_batch_memory_size};
use datafusion::common::{Result, internal_datafusion_err, resources_err};
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{Local, Node, Plan, Role};
use crate::leaf::{Leaf, no_rows, resumed};
use crate::plan::session::SMALL_BATCH_ROWS;
use crate::probe::threshold;

/// The fraction of a task's memory for one hash table. Its rows are copied once, and the stage may
/// have further joins.
const MEMORY_DIVISOR: usize = 8;
/// The fraction for the sort of one side.
const SORT_DIVISOR: usize = 4;
/// The fraction of that which the sort keeps for merging.
const MERGE_DIVISOR: usize = 4;
/// So many batches fit the memory of a sort, so that it can merge many spills at once.
const POOL_BATCHES: usize = 64;
const BATCH_ROWS_MIN: usize = 16;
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

        let (join, memory_bytes) = (Arc::new(join.builder().build()?), self.memory_bytes);
        Ok(Leaf::named(
            operator.name(),
            &operator,
            1,
            move |_, task| {
                let batches = stream::once(joined(join.clone(), memory_bytes, task)).try_flatten();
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
    memory_bytes: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let bytes_max = threshold(memory_bytes / MEMORY_DIVISOR, 256);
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
        merging(&join, build, memory_bytes / SORT_DIVISOR)?
    };
    operator.execute(0, task)
}

fn merging(join: &HashJoinExec, build: Plan, pool_bytes: usize) -> Result<Plan> {
    let (left_keys, right_keys) = join.on().iter().cloned().unzip();
    let merge = SortMergeJoinExec::try_new(
        sorted(build, left_keys, pool_bytes)?,
        sorted(join.right().clone(), right_keys, pool_bytes)?,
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

fn sorted(side: Plan, keys: Vec<Arc<dyn PhysicalExpr>>, pool_bytes: usize) -> Result<Plan> {
    let order = LexOrdering::new(keys.into_iter().map(PhysicalSortExpr::new_default))
        .ok_or_else(|| internal_datafusion_err!("a hash join has no keys"))?;
    Ok(Leaf::replace(&no_rows(side.schema()), 1, move |_, task| {
        let batches = stream::once(sort(side.clone(), order.clone(), pool_bytes, task));
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            side.schema(),
            batches.try_flatten(),
        )))
    }))
}

/// Sorts a side in a memory pool of its own. The merge of a sort's spills takes all that its pool
/// has, and would leave nothing for the other side.
async fn sort(
    side: Plan,
    order: LexOrdering,
    pool_bytes: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let mut rest = side.execute(0, task.clone())?.fuse();
    let first: Option<RecordBatch> = rest.try_next().await?;
    let row_bytes = first.as_ref().map_or(0, |batch| {
        get_record_batch_memory_size(batch) / batch.num_rows().max(1)
    });
    let batch_rows =
        (pool_bytes / POOL_BATCHES / row_bytes.max(1)).clamp(BATCH_ROWS_MIN, SMALL_BATCH_ROWS);

    let mut config = task.session_config().clone().with_batch_size(batch_rows);
    config.options_mut().execution.sort_spill_reservation_bytes = pool_bytes / MERGE_DIVISOR;
    let runtime = RuntimeEnvBuilder::from_runtime_env(&task.runtime_env())
        .with_memory_pool(Arc::new(GreedyMemoryPool::new(pool_bytes)))
        .build_arc()?;
    let own = TaskContext::default()
        .with_session_config(config)
        .with_runtime(runtime);

    // The order that the plan knows is that of one partition, and the task may have several.
    let unordered = resumed(&no_rows(side.schema()), Vec::from_iter(first), rest);
    let sorted = SortExec::new(order, unordered).execute(0, Arc::new(own))?;
    // The task's other operators get smaller shares of its pool while this is registered.
    let share = MemoryConsumer::new("Sort")
        .with_can_spill(true)
        .register(task.memory_pool());
    let batches = sorted.inspect(move |_| {
        let _is_held_until_the_end = &share;
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(
        side.schema(),
        batches,
    )))
}
