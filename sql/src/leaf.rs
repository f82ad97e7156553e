//! An operator that stands in for another in a task, and gets its batches elsewhere.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties,
};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use crate::trees::Plan;

type Open = dyn Fn(usize, Arc<TaskContext>) -> Result<SendableRecordBatchStream> + Send + Sync;

pub(crate) struct Leaf {
    name: String,
    properties: Arc<PlanProperties>,
    open: Box<Open>,
}

impl Leaf {
    /// Keeps what is known of the rows of `replaced`. Operators above rely on their order, and on
    /// columns that are equal or constant.
    pub(crate) fn replace(
        replaced: &Plan,
        partitions: usize,
        open: impl Fn(usize, Arc<TaskContext>) -> Result<SendableRecordBatchStream>
        + Send
        + Sync
        + 'static,
    ) -> Plan {
        Self::named("Leaf", replaced, partitions, open)
    }

    /// Does the same, with a name that tells the monitor what needs memory.
    pub(crate) fn named(
        name: &str,
        replaced: &Plan,
        partitions: usize,
        open: impl Fn(usize, Arc<TaskContext>) -> Result<SendableRecordBatchStream>
        + Send
        + Sync
        + 'static,
    ) -> Plan {
        let properties = PlanProperties::clone(replaced.properties())
            .with_partitioning(Partitioning::UnknownPartitioning(partitions));
        Arc::new(Self {
            name: name.to_owned(),
            properties: Arc::new(properties),
            open: Box::new(open),
        })
    }
}

impl fmt::Debug for Leaf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for Leaf {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Leaf {
    fn name(&self) -> &str {
        &self.name
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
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
        (self.open)(partition, task)
    }
}

/// Returns an operator that runs these partitions one after the other.
pub(crate) fn chained(replaced: &Plan, partitions: Vec<(Plan, usize)>) -> Plan {
    let schema = replaced.schema();
    Leaf::replace(replaced, 1, move |_, task| {
        let open = move |(plan, partition): (Plan, usize)| plan.execute(partition, task.clone());
        let batches = stream::iter(partitions.clone()).map(open).try_flatten();
        let named = schema.clone();
        let batches = batches.map(move |batch: Result<RecordBatch>| {
            let (_, columns, rows) = batch?.into_parts();
            let rows = RecordBatchOptions::new().with_row_count(Some(rows));
            Ok(RecordBatch::try_new_with_options(
                named.clone(),
                columns,
                &rows,
            )?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            schema.clone(),
            batches,
        )))
    })
}

/// Returns an operator with the batches that were `taken` from a stream, and then its `rest`. It
/// can run only once.
pub(crate) fn resumed(
    replaced: &Plan,
    taken: Vec<RecordBatch>,
    rest: impl Stream<Item = Result<RecordBatch>> + Send + 'static,
) -> Plan {
    let all = stream::iter(taken).map(Ok).chain(rest);
    let all: SendableRecordBatchStream =
        Box::pin(RecordBatchStreamAdapter::new(replaced.schema(), all));
    let unread = Mutex::new(Some(all));
    Leaf::replace(replaced, 1, move |_, _| {
        unread
            .lock()
            .take()
            .ok_or_else(|| internal_datafusion_err!("an operator has read its input twice"))
    })
}

/// Returns an operator of which nothing is known but its columns.
pub(crate) fn no_rows(schema: SchemaRef) -> Plan {
    Arc::new(EmptyExec::new(schema))
}

/// Returns true if the optimizer has found that a query gives no rows, whatever its tables have.
pub(crate) fn is_always_empty(plan: &Plan) -> bool {
    plan.is::<EmptyExec>()
}

/// Returns an operator that makes one batch.
pub(crate) fn one_batch<F: Future<Output = Result<RecordBatch>> + Send + 'static>(
    schema: SchemaRef,
    make: impl Fn(Arc<TaskContext>) -> Result<F> + Send + Sync + 'static,
) -> Plan {
    Leaf::replace(&no_rows(schema.clone()), 1, move |_, task| {
        let batch = stream::once(make(task)?);
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            schema.clone(),
            batch,
        )))
    })
}
