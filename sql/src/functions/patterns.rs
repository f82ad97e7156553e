//! Patterns of dates. DataFusion has those of the crate chrono, and copies all else to its result.

use chrono::format::{Item, StrftimeItems};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{ColumnarValue, Expr, cast};

use super::{LastParsed, all_texts, scalar};

/// DataFusion's patterns for durations.
pub(crate) const OF_DURATIONS: [&str; 2] = ["ISO8601", "pretty"];

/// The fields of PostgreSQL and Java, for advice. Longer ones come first.
#[rustfmt::skip]
const FOREIGN: &[(&str, &str)] = &[
    ("yyyy", "%Y"), ("yy", "%y"), ("month", "%B"), ("mon", "%b"), ("mmmm", "%B"), ("mmm", "%b"),
    (":mm", ":%M"), ("mm", "%m"), ("ddd", "%j"), ("dd", "%d"), ("day", "%A"), ("dy", "%a"),
    ("hh24", "%H"), ("hh12", "%I"), ("hh", "%H"), ("mi", "%M"), ("ss", "%S"), ("am", "%p"),
    ("pm", "%p"), ("iw", "%V"),
];

/// Returns a computed pattern of `to_char` that fails the query if [`check`] refuses a value of it.
pub(crate) fn checked(pattern: Expr) -> Expr {
    let operands = vec![DataType::Utf8];
    let function = scalar("checked_pattern", operands, DataType::Utf8, check_all);
    function.call(vec![cast(pattern, DataType::Utf8)])
}

fn check_all(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let texts = all_texts(arguments)?;
    let mut last = LastParsed(None);
    for pattern in texts[0].iter().flatten() {
        if !pattern.is_empty() && !OF_DURATIONS.contains(&pattern) {
            last.get(pattern, |pattern| {
                check(pattern, "to_char").map_err(DataFusionError::Execution)
            })?;
        }
    }
    Ok(arguments[0].clone())
}

/// Returns why a pattern would not give a time's fields.
pub(crate) fn check(pattern: &str, function: &str) -> Result<(), String> {
    if !pattern.contains('%') {
        let translated = replace_all(&pattern.to_lowercase(), FOREIGN);
        let example = if translated.contains('%') {
            &translated
        } else {
            "%Y-%m-%d"
        };
        return Err(format!(
            "`{function}` takes a pattern of a time like '{example}', not '{pattern}'"
        ));
    }
    for field in pattern.replace("%%", "").split('%').skip(1) {
        if StrftimeItems::new(&format!("%{field}")).any(|item| item == Item::Error) {
            let letter: String = field.chars().take(1).collect();
            return Err(format!(
                "`{function}` has no field `%{letter}`: a whole time is '%Y-%m-%d %H:%M:%S'"
            ));
        }
    }
    Ok(())
}

/// Replaces in one pass, so that no replacement is replaced again.
pub(crate) fn replace_all(mut rest: &str, pairs: &[(&str, &str)]) -> String {
    let mut replaced = String::new();
    while !rest.is_empty() {
        let sign = &rest[..rest.ceil_char_boundary(1)];
        let found = pairs.iter().copied().find(|(old, _)| rest.starts_with(old));
        let (old, new) = found.unwrap_or((sign, sign));
        replaced.push_str(new);
        rest = &rest[old.len()..];
    }
    replaced
}
