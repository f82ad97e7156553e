//! Computes ranks, running counts and running sums a column at a time.
//!
//! DataFusion's window operator makes a scalar for each row, and keeps a state for each partition.
//! That takes several times as long as the sort before it. All other windows still use it.
//!
//! ```text
//! BoundedWindowAggExec: sum(x) over (order by t)   =>   RunningWindowExec: the same
//! ```

mod calls;
mod stream;

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputOrderMode, PhysicalExpr, PlanProperties,
};

use self::calls::Call;
use self::stream::Windows;
use crate::inspect::has_expression;
use crate::trees::{Plan, RewriteTree, Rewritten, with_inputs};

/// Replaces the window operators of `plan` that it can. `logical` is what the plan was made from.
pub(crate) fn replace_windows(plan: Plan, logical: &LogicalPlan) -> Rewritten<Plan> {
    if has_filtered_window(logical)? {
        return Ok(Transformed::no(plan));
    }
    plan.rewrite_up(|plan| {
        Ok(match RunningWindowExec::from_plan(&plan) {
            Some(running) => Transformed::yes(running),
            None => Transformed::no(plan),
        })
    })
}

/// A physical window function does not tell whether it has a `filter (where ...)`.
fn has_filtered_window(plan: &LogicalPlan) -> Result<bool> {
    has_expression(
        plan,
        |expr| matches!(expr, Expr::WindowFunction(call) if call.params.filter.is_some()),
    )
}

#[derive(Debug)]
struct RunningWindowExec {
    /// The operator whose work it does.
    replaced: Plan,
    /// The state before the first row.
    windows: Windows,
}

impl RunningWindowExec {
    fn from_plan(plan: &Plan) -> Option<Plan> {
        let window = plan.downcast_ref::<BoundedWindowAggExec>()?;
        let (first, schema) = (window.window_expr().first()?, window.input().schema());
        let (partition_by, order_by) = (first.partition_by(), first.order_by());
        let is_alike = window
            .window_expr()
            .iter()
            .all(|call| call.partition_by() == partition_by && call.order_by() == order_by);
        let order_by: Vec<_> = order_by.iter().map(|key| key.expr.clone()).collect();
        let is_plain = |key: &Arc<dyn PhysicalExpr>| {
            key.data_type(&schema)
                .is_ok_and(|data_type| data_type.is_primitive() || data_type.is_string())
        };
        if !is_alike
            || window.input_order_mode != InputOrderMode::Sorted
            || plan.fetch().is_some()
            || !partition_by.iter().chain(&order_by).all(is_plain)
        {
            return None;
        }

        let calls = window.window_expr().iter();
        let calls = calls.map(|call| Call::from_window(call.as_ref(), &schema));
        let calls = calls.collect::<Option<_>>()?;
        Some(Arc::new(Self {
            windows: Windows::new(plan.schema(), partition_by.to_vec(), order_by, calls),
            replaced: plan.clone(),
        }))
    }
}

impl DisplayAs for RunningWindowExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schema = self.schema();
        let own = &schema.fields()[self.children()[0].schema().fields().len()..];
        let names: Vec<&str> = own.iter().map(|field| field.name().as_str()).collect();
        write!(f, "{}: {}", self.name(), names.join(", "))
    }
}

impl ExecutionPlan for RunningWindowExec {
    fn name(&self) -> &str {
        "RunningWindowExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.replaced.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.replaced.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let replaced = with_inputs(self.replaced.clone(), children)?;
        Ok(Self::from_plan(&replaced).unwrap_or(replaced))
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.replaced.apply_expressions(visit)
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let input = self.children()[0].execute(partition, task)?;
        Ok(self.windows.clone().over(input))
    }
}
