//! Finds the differences that a query can meet, in its text as it was typed.
//!
//! A plan cannot tell them: there `desc` equals `desc nulls first`, and `^` equals `xor`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, DateTimeField, ExactNumberInfo, Expr, Function, OrderBy, OrderByExpr,
    OrderByKind, OrderByOptions, OrderBySort, Statement,
};

use super::rewrite::build::{arguments, as_text, digits, function_name, without_parentheses};
use crate::dialect::walk::{self, Visitor};
use crate::differences::{ADDED_PLACES, Difference, Suspects, has_offset};

/// Returns the differences from DuckDB that these statements can meet.
pub(crate) fn suspects<'t>(statements: impl Iterator<Item = &'t Statement>) -> Suspects {
    let mut finder = Finder::default();
    // Any table may hold an infinity.
    finder.found.possible.insert(Difference::NullInJson);
    for statement in statements {
        let _ = walk::visit(statement, &mut finder);
    }
    finder.found
}

#[derive(Default)]
struct Finder {
    found: Suspects,
    /// The last expression [hides its first operand](hides_first_operand), which is visited next.
    skips_next: bool,
}

impl Finder {
    fn add_order(&mut self, options: &OrderByOptions) {
        if options.sort == Some(OrderBySort::Desc) && options.nulls_first.is_none() {
            self.found.possible.insert(Difference::NullsFirst);
        }
    }
}

impl Visitor for Finder {
    fn pre_visit_order_by(&mut self, order: &OrderBy) -> ControlFlow<()> {
        if let OrderByKind::All(options) = &order.kind {
            self.add_order(options);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_order_by_expr(&mut self, key: &OrderByExpr) -> ControlFlow<()> {
        self.add_order(&key.options);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if !matches!(expr, Expr::Nested(_))
            && !std::mem::replace(&mut self.skips_next, hides_first_operand(expr))
        {
            self.found.possible.extend(possible(expr));
        }
        self.found.certain.extend(certain(expr));
        ControlFlow::Continue(())
    }
}

fn possible(expr: &Expr) -> &'static [Difference] {
    use Difference::*;
    match expr {
        Expr::BinaryOp { op, .. } => match op {
            BinaryOperator::Divide => &[IntegerDivision, DecimalDivision],
            BinaryOperator::DuckIntegerDivide => &[DecimalDivision],
            BinaryOperator::Minus => &[WrittenDuration],
            BinaryOperator::StringConcat => &[TimeAsText],
            _ => &[],
        },
        Expr::Cast { data_type, .. } => match data_type {
            DataType::Decimal(ExactNumberInfo::None) | DataType::Numeric(ExactNumberInfo::None) => {
                &[DecimalPlaces]
            }
            DataType::Char(_) | DataType::Varchar(_) | DataType::Text | DataType::String(_) => {
                &[TimeAsText]
            }
            _ => &[IntegerCast, TextCast],
        },
        Expr::AtTimeZone { timestamp, .. } if !has_zone(timestamp) => &[ZoneClock],
        Expr::TypedString(typed) if has_offset(&typed.value.to_string()) => &[AppliedOffset],
        Expr::Value(_) if has_offset(text(expr)) => &[AppliedOffset],
        Expr::Substring { .. } => &[NegativeStart],
        Expr::Extract {
            field: DateTimeField::Hour | DateTimeField::Hours,
            ..
        } => &[AllHours, GuessedDays],
        Expr::Extract { .. } => &[GuessedDays],
        Expr::Function(call) => match function_name(call).as_str() {
            "avg" | "mean" => &[DecimalAverage],
            "concat" | "concat_ws" => &[TimeAsText],
            "hour" | "date_part" | "datepart" => &[AllHours, GuessedDays],
            "day" | "dayofmonth" | "minute" | "second" => &[GuessedDays],
            "list_sort" | "array_sort" => &[ListNullsFirst],
            _ => &[],
        },
        Expr::Value(_) if text(expr).to_lowercase().contains(r"\w") => &[WordClass],
        _ => &[],
    }
}

fn certain(expr: &Expr) -> Option<Difference> {
    match expr {
        Expr::BinaryOp {
            op: BinaryOperator::BitwiseXor,
            ..
        } => Some(Difference::Caret),
        Expr::SimilarTo { pattern, .. } if text(pattern).contains(['%', '_', '.']) => {
            Some(Difference::SimilarTo)
        }
        Expr::Like {
            pattern,
            escape_char: None,
            ..
        }
        | Expr::ILike {
            pattern,
            escape_char: None,
            ..
        } if text(pattern).replace(r"\\", "").contains('\\') => Some(Difference::LikeEscape),
        Expr::Function(call) if function_name(call) == "to_json" => argument(call, 0)
            .is_some_and(|value| calls(value, "row"))
            .then_some(Difference::JsonOfRow),
        Expr::Interval(interval)
            if interval.leading_field != Some(DateTimeField::Second)
                && number(&interval.value).is_some_and(|count| count.fract() > 0.0) =>
        {
            Some(Difference::IntervalFraction)
        }
        _ => None,
    }
}

/// Returns true if an expression undoes the difference of that operand, like `round(avg(x), 2)`.
fn hides_first_operand(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Modulo,
            right,
        } => calls(left, "hour") && number(right) == Some(24.0),
        Expr::AtTimeZone { timestamp, .. } => has_zone(timestamp),
        Expr::Function(call) if function_name(call) == "round" => {
            let places = argument(call, 1).map_or(Some(0.0), number);
            argument(call, 0).is_some_and(|rounded| calls(rounded, "avg"))
                && places.is_some_and(|places| places < f64::from(ADDED_PLACES))
        }
        _ => false,
    }
}

fn has_zone(time: &Expr) -> bool {
    matches!(without_parentheses(time), Expr::AtTimeZone { .. })
}

fn calls(expr: &Expr, function: &str) -> bool {
    matches!(expr, Expr::Function(call) if function_name(call) == function)
}

fn argument(call: &Function, position: usize) -> Option<&Expr> {
    arguments(call)?.get(position).copied()
}

/// Returns the text of a literal in quotes, or else an empty one.
fn text(expr: &Expr) -> &str {
    as_text(expr).unwrap_or_default()
}

fn number(expr: &Expr) -> Option<f64> {
    digits(without_parentheses(expr))?.parse().ok()
}
