//! Gives an aggregate to a subquery that looks up a value for the outer row. DataFusion makes a
//! join only of such subqueries.
//!
//! ```text
//! (select x from u where k = t.k)                      =>   only_value((select list(x)[1:2] ...))
//! (select x from u where k = t.k order by d limit 1)   =>   (select first(x order by d) ...)
//! ```
//!
//! `only_value` runs after the join, so a key may have several rows if no outer row asks for it.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, Int32Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result, exec_err};
use datafusion::functions_aggregate::expr_fn::{array_agg, first_value};
use datafusion::functions_nested::expr_fn::array_slice;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, SkipType, SortExpr, Subquery, ident, lit,
};

use super::correlated_keys::{AddedColumns, compute_keys, is_computed, prepare_keys};
use crate::functions::scalar;
use crate::inspect::{columns, has_one_row, needed_rows};
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

const FOUND: &str = "__found";

pub(crate) fn add_aggregates(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = AliasGenerator::new();
    plan.rewrite_up_with_subqueries(|plan| rewrite(plan, &names))?
        .transform_data(|plan| plan.rewrite_up_with_subqueries(|part| prepare_keys(part, &names)))
}

fn rewrite(plan: LogicalPlan, names: &AliasGenerator) -> Rewritten<LogicalPlan> {
    // DataFusion looks for subqueries only in projections and filters.
    let needs_projection = match plan {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) => false,
        LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_) => true,
        _ => return Ok(Transformed::no(plan)),
    };
    let preserver = NamePreserver::new(&plan);
    let mut added = AddedColumns::new(names);
    let rewritten = plan.rewrite_expressions(|expr| {
        if !expr.exists(|part| Ok(as_correlated(part).is_some()))? {
            return Ok(Transformed::no(expr));
        }
        let name = preserver.save(&expr);
        let replaced = expr.rewrite_up(|part| {
            let Some(subquery) = as_correlated(&part) else {
                return Ok(Transformed::no(part));
            };
            let mut value = look_up(subquery, names)?;
            if needs_projection {
                added.take(&mut value);
            }
            Ok(Transformed::yes(value))
        })?;
        Ok(replaced.update_data(|expr| name.restore(expr)))
    })?;
    rewritten.map_data(|plan| added.compute_below(plan))
}

fn as_correlated(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) if !subquery.outer_ref_columns.is_empty() => Some(subquery),
        _ => None,
    }
}

/// Returns what replaces a subquery.
fn look_up(subquery: &Subquery, names: &AliasGenerator) -> Result<Expr> {
    let with_plan = |plan| Expr::ScalarSubquery(subquery.with_plan(Arc::new(plan)));
    // DataFusion converts the texts of Parquet above the limit.
    if let LogicalPlan::Projection(top) = &*subquery.subquery
        && matches!(*top.input, LogicalPlan::Limit(_))
        && let Expr::Cast(mut text) = top.expr[0].clone().unalias()
        && columns(&top.input) == [Expr::clone(&text.expr)]
    {
        *text.expr = look_up(&subquery.with_plan(top.input.clone()), names)?;
        return Ok(Expr::Cast(text));
    }
    let plan = LogicalPlan::clone(&subquery.subquery);
    let plan = plan
        .rewrite_up(|part| compute_keys(part, names, is_computed))?
        .data;
    if let LogicalPlan::Limit(limit) = &plan
        && needed_rows(limit) == Some(1)
        && matches!(limit.get_skip_type()?, SkipType::Literal(0))
    {
        return first_row(&limit.input).map(with_plan);
    }
    if has_one_row(&plan) || is_aggregated(&plan) {
        return Ok(with_plan(plan));
    }

    let data_type = plan.schema().field(0).data_type().clone();
    let operands = vec![DataType::new_list(data_type.clone(), true)];
    let function = scalar("only_value", operands, data_type, only_value);
    let first_two = array_slice(ident(FOUND), lit(1_i64), lit(2_i64), None);
    let (rows, value, _) = without_sort(&plan);
    let found = aggregate(rows, array_agg(value), first_two)?;
    Ok(function.call(vec![with_plan(found)]))
}

fn is_aggregated(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.inputs().into_iter().all(is_aggregated)
        }
        LogicalPlan::Filter(having) => matches!(*having.input, LogicalPlan::Aggregate(_)),
        LogicalPlan::Aggregate(groups) => !groups.aggr_expr.is_empty(),
        _ => false,
    }
}

fn first_column(plan: &LogicalPlan) -> Expr {
    plan.schema().qualified_field(0).into()
}

fn first_row(plan: &LogicalPlan) -> Result<LogicalPlan> {
    let (rows, value, order) = without_sort(plan);
    // An aggregate has a row without a match too, which a second aggregate would lose.
    if has_one_row(plan) {
        return LogicalPlanBuilder::from(rows.clone())
            .project([value])?
            .build();
    }
    aggregate(rows, first_value(value, order), ident(FOUND))
}

/// Returns the rows of a subquery, the value that it selects from them, and its sort keys.
fn without_sort(plan: &LogicalPlan) -> (&LogicalPlan, Expr, Vec<SortExpr>) {
    match plan {
        LogicalPlan::Sort(sort) => (&*sort.input, first_column(plan), sort.expr.clone()),
        LogicalPlan::Projection(selected) if let LogicalPlan::Sort(sort) = &*selected.input => {
            let value = selected.expr[0].clone().unalias();
            (&*sort.input, value, sort.expr.clone())
        }
        _ => (plan, first_column(plan), Vec::new()),
    }
}

/// `result` finds the value of `call` in the column [`FOUND`].
fn aggregate(rows: &LogicalPlan, call: Expr, result: Expr) -> Result<LogicalPlan> {
    LogicalPlanBuilder::from(rows.clone())
        .aggregate(Vec::<Expr>::new(), [call.alias(FOUND)])?
        .project([result.alias("__value")])?
        .build()
}

fn only_value(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let lists = arrays[0].as_list::<i32>();
    let position = |row| match lists.value_length(row) {
        _ if arrays[0].is_null(row) => Ok(None),
        0 => Ok(None),
        1 => Ok(Some(lists.value_offsets()[row])),
        _ => exec_err!(
            "a subquery must give one value, but found several rows, such as {:.100}: \
             add `order by ... limit 1`, or an aggregate like max",
            array_value_to_string(lists, row)?
        ),
    };
    let positions: Int32Array = (0..arrays[0].len()).map(position).collect::<Result<_>>()?;
    Ok(take(lists.values(), &positions, None)?.into())
}
