//! Small questions about plans and expressions that several passes ask.

use std::sync::Arc;

use datafusion::arrow::compute::DatePart;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, Result};
use datafusion::logical_expr::{Expr, FetchType, Limit, LogicalPlan, SkipType, WindowFrameUnits};
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs, StatisticsContext};

use crate::functions::PIN;

/// The functions whose value depends on the order of the rows.
pub(crate) const BY_POSITION: [&str; 10] = [
    "any_value",
    "array_agg",
    "first_value",
    "lag",
    "last_value",
    "lead",
    "nth_value",
    "ntile",
    "row_number",
    "string_agg",
];

/// Returns true if a plan has at most one row. DataFusion's `max_rows` says so also for grouping
/// sets over one row, and for a full join of two.
pub(crate) fn has_one_row(plan: &LogicalPlan) -> bool {
    let inputs_have_one = || plan.inputs().into_iter().all(has_one_row);
    match plan {
        LogicalPlan::Aggregate(aggregate) => match aggregate.group_expr.first() {
            None => true,
            Some(Expr::GroupingSet(_)) => false,
            Some(_) => inputs_have_one(),
        },
        LogicalPlan::Join(join) => join.join_type != JoinType::Full && inputs_have_one(),
        LogicalPlan::Limit(_) | LogicalPlan::Values(_) | LogicalPlan::EmptyRelation(_) => {
            plan.max_rows().is_some_and(|rows| rows <= 1)
        }
        LogicalPlan::Distinct(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Window(_) => inputs_have_one(),
        _ => false,
    }
}

/// Returns how many rows of its input a limit needs, with those that it skips.
pub(crate) fn needed_rows(limit: &Limit) -> Option<usize> {
    let (Ok(SkipType::Literal(skipped)), Ok(FetchType::Literal(Some(fetched)))) =
        (limit.get_skip_type(), limit.get_fetch_type())
    else {
        return None;
    };
    // A plan states its limits as signed numbers.
    let rows = skipped.checked_add(fetched)?;
    i64::try_from(rows).is_ok().then_some(rows)
}

/// Returns true for any expression that has a subquery of its own.
pub(crate) fn is_subquery(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) | Expr::SetComparison(_)
    )
}

/// Returns an expression for each column of a plan.
pub(crate) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().iter().map(Expr::from).collect()
}

/// Returns true if any expression of a plan or its subqueries, at any depth, passes the test.
pub(crate) fn has_expression(plan: &LogicalPlan, test: fn(&Expr) -> bool) -> Result<bool> {
    let ended = plan.apply_with_subqueries(|plan| {
        plan.apply_expressions(|expr| {
            Ok(if expr.exists(|inner| Ok(test(inner)))? {
                TreeNodeRecursion::Stop
            } else {
                TreeNodeRecursion::Continue
            })
        })
    })?;
    Ok(ended == TreeNodeRecursion::Stop)
}

/// Returns true if a call may give another value when rows with equal keys come in another order.
pub(crate) fn depends_on_order(call: &Expr) -> bool {
    match call {
        Expr::Alias(alias) => depends_on_order(&alias.expr),
        Expr::AggregateFunction(call) => {
            let name = call.func.name();
            BY_POSITION.contains(&name) || name == "mode"
        }
        Expr::WindowFunction(call) => {
            let (name, frame) = (call.fun.name(), &call.params.window_frame);
            let has_all_rows = frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded();
            // Rows with equal keys have one rank.
            let is_rank = name.ends_with("rank") || name == "cume_dist";
            BY_POSITION.contains(&name)
                || frame.units == WindowFrameUnits::Rows && !has_all_rows && !is_rank
        }
        _ => false,
    }
}

/// Reads the first argument of `date_part`, in any of its spellings.
pub(crate) fn date_part(name: &Expr) -> Option<DatePart> {
    let name = name.as_literal()?.try_as_str()??;
    name.trim_matches(['\'', '"']).parse().ok()
}

/// Returns the expression within a pin, if this is one (`dialect/growth/pins.rs`).
pub(crate) fn pinned(expr: &Expr) -> Option<&Expr> {
    if let Expr::Case(case) = expr
        && let [(_, result)] = case.when_then_expr.as_slice()
        && let Expr::TryCast(typed) = &**result
        && let Expr::ScalarFunction(call) = &*typed.expr
        && call.name() == PIN
    {
        return call.args.first();
    }
    None
}

pub(crate) fn estimated_rows(plan: &Arc<dyn ExecutionPlan>) -> Option<u64> {
    let statistics = StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new());
    statistics
        .ok()?
        .num_rows
        .get_value()
        .map(|rows| *rows as u64)
}
