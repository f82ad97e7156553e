//! Lets `except all` and `intersect all` count equal rows.
//!
//! DataFusion plans them as joins that only ask whether the other side has a row. Numbering the
//! copies of each row makes all rows distinct, and then that is the right question.
//!
//! ```text
//! LeftAnti Join: a.k = b.k        Projection: a.k
//!   a                               LeftAnti Join: a.k = b.k, left copy = right copy
//!   b                                 Window: row_number() partition by a.k as left copy
//!                                     Window: row_number() partition by b.k as right copy
//! ```

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Distinct, Expr, ExprFunctionExt, Join, LogicalPlan, LogicalPlanBuilder, ident,
};

use crate::trees::{RewritePlan, Rewritten};

const LEFT_COPY: &str = "left copy";
const RIGHT_COPY: &str = "right copy";

/// It runs after types are coerced, so that both sides agree on which rows are equal.
pub(crate) fn count_copies(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| match plan {
        LogicalPlan::Join(join) if is_over_multisets(&join) => {
            with_copies(join).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    })
}

/// Before the optimizer has run, only set operations take nulls for equal.
fn is_over_multisets(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
        && !matches!(*join.left, LogicalPlan::Distinct(Distinct::All(_)))
}

fn with_copies(mut join: Join) -> Result<LogicalPlan> {
    let numbered = |side: Arc<LogicalPlan>, keys: Vec<Expr>, name: &str| {
        let copy = row_number().partition_by(keys).build()?.alias(name);
        LogicalPlanBuilder::from(side)
            .window([copy])?
            .build()
            .map(Arc::new)
    };
    let columns = join.left.schema().columns();
    let (left_keys, right_keys) = join.on.iter().cloned().unzip();
    join.left = numbered(join.left, left_keys, LEFT_COPY)?;
    join.right = numbered(join.right, right_keys, RIGHT_COPY)?;
    join.on.push((ident(LEFT_COPY), ident(RIGHT_COPY)));

    LogicalPlanBuilder::from(LogicalPlan::Join(join).recompute_schema()?)
        .project(columns.into_iter().map(Expr::Column))?
        .build()
}
