//! Finds the few rows that a limit takes of a large join or table, before it reads their other
//! columns.
//!
//! ```text
//! Sort: a.price, fetch=10        Sort: a.price, fetch=10
//!   Join: a.k = b.k                RightSemi Join: key = a.k
//!     a: all columns       =>        Projection: a.k as key
//!     b: all columns                   Sort: a.price, fetch=10
//!                                        Join: a.k = b.k, of only a.k, a.price and b.k
//!                                    Join: a.k = b.k, of all columns
//! ```
//!
//! The keys of the semi join then filter the wide scans (`stages/keys`). It passes all rows that
//! the first limit took, and maybe others with their keys. So the second limit gives a right
//! answer, even if it picks other rows among ties.
//!
//! The best rows of one wide table are found in the same way. A first sort of few columns gives the
//! last value that it takes, and the scan of all columns drops the rows after that value.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::datasource::source_as_provider;
use datafusion::execution::SessionState;
use datafusion::functions_aggregate::expr_fn::{max, min};
use datafusion::logical_expr::{
    Expr, ExprSchemable, Filter, Join, LogicalPlan, LogicalPlanBuilder, Projection, Sort, ident,
    scalar_subquery,
};
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::optimize_projections::OptimizeProjections;

use super::{Chooser, Rule, label};
use crate::inspect::{columns, has_expression, is_subquery, needed_rows};
use crate::source::Table;
use crate::trees::{RewriteTree, Rewritten, join_on};

/// A key must have this many times more values than the limit has rows.
const REDUCTION_MIN: u64 = 100;
/// The whole join must read this many times the columns of the first.
const WIDTH_FACTOR_MIN: usize = 3;
/// A table must have so many rows for each that is taken. Otherwise most row groups have one.
const ROWS_PER_TAKEN_MIN: u64 = 200_000;
/// A low guess for a text or a list.
const VALUE_BYTES: usize = 8;

/// Rewrites an optimized plan.
pub(crate) fn narrow_limited_joins(
    plan: LogicalPlan,
    chooser: &Chooser,
    state: &SessionState,
) -> Rewritten<LogicalPlan> {
    // Only hash joins in stages pass their keys to scans.
    let options = state.config().options();
    let has_key_filters =
        options.optimizer.prefer_hash_join && state.config().target_partitions() > 1;
    if !chooser.accepts(Rule::KeysFirst, has_key_filters) {
        return Ok(Transformed::no(plan));
    }

    let rewriter = Rewriter { chooser, state };
    plan.rewrite_up(|plan| {
        if let Some((rows, input)) = taken_rows(&plan)
            && let Some(filtered) = rewriter.filtered_input(&plan, input, rows)?
        {
            return plan.rewrite_children(|_| Ok(Transformed::yes(LogicalPlan::clone(&filtered))));
        }
        Ok(Transformed::no(plan))
    })
}

/// Returns how many rows a limit needs, with those that it skips, and its input.
fn taken_rows(plan: &LogicalPlan) -> Option<(usize, &Arc<LogicalPlan>)> {
    match plan {
        LogicalPlan::Sort(sort) => Some((sort.fetch?, &sort.input)),
        LogicalPlan::Limit(limit) => Some((needed_rows(limit)?, &limit.input)),
        _ => None,
    }
}

struct Rewriter<'r> {
    chooser: &'r Chooser,
    state: &'r SessionState,
}

