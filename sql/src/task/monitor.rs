//! Watches the batches between the operators of a task: to name the one that has filled the
//! memory, to cut large batches, and to count rows and spills. The limit itself is that of
//! `process`.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;
use std::{fmt, io};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, exec_err};
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties,
};
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use vivat_engine::{CancelFlag, EngineError, Progress, SpillSpace, StageTask};
use vivat_shared::attempt::{Counters, counters};
use vivat_shared::details::SlowJoin;
use vivat_shared::stage::ReplanReason;

use super::long_lists;
use super::slow_joins::{JoinMeter, SlowJoins};
use crate::dialect::syntax::SqlError;
use crate::differences::DescendingKeys;
use crate::probe;
use crate::stages::JoinOutline;
use crate::trees::{Plan, with_inputs};
use crate::tuning::MemoryStrategy;

const NAME: &str = "MonitorExec";
/// An operator is blamed if it has taken this part of a slot's memory since its last output.
const HOARDED_PART: usize = 4;
/// Spills are counted in these units.
const SPILL_UNIT_BYTES: u64 = 1 << 20;

/// What needs memory, in the words of a query.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Display,
)]
pub(crate) enum Consumer {
    #[default]
    #[display("reading or writing rows")]
    Rows,
    #[display("planning")]
    Planning,
    #[display("an expression")]
    Expression,
    #[display("`unnest`")]
    Unnest,
    #[display("an aggregate")]
    Aggregate,
    #[display("a window")]
    Window,
    #[display("a join")]
    Join,
    #[display("a sort")]
    Sort,
    #[display("`with recursive`")]
    Recursion,
}

impl Consumer {
    /// Finds it in the name of an operator, or in DataFusion's message about one.
    pub(crate) fn from_operator(name: &str) -> Option<Self> {
        [
            ("Projection", Self::Expression),
            ("Filter", Self::Expression),
            ("Unnest", Self::Unnest),
            ("Window", Self::Window),
            ("Aggregate", Self::Aggregate),
            ("Join", Self::Join),
            ("SMJ", Self::Join),
            ("Sort", Self::Sort),
            ("TopK", Self::Sort),
            ("Recursive", Self::Recursion),
            // A scan also computes the expressions over its columns.
            ("DataSource", Self::Expression),
        ]
        .into_iter()
        .find_map(|(word, consumer)| name.contains(word).then_some(consumer))
    }

    /// Says that it is short of memory, and what helps.
    pub(crate) fn shortage(self) -> String {
        let advice = self.advice();
        format!(
            "{self} needs more memory than a slot has: {advice}; or give the workers more \
             --memory, or fewer --slots; without a cluster, use a larger machine or container"
        )
    }

    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::Rows => "select fewer columns or shorter values",
            Self::Planning => {
                "use smaller constants, `from range(n)` for many rows, or `as materialized`"
            }
            Self::Expression | Self::Unnest => "make shorter texts and lists",
            Self::Aggregate => {
                "make smaller groups or shorter values, or estimate, as approx_median does"
            }
            Self::Window => "add `partition by`, or join with a `group by`",
            Self::Join => "join on keys with fewer equal values, or filter first",
            Self::Sort => "sort fewer columns or shorter values",
            Self::Recursion => "make fewer rows in each round",
        }
    }
}

/// What an attempt is busy with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Activity {
    pub(crate) consumer: Consumer,
    /// Another plan may need less memory.
    pub(crate) can_replan: bool,
}

impl Activity {
    /// Returns what follows from too little memory: a new plan, or an error.
    pub(crate) fn out_of_memory(self) -> Result<ReplanReason, EngineError> {
        if self.can_replan {
            return Ok(ReplanReason::OutOfMemory);
        }
        let error = EngineError::from(SqlError::new(&self.consumer.shortage()));
        Err(EngineError::OutOfMemory(error.cause()))
    }
}

/// Only a query process reads this, and it runs one attempt at a time.
static PUBLISHED: Mutex<Option<Activity>> = Mutex::new(None);

pub(crate) fn publish(activity: Activity) {
    *PUBLISHED.lock() = Some(activity);
}

pub(crate) fn published() -> Activity {
    PUBLISHED.lock().unwrap_or_default()
}

