//! Follows a column through an operator, to the columns of its children that it comes from.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinSide, JoinType, internal_err};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::build_join_schema;
use datafusion::physical_plan::projection::ProjectionExec;

use crate::dialect::rules::decimals::is_decimal_operator;
use crate::dialect::rules::like_pieces::LIKE_PIECES;
use crate::stages::Plan;
use crate::trees::RewriteTree;

/// The operators that pass on the columns of each child as they are.
const PASSING: [&str; 7] = [
    "CoalescePartitionsExec",
    "CooperativeExec",
    "InterleaveExec",
    "RepartitionExec",
    "SortExec",
    "SortPreservingMergeExec",
    "UnionExec",
];

/// A column of a child.
#[derive(Debug, Clone, Copy)]
pub(in crate::stages) struct Origin {
    pub(in crate::stages) child: usize,
    pub(in crate::stages) column: usize,
}

/// Returns where the values of a column come from. If rows with some value are dropped there, the
/// operator only loses its rows with that value. Where that does not hold, there is no origin: a
/// limit would pass other rows instead, and an outer join would add rows of nulls. An origin may
/// have another type of integer or text.
pub(in crate::stages) fn origins(plan: &Plan, column: usize) -> Vec<Origin> {
    if plan.fetch().is_some() {
        return Vec::new();
    }
    if PASSING.contains(&plan.name()) {
        let children = 0..plan.children().len();
        return children.map(|child| Origin { child, column }).collect();
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return through_join(join, column).unwrap_or_default();
    }

    let column = if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let kept = filter.projection().as_ref();
        Some(kept.map_or(column, |kept| kept[column]))
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        key_column(
            &projection.expr()[column].expr,
            &projection.input().schema(),
        )
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let groups = aggregate.group_expr();
        let is_plain = !groups.has_grouping_set() && aggregate.limit_options().is_none();
        let key = groups.expr().get(column).filter(|_| is_plain);
        key.and_then(|(key, _)| plain_column(key))
    } else {
        None
    };
    Vec::from_iter(column.map(|column| Origin { child: 0, column }))
}

/// Returns the further origins of a column of a join that keeps rows without a partner. If rows
/// with some value are dropped there, the join may give other rows. But these have that value, or
/// a null, so a later join on the column still drops them.
pub(super) fn outer_origins(plan: &Plan, column: usize) -> Vec<Origin> {
    let Some(join) = plan.downcast_ref::<HashJoinExec>() else {
        return Vec::new();
    };
    let optional = match [0, 1].map(|side| drops_unmatched(join, side)) {
        [true, false] => 0,
        [false, true] => 1,
        [true, true] | [false, false] => return Vec::new(),
    };
    let Some(own) = side_column(join, column).filter(|_| plan.fetch().is_none()) else {
        return Vec::new();
    };
    if own.child == optional {
        return vec![own];
    }
    equal_keys(join, own).collect()
}

/// Returns the column of a side that a column of a join is. A mark has none.
fn side_column(join: &HashJoinExec, column: usize) -> Option<Origin> {
    let (left, right) = (join.left().schema(), join.right().schema());
    let column = join.projection.as_ref().map_or(column, |kept| kept[column]);
    let found = &build_join_schema(&left, &right, join.join_type()).1[column];
    let child = match found.side {
        JoinSide::Left => 0,
        JoinSide::Right => 1,
        JoinSide::None => return None,
    };
    let column = found.index;
    Some(Origin { child, column })
}

/// Returns the keys of the other side with which a join compares a column.
fn equal_keys(join: &HashJoinExec, own: Origin) -> impl Iterator<Item = Origin> {
    join.on().iter().filter_map(move |(left, right)| {
        let keys = [plain_column(left)?, plain_column(right)?];
        (keys[own.child] == own.column).then_some(Origin {
            child: 1 - own.child,
            column: keys[1 - own.child],
        })
    })
}

