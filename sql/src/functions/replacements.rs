//! Reads the replacement of `regexp_replace`. DataFusion takes whatever follows a `$` for the name
//! of a group, and drops it if there is none. Here `$1` and `$name` are groups only if the pattern
//! has them.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::StringBuilder;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{ColumnarValue, Expr, ExprSchemable, cast};
use regex::{Captures, Regex};

use super::{LastParsed, all_texts, scalar};
use crate::trees::Rewritten;

/// What may mean something else than itself. A capture has the name or number of a group.
static SPECIAL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\\{1,2}([0-9]+)|\\\\|\$\{([^}$\\]+)\}|\$([0-9]+|[[:word:]]+)|\$\$?")
        .expect("the pattern is a constant")
});

pub(crate) fn keep_dollars(mut expr: Expr, schema: &DFSchema) -> Rewritten<Expr> {
    if let Expr::ScalarFunction(call) = &mut expr
        && call.name() == "regexp_replace"
        && let [_, pattern, replacement, ..] = call.args.as_mut_slice()
        && let Ok(data_type) = replacement.get_type(schema)
        && data_type.is_string()
    {
        let operands = vec![DataType::Utf8; 2];
        let function = scalar("replacement", operands, DataType::Utf8, translate_all);
        let texts = [&*pattern, &*replacement].map(|text| cast(text.clone(), DataType::Utf8));
        *replacement = cast(function.call(texts.into()), data_type);
        return Ok(Transformed::yes(expr));
    }
    Ok(Transformed::no(expr))
}

fn translate_all(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let texts = all_texts(arguments)?;
    let mut compiled = LastParsed(None);
    let mut translated = StringBuilder::new();
    for (pattern, replacement) in texts[0].iter().zip(&texts[1]) {
        // `regexp_replace` reports a bad pattern itself.
        if let Some((pattern, replacement)) = pattern.zip(replacement)
            && replacement.contains(['$', '\\'])
            && let Ok(pattern) = compiled.get(pattern, super::regexp::compile)
        {
            let translate = |special: &Captures| translate(special, pattern);
            translated.append_value(SPECIAL.replace_all(replacement, translate));
        } else {
            translated.append_option(replacement);
        }
    }
    Ok(ColumnarValue::Array(Arc::new(translated.finish())))
}

/// Returns the spelling of the crate regex, where `$$` is a dollar sign.
fn translate(special: &Captures, pattern: &Regex) -> String {
    let has_group = |name: &str| match name.parse::<usize>() {
        Ok(number) => number < pattern.captures_len(),
        Err(_) => pattern.capture_names().any(|known| known == Some(name)),
    };
    let group = special.iter().skip(1).flatten().next();
    match (&special[0], group.map(|name| name.as_str())) {
        (_, Some(name)) if has_group(name) => format!("${{{name}}}"),
        (typed, Some(_)) if typed.starts_with('$') => format!("${typed}"),
        // `\100` is the first group and two zeros.
        (_, Some(digits)) => format!("${{{}}}{}", &digits[..1], &digits[1..]),
        (r"\\", None) => r"\".to_owned(),
        (_, None) => "$$".to_owned(),
    }
}
