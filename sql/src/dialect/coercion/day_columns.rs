//! Computes the days of an interval in the operator that still has its operands.
//!
//! ```text
//!      select hour(interval_guessed_days(x)) from (select d * 3 x from t)
//! =>   select hour(__days_1) from (select d * 3 x, interval_with_days(d) * 3 __days_1 from t)
//! ```
//!
//! The value of `x` cannot tell 15 days and 61 hours from 17 days and 13 hours. Where no second
//! column can pass, as in a group or a union, the guess stays and gets a remark.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};

use super::operands::{Coercion, Scope};
use crate::functions::intervals::GUESSED_DAYS;
use crate::inspect::{columns, has_expression, is_subquery};
use crate::lineage::{Origin, origin};
use crate::trees::{RewritePlan, RewriteTree};

/// Replaces the guesses in a plan that `coercion` has rewritten.
pub(super) fn replace_guesses(plan: LogicalPlan, coercion: &Coercion) -> Result<LogicalPlan> {
    if !has_expression(&plan, |expr| guessed_column(expr).is_some())? {
        return Ok(plan);
    }

    let mut pass = DayColumns {
        coercion,
        repeated_tables: Vec::new(),
        added_columns: 0,
    };
    let mut seen = Vec::new();
    plan.apply_with_subqueries(|operator| {
        if matches!(operator, LogicalPlan::SubqueryAlias(_)) {
            if seen.contains(operator) {
                pass.repeated_tables.push(operator.clone());
            } else {
                seen.push(operator.clone());
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    pass.rewrite(plan)
}

struct DayColumns<'c> {
    coercion: &'c Coercion,
    /// The copies of these tables must stay equal, or they would not be computed once.
    repeated_tables: Vec<LogicalPlan>,
    /// Numbers the new columns.
    added_columns: usize,
}

impl DayColumns<'_> {
    /// Works from the top down, because a new column may have guesses of its own.
    fn rewrite(&mut self, mut plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.is_repeated(&plan) {
            return Ok(plan);
        }
        let replaced = self.widen_input(&mut plan)?;
        let rewritten = plan.rewrite_parts(|part| {
            let exact = guessed_column(&part).and_then(|column| replaced.get(column));
            Ok(Transformed::yes(exact.cloned().unwrap_or(part)))
        })?;

        let mut rewrite = |below| self.rewrite(below).map(Transformed::yes);
        let plan = rewritten.data.map_subqueries(&mut rewrite)?.data;
        let plan = plan.rewrite_children(&mut rewrite)?.data;
        if replaced.is_empty() || !matches!(plan, LogicalPlan::Filter(_)) {
            return Ok(plan);
        }

        // A filter would pass the new columns on.
        let mut kept = columns(&plan);
        kept.retain(|column| replaced.values().all(|added| added != column));
        Projection::try_new(kept, Arc::new(plan)).map(LogicalPlan::Projection)
    }

    /// Adds columns to the input of an operator. Returns them by the columns of its guesses.
    fn widen_input(&mut self, plan: &mut LogicalPlan) -> Result<BTreeMap<Column, Expr>> {
        let mut guessed = BTreeSet::new();
        plan.apply_expressions(|expr| {
            expr.apply(|part| {
                guessed.extend(guessed_column(part).cloned());
                Ok(TreeNodeRecursion::Continue)
            })
        })?;

        let mut added = BTreeMap::new();
        let input = match plan {
            LogicalPlan::Projection(projection) => &mut projection.input,
            LogicalPlan::Aggregate(aggregate) => &mut aggregate.input,
            // A correlated subquery must keep its shape to become a join.
            LogicalPlan::Filter(filter) if !filter.predicate.contains_outer() => &mut filter.input,
            _ => return Ok(added),
        };
        for column in guessed {
            self.added_columns += 1;
            let name = format!("__days_{}", self.added_columns);
            let position = input.schema().index_of_column(&column)?;
            if let Some(wider) = self.with_column(input, position, &name)? {
                let field = wider
                    .schema()
                    .qualified_field_with_unqualified_name(&name)?;
                added.insert(column, Expr::Column(Column::from(field)));
                *input = Arc::new(wider);
            }
        }
        Ok(added)
    }

    /// Returns a plan that also has the interval at `position` with its days, under this name.
    fn with_column(
        &self,
        plan: &LogicalPlan,
        position: usize,
        name: &str,
    ) -> Result<Option<LogicalPlan>> {
        if let LogicalPlan::Projection(projection) = plan {
            let interval = projection.expr[position].clone().unalias();
            if interval.exists(|part| Ok(may_differ_from_copy(part)))? {
                return Ok(None);
            }
            let input: &LogicalPlan = &projection.input;
            let exact = self
                .coercion
                .give_days(interval, Scope::from_plan(&input))?;
            let mut wider = projection.clone();
            wider.expr.push(exact.data.alias(name));
            return LogicalPlan::Projection(wider).recompute_schema().map(Some);
        }

        if self.is_repeated(plan)
            || matches!(plan, LogicalPlan::Distinct(_) | LogicalPlan::Union(_))
        {
            return Ok(None);
        }
        let Some(Origin::Columns(sources)) = origin(plan, position) else {
            return Ok(None);
        };
        let (source, position) = sources[0];
        let Some(wider) = self.with_column(source, position, name)? else {
            return Ok(None);
        };
        // The sides of a join have different columns.
        let rewritten = plan.clone().rewrite_children(|input| {
            let is_source = input.schema() == source.schema();
            Ok(Transformed::yes(if is_source {
                wider.clone()
            } else {
                input
            }))
        })?;
        rewritten.data.recompute_schema().map(Some)
    }

    fn is_repeated(&self, plan: &LogicalPlan) -> bool {
        self.repeated_tables.contains(plan)
    }
}

fn may_differ_from_copy(expr: &Expr) -> bool {
    expr.is_volatile_node() || is_subquery(expr)
}

fn guessed_column(expr: &Expr) -> Option<&Column> {
    if let Expr::ScalarFunction(call) = expr
        && let (GUESSED_DAYS, [Expr::Cast(cast)]) = (call.name(), call.args.as_slice())
    {
        return cast.expr.try_as_col();
    }
    None
}
