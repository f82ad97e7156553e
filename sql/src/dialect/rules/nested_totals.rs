//! Materializes the subquery of `in` if it has a further aggregate after one without groups.
//!
//! DataFusion refuses such a subquery, even if it does not read the outer row. But it does not look
//! into a materialized table.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::inspect::columns;
use crate::trees::{Rewritten, materialize, project};

pub(crate) fn hide(mut expr: Expr, _: &DFSchema) -> Rewritten<Expr> {
    if let Expr::InSubquery(test) = &mut expr
        && test.subquery.outer_ref_columns.is_empty()
        && groups_after_total(&test.subquery.subquery, &mut false)
    {
        let rows = &mut test.subquery.subquery;
        let declare = materialize("subquery".to_owned(), rows);
        *rows = Arc::new(declare(project(columns(rows), rows.clone())?));
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}

/// Visits the operators in DataFusion's order. A total is an aggregate without groups.
fn groups_after_total(plan: &LogicalPlan, has_total: &mut bool) -> bool {
    let mut inputs = plan.inputs().into_iter();
    let is_found = inputs.any(|input| groups_after_total(input, has_total))
        || plan
            .expressions()
            .iter()
            .any(|expr| joins_groups(expr, has_total))
        || *has_total && matches!(plan, LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_));
    *has_total |= matches!(plan, LogicalPlan::Aggregate(own) if own.group_expr.is_empty());
    is_found
}

/// Does the same for the subqueries that DataFusion has made joins of by then.
fn joins_groups(expr: &Expr, has_total: &mut bool) -> bool {
    let found = expr.exists(|part| {
        Ok(match part {
            Expr::Exists(test) => groups_after_total(&test.subquery.subquery, has_total),
            Expr::InSubquery(test) => groups_after_total(&test.subquery.subquery, has_total),
            Expr::SetComparison(test) => groups_after_total(&test.subquery.subquery, has_total),
            _ => false,
        })
    });
    found.unwrap_or(true)
}
