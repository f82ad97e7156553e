//! Runs a lateral subquery that reads no table, such as that of `from t, unnest(tags)`, over the
//! rows of the left side. DataFusion cannot make a join of it.
//!
//! ```text
//! Cross Join                           Unnest: list
//!   t                                    Projection: t.*, t.tags as list
//!   Subquery                               t
//!     Unnest: list
//!       Projection: outer t.tags as list
//!         one empty row
//! ```

use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, JoinType, NullHandling, Result, UnnestOptions, plan_err};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Expr, Join, LogicalPlan, LogicalPlanBuilder, Operator, Projection, lit,
};
use datafusion::optimizer::decorrelate_lateral_join::DecorrelateLateralJoin;
use datafusion::optimizer::{OptimizerContext, OptimizerRule};

use super::correlated_keys::is_equality;
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

pub(crate) fn inline(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = AliasGenerator::new();
    plan.rewrite_up_with_subqueries(|plan| match &plan {
        LogicalPlan::Join(join) if is_lateral(&join.right) && reads_no_table(&join.right) => {
            Inliner {
                join,
                names: &names,
            }
            .inline()
            .map(Transformed::yes)
        }
        _ => Ok(Transformed::no(plan)),
    })
}

/// Runs DataFusion's rule that makes joins of lateral subqueries, also on those within others. In a
/// query with a further subquery it skips them, and a later rule drops the columns that they read.
pub(crate) fn decorrelate(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let config = OptimizerContext::new();
    plan.transform_down_with_subqueries(|plan| {
        let mut joined = DecorrelateLateralJoin::new().rewrite(plan, &config)?;
        joined.tnr = TreeNodeRecursion::Continue;
        Ok(joined)
    })
}

/// Refuses a lateral subquery whose `distinct` would keep duplicates. No other column may have the
/// name of a key by now.
pub(super) fn check_distinct(lateral: &LogicalPlan) -> Result<()> {
    if has_own(lateral, &keeps_duplicates) {
        return plan_err!(
            "`distinct` in a lateral subquery must list the columns that it compares with the \
             outer row, unless the comparison is like `inner = outer`: list them, or move \
             `distinct` to the outer query"
        );
    }
    Ok(())
}

/// Returns true for a `distinct` that would keep duplicates. DataFusion adds to its keys the
/// columns that a lateral subquery compares with the outer row.
fn keeps_duplicates(plan: &LogicalPlan) -> bool {
    let is_kept = |column: &&Column| plan.schema().has_column_with_unqualified_name(&column.name);
    let adds_key = |test: &Expr| {
        let has_one_value = matches!(test, Expr::BinaryExpr(sides)
            if is_key(&sides.left, sides.op, &sides.right)
                || is_key(&sides.right, sides.op, &sides.left));
        test.contains_outer() && !has_one_value && !test.column_refs().iter().all(is_kept)
    };
    let is_distinct = matches!(plan, LogicalPlan::Distinct(_))
        || matches!(plan, LogicalPlan::Aggregate(groups) if groups.aggr_expr.is_empty());
    is_distinct
        && has_own(plan, &|below| {
            matches!(below, LogicalPlan::Filter(filter)
                if split_conjunction(&filter.predicate).into_iter().any(adds_key))
        })
}

/// Returns true if some operator passes the test, outside further lateral subqueries.
pub(super) fn has_own(plan: &LogicalPlan, test: &dyn Fn(&LogicalPlan) -> bool) -> bool {
    match plan {
        LogicalPlan::Subquery(lateral) => has_own(&lateral.subquery, test),
        LogicalPlan::Join(join) if is_lateral(&join.right) => has_own(&join.left, test),
        _ => test(plan) || plan.inputs().into_iter().any(|input| has_own(input, test)),
    }
}

/// Returns true if `own = outer` leaves one value in the column that DataFusion adds.
fn is_key(own: &Expr, operator: Operator, outer: &Expr) -> bool {
    let is_shifted = matches!(own, Expr::ScalarFunction(call)
        if matches!((call.name(), operator), ("plus" | "minus", Operator::Eq))
            && call.args.iter().any(|operand| operand.try_as_col().is_some())
            && !call.args.iter().all(Expr::any_column_refs));
    is_equality(operator) && !outer.any_column_refs() && (!own.contains_outer() || is_shifted)
}

