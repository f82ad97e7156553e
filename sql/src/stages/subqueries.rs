//! Finds the stages that need no value of a scalar subquery, so that they need not wait for one.
//!
//! DataFusion puts all subqueries at the top of a plan. So `cut` gives their values to every stage.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;

use super::{Division, Node, Role, Stage};

/// The operators that surely name all their expressions.
const KNOWN: [&str; 8] = [
    "AggregateExec",
    "CoalescePartitionsExec",
    "CooperativeExec",
    "DataSourceExec",
    "FilterExec",
    "HashJoinExec",
    "ProjectionExec",
    "RepartitionExec",
];

/// The last stage keeps its values, because a subquery with two rows must fail the query.
pub(super) fn drop_unused_values(stages: &mut [Stage]) {
    let Some((_last, inner)) = stages.split_last_mut() else {
        return;
    };
    for stage in inner {
        let divides_by_columns = match &stage.division {
            Division::None => true,
            Division::Hash(keys, _) => keys.iter().all(|key| key.is::<Column>()),
            Division::Slices
            | Division::Samples(_)
            | Division::Ranges(_)
            | Division::Buckets(_)
            | Division::Chosen(_) => false,
        };
        if divides_by_columns && !may_need_value(&stage.root) {
            stage.values.clear();
        }
    }
}

fn may_need_value(node: &Node) -> bool {
    let found = node.plan.apply_expressions(&mut |expression| {
        Ok(
            if expression.exists(|part| Ok(part.is::<ScalarSubqueryExpr>()))? {
                TreeNodeRecursion::Stop
            } else {
                TreeNodeRecursion::Continue
            },
        )
    });
    let is_known = KNOWN.contains(&node.plan.name()) || node.role == Role::KeySets;
    let sources = node.key_filters.iter().map(|filter| filter.origin().0);
    !is_known
        || !matches!(found, Ok(TreeNodeRecursion::Continue))
        || node.children.iter().chain(sources).any(may_need_value)
}
