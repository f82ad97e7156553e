//! Operators, literals and casts.

use std::ops::RangeInclusive;

use datafusion::sql::sqlparser::ast::{
    Array, BinaryOperator, DataType, ExactNumberInfo, Expr, Interval, TimezoneInfo, TypedString,
};

use super::build::{digits, without_parentheses};
use super::{Refusal, Result, build, calls, refuse_if};
use crate::dialect::syntax::advice;
use crate::dialect::walk;

/// The years that a timestamp in nanoseconds holds.
const NANOSECOND_YEARS: RangeInclusive<u32> = 1678..=2261;
const MICROSECONDS: Option<u64> = Some(6);

pub(super) fn expression(expr: &mut Expr, added_nodes: &mut usize) -> Result {
    if let Some(rewritten) = replacement(expr)? {
        *added_nodes += build::count_nodes(&rewritten).saturating_sub(build::count_nodes(expr));
        if *added_nodes > build::ADDED_NODES_MAX {
            return Err(Refusal::new(format!(
                "the calls are nested too deeply: they repeat their arguments beyond the limit of \
                 {} terms. Compute a part in a subquery",
                build::ADDED_NODES_MAX
            )));
        }
        *expr = rewritten;
    }
    Ok(())
}

/// Returns `None` if the expression stays, or was changed in place.
fn replacement(expr: &mut Expr) -> Result<Option<Expr>> {
    Ok(match &mut *expr {
        Expr::Function(call) => calls::call(call)?,
        Expr::BinaryOp { left, op, right } => binary(left, op, right)?,
        Expr::Interval(own) => interval(own),
        Expr::Value(_) => digits(expr)
            .filter(|digits| digits.contains(['e', 'E']))
            .map(|digits| build::expr("cast($1 as double)", &[&build::text(digits)])),
        Expr::Cast {
            kind: _,
            expr,
            data_type,
            format,
        } => {
            refuse_if(
                format.is_some(),
                "cast ... format",
                "write strptime or strftime",
            )?;
            adapt_type(data_type, build::as_text(expr));
            None
        }
        Expr::TypedString(TypedString {
            data_type,
            value,
            uses_odbc_syntax: _,
        }) => {
            adapt_type(data_type, value.clone().into_string().as_deref());
            None
        }
        Expr::RLike {
            negated,
            expr,
            pattern,
            regexp: _,
        } => Some(build::expr(
            if *negated { "$1 !~ $2" } else { "$1 ~ $2" },
            &[expr, pattern],
        )),
        Expr::InUnnest {
            expr,
            array_expr,
            negated,
        } => {
            let test = if *negated { "<> all" } else { "= any" };
            Some(build::expr(&format!("$1 {test}($2)"), &[expr, array_expr]))
        }
        // DataFusion makes the same call, but would not let us coerce its arguments.
        Expr::AnyOp {
            left,
            compare_op: BinaryOperator::Eq,
            right,
            is_some: _,
        } if matches!(**right, Expr::Array(_)) && has_point(right) => {
            Some(build::expr("array_has($1, $2)", &[right, left]))
        }
        // DataFusion gives `now()` no zone, and would take its UTC for the local time there.
        Expr::AtTimeZone {
            timestamp,
            time_zone,
        } if is_now(timestamp) => Some(build::expr(
            "($1 at time zone 'UTC') at time zone $2",
            &[timestamp, time_zone],
        )),
        other if is_honoured(other) => None,
        other => return Err(unsupported(other)),
    })
}

