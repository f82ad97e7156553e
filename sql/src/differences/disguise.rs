//! Disguises watches as casts while DataFusion's optimizer turns subqueries into joins.
//!
//! The optimizer treats a call differently from the cast or the division that the user has typed.
//! It looks through casts, but not through calls, to learn whether a key can be null.
//!
//! ```text
//! divide(k, 2) not in (...)   =>   cast(k / 2 as its own type) not in (...)
//! ```
//!
//! The cast's field has the name of the difference, so [`restore_watches`] can undo this. Two rules
//! must see the real watches. The simplifier would drop such a cast, or fold it without a remark.
//! The rule that moves filters would test it before a call that guards it, as in
//! `abs(k) > 1 and 7 / k > 1`.

use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, LogicalPlan, Operator};

use super::expressions::Watch;
use super::kinds::Difference;
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// The differences whose watches can stand where the query itself has no call.
const DISGUISED: [Difference; 7] = [
    Difference::IntegerDivision,
    Difference::DecimalDivision,
    Difference::IntegerCast,
    Difference::TextCast,
    Difference::DecimalPlaces,
    Difference::AppliedOffset,
    Difference::TimeAsText,
];

/// Replaces watches by casts that change no type.
pub(crate) fn disguise_watches(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    rewrite_everywhere(plan, disguise)
}

/// Turns the casts of [`disguise_watches`] back into watches.
pub(crate) fn restore_watches(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    rewrite_everywhere(plan, restore)
}

/// Rewrites every expression of a plan. No schema changes, because a watch and its cast have the
/// same name and type.
fn rewrite_everywhere(
    plan: LogicalPlan,
    rewrite: fn(Expr) -> Transformed<Expr>,
) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|operator| {
        operator.rewrite_expressions(|expr| expr.rewrite_up(|part| Ok(rewrite(part))))
    })
}

fn disguise(expr: Expr) -> Transformed<Expr> {
    let Some((watch, operands)) = Watch::from_expr(&expr) else {
        return Transformed::no(expr);
    };
    if !DISGUISED.contains(&watch.difference) {
        return Transformed::no(expr);
    }

    let typed = match operands {
        [dividend, divisor] => dividend.clone() / divisor.clone(),
        _ => operands[0].clone(),
    };
    let field = Field::new(field_name(watch.difference), watch.result.clone(), true);
    let cast = Cast::new_from_field(Box::new(typed), field.into());
    Transformed::yes(Expr::Cast(cast))
}

fn restore(expr: Expr) -> Transformed<Expr> {
    let Expr::Cast(cast) = &expr else {
        return Transformed::no(expr);
    };
    let Some(difference) = difference_of(&cast.field) else {
        return Transformed::no(expr);
    };

    let is_division = matches!(
        difference,
        Difference::IntegerDivision | Difference::DecimalDivision
    );
    let operands = match Expr::clone(&cast.expr) {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Divide,
            right,
        }) if is_division => vec![*left, *right],
        operand => vec![operand],
    };
    let result = cast.field.data_type().clone();
    Transformed::yes(Watch::call(difference, operands, result))
}

fn field_name(difference: Difference) -> String {
    format!("vivat:{difference:?}")
}

/// Returns `None` for the field of an ordinary cast, which has no name.
fn difference_of(field: &Field) -> Option<Difference> {
    if field.name().is_empty() {
        return None;
    }
    DISGUISED
        .into_iter()
        .find(|difference| field_name(*difference) == *field.name())
}
