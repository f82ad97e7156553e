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
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, NullHandling, Result, UnnestOptions, plan_err};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Expr, Join, LogicalPlan, LogicalPlanBuilder, Operator, Projection, lit,
};
use datafusion::optimizer::AnalyzerRule;

use crate::dialect::syntax::engine_errors::CORRELATED;
use crate::trees::{RewritePlan, RewriteTree};

#[derive(Debug)]
pub(crate) struct InlineLateral;

impl AnalyzerRule for InlineLateral {
    fn name(&self) -> &str {
        "inline_lateral"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let names = AliasGenerator::new();
        let inlined = plan.rewrite_up_with_subqueries(|plan| match &plan {
            LogicalPlan::Join(join) if is_lateral(&join.right) && reads_no_table(&join.right) => {
                Inliner {
                    join,
                    names: &names,
                }
                .inline()
                .map(Transformed::yes)
            }
            LogicalPlan::Join(join)
                if is_lateral(&join.right) && has_own(&join.right, &keeps_duplicates) =>
            {
                plan_err!("{CORRELATED}")
            }
            _ => Ok(Transformed::no(plan)),
        })?;
        Ok(inlined.data)
    }
}

/// Returns true for a `distinct` over rows that a lateral subquery chooses by more than equal
/// columns. DataFusion would add the tested columns to its keys.
fn keeps_duplicates(plan: &LogicalPlan) -> bool {
    let is_loose = |test: &Expr| {
        let is_plain = |side: &Expr| is_column(side) || !side.any_column_refs();
        let is_key = matches!(test, Expr::BinaryExpr(sides)
            if sides.op == Operator::Eq && is_plain(&sides.left) && is_plain(&sides.right));
        test.contains_outer() && test.any_column_refs() && !is_key
    };
    let is_distinct = matches!(plan, LogicalPlan::Distinct(_))
        || matches!(plan, LogicalPlan::Aggregate(groups) if groups.aggr_expr.is_empty());
    is_distinct
        && has_own(plan, &|below| {
            matches!(below, LogicalPlan::Filter(filter)
                if split_conjunction(&filter.predicate).into_iter().any(is_loose))
        })
}

/// Returns true if some operator passes the test, outside further lateral subqueries.
fn has_own(plan: &LogicalPlan, test: &dyn Fn(&LogicalPlan) -> bool) -> bool {
    match plan {
        LogicalPlan::Subquery(lateral) => has_own(&lateral.subquery, test),
        LogicalPlan::Join(join) if is_lateral(&join.right) => has_own(&join.left, test),
        _ => test(plan) || plan.inputs().into_iter().any(|input| has_own(input, test)),
    }
}

fn is_column(key: &Expr) -> bool {
    match key {
        Expr::Cast(cast) => is_column(&cast.expr),
        other => other.try_as_col().is_some(),
    }
}

fn is_lateral(plan: &LogicalPlan) -> bool {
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
