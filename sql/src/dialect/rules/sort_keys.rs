//! Computes some keys of a sort or a window once, as columns.
//!
//! DataFusion computes a key again in each shuffle, sort and merge. A random one would then have
//! other values, so a sample would favour some splits, and a window's partitions would fall apart.
//!
//! ```text
//! Sort: random()   =>   Projection: t.*
//!   t                     Sort: key
//!                           Projection: t.*, random() as key
//! ```
//!
//! A cast in `partition by` becomes a column too. DataFusion drops its sort if the input is sorted
//! by the operand, but the window then does not find that order.

use std::sync::Arc;

use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ident};

use crate::inspect::columns;
use crate::trees::{RewritePlan, Rewritten, project};

pub(crate) fn compute_once(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = AliasGenerator::new();
    plan.rewrite_up_with_subqueries(|plan| project_keys(plan, &names))
}

fn project_keys(mut plan: LogicalPlan, names: &AliasGenerator) -> Rewritten<LogicalPlan> {
    let schema = plan.schema().clone();
    // The calls of one window must keep equal keys, so those share a column.
    let mut added: Vec<(Expr, String)> = Vec::new();
    let mut add_column = |(key, is_partition): (&mut Expr, bool)| {
        if let Some((_, name)) = added.iter().find(|(known, _)| known == key) {
            *key = ident(name);
        } else if key.is_volatile() || is_partition && matches!(key, Expr::Cast(_)) {
            let name = names.next("__sort_key");
            added.push((std::mem::replace(key, ident(&name)), name));
        }
    };
    let input = match &mut plan {
        LogicalPlan::Sort(sort) => {
            sort.expr
                .iter_mut()
                .for_each(|key| add_column((&mut key.expr, false)));
            &mut sort.input
        }
        LogicalPlan::Window(window) => {
            for call in &mut window.window_expr {
                let name = NamePreserver::new_for_projection().save(call);
                window_keys(call).into_iter().for_each(&mut add_column);
                *call = name.restore(std::mem::take(call));
            }
            &mut window.input
        }
        _ => return Ok(Transformed::no(plan)),
    };
    if added.is_empty() {
        return Ok(Transformed::no(plan));
    }

    let mut wider = columns(input);
    wider.extend(added.into_iter().map(|(key, name)| key.alias(name)));
    *input = project(wider, input.clone())?;
    let own = schema.iter().map(Expr::from).collect();
    let without_keys = Projection::try_new(own, Arc::new(plan.recompute_schema()?))?;
    Ok(Transformed::yes(LogicalPlan::Projection(without_keys)))
}

/// Returns each key, with true if it is one of `partition by`.
fn window_keys(call: &mut Expr) -> Vec<(&mut Expr, bool)> {
    match call {
        Expr::Alias(alias) => window_keys(&mut alias.expr),
        Expr::WindowFunction(call) => {
            let params = &mut call.params;
            let partition = params.partition_by.iter_mut().map(|key| (key, true));
            let order = params.order_by.iter_mut().map(|key| (&mut key.expr, false));
            partition.chain(order).collect()
        }
        _ => Vec::new(),
    }
}
