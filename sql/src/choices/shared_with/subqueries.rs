//! Lets a scalar subquery that reads a materialized table wait for the subqueries before it.
//!
//! DataFusion computes all scalar subqueries side by side, also those inside the table. The table
//! would then be computed before their values are known.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::physical_plan::materialized_cte::MaterializedCteScanExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;

use crate::trees::{Plan, RewriteTree, Rewritten};

pub(crate) fn subqueries_in_turn(plan: Plan) -> Rewritten<Plan> {
    plan.rewrite_up(|plan| {
        let Some(all) = plan.downcast_ref::<ScalarSubqueryExec>() else {
            return Ok(Transformed::no(plan));
        };
        let turns = all
            .subqueries()
            .chunk_by(|_, next| !reads_table(&next.plan));
        let mut nested = all.input().clone();
        for turn in turns.rev() {
            let results = all.results().clone();
            nested = Arc::new(ScalarSubqueryExec::new(nested, turn.to_vec(), results));
        }
        Ok(Transformed::yes(nested))
    })
}

fn reads_table(plan: &Plan) -> bool {
    plan.exists(|plan| Ok(plan.is::<MaterializedCteScanExec>()))
        .unwrap_or(true)
}