/// Returns true if DataFusion honours all fields of an expression, or refuses them by name.
#[rustfmt::skip]
fn is_honoured(expr: &Expr) -> bool {
    use Expr::*;
    matches!(expr,
        Identifier(_) | CompoundIdentifier(_) | CompoundFieldAccess { root: _, access_chain: _ }
        | IsFalse(_) | IsNotFalse(_) | IsTrue(_) | IsNotTrue(_) | IsNull(_) | IsNotNull(_)
        | IsUnknown(_) | IsNotUnknown(_) | IsDistinctFrom(_, _) | IsNotDistinctFrom(_, _)
        | InList { expr: _, list: _, negated: _ }
        | InSubquery { expr: _, subquery: _, negated: _ }
        | Between { expr: _, negated: _, low: _, high: _ }
        | Like { negated: _, any: false, expr: _, pattern: _, escape_char: _ }
        | ILike { negated: _, any: false, expr: _, pattern: _, escape_char: _ }
        | SimilarTo { negated: _, expr: _, pattern: _, escape_char: _ }
        | AnyOp { left: _, compare_op: _, right: _, is_some: _ }
        | AllOp { left: _, compare_op: _, right: _ }
        | UnaryOp { op: _, expr: _ }
        | AtTimeZone { timestamp: _, time_zone: _ }
        | Extract { field: _, syntax: _, expr: _ }
        | Ceil { expr: _, field: _ } | Floor { expr: _, field: _ }
        | Position { expr: _, r#in: _ }
        | Substring { expr: _, substring_from: _, substring_for: _, special: _, shorthand: _ }
        | Trim { trim_where: _, trim_what: _, expr: _, trim_characters: _ }
        | Overlay { expr: _, overlay_what: _, overlay_from: _, overlay_for: _ }
        | Case { case_token: _, end_token: _, operand: _, conditions: _, else_result: _ }
        | Nested(_) | Exists { subquery: _, negated: _ } | Subquery(_)
        | GroupingSets(_) | Cube(_) | Rollup(_)
        | Tuple(_) | Struct { values: _, fields: _ } | Named { expr: _, name: _ }
        | Dictionary(_) | Map(_) | Array(self::Array { elem: _, named: _ })
        | JsonAccess { value: _, path: _ } | Wildcard(_) | QualifiedWildcard(_, _)
    )
}

fn unsupported(expr: &Expr) -> Refusal {
    let (name, instead) = match expr {
        Expr::Collate { .. } => ("collate", "compare or order lower(x)"),
        Expr::Convert { .. } => ("convert", "write cast(x as type)"),
        Expr::IsJson { .. } => ("is json", "write json_valid(x)"),
        Expr::Like { .. } | Expr::ILike { .. } => ("like any", "join the conditions with `or`"),
        Expr::MatchAgainst { .. } => ("match ... against", "write x ilike '%word%'"),
        Expr::MemberOf(_) => ("member of", "write list_contains(list, x)"),
        other => {
            return Refusal::unsupported(
                &other.to_string(),
                "`show functions` lists what there is",
            );
        }
    };
    Refusal::unsupported(name, instead)
}

fn is_now(expr: &Expr) -> bool {
    match without_parentheses(expr) {
        Expr::Function(call) => {
            ["now", "current_timestamp"].contains(&build::function_name(call).as_str())
        }
        _ => false,
    }
}

fn has_point(operand: &Expr) -> bool {
    walk::has_expr(operand, |part| {
        digits(part).is_some_and(|digits| digits.contains('.'))
    })
}

fn binary(left: &Expr, operator: &BinaryOperator, right: &Expr) -> Result<Option<Expr>> {
    let template = match operator {
        // As a decimal, `1.0 / 3000000` would have five places, all of them 0.
        BinaryOperator::Divide | BinaryOperator::DuckIntegerDivide
            if has_point(left) || has_point(right) =>
        {
            "$1 / cast($2 as double)"
        }
        BinaryOperator::Arrow => "json_extract($1, $2)",
        BinaryOperator::LongArrow => "json_extract_string($1, $2)",
        BinaryOperator::PGStartsWith => "starts_with($1, $2)",
        BinaryOperator::HashArrow | BinaryOperator::HashLongArrow => {
            return Err(Refusal::unsupported(&operator.to_string(), advice::JSON));
        }
        _ => return Ok(None),
    };
    Ok(Some(build::expr(template, &[left, right])))
}

/// Rewrites `interval (n) day`, because DataFusion takes only a literal there.
fn interval(interval: &Interval) -> Option<Expr> {
    let Interval {
        value,
        leading_field,
        leading_precision: _,
        last_field: _,
        fractional_seconds_precision: _,
    } = interval;
    let mut unit = interval.clone();
    // In the frame of a window, it takes only one in quotes.
    if let Some(digits) = digits(value) {
        *unit.value = build::text(digits);
        return Some(Expr::Interval(unit));
    }
    let is_literal = matches!(**value, Expr::Value(_) | Expr::UnaryOp { op: _, expr: _ });
    if is_literal || leading_field.is_none() {
        return None;
    }
    *unit.value = build::number(1);
    Some(build::expr("$1 * $2", &[&Expr::Interval(unit), value]))
}

/// Replaces the name of a type that DataFusion lacks. `literal` is the text that gets the type.
pub(in crate::dialect::syntax) fn adapt_type(data_type: &mut DataType, literal: Option<&str>) {
    let year = literal.and_then(|text| text.get(..4)?.parse().ok());
    match data_type {
        DataType::Datetime(None) => {
            *data_type = DataType::Timestamp(MICROSECONDS, TimezoneInfo::None)
        }
        DataType::HugeInt => *data_type = DataType::Decimal(ExactNumberInfo::Precision(38)),
        DataType::Blob(None) => *data_type = DataType::Bytea,
        DataType::Timestamp(places @ None, _)
            if year.is_some_and(|year| !NANOSECOND_YEARS.contains(&year)) =>
        {
            *places = MICROSECONDS;
        }
        _ => {}
    }
}
