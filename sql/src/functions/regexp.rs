//! `regexp_extract`, `regexp_extract_all` and `regexp_split_to_array`. DataFusion's `regexp_match`
//! leaves out the groups that took no part in a match, so a group's number does not find it there.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, ListBuilder, StringBuilder};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::{Result, ScalarValue, exec_datafusion_err, plan_err};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, Signature, Volatility,
};
use regex::Regex;

use super::adapters::Computation;
use super::{LastParsed, all_texts, scalar, texts_of};

pub(super) fn functions() -> [ScalarUDF; 2] {
    let texts = DataType::new_list(DataType::Utf8, true);
    [
        ("regexp_extract", false, DataType::Utf8),
        ("regexp_extract_all", true, texts),
    ]
    .map(|(name, finds_all, result)| {
        let signature = Signature::user_defined(Volatility::Immutable);
        RegexpExtract { finds_all }.into_function(name, signature, result)
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct RegexpExtract {
    finds_all: bool,
}

impl Computation for RegexpExtract {
    fn coerce_types(given: &[DataType]) -> Result<Vec<DataType>> {
        match given {
            [_, _] => Ok(given.to_vec()),
            [text, pattern, group] if group.is_integer() => {
                Ok(vec![text.clone(), pattern.clone(), DataType::Int64])
            }
            _ => plan_err!("it takes a text, a pattern and the number of a group"),
        }
    }

    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows;
        let texts = texts_of(&call.args[0], rows)?;
        let patterns = texts_of(&call.args[1], rows)?;
        let whole_match = ColumnarValue::Scalar(ScalarValue::from(0_i64));
        let groups = call.args.get(2).unwrap_or(&whole_match).to_array(rows)?;

        let mut compiled = LastParsed(None);
        let mut firsts = StringBuilder::new();
        let mut lists = ListBuilder::new(StringBuilder::new());
        for row in texts
            .iter()
            .zip(&patterns)
            .zip(groups.as_primitive::<Int64Type>())
        {
            let ((Some(text), Some(pattern)), Some(group)) = row else {
                firsts.append_null();
                lists.append_null();
                continue;
            };
            let group = usize::try_from(group).unwrap_or(usize::MAX);
            let mut found = compiled
                .get(pattern, compile)?
                .captures_iter(text)
                .map(|groups| Some(groups.get(group)?.as_str()));
            if self.finds_all {
                lists.append_value(found);
            } else {
                firsts.append_value(found.next().flatten().unwrap_or_default());
            }
        }

        let result: ArrayRef = if self.finds_all {
            Arc::new(lists.finish())
        } else {
            Arc::new(firsts.finish())
        };
        Ok(result.into())
    }
}

pub(super) fn split_function() -> ScalarUDF {
    let operands = vec![DataType::LargeUtf8; 2];
    scalar(
        "regexp_split_to_array",
        operands,
        DataType::new_list(DataType::Utf8, true),
        split_all,
    )
}

fn split_all(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let texts = all_texts(arguments)?;
    let mut compiled = LastParsed(None);
    let mut lists = ListBuilder::new(StringBuilder::new());
    for (text, pattern) in texts[0].iter().zip(&texts[1]) {
        match (text, pattern) {
            (None, _) | (Some(""), Some("")) => {}
            (Some(text), None) => lists.values().append_value(text),
            (Some(text), Some(pattern)) => {
                split(text, compiled.get(pattern, compile)?, lists.values());
            }
        }
        lists.append(text.is_some());
    }
    Ok(ColumnarValue::Array(Arc::new(lists.finish())))
}

/// Unlike `Regex::split`, an empty match at the start of a piece cuts off one character.
fn split(text: &str, separator: &Regex, pieces: &mut StringBuilder) {
    let mut start = 0;
    while start < text.len()
        && let Some(found) = separator.find_at(text, start)
    {
        let mut gap = found.range();
        if gap.end == start {
            let next = text.ceil_char_boundary(start + 1);
            if next == text.len() {
                break;
            }
            gap = next..next;
        }
        pieces.append_value(&text[start..gap.start]);
        start = gap.end;
    }
    pieces.append_value(&text[start..]);
}

pub(super) fn compile(pattern: &str) -> Result<Regex> {
    Regex::new(pattern).map_err(|error| {
        let error = error.to_string();
        let cause = error.rsplit("error: ").next().unwrap_or_default();
        exec_datafusion_err!("'{pattern}' is not a regular expression: {cause}")
    })
}
