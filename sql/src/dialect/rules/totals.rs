//! Tests the `having` of a correlated total outside its subquery. A total is an aggregate without
//! groups.
//!
//! DataFusion makes a left join of such a subquery. It then takes a row that fails the condition
//! for one without partners, keeps it, and gives it the count 0.
//!
//! ```text
//!      (select count(*) from u where u.k = t.k having count(*) = t.v)
//! =>   case when (select count(*) from ...) = t.v then (select count(*) from ...) end
//!
//!      t, lateral (select max(w) m from u where u.k = t.k having count(*) > 1)
//! =>   t join lateral (select max(w) m, count(*) n from u where u.k = t.k) on n > 1
//! ```

use std::sync::Arc;

use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result, plan_err};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Expr, Filter, Join, LogicalPlan, LogicalPlanBuilder, Projection, binary_expr, lit,
    scalar_subquery, when,
};

use super::lateral::{has_own, is_lateral};
use crate::inspect::{columns, needed_rows};
use crate::trees::{RewritePlan, RewriteTree, Rewritten, project};

/// Rewrites a scalar subquery, `exists`, `in`, `any` and `all`.
pub(crate) fn in_expressions(expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    // DataFusion would make `exists` of it, with a condition that is such a `having`.
    if let Expr::SetComparison(set) = &expr {
        if is_total(&set.subquery.subquery) {
            let total = Expr::ScalarSubquery(set.subquery.clone());
            return Ok(Transformed::yes(binary_expr(
                *set.expr.clone(),
                set.op,
                total,
            )));
        }
        if has_own(&set.subquery.subquery, &uses_total) {
            return refusal();
        }
    }
    let rows = match &expr {
        Expr::InSubquery(test) if is_total(&test.subquery.subquery) => {
            let is_equal = Expr::ScalarSubquery(test.subquery.clone()).eq(*test.expr.clone());
            return Ok(Transformed::yes(if test.negated {
                !is_equal
            } else {
                is_equal
            }));
        }
        Expr::ScalarSubquery(subquery) => without_limit(&subquery.subquery),
        Expr::Exists(test) => without_limit(&test.subquery.subquery),
        _ => return Ok(Transformed::no(expr)),
    };
    if let Expr::Exists(test) = &expr
        && is_total(rows)
    {
        return Ok(Transformed::yes(lit(!test.negated)));
    }
    let Some((selected, having)) = split(rows) else {
        return Ok(Transformed::no(expr));
    };
    let look_up = |column| {
        Ok(scalar_subquery(project(
            vec![column],
            having.input.clone(),
        )?))
    };
    let condition = outside(&having.predicate, schema, look_up)?;
    Ok(Transformed::yes(match &expr {
        Expr::Exists(test) if test.negated => condition.is_not_true(),
        Expr::Exists(_) => condition.is_true(),
        _ => when(condition, outside(&selected.expr[0], schema, look_up)?).end()?,
    }))
}

/// Skips a limit that would keep the one row of a total.
fn without_limit(plan: &LogicalPlan) -> &LogicalPlan {
    match plan {
        LogicalPlan::Limit(limit) if limit.skip.is_none() && needed_rows(limit) > Some(0) => {
            &limit.input
        }
        _ => plan,
    }
}

/// Rewrites lateral subqueries, and refuses the other uses of a total that would give wrong rows.
pub(crate) fn in_joins(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = AliasGenerator::new();
    plan.rewrite_up_with_subqueries(|plan| {
        let is_misread = match &plan {
            LogicalPlan::Join(join) if let Some(joined) = having_to_on(join, &names)? => {
                return Ok(Transformed::yes(joined.project(columns(&plan))?.build()?));
            }
            LogicalPlan::Join(join) => is_lateral(&join.right) && has_own(&join.right, &uses_total),
            // The join above a lateral subquery has not moved its `having` yet.
            LogicalPlan::Subquery(own) if split(&own.subquery).is_none() => {
                has_own(&plan, &|part| {
                    part.contains_outer_reference() && uses_total(part)
                })
            }
            _ => false,
        };
        if is_misread {
            refusal()
        } else {
            Ok(Transformed::no(plan))
        }
    })
}

fn refusal<T>() -> Result<T> {
    plan_err!(
        "this subquery's use of the outer row is not supported before further steps: select only \
         its aggregates, and do the rest in the outer query"
    )
}

/// Returns `None` unless the join's right side is a lateral total with a `having`.
fn having_to_on(join: &Join, names: &AliasGenerator) -> Result<Option<LogicalPlanBuilder>> {
    let (alias, right) = match &*join.right {
        LogicalPlan::SubqueryAlias(named) => (Some(&named.alias), &*named.input),
        other => (None, other),
    };
    let LogicalPlan::Subquery(lateral) = right else {
        return Ok(None);
    };
    let Some((selected, having)) = split(&lateral.subquery) else {
        return Ok(None);
    };

    let mut items = selected.expr.clone();
    let condition = outside(&having.predicate, join.left.schema(), |column| {
        let name = names.next("__having");
        items.push(column.alias(&name));
        Ok(Expr::Column(Column::new(alias.cloned(), name)))
    })?;
    let mut right = LogicalPlan::Subquery(lateral.with_plan(project(items, having.input.clone())?));
    if let Some(alias) = alias {
        right = LogicalPlanBuilder::new(right)
            .alias(alias.clone())?
            .build()?;
    }
    let joined = LogicalPlan::Join(Join {
        right: Arc::new(right),
        filter: conjunction([condition].into_iter().chain(join.filter.clone())),
        ..join.clone()
    });
    Ok(Some(joined.recompute_schema()?.into()))
}

/// Returns an expression of a subquery as one of the outer query, whose columns are `outer`.
fn outside(
    inner: &Expr,
    outer: &DFSchema,
    mut look_up: impl FnMut(Expr) -> Result<Expr>,
) -> Result<Expr> {
    let moved = inner.clone().unalias().rewrite_up(|part| {
        Ok(Transformed::yes(match part {
            Expr::Column(_) => look_up(part)?,
            Expr::OuterReferenceColumn(_, own) if outer.has_column(&own) => Expr::Column(own),
            other => other,
        }))
    });
    Ok(moved?.data)
}

/// Returns the items and the `having` of a subquery, if it selects them from a correlated total.
fn split(subquery: &LogicalPlan) -> Option<(&Projection, &Filter)> {
    let LogicalPlan::Projection(selected) = subquery else {
        return None;
    };
    let LogicalPlan::Filter(having) = &*selected.input else {
        return None;
    };
    is_total(&having.input).then_some((selected, having))
}

/// Returns true for an operator like a join or a window. It would miss the totals of no rows.
fn uses_total(plan: &LogicalPlan) -> bool {
    !is_total(plan) && plan.inputs().into_iter().any(is_total)
}

/// Returns true for a total that reads the outer row.
fn is_total(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => is_total(plan.inputs()[0]),
        LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
            has_own(&aggregate.input, &LogicalPlan::contains_outer_reference)
        }
        _ => false,
    }
}
