//! Checks the patterns of dates that a query has as literals, and translates those of DuckDB.

use datafusion::sql::sqlparser::ast::{Expr, Function};

use super::{Refusal, Result, build};
use crate::functions::patterns::{OF_DURATIONS, check, replace_all};

/// DuckDB's fields that chrono spells in another way.
#[rustfmt::skip]
const DUCKDB: &[(&str, &str)] = &[
    ("%%", "%%"), ("%f", "%6f"), ("%g", "%3f"), ("%n", "%9f"), ("%c", "%F %T"), ("%x", "%F"),
];

/// Checks the patterns of a call, and returns what replaces it.
pub(super) fn call(call: &Function, name: &str) -> Result<Option<Expr>> {
    let arguments = build::arguments(call).unwrap_or_default();
    match (name, arguments.as_slice()) {
        ("strftime", [first, second]) => {
            // DuckDB takes them in either order.
            let is_swapped = build::as_text(first).is_some_and(|text| text.contains('%'));
            let (time, pattern) = if is_swapped {
                (second, first)
            } else {
                (first, second)
            };
            let pattern = from_duckdb(pattern, name)?.replace("%z", "%:::z");
            let has_zone = pattern.contains("%:::z");
            let template = if has_zone {
                r#"to_char(arrow_cast($1, 'Timestamp(Microsecond, Some("+00:00"))'), $2)"#
            } else {
                "to_char($1, $2)"
            };
            Ok(Some(build::expr(template, &[time, &build::text(pattern)])))
        }
        ("strptime" | "try_strptime", [text, patterns]) => {
            let patterns = match patterns {
                Expr::Array(list) => list.elem.as_slice(),
                one => std::slice::from_ref(*one),
            };
            let mut arguments = vec![Expr::clone(text)];
            for pattern in patterns {
                arguments.push(build::text(parsing_pattern(pattern, name)?));
            }
            Ok(Some(build::call(name, &arguments)))
        }
        ("strptime" | "try_strptime", _) => Err(Refusal::new(format!(
            "write it like {name}(text, '%d.%m.%Y')"
        ))),
        (_, [_, patterns @ ..]) if takes_patterns(name) => {
            patterns
                .iter()
                .filter_map(|pattern| build::as_text(pattern))
                .filter(|pattern| !OF_DURATIONS.contains(pattern))
                .try_for_each(|pattern| check(pattern, name))
                .map_err(Refusal::new)?;
            Ok(None)
        }
        _ => Ok(None),
    }
}

/// Translates a pattern with which DuckDB reads times.
pub(in crate::dialect::syntax) fn parsing_pattern(
    pattern: &Expr,
    function: &str,
) -> Result<String> {
    // A fraction may have fewer digits, and an offset may lack its minutes.
    let lenient = [
        ("%%", "%%"),
        (".%3f", "%.f"),
        (".%6f", "%.f"),
        (".%9f", "%.f"),
        ("%z", "%#z"),
    ];
    Ok(replace_all(&from_duckdb(pattern, function)?, &lenient))
}

fn takes_patterns(name: &str) -> bool {
    ["date_format", "to_char", "to_date", "to_unixtime"].contains(&name)
        || name.starts_with("to_time")
}

fn from_duckdb(pattern: &Expr, function: &str) -> Result<String> {
    let pattern = build::as_text(pattern).ok_or_else(|| {
        Refusal::new(format!(
            "`{function}` takes a pattern in quotes, like '%Y-%m-%d'"
        ))
    })?;
    check(pattern, function).map_err(Refusal::new)?;
    if pattern.replace("%%", "").contains("%Z") {
        return Err(Refusal::unsupported(
            "%Z",
            "write %z for an offset, or the zone's name as plain text",
        ));
    }
    Ok(replace_all(pattern, DUCKDB))
}
