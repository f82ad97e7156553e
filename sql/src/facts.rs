//! An operator that passes its rows on, and changes only what DataFusion knows of them.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Constraints, Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PhysicalExpr,
    PlanProperties,
};

use crate::trees::Plan;

/// What DataFusion knows of the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Facts {
    /// All but their order.
    Unordered,
    /// All but their unique keys.
    Keyless,
    /// What it has known of them in the plan.
    Planned,
}

impl Facts {
    pub(crate) fn above(self, input: Plan) -> Plan {
        let known = input.equivalence_properties().clone();
        self.derived_from(known, input)
    }

    fn derived_from(self, mut known: EquivalenceProperties, input: Plan) -> Plan {
        match self {
            Self::Unordered => known.clear_orderings(),
            Self::Keyless => known = known.with_constraints(Constraints::default()),
            Self::Planned => {}
        }
        let properties = PlanProperties::clone(input.properties()).with_eq_properties(known);
        Arc::new(FactsExec {
            input,
            properties: Arc::new(properties),
            kind: self,
        })
    }
}

/// Gives a task's rows the orders and constants of the operator that was planned for them.
pub(crate) fn as_planned(input: Plan, planned: &Plan) -> Plan {
    Facts::Planned.derived_from(planned.equivalence_properties().clone(), input)
}

#[derive(Debug)]
pub(crate) struct FactsExec {
    input: Plan,
    properties: Arc<PlanProperties>,
    kind: Facts,
}

impl FactsExec {
    /// Returns `None` for any other operator.
    pub(crate) fn kind(plan: &Plan) -> Option<Facts> {
        plan.downcast_ref::<Self>().map(|facts| facts.kind)
    }
}

impl DisplayAs for FactsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for FactsExec {
    fn name(&self) -> &str {
        match self.kind {
            Facts::Unordered => "UnorderedExec",
            Facts::Keyless => "KeylessExec",
            Facts::Planned => "PlannedExec",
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
        Ok(match self.kind {
            Facts::Planned => as_planned(input, &(self as Plan)),
            Facts::Unordered | Facts::Keyless => self.kind.above(input),
        })
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![self.kind == Facts::Keyless]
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
