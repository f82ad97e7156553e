//! Makes DataFusion's plan of a query, or of a program over typed tables.

pub(crate) mod logical;
pub(crate) mod question;
pub(crate) mod script;
pub(crate) mod session;
pub(crate) mod usage;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_plan::ExecutionPlan;

use crate::dialect::growth::fences::FENCE;

/// Returns true if an operator calls a volatile function, also one that a rule has added.
pub(crate) fn has_volatile_call(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    plan.exists(|operator| {
        let mut is_found = false;
        operator.apply_expressions(&mut |expr| {
            is_found |= expr.exists(|part| {
                let call = part.downcast_ref::<ScalarFunctionExpr>();
                Ok(part.is_volatile_node() && call.is_none_or(|call| call.name() != FENCE))
            })?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(is_found)
    })
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use super::*;
    use crate::dialect::hooks;
    use crate::dialect::rules::inherited_order::hand_on;

    #[tokio::test]
    async fn plan_that_breaks_ties_by_arrival_is_volatile() {
        let session = SessionContext::new();
        session.add_analyzer_rule(hooks::logical("inherit_order", hand_on));
        let rows = "select * from range(9) order by value % 2 limit 5";
        for (call, expected) in [("array_agg", true), ("sum", false)] {
            let query = format!("select {call}(value) from ({rows})");
            let frame = session.sql(&query).await.unwrap();
            let plan = frame.create_physical_plan().await.unwrap();
            assert_eq!(has_volatile_call(&plan).unwrap(), expected, "{query}");
        }
    }
}