/// What the streams of one task share.
#[derive(Debug)]
pub(crate) struct Monitor {
    strategy: MemoryStrategy,
    memory_bytes: usize,
    cancel: CancelFlag,
    spills: Arc<dyn SpillSpace>,
    spilled: Mutex<Spilled>,
    progress: Arc<Progress>,
    /// The operators that are being polled, from the outermost in.
    polled: Mutex<Vec<Operator>>,
    joins: Arc<SlowJoins>,
}

#[derive(Debug, Default)]
struct Spilled {
    on_disk_bytes: u64,
    written_bytes: u64,
}

#[derive(Debug, Default)]
struct Operator {
    consumer: Consumer,
    /// Its input since its last output.
    taken_bytes: usize,
    /// No operator below it is watched, so its rows are those that the task reads.
    is_source: bool,
    join: Option<Arc<JoinMeter>>,
}

impl Operator {
    fn stop_clock(&self) {
        if let Some(join) = &self.join {
            join.stop_clock(Instant::now());
        }
    }
}

impl Monitor {
    pub(crate) fn new(task: &StageTask<'_>, strategy: MemoryStrategy) -> Arc<Self> {
        let monitor = Self {
            strategy,
            memory_bytes: task.setting.memory_bytes,
            cancel: task.setting.cancel.clone(),
            spills: task.spills.clone(),
            spilled: Mutex::default(),
            progress: task.progress.clone(),
            polled: Mutex::default(),
            joins: Arc::default(),
        };
        task.progress.set_status(monitor.joins.clone());
        monitor.blame(&[]);
        Arc::new(monitor)
    }

    /// Watches the output of one operator.
    pub(crate) fn watch(self: &Arc<Self>, input: Plan) -> Plan {
        self.watch_join(input, None)
    }

    /// Does the same, and measures the join whose work the operator does.
    pub(crate) fn watch_join(self: &Arc<Self>, input: Plan, join: Option<JoinOutline>) -> Plan {
        Arc::new(MonitorExec {
            input: self.with_short_lists(input),
            monitor: self.clone(),
            join: join.map(|outline| self.joins.add(outline)),
        })
    }

    /// Lets an `unnest` keep to the size of a batch, once memory has been short.
    fn with_short_lists(self: &Arc<Self>, operator: Plan) -> Plan {
        if self.strategy == MemoryStrategy::Broadcast {
            return operator;
        }
        let Some(input) = long_lists::cut_input(&operator) else {
            return operator;
        };
        with_inputs(operator, vec![self.watch(input)]).expect("the input keeps its schema")
    }

    pub(crate) fn slow_joins(&self) -> Vec<SlowJoin> {
        self.joins.details(Instant::now())
    }

    /// Returns the rows that the task has read, and the bytes that it has spilled.
    pub(crate) fn counters(&self) -> Counters {
        Counters::from([
            (
                counters::REDUCE_INPUT_RECORDS.to_owned(),
                self.progress.records(),
            ),
            (
                counters::REDUCE_SPILLED_BYTES.to_owned(),
                self.spilled.lock().written_bytes,
            ),
        ])
    }

    /// Publishes the innermost operator that hoards its input, or else the one that runs.
    fn blame(&self, polled: &[Operator]) {
        let hoarder = polled.iter().rfind(|operator| {
            operator.consumer != Consumer::Expression
                && operator.taken_bytes > self.memory_bytes / HOARDED_PART
        });
        publish(Activity {
            consumer: hoarder
                .or(polled.last())
                .map(|operator| operator.consumer)
                .unwrap_or_default(),
            can_replan: self.strategy < MemoryStrategy::TinyBatches,
        });
    }

    fn check(&self, task: &TaskContext) -> Result<()> {
        // Without a cluster there may be no process to kill.
        if self.cancel.is_cancelled() {
            return exec_err!("the query was cancelled");
        }
        let disk = &task.runtime_env().disk_manager;
        let (bytes, mut known) = (disk.used_disk_space(), self.spilled.lock());
        let bytes_before = std::mem::replace(&mut known.on_disk_bytes, bytes);
        known.written_bytes += bytes.saturating_sub(bytes_before);

        let spilled = bytes.next_multiple_of(SPILL_UNIT_BYTES);
        if bytes_before.next_multiple_of(SPILL_UNIT_BYTES) != spilled {
            let full = io::Error::from(io::ErrorKind::StorageFull);
            // Other tasks take and free space too.
            disk.set_max_temp_directory_size(self.spills.resize(spilled).ok_or(full)?)?;
        }
        Ok(())
    }
}

