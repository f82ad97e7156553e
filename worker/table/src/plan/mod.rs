//! Makes DataFusion's plan of a query, or of a program over typed tables.

pub(crate) mod coercion;
pub(crate) mod logical;
pub(crate) mod question;
pub(crate) mod rules;
mod running;
pub(crate) mod script;
pub(crate) mod session;
pub(crate) mod text_values;
pub(crate) mod tuning;
pub(crate) mod usage;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;

fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().iter().map(Expr::from).collect()
}

/// Returns true if any expression of a plan or its subqueries, at any depth, passes the test.
pub(crate) fn has_expression(plan: &LogicalPlan, test: fn(&Expr) -> bool) -> Result<bool> {
    let ended = plan.apply_with_subqueries(|plan| {
        plan.apply_expressions(|expr| {
            Ok(if expr.exists(|inner| Ok(test(inner)))? {
                TreeNodeRecursion::Stop
            } else {
                TreeNodeRecursion::Continue
            })
        })
    })?;
    Ok(ended == TreeNodeRecursion::Stop)
}

/// Returns true if an operator calls a volatile function, also one that a rule has added.
pub(crate) fn has_volatile_call(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    plan.exists(|operator| {
        let mut is_found = false;
        operator.apply_expressions(&mut |expr| {
            is_found |= is_volatile(expr);
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(is_found)
    })
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use super::*;

    #[tokio::test]
    async fn plan_that_breaks_ties_by_arrival_is_volatile() {
        let session = SessionContext::new();
        session.add_analyzer_rule(Arc::new(rules::inherited_order::InheritOrder));
        let rows = "select * from range(9) order by value % 2 limit 5";
        for (call, expected) in [("array_agg", true), ("sum", false)] {
            let query = format!("select {call}(value) from ({rows})");
            let frame = session.sql(&query).await.unwrap();
            let plan = frame.create_physical_plan().await.unwrap();
            assert_eq!(has_volatile_call(&plan).unwrap(), expected, "{query}");
        }
    }
}
