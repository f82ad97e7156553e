//! Keeps the work of planning in proportion to the text of a query.
//!
//! DataFusion derives the type and the name of an expression anew at each of its levels. It copies
//! the arguments of `coalesce` and `between`, and a filter takes in each projection that it passes.
//! So its work grows with the cube of an expression's height, or doubles with each level.
//!
//! One bound prevents all that: DataFusion sees no expression much higher than [`HEIGHT_MAX`].
//!
//! - `pins` notes the types within a higher one, while the plan is built and coerced.
//! - `formulas` then makes one call of it, whose parts are planned one by one.
//! - `fences` keeps filters from building a higher one.
//! - `filters` takes those past the fences that may guard an earlier step.
//!
//! A query within the bound is left as it is. `repeats` bounds the copies of whole tables.

pub(crate) mod fences;
pub(super) mod filters;
pub(super) mod formulas;
mod parts;
pub(crate) mod pins;
pub(super) mod repeats;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Expr;

/// The greatest sum of weights on a path from an expression to one of its columns.
const HEIGHT_MAX: usize = 32;
/// The weight of a node that multiplies the work on its operands. A path has at most four.
const BRANCH_WEIGHT: usize = 7;
/// The most nodes that a column may bring into a filter from the projections below it.
const INLINED_NODES_MAX: usize = 256;

/// Returns what one node adds to the height of its operands.
fn weight(expr: &Expr) -> usize {
    match expr {
        Expr::Alias(_) | Expr::Column(_) | Expr::Literal(..) => 0,
        // The two copies of `random()` would have different values, and a formula makes no copy.
        Expr::Between(range) if range.expr.is_volatile() => HEIGHT_MAX,
        Expr::Case(_) | Expr::Between(_) | Expr::InList(_) => BRANCH_WEIGHT,
        Expr::ScalarFunction(call) if call.func.short_circuits() => BRANCH_WEIGHT,
        _ => 1,
    }
}

fn is_higher(expr: &Expr, height: usize) -> bool {
    let Some(rest) = height.checked_sub(weight(expr)) else {
        return true;
    };
    operands(expr)
        .iter()
        .any(|operand| is_higher(operand, rest))
}

/// Returns true if a pass may write an operand twice. Copies of copies soon exceed the bound.
pub(super) fn may_copy(operand: &Expr) -> bool {
    !is_higher(operand, HEIGHT_MAX)
}

fn operands(expr: &Expr) -> Vec<&Expr> {
    let mut operands = Vec::new();
    let _never_fails = expr.apply_children(|operand| {
        operands.push(operand);
        Ok(TreeNodeRecursion::Continue)
    });
    operands
}
