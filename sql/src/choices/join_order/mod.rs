//! Orders inner joins so that few rows pass between them.
//!
//! ```text
//! Join: o.customer = c.id, o.shop = s.id         Join: o.shop = s.id, c.city = s.city
//!   Join: c.city = s.city                   =>     Join: o.customer = c.id
//!     customers c                                    customers c
//!     shops s                                        orders o
//!   orders o                                       shops s
//! ```
//!
//! `graph` collects neighbouring joins, `search` finds their order, and `build` joins them again.
//! Any other operator, an outer join too, stays in its place and counts as one table.
//!
//! A join also stays if its key can fail or adds `bigint` on both sides, because an earlier join
//! may remove the bad rows. So does one with an ordered subquery whose order reaches `first` or
//! `list`. A key like `t + interval 1 day` moves, though it can fail at the end of its type.

mod build;
mod graph;
mod search;

use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use vivat_shared::shown::thousands;

use self::graph::JoinGraph;
use self::search::{CostModel, Order};
use super::{Chooser, Rule, label};
use crate::trees::{RewriteTree, Rewritten};

/// The written order stays unless another saves this part of its cost. Estimates are rough.
const GAIN_DIVISOR: u64 = 5;
/// It also stays unless another saves so many rows.
const SAVED_ROWS_MIN: u64 = 50_000;

/// Rewrites an optimized plan.
pub(crate) fn order_joins(plan: LogicalPlan, chooser: &Chooser) -> Rewritten<LogicalPlan> {
    if !chooser.is_on(Rule::JoinOrder) {
        return Ok(Transformed::no(plan));
    }
    rewrite(plan, chooser)
}

fn rewrite(plan: LogicalPlan, chooser: &Chooser) -> Rewritten<LogicalPlan> {
    if matches!(plan, LogicalPlan::RecursiveQuery(_)) {
        return Ok(Transformed::no(plan));
    }
    let Some(mut graph) = JoinGraph::from_plan(&plan)? else {
        return rewrite_subqueries(plan, chooser)?
            .transform_data(|plan| plan.rewrite_children(|input| rewrite(input, chooser)));
    };

    let model = CostModel::new(&graph, chooser)?;
    let (written, best) = (model.written_cost(), model.best_order());
    let gains = written.saturating_sub(best.cost) >= SAVED_ROWS_MIN.max(written / GAIN_DIVISOR);
    if !chooser.accepts(Rule::JoinOrder, gains) {
        return rewrite_tables(plan, chooser);
    }

    note(&graph, &best, chooser);
    for table in &mut graph.tables {
        *table = rewrite(std::mem::take(table), chooser)?.data;
    }
    build::join_in_order(&graph, &best, plan.schema()).map(Transformed::yes)
}

/// Keeps the joins of one graph as they are written, and goes on below them.
fn rewrite_tables(plan: LogicalPlan, chooser: &Chooser) -> Rewritten<LogicalPlan> {
    if !graph::leads_to_join(&plan) {
        return rewrite(plan, chooser);
    }
    rewrite_subqueries(plan, chooser)?
        .transform_data(|plan| plan.rewrite_children(|input| rewrite_tables(input, chooser)))
}

fn rewrite_subqueries(plan: LogicalPlan, chooser: &Chooser) -> Rewritten<LogicalPlan> {
    plan.map_subqueries(|subquery| rewrite(subquery, chooser))
}

/// Lists the tables in their order, each with the rows after its join.
fn note(graph: &JoinGraph, order: &Order, chooser: &Chooser) {
    let Some((last, earlier)) = order.steps.split_last() else {
        return;
    };
    let mut names: Vec<_> = earlier
        .iter()
        .map(|step| {
            format!(
                "{} ({})",
                label(&graph.tables[step.table]),
                thousands(step.rows)
            )
        })
        .collect();
    names.push(label(&graph.tables[last.table]));
    chooser.note(Rule::JoinOrder, &names.join(", "), last.rows);
}
