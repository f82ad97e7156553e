//! Joins by inequalities through an index, where DataFusion would test every pair of rows.
//!
//! ```text
//! NestedLoopJoinExec: x >= low and x < high   =>   RangeJoinExec: the same
//! ```
//!
//! `bounds` finds the inequalities of the condition, `keys` turns their operands into integers,
//! and `index` searches those. `sides` reads the inputs, and `probe` makes the result. `keyed`
//! extends this to joins that also have equalities.
//!
//! A hash join over bins would need no operator. But it needs a width that suits all intervals,
//! and serves neither open ends nor a single inequality.

mod bounds;
mod broadcast;
mod index;
mod keyed;
mod keys;
mod probe;
mod sides;

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::AcrossPartitions;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::joins::utils::{ColumnIndex, build_join_schema};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, EmptyRecordBatchStream, ExecutionPlan, Partitioning,
    PhysicalExpr, PlanProperties,
};
use futures_util::{TryStreamExt, stream};

use self::bounds::Condition;
pub(crate) use self::broadcast::broadcast_smaller_side;
pub(crate) use self::keyed::with_optional_index;
use super::{Chooser, Rule};
use crate::trees::{Plan, RewriteTree, Rewritten, reset_with_inputs};

type ExprRef = Arc<dyn PhysicalExpr>;

/// The positions of the sides in arrays of two.
const LEFT: usize = 0;
const RIGHT: usize = 1;
/// With so few rows on the left side, the nested loop is faster.
const LOOPED_ROWS_MAX: usize = 8;

/// Replaces each nested loop whose condition has an inequality between its sides.
pub(crate) fn replace_nested_loops(plan: Plan, chooser: &Chooser) -> Rewritten<Plan> {
    if !chooser.is_on(Rule::RangeIndex) {
        return Ok(Transformed::no(plan));
    }
    plan.rewrite_up(|plan| {
        if let Some(join) = nested_loop(&plan)
            && let Some(condition) = join.filter().and_then(Condition::from_filter)
        {
            let kind = (*join.join_type(), join.projection().as_deref());
            let join: Plan = Arc::new(RangeJoinExec::new(&plan, kind, condition, chooser));
            return Ok(Transformed::yes(join));
        }
        Ok(Transformed::no(plan))
    })
}

/// Returns the operator if it is a nested loop, or the nested loop that it has replaced.
pub(crate) fn nested_loop(plan: &Plan) -> Option<&NestedLoopJoinExec> {
    match plan.downcast_ref::<RangeJoinExec>() {
        Some(join) => join.replaced.downcast_ref(),
        None => plan.downcast_ref(),
    }
}

#[derive(Debug, Clone)]
struct RangeJoinExec {
    /// The operator whose work it does.
    replaced: Plan,
    condition: Arc<Condition>,
    /// Even a few rows get an index, so that tests reach it.
    always_indexes: bool,
    join_type: JoinType,
    /// Where each column of the result comes from.
    columns: Vec<ColumnIndex>,
    metrics: ExecutionPlanMetricsSet,
}

impl RangeJoinExec {
    fn new(
        replaced: &Plan,
        (join_type, projection): (JoinType, Option<&[usize]>),
        condition: Condition,
        chooser: &Chooser,
    ) -> Self {
        let [left, right] = [LEFT, RIGHT].map(|side| replaced.children()[side].schema());
        let (_, mut columns) = build_join_schema(&left, &right, &join_type);
        if let Some(kept) = projection {
            columns = kept.iter().map(|column| columns[*column].clone()).collect();
        }
        Self {
            replaced: replaced.clone(),
            condition: Arc::new(condition),
            always_indexes: chooser.accepts(Rule::RangeIndex, false),
            join_type,
            columns,
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    /// Returns true if later operators may rely on which partition a row is in. A task has several
    /// only if it runs a whole query, and the right side is a union.
    fn must_keep_partitions(&self) -> bool {
        let properties = self.properties();
        let has_own_constants = properties
            .eq_properties
            .constants()
            .iter()
            .any(|constant| constant.across_partitions == AcrossPartitions::Heterogeneous);
        properties.partitioning.partition_count() > 1
            && (has_own_constants || matches!(properties.partitioning, Partitioning::Hash(..)))
    }
}

impl DisplayAs for RangeJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: bounds={}, else ",
            self.name(),
            self.condition.bounds.len()
        )?;
        self.replaced.fmt_as(format, f)
    }
}

impl ExecutionPlan for RangeJoinExec {
    fn name(&self) -> &str {
        "RangeJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.replaced.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.replaced.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self {
            replaced: reset_with_inputs(&self.replaced, children)?,
            metrics: ExecutionPlanMetricsSet::new(),
            ..Self::clone(&self)
        }))
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&ExprRef) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.replaced.apply_expressions(visit)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        if self.must_keep_partitions() {
            return self.replaced.execute(partition, task);
        }
        // The left side can be read only once, so the first partition does the work of all.
        if partition > 0 {
            return Ok(Box::pin(EmptyRecordBatchStream::new(self.schema())));
        }
        let rows = MetricBuilder::new(&self.metrics).output_rows(partition);
        let batches = stream::once(sides::join(self.clone(), task))
            .try_flatten()
            .inspect_ok(move |batch| rows.add(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            self.schema(),
            batches,
        )))
    }
}
