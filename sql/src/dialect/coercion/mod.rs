//! Decides what types become when they meet, before DataFusion does.
//!
//! `table` alone has the rules for pairs of types. `expressions`, `windows` and `operators` find
//! the places where types meet, and `operands` adds the casts.
//!
//! ```text
//! price > '2.49'            =>   price > '2.49'::decimal(3, 2)
//! floats union decimals     =>   floats union decimals::double
//! valid_to = '9999-12-31'   =>   valid_to = '9999-12-31'::timestamp(6)
//! ```

mod choices;
mod day_columns;
mod days;
mod expressions;
mod operands;
mod operators;
mod quotients;
mod table;
mod windows;
mod zones;

use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::{RawBinaryExpr, RawScalarExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, binary_expr};
use datafusion::sql::sqlparser::ast::BinaryOperator;

pub(crate) use self::expressions::project;
use self::operands::{Coercion, Scope};
use self::table::Place;
pub(crate) use self::table::{INTEGER_DIGITS, is_null_word};
pub(crate) use self::zones::UTC;
use crate::inspect::pinned;

/// Rewrites a finished plan. It must come before DataFusion's analyzer.
pub(crate) fn coerce(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut pass = Coercion::default();
    let mut coerced = pass.plan(plan.clone());
    if pass.has_unquoted {
        pass = Coercion::with_texts(choices::giving_texts(&plan, &pass));
        coerced = pass.plan(plan);
    }
    day_columns::replace_guesses(coerced?, &pass)
}

/// Rewrites the operands of an operator while the plan is built, if DataFusion would refuse them.
pub(crate) fn coerce_operands(binary: &mut RawBinaryExpr, schema: &DFSchema) -> Result<()> {
    use BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus};
    let (operator, place) = match binary.op {
        Eq | Gt | GtEq | Lt | LtEq | NotEq => (Operator::Eq, Place::Comparison),
        Divide | Minus | Modulo | Multiply | Plus => (Operator::Minus, Place::Arithmetic),
        _ => return Ok(()),
    };
    let (left, right) = (&mut binary.left, &mut binary.right);
    if binary_expr(left.clone(), operator, right.clone())
        .get_type(schema)
        .is_ok()
    {
        return Ok(());
    }
    coerce_number(left, schema)?;
    coerce_number(right, schema)?;
    Coercion::default().binary([left, right], Scope::new(schema), place)
}

/// Rewrites the arguments of a call while the plan is built, if DataFusion would refuse them.
pub(crate) fn coerce_arguments(raw: &mut RawScalarExpr, schema: &DFSchema) -> Result<()> {
    let original = ScalarFunction::new_udf(raw.func.clone(), raw.args.clone());
    let (mut pass, mut call) = (Coercion::default(), original.clone());
    pass.call(&mut call, Scope::new(schema))?;
    if pass.has_changed && Expr::ScalarFunction(original).get_type(schema).is_err() {
        raw.args = call.args;
    }
    Ok(())
}

/// Makes a number of a choice like `ifnull(n, '0')` where only a number can stand.
pub(crate) fn coerce_number(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    let scope = Scope::new(schema);
    if let Some(choice) = pinned(expr).filter(|_| scope.data_type(expr).is_string()) {
        *expr = choice.clone();
    }
    match expr {
        Expr::Alias(alias) => coerce_number(&mut alias.expr, schema),
        text if scope.data_type(text).is_string() => Coercion::default().expression(text, scope),
        _ => Ok(()),
    }
}

/// Rewrites the division of `//` while the plan is built, if its operands are known to be integers.
pub(crate) fn coerce_quotient(mut division: Expr, schema: &DFSchema) -> Expr {
    quotients::truncate(&mut division, Scope::new(schema));
    division
}
