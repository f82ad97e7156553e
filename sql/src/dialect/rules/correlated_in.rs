//! Keeps the nulls out of a subquery whose condition repeats its `in`. DataFusion drops such a
//! condition, and above an outer join it has forgotten that no null passed it.
//!
//! ```text
//! x not in (select y from (... where y = x) left join ...)
//! x not in (select y from (... where y = x and y is not null and x is not null) left join ...)
//! ```

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr_rewriter::strip_outer_reference;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::trees::{RewriteTree, Rewritten};

pub(crate) fn keep_nulls_out(mut expr: Expr, _: &DFSchema) -> Rewritten<Expr> {
    let Expr::InSubquery(test) = &mut expr else {
        return Ok(Transformed::no(expr));
    };
    let Ok(Some(selected)) = test.subquery.subquery.head_output_expr() else {
        return Ok(Transformed::no(expr));
    };
    let tested = Expr::clone(&test.expr);
    let selected = selected.unalias();
    let repetitions = [tested.clone().eq(selected.clone()), selected.eq(tested)];

    let rewritten = LogicalPlan::clone(&test.subquery.subquery).rewrite_up(|plan| match &plan {
        LogicalPlan::Join(join) if join.join_type.is_outer() => {
            plan.rewrite_up(|below| Ok(reject_nulls(below, &repetitions)))
        }
        _ => Ok(Transformed::no(plan)),
    })?;
    test.subquery.subquery = Arc::new(rewritten.data);
    Ok(Transformed::new_transformed(expr, rewritten.transformed))
}

fn reject_nulls(plan: LogicalPlan, repetitions: &[Expr]) -> Transformed<LogicalPlan> {
    let LogicalPlan::Filter(mut filter) = plan else {
        return Transformed::no(plan);
    };
    for condition in split_conjunction_owned(filter.predicate.clone()) {
        if repetitions.contains(&strip_outer_reference(condition.clone()))
            && let Expr::BinaryExpr(equality) = condition
        {
            let has_values = equality
                .left
                .is_not_null()
                .and(equality.right.is_not_null());
            filter.predicate = filter.predicate.and(has_values);
        }
    }
    Transformed::yes(LogicalPlan::Filter(filter))
}
