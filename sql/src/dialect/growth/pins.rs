//! Notes the types within a high expression, so that DataFusion need not derive them again.
//!
//! ```text
//! x   =>   case when true then try_cast(pin(x) as the type of x) end
//! ```
//!
//! DataFusion has no node for this, so it takes three. The `case` asks its result only for the type
//! and for nulls, `try_cast` knows both without its operand, and `pin` has a short name. A pin
//! never runs: `formulas` removes it.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, DataFusionError, Result};
use datafusion::logical_expr::{
    Case, ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, lit, try_cast,
};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator};
use xxhash_rust::xxh3::xxh3_64;

use super::{BRANCH_WEIGHT, HEIGHT_MAX};
use crate::dialect::syntax::rewrite::build;
use crate::dialect::walk::{self, VisitorMut};
use crate::errors::unknown_column;
use crate::functions::{ADDEND, PIN};
use crate::trees::RewriteTree;

/// A longer name of an operand is dropped. See [`drop_long_names`].
const NAME_BYTES_MAX: usize = 1_000;

/// Wraps the expressions that get a pin in a call of [`PIN`]. Returns false if there is none.
pub(in crate::dialect) fn mark(tree: &mut ast::Statement) -> bool {
    let mut marker = Marker::default();
    let _ = walk::visit_mut(tree, &mut marker);
    marker.has_marked
}

#[derive(Default)]
struct Marker {
    /// For each open expression, the height of its highest operand so far, down to the next pins.
    heights: Vec<usize>,
    has_marked: bool,
}

impl VisitorMut for Marker {
    fn pre_visit_expr(&mut self, _: &mut ast::Expr) -> ControlFlow<()> {
        self.heights.push(0);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        let mut height = self.heights.pop().unwrap_or(0);
        match expr {
            ast::Expr::Subquery(_) | ast::Expr::Exists { .. } => height = 0,
            ast::Expr::Nested(_) => {}
            ast::Expr::Case { .. } | ast::Expr::Between { .. } => height += BRANCH_WEIGHT,
            _ => height += 1,
        }
        if height > HEIGHT_MAX && takes_pin(expr) {
            build::wrap(expr, PIN);
            self.has_marked = true;
            height = 0;
        }
        if let Some(highest) = self.heights.last_mut() {
            *highest = height.max(*highest);
        }
        ControlFlow::Continue(())
    }
}

/// Returns false for what DataFusion or our planners must recognize, like a condition of a join.
fn takes_pin(expr: &ast::Expr) -> bool {
    use BinaryOperator::{Divide, DuckIntegerDivide, Minus, Modulo, Multiply, Plus, StringConcat};
    match expr {
        ast::Expr::BinaryOp { op, .. } => matches!(
            op,
            Divide | DuckIntegerDivide | Minus | Modulo | Multiply | Plus | StringConcat
        ),
        ast::Expr::Function(call) => {
            let name = build::function_name(call);
            name != ADDEND && !name.starts_with("unnest")
        }
        ast::Expr::Case { .. }
        | ast::Expr::Cast { .. }
        | ast::Expr::Substring { .. }
        | ast::Expr::Trim { .. } => true,
        _ => false,
    }
}

/// Pins an expression, unless it is faulty or has metadata, which a `case` would lose.
pub(in crate::dialect) fn pin(expr: Expr, schema: &DFSchema) -> Expr {
    let field = match expr.to_field(schema) {
        Ok((_, field)) if field.metadata().is_empty() => field,
        Ok(_) | Err(_) => return expr,
    };
    let pin = Pin {
        name_hash: xxh3_64(field.name().as_bytes()),
        signature: Signature::any(1, Volatility::Immutable),
    };
    let typed = try_cast(
        ScalarUDF::from(pin).call(vec![expr]),
        field.data_type().clone(),
    );
    Expr::Case(Case::new(
        None,
        vec![(lit(true).into(), typed.into())],
        None,
    ))
}

/// Returns true if planning would fail without pins too. They can hide a derived name,
/// and keep an item of `select` from matching its key of `group by`.
pub(in crate::dialect) fn is_unrelated(error: &DataFusionError) -> bool {
    if let Some(name) = unknown_column(error) {
        return !name.contains([' ', '(']);
    }
    let message = error.to_string();
    ![PIN, "GROUP BY", "ORDER BY"]
        .iter()
        .any(|word| message.contains(word))
}

/// DataFusion names a call like `ifnull(x, 0)` after the text of `x` with all the names within it.
/// So the name would double with each level.
pub(in crate::dialect) fn drop_long_names(argument: &mut Expr) -> Result<()> {
    if argument.exists(|part| Ok(has_long_name(part)))? {
        let unnamed = std::mem::take(argument).rewrite_up(|part| {
            Ok(if has_long_name(&part) {
                Transformed::yes(part.unalias())
            } else {
                Transformed::no(part)
            })
        });
        *argument = unnamed?.data;
    }
    Ok(())
}

fn has_long_name(expr: &Expr) -> bool {
    matches!(expr, Expr::Alias(alias) if alias.name.len() > NAME_BYTES_MAX)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Pin {
    name_hash: u64,
    signature: Signature,
}

impl ScalarUDFImpl for Pin {
    fn name(&self) -> &str {
        PIN
    }

    fn schema_name(&self, _: &[Expr]) -> Result<String> {
        Ok(format!("{PIN} {:x}", self.name_hash))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        Ok(given[0].clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(call.args[0].clone())
    }
}