/// Returns the column's own origin first, and then the keys of the other side that equal it.
fn through_join(join: &HashJoinExec, column: usize) -> Option<Vec<Origin>> {
    let own = side_column(join, column).filter(|_| !join.null_aware)?;
    if let (_, JoinType::Full) | (0, JoinType::Right) | (1, JoinType::Left) =
        (own.child, join.join_type())
    {
        return None;
    }
    let needs_partner = [0, 1].map(|side| drops_unmatched(join, side)) == [true; 2];
    let equal = equal_keys(join, own).filter(|_| needs_partner);
    Some([own].into_iter().chain(equal).collect())
}

/// Returns true if the rows of this child that have no partner change nothing in the join's result.
pub(in crate::stages) fn drops_unmatched(join: &HashJoinExec, child: usize) -> bool {
    // `not in` must know whether a side has any row, and any null.
    !join.null_aware
        && match join.join_type() {
            JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => true,
            JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => child == 1,
            JoinType::Right | JoinType::RightAnti | JoinType::RightMark => child == 0,
            JoinType::Full => false,
        }
}

/// Returns true if the operator divides, calls a function, or has a cast that may parse a text or
/// make a number narrow.
pub(super) fn may_fail(plan: &Plan) -> bool {
    // The expressions of a join have other columns than its sides, so their types are not known.
    let input = match plan.children()[..] {
        [input] => Some(input.schema()),
        _ => None,
    };
    let fails = |expr: &Arc<dyn PhysicalExpr>| {
        Ok(if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            matches!(
                binary.op(),
                Operator::Divide | Operator::IntegerDivide | Operator::Modulo
            )
        } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            let is_wide = cast.cast_type().primitive_width() >= Some(8);
            let from = input.as_ref().map(|input| cast.expr().data_type(input));
            let is_of_number = matches!(from, Some(Ok(from)) if from.is_numeric());
            !(cast.cast_type().is_string() || is_of_number && is_wide)
        } else {
            expr.downcast_ref::<ScalarFunctionExpr>()
                .is_some_and(|call| {
                    !is_decimal_operator(call.fun())
                        && ![LIKE_PIECES, "nanvl"].contains(&call.name())
                })
        })
    };
    let ended = plan.apply_expressions(&mut |expr| {
        Ok(if expr.exists(fails)? {
            TreeNodeRecursion::Stop
        } else {
            TreeNodeRecursion::Continue
        })
    });
    !matches!(ended, Ok(TreeNodeRecursion::Continue))
}

/// Returns an expression over an operator's output as one over its input, if its columns are there.
pub(in crate::stages) fn in_input_columns(
    expr: Arc<dyn PhysicalExpr>,
    operator: &Plan,
    input: &Plan,
) -> Option<Arc<dyn PhysicalExpr>> {
    let moved = expr.rewrite_up(|expr| {
        let Some(column) = expr.downcast_ref::<Column>() else {
            return Ok(Transformed::no(expr));
        };
        let (before, after) = (input.schema(), operator.schema());
        let has_type = |at| before.field(at).data_type() == after.field(column.index()).data_type();
        let origin = match origins(operator, column.index())[..] {
            [origin] if has_type(origin.column) => origin,
            _ => return internal_err!("{column} is computed"),
        };
        let name = before.field(origin.column).name().clone();
        Ok(Transformed::yes(Arc::new(Column::new(
            &name,
            origin.column,
        ))))
    });
    Some(moved.ok()?.data)
}

fn plain_column(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expr.downcast_ref::<Column>().map(Column::index)
}

/// Returns the column of a key, also behind a cast that keeps integers or texts as they are.
pub(super) fn key_column(key: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<usize> {
    let Some(cast) = key.downcast_ref::<CastExpr>() else {
        return plain_column(key);
    };
    let column = plain_column(cast.expr())?;
    let (from, to) = (schema.field(column).data_type(), cast.cast_type());
    let is_widened = from.is_integer() && *from != DataType::UInt64 && to.is_signed_integer();
    (is_widened || from.is_string() && to.is_string()).then_some(column)
}