impl Rewriter<'_> {
    /// Returns the semi join that replaces the input of a limit, if the rule applies.
    fn filtered_input(
        &self,
        limit: &LogicalPlan,
        input: &Arc<LogicalPlan>,
        rows: usize,
    ) -> Result<Option<Arc<LogicalPlan>>> {
        if !self.only_joins_tables(input) || has_expression(limit, must_run_once)? {
            return Ok(None);
        }
        if let LogicalPlan::Sort(sort) = limit
            && let Some(table) = only_table(input)
        {
            let is_large = self.chooser.estimate(table).rows() / ROWS_PER_TAKEN_MIN >= rows as u64;
            return self.bounded_input(sort, is_large);
        }
        let mut keys: Vec<Expr> = Vec::new();
        for equal in self.keys(input, rows) {
            if !equal.iter().any(|key| keys.contains(key)) {
                keys.extend(equal.into_iter().next());
            }
        }
        if keys.is_empty() {
            return Ok(None);
        }

        let taken = if matches!(limit, LogicalPlan::Sort(_)) {
            limit.clone()
        } else {
            LogicalPlanBuilder::new_from_arc(input.clone())
                .limit(0, Some(rows))?
                .build()?
        };
        let (mut items, mut on) = (Vec::new(), Vec::new());
        for (number, key) in keys.into_iter().enumerate() {
            let name = format!("__taken_key_{number}");
            on.push((ident(&name), key.clone()));
            items.push(key.alias(name));
        }
        let taken = LogicalPlan::Projection(Projection::try_new(items, Arc::new(taken))?);
        let taken = OptimizeProjections::new().rewrite(taken, self.state)?.data;
        let gains = scanned_columns(&taken) * WIDTH_FACTOR_MIN <= scanned_columns(input);
        if !self.chooser.accepts(Rule::KeysFirst, gains) {
            return Ok(None);
        }

        let what = format!("the join of {}", label(input));
        self.chooser.note(Rule::KeysFirst, &what, rows as u64);
        join_on(
            [Arc::new(taken), input.clone()],
            JoinType::RightSemi,
            on,
            None,
        )
        .map(Some)
    }

    /// Returns the input of a sort with a limit, without the rows after the last that it takes.
    fn bounded_input(&self, sort: &Sort, is_large: bool) -> Result<Option<Arc<LogicalPlan>>> {
        let (input, first) = (&sort.input, &sort.expr[0]);
        let is_time = first.expr.get_type(input.schema())?.is_temporal();
        if first.expr.try_as_col().is_none() || !is_time && !has_exact_values(&first.expr, input) {
            return Ok(None);
        }
        let key = first.expr.clone();
        let taken = Sort {
            expr: vec![first.clone()],
            ..sort.clone()
        };
        let last = if first.asc { max } else { min };
        let last = LogicalPlanBuilder::new(LogicalPlan::Sort(taken))
            .aggregate(Vec::<Expr>::new(), [last(key.clone())])?
            .build()?;
        let last = OptimizeProjections::new().rewrite(last, self.state)?.data;
        let gains = is_large && scanned_columns(&last) * WIDTH_FACTOR_MIN <= scanned_columns(input);
        if !self.chooser.accepts(Rule::KeysFirst, gains) {
            return Ok(None);
        }

        let what = format!("the first rows of {}", label(input));
        self.chooser
            .note(Rule::KeysFirst, &what, sort.fetch.unwrap_or(0) as u64);
        let last = scalar_subquery(Arc::new(last));
        let is_after = if first.asc {
            key.gt(last)
        } else {
            key.lt(last)
        };
        // Nulls may be among the taken rows, so they all pass.
        let filter = Filter::try_new(is_after.is_not_true(), input.clone())?;
        Ok(Some(Arc::new(LogicalPlan::Filter(filter))))
    }

    /// Returns true if a plan has only inner joins, and no operator that picks rows. Its keys are
    /// then never null, and a second run gives the same rows.
    fn only_joins_tables(&self, plan: &LogicalPlan) -> bool {
        let is_allowed = match plan {
            LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => {
                true
            }
            LogicalPlan::Join(join) => {
                join.join_type == JoinType::Inner
                    && join.null_equality == NullEquality::NullEqualsNothing
            }
            // A text would be parsed twice.
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() && scan.skip.is_none() => {
                source_as_provider(&scan.source).is_ok_and(|provider| {
                    provider.downcast_ref::<Table>().is_some_and(|table| {
                        self.chooser
                            .accepts(Rule::KeysFirst, table.has_stated_types())
                    })
                })
            }
            _ => false,
        };
        is_allowed
            && plan
                .inputs()
                .into_iter()
                .all(|input| self.only_joins_tables(input))
    }

    /// Returns a list for each equality that is worth a filter: the plan's columns with its value.
    fn keys(&self, plan: &LogicalPlan, rows: usize) -> Vec<Vec<Expr>> {
        let mut keys: Vec<Vec<Expr>> = plan
            .inputs()
            .into_iter()
            .flat_map(|input| self.keys(input, rows))
            .collect();
        if let LogicalPlan::Join(join) = plan {
            for pair in &join.on {
                if self
                    .chooser
                    .accepts(Rule::KeysFirst, self.saves_shuffle(join, pair, rows))
                {
                    let plain = [&pair.0, &pair.1]
                        .into_iter()
                        .filter(|key| key.try_as_col().is_some() && has_exact_values(key, plan));
                    keys.push(plain.cloned().collect());
                }
            }
        }

        let sources: Vec<Expr> = match plan {
            LogicalPlan::Projection(projection) => {
                projection.expr.iter().cloned().map(Expr::unalias).collect()
            }
            LogicalPlan::SubqueryAlias(alias) => columns(&alias.input),
            _ => return keys,
        };
        for equal in &mut keys {
            *equal = sources
                .iter()
                .zip(plan.schema().iter())
                .filter(|(source, _)| equal.contains(source))
                .map(|(_, column)| Expr::from(column))
                .collect();
        }
        keys
    }

    /// Returns true if neither side could be broadcast, and if a few keys drop most rows of both.
    /// With a broadcast, a plain limit ends the scan of the other side after its first rows.
    fn saves_shuffle(&self, join: &Join, keys: &(Expr, Expr), rows: usize) -> bool {
        let options = &self.state.config().options().optimizer;
        let broadcast_bytes = options.hash_join_single_partition_threshold as u64;
        [(&join.left, &keys.0), (&join.right, &keys.1)]
            .into_iter()
            .all(|(side, key)| {
                let estimate = self.chooser.estimate(side);
                estimate.rows().saturating_mul(row_bytes(side)) >= broadcast_bytes
                    && estimate.distinct(key) / REDUCTION_MIN >= rows as u64
            })
    }
}

/// Returns the scan of a plan that has no join.
fn only_table(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    match plan.inputs()[..] {
        [] => Some(plan),
        [input] => only_table(input),
        _ => None,
    }
}

fn must_run_once(expr: &Expr) -> bool {
    expr.is_volatile_node() || is_subquery(expr)
}

fn has_exact_values(key: &Expr, plan: &LogicalPlan) -> bool {
    key.get_type(plan.schema())
        .is_ok_and(|own| own.is_integer() || own.is_string() || own.is_decimal())
}

fn row_bytes(plan: &LogicalPlan) -> u64 {
    let fields = plan.schema().fields().iter();
    let widths = fields.map(|field| field.data_type().primitive_width());
    widths
        .map(|width| width.unwrap_or(VALUE_BYTES) as u64)
        .sum()
}

fn scanned_columns(plan: &LogicalPlan) -> usize {
    match plan {
        LogicalPlan::TableScan(_) => plan.schema().fields().len(),
        _ => plan.inputs().into_iter().map(scanned_columns).sum(),
    }
}
