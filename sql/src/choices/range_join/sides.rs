//! Reads the two sides of a range join in bounded memory, and decides which gets the index.
//!
//! A task reads both in turn, and indexes the one that ends first. So a wrong estimate costs
//! little. If neither fits, the right side is spilled, and probes one chunk of the left at a time.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::common::Result;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::execution::{SpillFile, TaskContext};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, SpillMetrics};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, SpillManager};
use futures_util::stream::{self, BoxStream, Fuse};
use futures_util::{StreamExt, TryStreamExt};

use super::bounds::BOUNDS_MAX;
use super::keyed::has_few_keys;
use super::probe::{Chunk, EarlierMatches, Prober};
use super::{LEFT, LOOPED_ROWS_MAX, Plan, RIGHT, RangeJoinExec};
use crate::leaf::resumed;
use crate::probe::threshold;
use crate::trees::reset_with_inputs;

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The fraction of a task's memory that each side may take.
const MEMORY_DIVISOR: usize = 3;
/// Keeps the numbers of rows and the offsets of texts within 32 bits.
const SIDE_BYTES_MAX: usize = 1 << 30;
/// About what the index needs for each row and pair of bounds, while it is built.
const ENTRY_BYTES: usize = 100;

/// Returns all rows of a join.
pub(super) async fn join(join: RangeJoinExec, task: Arc<TaskContext>) -> Result<Batches> {
    let [mut left, mut right] = [LEFT, RIGHT].map(|side| Side::new(&join, side, &task));
    if !gains_by_index(&join, &mut left).await? && !join.always_indexes {
        let children = [left, right].map(|side| resumed(&side.plan, side.taken, side.rest));
        let replaced = reset_with_inputs(&join.replaced, children.into())?;
        return Ok(replaced.execute(0, task)?.boxed());
    }

    while !left.has_ended() && !right.has_ended() {
        if left.can_read() && (left.rows <= right.rows || right.is_full) {
            left.read().await?;
        } else if right.can_read() {
            right.read().await?;
        } else {
            break;
        }
    }
    let (indexed, probing) = if left.has_ended() {
        (left, Probing::Streamed(Some(right.into_batches())))
    } else if right.has_ended() {
        (right, Probing::Streamed(Some(left.into_batches())))
    } else {
        (left, right.spill(&task).await?)
    };

    let passes = Passes {
        batch_rows: task.session_config().batch_size(),
        join,
        indexed,
        probing,
    };
    if passes.join.condition.bounds.len() <= 2 {
        passes.run::<2>().await
    } else {
        passes.run::<BOUNDS_MAX>().await
    }
}

/// Reads enough of the left side to tell whether an index is faster than the replaced join.
async fn gains_by_index(join: &RangeJoinExec, left: &mut Side) -> Result<bool> {
    let hashed = join.replaced.downcast_ref::<HashJoinExec>();
    while left.can_read() && (hashed.is_some() || left.rows <= threshold(LOOPED_ROWS_MAX, 0)) {
        left.read().await?;
    }
    Ok(match hashed {
        Some(hashed) => left.has_ended() && has_few_keys(hashed, &left.taken)?,
        None => !left.has_ended(),
    })
}

/// An input of which some batches are in memory.
struct Side {
    /// `LEFT` or `RIGHT`.
    number: usize,
    plan: Plan,
    taken: Vec<RecordBatch>,
    rest: Fuse<Batches>,
    rows: usize,
    buffers: RecordBatchMemoryCounter,
    reservation: MemoryReservation,
    entry_bytes: usize,
    bytes_max: usize,
    is_full: bool,
}

