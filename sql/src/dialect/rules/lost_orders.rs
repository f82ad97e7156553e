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

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::sorts::sort::SortExec;

use crate::trees::{Plan, RewriteTree};

#[derive(Debug)]
pub(crate) struct RestoreOrders;

impl PhysicalOptimizerRule for RestoreOrders {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let restored = plan.rewrite_up(|plan| {
            let mut orders = plan.required_input_ordering().into_iter();
            plan.rewrite_children(|input| {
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
            })
        });
        Ok(restored?.data)
    }

    fn name(&self) -> &str {
        "restore_orders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
