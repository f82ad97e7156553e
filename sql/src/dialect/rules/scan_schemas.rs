//! Gives the batches of a materialized table the schema that its scans declare.
//!
//! The table's own schema can be stricter: `1 + 1` is not nullable once it has been folded.
//! DataFusion hands its batches on as they are, and a nested loop join then refuses them.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_plan::materialized_cte::{MaterializedCteExec, MaterializedCteScanExec};
use datafusion::physical_plan::projection::ProjectionExec;

use crate::trees::{Plan, RewriteTree, Rewritten};

pub(crate) fn project_scans(plan: Plan) -> Rewritten<Plan> {
    let mut stored = BTreeMap::new();
    plan.apply(|part| {
        if let Some(table) = part.downcast_ref::<MaterializedCteExec>() {
            stored.insert(table.buffer().id(), table.body().schema());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    plan.rewrite_up(|part| {
        let declared = part.schema();
        let scan = part.downcast_ref::<MaterializedCteScanExec>();
        if scan.is_none_or(|scan| stored.get(&scan.id()) == Some(&declared)) {
            return Ok(Transformed::no(part));
        }
        let positions = Vec::from_iter(0..declared.fields().len());
        let columns = ProjectionExprs::from_indices(&positions, &declared);
        let projection = ProjectionExec::try_new(columns.iter().cloned(), part)?;
        Ok(Transformed::yes(Arc::new(projection) as Plan))
    })
}