impl Side {
    fn new(join: &RangeJoinExec, number: usize, task: &Arc<TaskContext>) -> Self {
        let plan = join.children()[number].clone();
        let (input, context) = (plan.clone(), task.clone());
        let rest = stream::iter(0..plan.output_partitioning().partition_count())
            .map(move |partition| input.execute(partition, context.clone()))
            .try_flatten();
        let bytes_max = match task.memory_pool().memory_limit() {
            MemoryLimit::Finite(bytes) => {
                threshold(SIDE_BYTES_MAX, 2 << 10).min(bytes / MEMORY_DIVISOR)
            }
            MemoryLimit::Infinite | MemoryLimit::Unknown => SIDE_BYTES_MAX,
        };
        Self {
            number,
            plan,
            taken: Vec::new(),
            rest: rest.boxed().fuse(),
            rows: 0,
            buffers: RecordBatchMemoryCounter::new(),
            reservation: MemoryConsumer::new(join.name()).register(task.memory_pool()),
            entry_bytes: ENTRY_BYTES * join.condition.bounds.len().div_ceil(2),
            bytes_max,
            is_full: false,
        }
    }

    fn has_ended(&self) -> bool {
        self.rest.is_done()
    }

    fn can_read(&self) -> bool {
        !self.has_ended() && !self.is_full
    }

    async fn read(&mut self) -> Result<()> {
        let Some(batch) = self.rest.try_next().await? else {
            return Ok(());
        };
        // The rows exist twice while they are put into the order of the index.
        let bytes = 2 * self.buffers.count_batch(&batch) + self.entry_bytes * batch.num_rows();
        self.is_full = self.reservation.size() + bytes > self.bytes_max
            || self.reservation.try_grow(bytes).is_err();
        self.rows += batch.num_rows();
        self.taken.push(batch);
        Ok(())
    }

    /// Returns as many rows as fit. Their memory stays reserved until the next call.
    async fn next_chunk(&mut self) -> Result<Chunk> {
        if self.taken.is_empty() {
            self.reservation.free();
            self.is_full = false;
        }
        while self.can_read() {
            self.read().await?;
        }
        self.buffers = RecordBatchMemoryCounter::new();
        Ok(Chunk {
            rows: concat_batches(&self.plan.schema(), &mem::take(&mut self.taken))?,
            side: self.number,
            is_last: self.has_ended(),
        })
    }

    fn into_batches(self) -> Batches {
        stream::iter(self.taken).map(Ok).chain(self.rest).boxed()
    }

    async fn spill(self, task: &TaskContext) -> Result<Probing> {
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let spills = SpillManager::new(task.runtime_env(), metrics, self.plan.schema());
        let mut file = spills.create_in_progress_file("a side of a join")?;
        let mut batches = self.into_batches();
        while let Some(batch) = batches.try_next().await? {
            file.append_batch(&batch)?;
        }
        Ok(match file.finish()? {
            Some(file) => Probing::Spilled(spills, file),
            None => Probing::Streamed(None),
        })
    }
}

/// The side that searches the index.
enum Probing {
    Streamed(Option<Batches>),
    Spilled(SpillManager, Arc<dyn SpillFile>),
}

/// Makes one pass over the probing side for each chunk of the indexed side.
struct Passes {
    join: RangeJoinExec,
    indexed: Side,
    probing: Probing,
    batch_rows: usize,
}

impl Passes {
    async fn run<const N: usize>(mut self) -> Result<Batches> {
        let first = self.next_pass::<N>(VecDeque::new()).await?;
        let batches = stream::try_unfold((self, first), |(mut passes, mut prober)| async move {
            loop {
                if let Some(batch) = prober.next_batch().await? {
                    return Result::Ok(Some((batch, (passes, prober))));
                }
                if passes.indexed.has_ended() {
                    return Ok(None);
                }
                prober = passes.next_pass(prober.into_matches()).await?;
            }
        });
        Ok(batches.boxed())
    }

    async fn next_pass<const N: usize>(&mut self, earlier: EarlierMatches) -> Result<Prober<N>> {
        let chunk = self.indexed.next_chunk().await?;
        MetricBuilder::new(&self.join.metrics)
            .counter("indexed_rows", 0)
            .add(chunk.rows.num_rows());
        let probing = match &mut self.probing {
            Probing::Streamed(batches) => batches.take().unwrap_or_else(|| stream::empty().boxed()),
            Probing::Spilled(spills, file) => spills
                .read_spill_as_stream_unbuffered(file.clone(), None)?
                .boxed(),
        };
        Prober::new(&self.join, chunk, probing, earlier, self.batch_rows)
    }
}
