//! Sorts again where DataFusion has lost track of an order, and would refuse its own plan.
//!
//! It moves a sort into the tables of a union, and leaves out a key that equals another one there.
//! The union does not know that they are equal.
//!
//! ```text
//! Merge: a, b                 Merge: a, b
//!   Union               =>      Sort: a, b
//!     Sort: a (= b)               Union
//! ```
//!
//! When it drops the sort of a few rows, it may also drop a merge that stands in for a shuffle. The
//! operator above then gets its rows in one partition again.

use std::sync::Arc;

use datafusion::common::config::OptimizerOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_optimizer::sanity_checker::check_plan_sanity;
use datafusion::physical_plan::Partitioning::UnknownPartitioning;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{Distribution, ExecutionPlanProperties};

use crate::trees::{Plan, RewriteTree, Rewritten, with_inputs};

pub(crate) fn restore(plan: Plan) -> Rewritten<Plan> {
    plan.rewrite_up(|mut plan| {
        if has_lost_merge(&plan) {
            let merged = |input| -> Plan { Arc::new(CoalescePartitionsExec::new(input)) };
            let inputs = plan.children().into_iter().cloned().map(merged).collect();
            plan = with_inputs(plan, inputs)?;
        }
        let mut orders = plan.required_input_ordering().into_iter();
        let sorted = plan.rewrite_children(|input| {
            let Some(order) = orders.next().flatten() else {
                return Ok(Transformed::no(input));
            };
            let order = order.into_single();
            let known = input.equivalence_properties();
            if known.ordering_satisfy_requirement(order.clone())? {
                return Ok(Transformed::no(input));
            }
            let sort = SortExec::new(order.into(), input).with_preserve_partitioning(true);
            Ok(Transformed::yes(Arc::new(sort) as Plan))
        })?;
        Ok(Transformed::yes(sorted.data))
    })
}

fn has_lost_merge(plan: &Plan) -> bool {
    let required = plan.input_distribution_requirements().into_per_child();
    let mut inputs = plan.children().into_iter();
    let is_divided_by_chance = matches!(required.first(), Some(Distribution::KeyPartitioned(_)))
        && inputs.any(|input| matches!(input.output_partitioning(), UnknownPartitioning(2..)));
    is_divided_by_chance && check_plan_sanity(plan, &OptimizerOptions::default()).is_err()
}
