//! Computes a table of `with`, or a view, once if the query reads it several times.
//!
//! DataFusion puts a copy of its plan at each use. This rule finds the equal copies again:
//!
//! ```text
//! Join                          MaterializedCte: w
//!   w: Aggregate(sales)   =>      Aggregate(sales)
//!   w: Aggregate(sales)           Join
//!                                   Scan: w
//!                                   Scan: w
//! ```
//!
//! A table that picks among ties is always shared, because two copies could pick different rows.
//! Any other is shared if that saves work. Tables that call `random` are left to
//! `rewrite/volatile.rs`: only the text tells two uses of one from two subqueries that look alike.
//!
//! Sharing saves no work if every use has a filter that would reach the table's scans. If the table
//! has more than one group for four rows, `day = 1 and id in (from w)` counts as such a filter.

mod copies;
mod filters;
mod limits;
mod narrow;
mod subqueries;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{
    Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, MaterializedCte, MaterializedCteId,
    MaterializedCtePlan, MaterializedCteScan, Projection,
};

use self::copies::Copies;
pub(crate) use self::narrow::narrow_tables;
pub(crate) use self::subqueries::subqueries_in_turn;
use super::expressions::has_failing_column;
use super::{Chooser, Rule};
use crate::inspect::has_one_row;
use crate::trees::{RewritePlan, project};

/// A table that reads fewer rows is computed again in less time than a further stage takes.
const READ_ROWS_MIN: u64 = 100_000;
/// A join is shared if it reads this many times the rows that it gives. More rows cost too much to
/// store, and the keys of their readers' joins would no longer filter them.
const REDUCTION_MIN: u64 = 4;

type Optimize<'o> = &'o dyn Fn(LogicalPlan) -> Result<LogicalPlan>;

/// Rewrites a plan before the analyzer, after which the copies would differ.
pub(crate) fn share_tables(
    mut plan: LogicalPlan,
    chooser: &Chooser,
    optimize: Optimize<'_>,
) -> Result<LogicalPlan> {
    if let LogicalPlan::Analyze(analyze) = &mut plan {
        let query = LogicalPlan::clone(&analyze.input);
        analyze.input = Arc::new(share_tables(query, chooser, optimize)?);
        return Ok(plan);
    }
    // Each turn removes a copy or lowers a limit. Large tables come first, because a table that
    // only they read is then left with one use.
    loop {
        let chosen = copies::find(&plan)?.into_iter().find(|copies| {
            copies.picks_among_ties
                || chooser.is_on(Rule::SharedWith)
                    && !is_guarded(copies)
                    && chooser.accepts(Rule::SharedWith, saves_work(copies, chooser, optimize))
        });
        let Some(copies) = chosen else {
            return Ok(plan);
        };
        plan = match limits::lower(&copies.plan) {
            Some((limit, lowered)) => replace_copies(plan, limit, &lowered)?,
            None => share(plan, &copies)?,
        };
    }
}

/// Returns true if a shared table could fail in rows that a reader's copy would never compute.
fn is_guarded(copies: &Copies) -> bool {
    // One reader without a filter needs all rows anyway. But it may not need a column that fails
    // in the rows that another reader drops.
    copies.may_be_guarded || copies.filtered > 0 && has_failing_column(&copies.plan)
}

fn saves_work(copies: &Copies, chooser: &Chooser, optimize: Optimize<'_>) -> bool {
    if copies.filtered == copies.count {
        return false;
    }
    let read_rows = read_rows(&copies.plan, chooser);
    if read_rows < READ_ROWS_MIN {
        return false;
    }
    // Only the optimizer finds the keys of joins, which an estimate needs.
    let reduces = |plan: &LogicalPlan| {
        optimize(plan.clone())
            .is_ok_and(|plan| chooser.estimate(&plan).rows() <= read_rows / REDUCTION_MIN)
    };
    // Many groups cost far more than their scan, and each copy makes only those of its reader.
    if copies.selective == copies.count
        && let Some(groups) = top_aggregate(&copies.plan)
    {
        return reduces(groups);
    }
    is_grouped(&copies.plan)
        || matches!(copies.plan, LogicalPlan::SubqueryAlias(_)) && reduces(&copies.plan)
}

