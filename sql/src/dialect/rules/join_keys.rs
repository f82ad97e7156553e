//! Computes the keys of a join below it. DataFusion does so too, but in the order of a hash set, so
//! two workers would not agree on the plan.
//!
//! ```text
//! Join: lower(a.s) = b.s, a.n + 1 = b.n      Projection: a.*, b.*
//!   a                                          Join: key 1 = b.s, key 2 = b.n
//!   b                                            Projection: a.*, lower(a.s), a.n + 1
//!                                                b
//! ```
//!
//! A single key is left to DataFusion, unless it is a watch. The watch of `a.s::numeric` has the
//! name `a.s`, and DataFusion gives only casts a new name before it puts them beside that column.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, ident};

use crate::differences::is_watch;
use crate::trees::{RewritePlan, Rewritten, project};

/// Rewrites an optimized plan.
pub(crate) fn project_join_keys(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = AliasGenerator::new();
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Join(mut join) = plan else {
            return Ok(Transformed::no(plan));
        };
        let columns = join.schema.iter().map(Expr::from).collect();
        let (left_keys, right_keys) = join
            .on
            .iter_mut()
            .map(|(left, right)| (left, right))
            .unzip();
        let has_changed = add_keys(&mut join.left, left_keys, &names)?
            | add_keys(&mut join.right, right_keys, &names)?;

        let join = LogicalPlan::Join(join);
        if !has_changed {
            return Ok(Transformed::no(join));
        }
        let without_keys = Projection::try_new(columns, Arc::new(join.recompute_schema()?))?;
        Ok(Transformed::yes(LogicalPlan::Projection(without_keys)))
    })
}

/// Makes columns of a side's keys, and returns true, unless DataFusion can do that itself.
fn add_keys(
    side: &mut Arc<LogicalPlan>,
    mut keys: Vec<&mut Expr>,
    names: &AliasGenerator,
) -> Result<bool> {
    keys.retain(|key| key.try_as_col().is_none());
    if keys.len() < 2 && !keys.iter().any(|key| is_watch(key)) {
        return Ok(false);
    }
    let mut columns: Vec<Expr> = side.schema().iter().map(Expr::from).collect();
    for key in keys {
        let name = names.next("__key");
        columns.push(std::mem::replace(key, ident(&name)).alias(name));
    }
    *side = project(columns, side.clone())?;
    Ok(true)
}
