//! Lets a scan skip files and row groups by a cast whose column is hidden in a watch.
//!
//! ```text
//! watch(x)::int > 3   =>   watch(x)::int > 3 and x::int > 2
//! ```
//!
//! The bound follows from the test, so no value changes. It is wider by one, so that the watch
//! still sees every row that would pass if the cast rounded.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator::{self, And, Eq, Gt, GtEq, Lt, LtEq};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, InListExpr, Literal, TryCastExpr, lit,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

use super::expressions::WATCH;
use crate::trees::RewriteTree;

type ExprRef = Arc<dyn PhysicalExpr>;

/// Adds bounds to each comparison of a watched column with numbers.
pub(crate) fn with_unwatched_bounds(expr: ExprRef) -> Result<ExprRef> {
    let bounded = expr.rewrite_up(|test| {
        Ok(match bounds(&test) {
            Some(bounds) => Transformed::yes(binary(test, And, bounds)),
            None => Transformed::no(test),
        })
    });
    Ok(bounded?.data)
}

fn bounds(test: &ExprRef) -> Option<ExprRef> {
    if let Some(list) = test
        .downcast_ref::<InListExpr>()
        .filter(|list| !list.negated())
    {
        return around(list.expr(), list.list());
    }
    let test = test.downcast_ref::<BinaryExpr>()?;
    let (tested, operator, limit) = if test.left().is::<Literal>() {
        (test.right(), test.op().swap()?, test.left())
    } else {
        (test.left(), *test.op(), test.right())
    };
    if operator == Eq {
        around(tested, std::slice::from_ref(limit))
    } else {
        bound(tested, operator, number(limit)?)
    }
}

/// Returns the bounds of a value that equals one of the items.
fn around(tested: &ExprRef, items: &[ExprRef]) -> Option<ExprRef> {
    let mut least = number(items.first()?)?;
    let mut greatest = least;
    for item in items {
        let item = number(item)?;
        if item < least {
            least = item;
        } else if item > greatest {
            greatest = item;
        }
    }
    let (lower, upper) = (bound(tested, GtEq, least)?, bound(tested, LtEq, greatest)?);
    Some(binary(lower, And, upper))
}

fn bound(tested: &ExprRef, operator: Operator, limit: &ScalarValue) -> Option<ExprRef> {
    let bare = unwatched(tested).filter(|bare| bare != tested)?;
    let one = ScalarValue::from(1_i64).cast_to(&limit.data_type()).ok()?;
    let wider = match operator {
        Gt | GtEq => limit.sub_checked(one),
        Lt | LtEq => limit.add_checked(one),
        _ => return None,
    };
    let wider = wider.ok()?.cast_to(&limit.data_type()).ok()?;
    Some(binary(bare, operator, lit(wider)))
}

/// Returns `None` unless the expression is a column inside casts and watches.
fn unwatched(expr: &ExprRef) -> Option<ExprRef> {
    if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>()
        && call.name() == WATCH
    {
        return unwatched(&call.args()[0]);
    }
    if expr.is::<CastExpr>() || expr.is::<TryCastExpr>() {
        let operand = unwatched(expr.children()[0])?;
        return expr.clone().with_new_children(vec![operand]).ok();
    }
    expr.is::<Column>().then(|| expr.clone())
}

fn number(expr: &ExprRef) -> Option<&ScalarValue> {
    let value = expr.downcast_ref::<Literal>()?.value();
    (value.data_type().is_numeric() && !value.is_null()).then_some(value)
}

fn binary(left: ExprRef, operator: Operator, right: ExprRef) -> ExprRef {
    Arc::new(BinaryExpr::new(left, operator, right))
}
