//! Names the division that has met a zero.
//!
//! Arrow's error does not tell which one it was. A wrapper around each division would, but it would
//! also hide the division from the optimizer. So this module reads the query again after the error,
//! and lists the divisions that can fail, as they were typed.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{BinaryOperator, DataType, Expr};
use vivat_shared::shown::{shorten, shown};

use super::parse::{condition, script};
use super::rewrite::build::{self, digits, without_parentheses};
use crate::dialect::walk::{self, Visitor};

/// These two keep the advice within the length of a message.
const LISTED_MAX: usize = 4;
const EXPRESSION_BYTES_MAX: usize = 72;

/// Adds to `problem` where the query divides, and what to write. Needs a deep thread.
pub(super) fn explain(problem: &str, text: &str) -> String {
    let statements = script(text).or_else(|_| condition(text).map(|parsed| vec![parsed]));
    let mut finder = Finder::default();
    for parsed in statements.unwrap_or_default() {
        let _ = walk::visit(&parsed.typed, &mut finder);
    }
    if finder.found.is_empty() {
        return format!("{problem}: divide by nullif(DIVISOR, 0) to get null there");
    }

    let mut listed: Vec<String> = finder
        .found
        .iter()
        .take(LISTED_MAX)
        .map(Division::quoted)
        .collect();
    if finder.found.len() > LISTED_MAX {
        listed.push(format!("{} more", finder.found.len() - LISTED_MAX));
    }
    // A constant 0 needs no guard, but another value.
    let Some(first) = finder.found.iter().find(|found| !is_zero(&found.divisor)) else {
        return format!(
            "{problem} in {}: correct the divisor, or write null in its place",
            listed.join(" or ")
        );
    };
    let is_typable =
        first.divisor.len() <= EXPRESSION_BYTES_MAX && !first.divisor.contains(char::is_control);
    let divisor = if is_typable {
        first.divisor.as_str()
    } else {
        "DIVISOR"
    };
    let which = if listed.len() == 1 {
        "the divisor as"
    } else {
        "each divisor like"
    };
    format!(
        "{problem} in {}: write {which} nullif({divisor}, 0) to get null there",
        listed.join(" or ")
    )
}

#[derive(PartialEq, Eq)]
struct Division {
    whole: String,
    divisor: String,
}

impl Division {
    fn quoted(&self) -> String {
        let mut whole = shown(&self.whole).to_string();
        shorten(&mut whole, EXPRESSION_BYTES_MAX);
        format!("`{whole}`")
    }
}

#[derive(Default)]
struct Finder {
    found: Vec<Division>,
}

impl Visitor for Finder {
    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Some(divisor) = exact_divisor(expr).map(without_parentheses)
            && may_be_zero(divisor)
        {
            let division = Division {
                whole: expr.to_string(),
                divisor: divisor.to_string(),
            };
            if !self.found.contains(&division) {
                self.found.push(division);
            }
        }
        ControlFlow::Continue(())
    }
}

/// Returns the divisor of a division or a remainder. A division of floats has none here, because it
/// gives an infinity.
fn exact_divisor(expr: &Expr) -> Option<&Expr> {
    let Expr::BinaryOp { left, op, right } = expr else {
        return second_argument(expr, "mod");
    };
    match op {
        BinaryOperator::Divide if is_float(left) || is_float(right) => None,
        BinaryOperator::Divide | BinaryOperator::DuckIntegerDivide | BinaryOperator::Modulo => {
            Some(right.as_ref())
        }
        _ => None,
    }
}

/// Returns true if the text alone shows that an operand makes `/` a division of floats.
fn is_float(operand: &Expr) -> bool {
    match without_parentheses(operand) {
        Expr::Cast { data_type, .. } => matches!(
            data_type,
            DataType::Double(_) | DataType::DoublePrecision | DataType::Float(_) | DataType::Real
        ),
        Expr::BinaryOp { left, right, .. } => is_float(left) || is_float(right),
        other => digits(other).is_some_and(|digits| digits.contains(['.', 'e', 'E'])),
    }
}

fn may_be_zero(divisor: &Expr) -> bool {
    match digits(divisor) {
        Some(digits) => is_zero(digits),
        None => !second_argument(divisor, "nullif")
            .and_then(digits)
            .is_some_and(is_zero),
    }
}

fn is_zero(digits: &str) -> bool {
    digits.trim_matches(['0', '.']).is_empty()
}

fn second_argument<'e>(expr: &'e Expr, function: &str) -> Option<&'e Expr> {
    if let Expr::Function(call) = expr
        && call.name.to_string().eq_ignore_ascii_case(function)
        && let Some(&[_, second]) = build::arguments(call).as_deref()
    {
        return Some(second);
    }
    None
}
