//! Lets one side of `and` or `or` guard a division on the other side.
//!
//! ```text
//! n > 0 and total / n > 1   =>   n > 0 and total / nullif(n, 0) > 1
//! ```
//!
//! DataFusion may compute both sides for all rows. If the guard alone decides the result for a
//! divisor of 0, the quotient of such a row does not matter, and may as well be null.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::functions::core::expr_fn::nullif;
use datafusion::logical_expr::utils::{merge_schema, split_binary};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, lit};

use crate::differences::is_watch;
use crate::inspect::has_expression;
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// Rewrites an optimized plan, in which the `where` of a subquery has met that of its reader.
pub(crate) fn guard_divisions(plan: LogicalPlan, state: &SessionState) -> Rewritten<LogicalPlan> {
    if !has_expression(&plan, is_division)? {
        return Ok(Transformed::no(plan));
    }
    plan.rewrite_up_with_subqueries(|plan| {
        let schema = &merge_schema(&plan.inputs());
        let scope = Scope { schema, state };
        plan.rewrite_parts(|part| scope.guard_sides(part))
    })
}

fn is_division(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(binary) => matches!(binary.op, Operator::Divide | Operator::Modulo),
        Expr::ScalarFunction(call) => is_watch(expr) && call.args.len() == 2,
        _ => false,
    }
}

fn divisor(expr: &mut Expr) -> Option<&mut Expr> {
    match (is_division(expr), expr) {
        (true, Expr::BinaryExpr(binary)) => Some(&mut binary.right),
        (true, Expr::ScalarFunction(call)) => call.args.last_mut(),
        _ => None,
    }
}

struct Scope<'s> {
    schema: &'s DFSchema,
    state: &'s SessionState,
}

impl Scope<'_> {
    fn guard_sides(&self, expr: Expr) -> Rewritten<Expr> {
        let mut binary = match expr {
            Expr::BinaryExpr(binary) if binary.op.is_logic_operator() => binary,
            other => return Ok(Transformed::no(other)),
        };
        let has_changed = self.guard(&mut binary.right, binary.op, &binary.left)?
            | self.guard(&mut binary.left, binary.op, &binary.right)?;
        let expr = Expr::BinaryExpr(binary);
        Ok(Transformed::new_transformed(expr, has_changed))
    }

    /// Returns true if `other` guards some division of `side`.
    fn guard(&self, side: &mut Expr, operator: Operator, other: &Expr) -> Result<bool> {
        if !side.exists(|part| Ok(is_division(part)))? {
            return Ok(false);
        }
        let guards = split_binary(other, operator);
        let deciding = Some(ScalarValue::from(operator == Operator::Or));
        let guarded = std::mem::take(side).rewrite_up(|mut part| {
            if let Some(divisor) = divisor(&mut part)
                && let Some(zero) = self.zero(divisor)
                && guards
                    .iter()
                    .any(|guard| self.value_at_zero(guard, divisor) == deciding)
            {
                *divisor = nullif(std::mem::take(divisor), zero);
                return Ok(Transformed::yes(part));
            }
            Ok(Transformed::no(part))
        })?;
        *side = guarded.data;
        Ok(guarded.transformed)
    }

    /// Returns the 0 of an integer or a decimal. A division of floats never fails.
    fn zero(&self, number: &Expr) -> Option<Expr> {
        let data_type = number.get_type(self.schema).ok()?;
        if !data_type.is_integer() && !data_type.is_decimal() {
            return None;
        }
        ScalarValue::new_zero(&data_type).ok().map(lit)
    }

    /// Returns the value that a guard has if the divisor is 0, unless it depends on more.
    fn value_at_zero(&self, guard: &Expr, mut divisor: &Expr) -> Option<ScalarValue> {
        // The cast of an integer is 0 only if the integer is.
        while let Expr::Cast(cast) = divisor
            && cast.expr.get_type(self.schema).ok()?.is_integer()
        {
            divisor = &cast.expr;
        }
        let has_divisor = guard.exists(|part| Ok(part == divisor)).ok()?;
        if !has_divisor || !divisor.any_column_refs() || guard.is_volatile() {
            return None;
        }
        let zero = self.zero(divisor)?;
        let constant = guard.clone().rewrite_up(|part| {
            Ok(if part == *divisor {
                Transformed::yes(zero.clone())
            } else {
                Transformed::no(part)
            })
        });
        let constant = self
            .state
            .create_physical_expr(constant.ok()?.data, &DFSchema::empty());
        let one_row = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one_row);
        let value = constant.ok()?.evaluate(&row.ok()?).ok()?;
        ScalarValue::try_from_array(&value.into_array(1).ok()?, 0).ok()
    }
}
