//! Functions over JSON in texts. A struct or a list counts as its JSON, because that is what a
//! nested value of a JSON file has become.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray, Int64Array, StringArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, exec_datafusion_err};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, Signature, TypeSignature, Volatility,
};
use serde_json::value::RawValue;
use vivat_engine::json_object::{elements, members, text};
use vivat_shared::shown::shown;

use super::adapters::Computation;
use super::{LastParsed, texts_of};
use crate::types::texts::{as_json, texts};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Operation {
    Extract,
    ExtractString,
    ArrayLength,
    Valid,
    Encode,
}

pub(super) fn functions() -> [ScalarUDF; 5] {
    use DataType::{Boolean, Int64, Utf8};
    [
        ("json_extract", Operation::Extract, 2..=2, Utf8),
        ("json_extract_string", Operation::ExtractString, 2..=2, Utf8),
        ("json_array_length", Operation::ArrayLength, 1..=2, Int64),
        ("json_valid", Operation::Valid, 1..=1, Boolean),
        ("to_json", Operation::Encode, 1..=1, Utf8),
    ]
    .map(|(name, operation, arguments, result)| {
        let counts = arguments.map(TypeSignature::Any).collect();
        let signature = Signature::one_of(counts, Volatility::Immutable);
        operation.into_function(name, signature, result)
    })
}

impl Computation for Operation {
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = call.args[0].to_array(call.number_rows)?;
        let result: ArrayRef = match self {
            Operation::Extract => Arc::new(StringArray::from(at_paths(&values, &call, |json| {
                Some(minified(json))
            })?)),
            Operation::ExtractString => {
                Arc::new(StringArray::from(at_paths(&values, &call, unquoted)?))
            }
            Operation::ArrayLength => {
                let length = |json: &str| items(json).len().try_into().ok();
                Arc::new(Int64Array::from(at_paths(&values, &call, length)?))
            }
            Operation::Valid => {
                Arc::new(BooleanArray::from_unary(&texts(&values, false)?, |json| {
                    validated(json).is_ok()
                }))
            }
            Operation::Encode => Arc::new(StringArray::from_iter(&as_json(&values)?)),
        };
        Ok(result.into())
    }
}

/// Converts the value that each row's path leads to.
fn at_paths<T>(
    values: &ArrayRef,
    call: &ScalarFunctionArgs,
    convert: impl Fn(&str) -> Option<T>,
) -> Result<Vec<Option<T>>> {
    let root = ColumnarValue::Scalar(ScalarValue::from("$"));
    let paths = call.args.get(1).unwrap_or(&root);
    let are_indexes = paths.data_type().is_integer();
    let paths = texts_of(paths, call.number_rows)?;
    let parse = |path: &str| {
        let steps = if are_indexes {
            index(path).map(|step| vec![step])
        } else {
            steps(path)
        };
        steps.ok_or_else(|| {
            exec_datafusion_err!(
                "the path '{}' is not supported: write it like '$.items[0].name'",
                shown(path)
            )
        })
    };

    let mut parsed = LastParsed(None);
    let mut results = Vec::with_capacity(call.number_rows);
    for row in texts(values, false)?.iter().zip(&paths) {
        let found = match row {
            (Some(json), Some(path)) => parsed
                .get(path, parse)?
                .iter()
                .try_fold(validated(json)?, follow),
            _ => None,
        };
        results.push(found.and_then(&convert));
    }
    Ok(results)
}

fn validated(json: &str) -> Result<&str> {
    let value: &RawValue = serde_json::from_str(json).map_err(|error| {
        let start: String = json.chars().take(40).collect();
        exec_datafusion_err!(
            "'{}' is not JSON: {error}; json_valid(x) finds such texts",
            shown(&start)
        )
    })?;
    Ok(value.get())
}

/// A step of a path. That of a JSON pointer may be both a key and an index.
struct Step {
    key: Option<String>,
    /// A negative one counts from the end.
    index: Option<isize>,
}

fn key(name: &str) -> Step {
    Step {
        key: Some(name.to_owned()),
        index: None,
    }
}

fn index(digits: &str) -> Option<Step> {
    Some(Step {
        key: None,
        index: Some(digits.trim_start_matches('#').parse().ok()?),
    })
}

/// Parses `$.a."b c"[0]`, `/a/0`, or a plain key.
fn steps(path: &str) -> Option<Vec<Step>> {
    if let Some(pointer) = path.strip_prefix('/') {
        let step = |part: &str| Step {
            key: Some(part.replace("~1", "/").replace("~0", "~")),
            index: part.parse().ok(),
        };
        return Some(pointer.split('/').map(step).collect());
    }
    let Some(mut rest) = path.strip_prefix('$') else {
        return Some(vec![key(path)]);
    };

    let mut steps = Vec::new();
    while !rest.is_empty() {
        let part;
        if let Some(quoted) = rest.strip_prefix(".\"") {
            (part, rest) = quoted.split_once('"')?;
            steps.push(key(part));
        } else if let Some(plain) = rest.strip_prefix('.') {
            (part, rest) = plain.split_at(plain.find(['.', '[']).unwrap_or(plain.len()));
            if part.is_empty() || part.starts_with('*') {
                return None;
            }
            steps.push(key(part));
        } else {
            (part, rest) = rest.strip_prefix('[')?.split_once(']')?;
            steps.push(index(part)?);
        }
    }
    Some(steps)
}

fn items(json: &str) -> Vec<&str> {
    if json.starts_with('[') {
        elements(json).collect()
    } else {
        Vec::new()
    }
}

fn follow<'j>(json: &'j str, step: &Step) -> Option<&'j str> {
    if json.starts_with('{') {
        let (wanted, mut found) = (step.key.as_ref()?, None);
        members(json, |key, value| {
            found = found.or((key == wanted).then_some(value))
        })
        .ok()?;
        return found;
    }
    let (items, index) = (items(json), step.index?);
    let start = if index < 0 { items.len() } else { 0 };
    items.get(start.checked_add_signed(index)?).copied()
}

fn unquoted(json: &str) -> Option<String> {
    if json.starts_with('"') {
        return Some(text(json).into_owned());
    }
    (json != "null").then(|| minified(json))
}

/// Removes the blanks between tokens. A lone number with a point gets its shortest form.
fn minified(json: &str) -> String {
    if json.contains(['.', 'e', 'E'])
        && let Some(number) = json.parse().ok().and_then(serde_json::Number::from_f64)
    {
        return number.to_string();
    }
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_kept = |sign: &char| {
        is_quoted ^= *sign == '"' && !is_escaped;
        is_escaped = *sign == '\\' && !is_escaped;
        is_quoted || !sign.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}