/// Returns a line of a printed plan as it would be without the monitors, of which there is one
/// above each operator.
pub(crate) fn unwatched(line: &str) -> Option<&str> {
    let operator = line.trim_start_matches(' ');
    let indent = line.len() - operator.len();
    let kept = indent.saturating_sub(2) / 2;
    (!operator.starts_with(NAME)).then(|| &line[indent - kept..])
}

#[derive(Debug)]
struct MonitorExec {
    input: Plan,
    monitor: Arc<Monitor>,
    join: Option<Arc<JoinMeter>>,
}

impl DisplayAs for MonitorExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for MonitorExec {
    fn name(&self) -> &str {
        NAME
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self {
            input: children.swap_remove(0),
            monitor: self.monitor.clone(),
            join: self.join.clone(),
        }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let consumer = Consumer::from_operator(self.input.name()).unwrap_or_default();
        Ok(Box::pin(MonitorStream {
            input: self.input.execute(partition, task.clone())?,
            operator: Operator {
                consumer,
                taken_bytes: 0,
                join: self.join.clone(),
                is_source: self
                    .input
                    .children()
                    .iter()
                    .all(|child| child.name() != NAME),
            },
            monitor: self.monitor.clone(),
            task,
            rest: None,
            rows: 0,
            keys: DescendingKeys::new(&self.input),
        }))
    }
}

struct MonitorStream {
    input: SendableRecordBatchStream,
    operator: Operator,
    monitor: Arc<Monitor>,
    task: Arc<TaskContext>,
    /// The rows of a large batch that were not passed on yet.
    rest: Option<RecordBatch>,
    /// The rows that the operator has given so far.
    rows: u64,
    keys: DescendingKeys,
}

impl MonitorStream {
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<RecordBatch>>> {
        let mut polled = self.monitor.polled.lock();
        // Some of our own operators do not name their children.
        if let Some(taker) = polled.last_mut() {
            taker.is_source = false;
            taker.stop_clock();
        }
        polled.push(std::mem::take(&mut self.operator));
        self.monitor.blame(&polled);
        drop(polled);

        let next = self.input.poll_next_unpin(context);

        let mut polled = self.monitor.polled.lock();
        self.operator = polled.pop().unwrap_or_default();
        if let Poll::Ready(next) = &next {
            let rows = next
                .iter()
                .flatten()
                .map(RecordBatch::num_rows)
                .sum::<usize>();
            self.rows += rows as u64;
            probe::add_work(rows);
            if let Some(join) = polled.last().and_then(|taker| taker.join.as_ref()) {
                join.add_input(rows, self.rows, Instant::now());
            }
            if let Some(join) = &self.operator.join {
                join.add_output(rows);
            }
            if next.is_none() {
                self.operator.stop_clock();
            }
        }
        if let Poll::Ready(Some(Ok(batch))) = &next {
            self.keys.watch(batch);
            self.operator.taken_bytes = 0;
            if self.operator.is_source {
                self.monitor.progress.add(0, batch.num_rows() as u64);
            }
            if let Some(taker) = polled.last_mut() {
                taker.taken_bytes += batch.get_array_memory_size();
            }
            self.monitor.blame(&polled);
        }
        next
    }
}

impl Stream for MonitorStream {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.monitor.check(&self.task)?;
        let batch = match self.rest.take() {
            Some(rest) => rest,
            None => match self.poll_input(context) {
                Poll::Ready(Some(Ok(batch))) => batch,
                other => return other,
            },
        };

        let rows_max = self.task.session_config().batch_size();
        if self.monitor.strategy < MemoryStrategy::TinyBatches || batch.num_rows() <= rows_max {
            return Poll::Ready(Some(Ok(batch)));
        }
        self.rest = Some(batch.slice(rows_max, batch.num_rows() - rows_max));
        Poll::Ready(Some(Ok(batch.slice(0, rows_max))))
    }
}

/// A limit drops its input before the end.
impl Drop for MonitorStream {
    fn drop(&mut self) {
        self.operator.stop_clock();
    }
}

impl RecordBatchStream for MonitorStream {
    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }
}
