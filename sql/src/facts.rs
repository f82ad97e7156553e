//! An operator that passes its rows on, and changes only what DataFusion knows of them.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PhysicalExpr,
    PlanProperties,
};

use crate::trees::Plan;

/// Hides the order of some rows.
pub(crate) fn unordered(input: Plan) -> Plan {
    let mut known = input.equivalence_properties().clone();
    known.clear_orderings();
    FactsExec::above(input, known, false)
}

/// Gives a task's rows the orders and constants of the operator that was planned for them.
pub(crate) fn as_planned(input: Plan, planned: &Plan) -> Plan {
    FactsExec::above(input, planned.equivalence_properties().clone(), true)
}

#[derive(Debug)]
pub(crate) struct FactsExec {
    input: Plan,
    properties: Arc<PlanProperties>,
    is_planned: bool,
}

impl FactsExec {
    fn above(input: Plan, known: EquivalenceProperties, is_planned: bool) -> Plan {
        let properties = PlanProperties::clone(input.properties()).with_eq_properties(known);
        Arc::new(Self {
            input,
            properties: Arc::new(properties),
            is_planned,
        })
    }
}

impl DisplayAs for FactsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for FactsExec {
    fn name(&self) -> &str {
        if self.is_planned {
            "PlannedExec"
        } else {
            "UnorderedExec"
        }
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        let input = children.swap_remove(0);
        Ok(if self.is_planned {
            as_planned(input, &(self as Plan))
        } else {
            unordered(input)
        })
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(inputs[0].clone())
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, task)
    }
}
