//! Recognizes a stage that an earlier one equals, so that its rows are computed once. A table of
//! `with` or a view that is used twice gives such stages.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::displayable;

use super::cut::is_row_by_row;
use super::{Division, Node, Plan, Stage};
use crate::source::Scan;

/// Returns true if both aggregate the same rows of a table in the same way.
///
/// Other stages are left apart. They are cheaper, and each may get its own filters by keys.
pub(super) fn are_twins(earlier: &Stage, root: &Node, division: &Division) -> bool {
    let is_divided_alike = match (&earlier.division, division) {
        (Division::None, Division::None) => true,
        (Division::Hash(keys, count), Division::Hash(others, other_count)) => {
            (keys, count) == (others, other_count)
        }
        _ => false,
    };
    let aggregates = [&earlier.root, root].map(|node| node.plan.downcast_ref::<AggregateExec>());
    is_divided_alike
        && matches!(aggregates, [Some(one), Some(other)] if one.aggr_expr() == other.aggr_expr())
        && are_equal(&earlier.root, root)
}

fn are_equal(one: &Node, other: &Node) -> bool {
    let has_equal_input = match (&one.children[..], &other.children[..]) {
        ([], []) => Scan::from_plan(&one.plan)
            .zip(Scan::from_plan(&other.plan))
            .is_some_and(|(one, other)| one.has_splits_of(other)),
        ([one], [other]) => {
            let is_known = is_row_by_row(&one.plan) || one.children.is_empty();
            is_known && are_equal(one, other)
        }
        _ => false,
    };
    // The text lacks the types of constants, and the expressions lack limits and modes.
    let described = |plan: &Plan| {
        let mut expressions = Vec::new();
        let listed = plan.apply_expressions(&mut |expr| {
            expressions.push(expr.clone());
            Ok(TreeNodeRecursion::Continue)
        });
        let text = displayable(plan.as_ref()).one_line().to_string();
        listed.ok().map(|_| (text, plan.schema(), expressions))
    };
    has_equal_input && described(&one.plan).is_some_and(|own| Some(own) == described(&other.plan))
}