/// Returns the first aggregate, unless a join or a union is above it.
fn top_aggregate(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    if matches!(plan, LogicalPlan::Aggregate(_)) {
        return Some(plan);
    }
    match plan.inputs()[..] {
        [input] => top_aggregate(input),
        _ => None,
    }
}

fn read_rows(plan: &LogicalPlan, chooser: &Chooser) -> u64 {
    if let LogicalPlan::TableScan(_) = plan {
        return chooser.estimate(plan).rows();
    }
    plan.inputs()
        .into_iter()
        .map(|input| read_rows(input, chooser))
        .fold(0, u64::saturating_add)
}

/// Returns true if the rows of each table pass an aggregate.
fn is_grouped(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) => true,
        LogicalPlan::TableScan(_) => false,
        _ => plan.inputs().into_iter().all(is_grouped),
    }
}

/// Replaces the copies by scans of one materialized table.
fn share(plan: LogicalPlan, copies: &Copies) -> Result<LogicalPlan> {
    let body = Arc::new(copies.plan.clone());
    // The analyzer may take the hidden column of grouping sets away, and scans must keep theirs.
    let columns = body
        .schema()
        .iter()
        .filter(|(_, field)| field.name() != Aggregate::INTERNAL_GROUPING_ID)
        .map(Expr::from)
        .collect();
    let body = project(columns, body)?;
    let id = MaterializedCteId::next();
    let scan = MaterializedCteScan::new(id, &copies.name, body.schema().clone());
    let mut scan = LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan));
    // Some correlated subqueries are allowed only if they surely have one row.
    if has_one_row(&body) {
        scan = LogicalPlanBuilder::new(scan).limit(0, Some(1))?.build()?;
    }

    // The subquery of `in` needs a list of its columns.
    let scan = LogicalPlan::Projection(Projection::new_from_schema(
        scan.into(),
        body.schema().clone(),
    ));

    let replaced = replace_copies(plan, &copies.plan, &scan)?;

    let declare = |continuation: LogicalPlan| -> Result<LogicalPlan> {
        if MaterializedCteScan::find_in(&continuation, id)?.is_empty() {
            return Ok(continuation);
        }
        let table = MaterializedCte::try_new(id, &copies.name, body.clone(), continuation.into())?;
        Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(
            table,
        )))
    };
    // The table is declared at the root, or else below the materialized tables that it reads.
    let declared = replaced.rewrite_up_with_subqueries(|mut plan| {
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(outer)) = &mut plan
            && !MaterializedCteScan::find_in(&body, outer.id)?.is_empty()
        {
            outer.continuation = Arc::new(declare(LogicalPlan::clone(&outer.continuation))?);
            return Ok(Transformed::yes(plan));
        }
        Ok(Transformed::no(plan))
    })?;
    declare(declared.data)
}

fn replace_copies(plan: LogicalPlan, old: &LogicalPlan, new: &LogicalPlan) -> Result<LogicalPlan> {
    let replaced = plan.transform_down_with_subqueries(|plan| {
        Ok(if plan == *old {
            Transformed::yes(new.clone())
        } else {
            Transformed::no(plan)
        })
    })?;
    Ok(replaced.data)
}

/// Adds a line to `explain` for each materialized table of an optimized plan.
pub(crate) fn note_tables(plan: &LogicalPlan, chooser: &Chooser) -> Result<()> {
    plan.apply_with_subqueries(|plan| {
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table)) = plan
            && let uses @ 2.. = table.scans()?.len()
        {
            let what = format!("{} once for {uses} uses", table.name);
            chooser.note(Rule::SharedWith, &what, chooser.estimate(&table.cte).rows());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}
