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
mod index;
mod keyed;
mod keys;
mod probe;
mod sides;

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, Projection};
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
pub(crate) use self::keyed::with_optional_index;
use super::{Chooser, Rule, label};
use crate::trees::{Plan, RewritePlan, RewriteTree, reset_with_inputs};

type ExprRef = Arc<dyn PhysicalExpr>;

/// The positions of the sides in arrays of two.
const LEFT: usize = 0;
const RIGHT: usize = 1;
/// With so few rows on the left side, the nested loop is faster.
const LOOPED_ROWS_MAX: usize = 8;
/// A left side of fewer rows costs little to broadcast.
const SWAPPED_ROWS_MIN: u64 = 10_000;

/// Makes the smaller side of each range join its left one, which all tasks read. DataFusion
/// does so only if it knows both sizes, and it knows none of `range()` or `unnest`.
pub(crate) fn broadcast_smaller_side(plan: LogicalPlan, chooser: &Chooser) -> Result<LogicalPlan> {
    if !chooser.is_on(Rule::RangeIndex) {
        return Ok(plan);
    }
    let swapped = plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Join(join) = &plan else {
            return Ok(Transformed::no(plan));
        };
        if !join.on.is_empty() || !join.filter.as_ref().is_some_and(has_inequality) {
            return Ok(Transformed::no(plan));
        }
        let [left, right] = [&join.left, &join.right].map(|side| chooser.estimate(side).rows());
        let smaller = if left <= right {
            &join.left
        } else {
            &join.right
        };
        let what = format!("{} is the smaller side", label(smaller));
        chooser.note(Rule::RangeIndex, &what, left.min(right));

        let has_mark = matches!(join.join_type, JoinType::LeftMark | JoinType::RightMark);
        let may_swap = right < left / 2 && !has_mark && !join.null_aware;
        if !may_swap || !chooser.accepts(Rule::RangeIndex, left >= SWAPPED_ROWS_MIN) {
            return Ok(Transformed::no(plan));
        }
        let columns = join.schema.iter().map(Expr::from).collect();
        let mut join = join.clone();
        std::mem::swap(&mut join.left, &mut join.right);
        join.join_type = join.join_type.swap();
        let join = Arc::new(LogicalPlan::Join(join).recompute_schema()?);
        let as_before = Projection::try_new(columns, join)?;
        Ok(Transformed::yes(LogicalPlan::Projection(as_before)))
    });
    Ok(swapped?.data)
}

fn has_inequality(condition: &Expr) -> bool {
    let inequalities = [Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq];
    condition
        .exists(|expr| {
            Ok(matches!(expr, Expr::BinaryExpr(both) if inequalities.contains(&both.op)))
        })
        .unwrap_or(false)
}

/// Replaces each nested loop whose condition has an inequality between its sides.
pub(crate) fn replace_nested_loops(plan: Plan, chooser: &Chooser) -> Result<Plan> {
    if !chooser.is_on(Rule::RangeIndex) {
        return Ok(plan);
    }
    let replaced = plan.rewrite_up(|plan| {
        if let Some(join) = nested_loop(&plan)
            && let Some(condition) = join.filter().and_then(Condition::from_filter)
        {
            let kind = (*join.join_type(), join.projection().as_deref());
            let join: Plan = Arc::new(RangeJoinExec::new(&plan, kind, condition, chooser));
            return Ok(Transformed::yes(join));
        }
        Ok(Transformed::no(plan))
    });
    Ok(replaced?.data)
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

    fn replaced_over(&self, children: Vec<Plan>) -> Result<Plan> {
        reset_with_inputs(&self.replaced, children)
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
            replaced: self.replaced_over(children)?,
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
