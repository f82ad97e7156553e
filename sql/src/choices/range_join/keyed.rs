//! Lets a join on equalities and a range use the index, if many rows have the same key.
//!
//! On `a.currency = b.currency and a.day between b.since and b.until`, a hash join tests each sale
//! with every rate of its currency. The index takes the hash of the key as one more range.
//!
//! The plan keeps its hash join, with its shuffles and key filters. Each task decides when it has
//! read the left side.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinSide, NullEquality, Result};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::conjunction;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::projection::ProjectionExec;

use super::bounds::{BOUNDS_MAX, Condition};
use super::keys::{NULL, Operand, Value, has_exact_keys, hashed_keys};
use super::{ExprRef, LEFT, Plan, RIGHT, RangeJoinExec};
use crate::choices::{Chooser, Rule};
use crate::probe::threshold;
use crate::trees::RewriteTree;

/// A search costs as much as testing this many pairs.
const ROWS_PER_KEY_MIN: usize = 32;

/// Returns the operator of a task, or one that may use an index if it is a hash join with a range.
pub(crate) fn with_optional_index(operator: Plan, chooser: &Chooser) -> Result<Plan> {
    // A join whose sides were swapped has a projection above it.
    if operator.is::<ProjectionExec>() && operator.children()[0].is::<HashJoinExec>() {
        let rewritten = operator
            .rewrite_children(|join| with_optional_index(join, chooser).map(Transformed::yes));
        return Ok(rewritten?.data);
    }
    let Some(join) = operator.downcast_ref::<HashJoinExec>() else {
        return Ok(operator);
    };
    let may_replace = chooser.is_on(Rule::RangeIndex)
        && !join.null_aware
        && join.null_equality() == NullEquality::NullEqualsNothing
        && operator.fetch().is_none()
        && operator.output_ordering().is_none()
        && operator.output_partitioning().partition_count() == 1;
    if may_replace && let Some(condition) = condition_with_keys(join) {
        let kind = (*join.join_type(), join.projection.as_deref());
        return Ok(Arc::new(RangeJoinExec::new(
            &operator, kind, condition, chooser,
        )));
    }
    Ok(operator)
}

/// Returns the join's filter and its equalities as one condition.
fn condition_with_keys(join: &HashJoinExec) -> Option<Condition> {
    let Condition { filter, bounds, .. } = Condition::from_filter(join.filter()?)?;
    let mut fields = filter.schema().fields().to_vec();
    let mut origins = filter.column_indices().to_vec();
    let mut keys: [Vec<ExprRef>; 2] = Default::default();
    for (left, right) in join.on() {
        for (number, side, input, key) in [
            (LEFT, JoinSide::Left, join.left(), left),
            (RIGHT, JoinSide::Right, join.right(), right),
        ] {
            let index = key.downcast_ref::<Column>()?.index();
            let field = input.schema().fields()[index].clone();
            let data_type = field.data_type();
            // Equal floats may differ in their bits.
            if data_type.is_floating() || !(has_exact_keys(data_type) || data_type.is_string()) {
                return None;
            }
            keys[number].push(Arc::new(Column::new(field.name(), fields.len())));
            fields.push(field);
            origins.push(ColumnIndex { index, side });
        }
    }

    let equalities = keys[LEFT].iter().zip(&keys[RIGHT]).map(|(left, right)| {
        Arc::new(BinaryExpr::new(left.clone(), Operator::Eq, right.clone())) as ExprRef
    });
    let whole = conjunction(equalities.chain([filter.expression().clone()]));
    let equal_hashes = [1, -1].map(|sign| {
        [(LEFT, sign), (RIGHT, -sign)].map(|(side, sign)| {
            let columns = keys[side].clone();
            Operand::new(Value::Hashed { columns, sign })
        })
    });
    Some(Condition {
        filter: JoinFilter::new(whole.clone(), origins, Arc::new(Schema::new(fields))),
        bounds: equal_hashes
            .into_iter()
            .chain(bounds)
            .take(BOUNDS_MAX)
            .collect(),
        residual: Some(whole),
        has_equalities: true,
    })
}

/// Returns true if the keys of the left side repeat so often that the index is faster.
pub(super) fn has_few_keys(join: &HashJoinExec, left: &[RecordBatch]) -> Result<bool> {
    let mut rows: usize = left.iter().map(RecordBatch::num_rows).sum();
    let columns: Vec<ExprRef> = join.on().iter().map(|(left, _)| left.clone()).collect();
    let mut distinct = HashSet::new();
    for batch in left {
        for key in hashed_keys(&columns, 1, batch)? {
            if key == NULL {
                rows -= 1;
            } else {
                distinct.insert(key);
            }
        }
        if distinct.len() * threshold(ROWS_PER_KEY_MIN, 1) > rows {
            return Ok(false);
        }
    }
    Ok(rows > 0)
}