pub(super) fn is_lateral(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_lateral(&alias.input),
        other => matches!(other, LogicalPlan::Subquery(_)),
    }
}

fn reads_no_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
        LogicalPlan::Subquery(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Projection(_) => {
            plan.inputs().into_iter().all(reads_no_table)
        }
        LogicalPlan::Unnest(unnest) => {
            unnest.struct_type_columns.is_empty()
                && unnest
                    .list_type_columns
                    .iter()
                    .all(|(_, list)| list.depth == 1)
                && reads_no_table(&unnest.input)
        }
        _ => false,
    }
}

/// The left side, with the columns of a part of the subquery under names of their own.
struct Extended {
    plan: LogicalPlanBuilder,
    columns: Vec<Column>,
}

struct Inliner<'j> {
    join: &'j Join,
    names: &'j AliasGenerator,
}

impl Inliner<'_> {
    fn inline(&self) -> Result<LogicalPlan> {
        let condition = self.join.filter.clone().unwrap_or_else(|| lit(true));
        let is_supported = match self.join.join_type {
            JoinType::Inner => true,
            JoinType::Left => condition == lit(true),
            _ => false,
        };
        if !is_supported || !self.join.on.is_empty() {
            return plan_err!(
                "`unnest` and `lateral` take a comma, `join ... on`, or `left join ... on true`"
            );
        }

        let Extended { plan, columns } = self.extend(&self.join.right)?;
        let renamed = columns
            .into_iter()
            .zip(self.join.right.schema().iter())
            .map(|(column, (table, field))| {
                Expr::Column(column).alias_qualified(table.cloned(), field.name())
            });
        plan.project(self.left_columns().chain(renamed))?
            .filter(condition)?
            .build()
    }

    fn left_columns(&self) -> impl Iterator<Item = Expr> {
        self.join.left.schema().iter().map(Expr::from)
    }

    fn extend(&self, part: &LogicalPlan) -> Result<Extended> {
        let Some(input) = part.inputs().pop() else {
            return Ok(Extended {
                plan: self.join.left.clone().into(),
                columns: Vec::new(),
            });
        };
        let mut below = self.extend(input)?;
        match part {
            LogicalPlan::Projection(projection) => self.project(projection, below),
            LogicalPlan::Unnest(unnest) => {
                let lists = unnest
                    .list_type_columns
                    .iter()
                    .map(|(position, _)| below.columns[*position].clone());
                let nulls = if self.join.join_type == JoinType::Left {
                    NullHandling::PreserveAndExpandEmpty
                } else {
                    unnest.options.null_handling
                };
                let options = UnnestOptions::new().with_null_handling(nulls);
                below.plan = below
                    .plan
                    .unnest_columns_with_options(lists.collect(), options)?;
                Ok(below)
            }
            _ => Ok(below),
        }
    }

    fn project(&self, projection: &Projection, below: Extended) -> Result<Extended> {
        let bind = |expr: Expr| match expr {
            Expr::Column(column) => {
                let position = projection.input.schema().index_of_column(&column)?;
                Ok(Transformed::yes(Expr::Column(
                    below.columns[position].clone(),
                )))
            }
            Expr::OuterReferenceColumn(_, column)
                if self.join.left.schema().has_column(&column) =>
            {
                Ok(Transformed::yes(Expr::Column(column)))
            }
            other => Ok(Transformed::no(other)),
        };

        let mut values: Vec<Expr> = self.left_columns().collect();
        let mut columns = Vec::new();
        for expr in &projection.expr {
            let name = self.names.next("__lateral");
            values.push(expr.clone().unalias().rewrite_up(bind)?.data.alias(&name));
            columns.push(Column::from_name(name));
        }
        Ok(Extended {
            plan: below.plan.project(values)?,
            columns,
        })
    }
}
