//! Writes groups as lines.
//!
//! A missing result is an empty field in CSV and `null` in JSON. A list of texts is one field with
//! `|` as the separator, or an array.

use std::borrow::Cow;

use super::aggregate::{Answer, Group};
use super::plan::Plan;
use crate::tables::table::codes::{self, Codes};
use crate::tables::table::write::{field, keep_blank};

/// Writes the header with its line end.
pub(super) fn header(plan: &Plan, keys: &[String], line: &mut Vec<u8>) {
    for name in names(plan, keys) {
        field(name.as_bytes(), line);
        line.push(b',');
    }
    line.pop();
    line.push(b'\n');
}

fn names<'p>(plan: &'p Plan, keys: &'p [String]) -> impl Iterator<Item = &'p str> {
    let aggregates = plan.aggregates.iter().map(|it| it.name.as_str());
    keys.iter().map(String::as_str).chain(aggregates)
}

fn answers<'g>(plan: &'g Plan, group: &'g Group) -> impl Iterator<Item = Answer<'g>> {
    let measures = plan.measures.iter().enumerate();
    measures.map(|(index, measure)| group.answer(index, measure.function))
}

/// Writes a group into an empty line, without a line end.
pub(super) fn csv(plan: &Plan, texts: &[Cow<'_, [u8]>], group: &Group, line: &mut Vec<u8>) {
    for text in texts {
        field(text, line);
        line.push(b',');
    }
    for answer in answers(plan, group) {
        match answer {
            Answer::Missing => {}
            Answer::Count(count) => line.extend_from_slice(count.to_string().as_bytes()),
            Answer::Number(number) => line.extend_from_slice(number.text().as_bytes()),
            Answer::Text(text) => field(text, line),
            Answer::Texts(texts) => {
                let texts: Vec<&[u8]> = texts.iter().map(|text| &**text).collect();
                field(&texts.join(&b'|'), line);
            }
        }
        line.push(b',');
    }
    line.pop();
    keep_blank(line);
}

pub(super) fn json(
    plan: &Plan,
    keys: &[String],
    texts: &[Cow<'_, [u8]>],
    group: &Group,
    line: &mut Vec<u8>,
) {
    line.push(b'{');
    let texts = texts.iter().map(|text| Answer::Text(text));
    for (name, answer) in names(plan, keys).zip(texts.chain(answers(plan, group))) {
        string(name.as_bytes(), line);
        line.push(b':');
        match answer {
            Answer::Missing => line.extend_from_slice(b"null"),
            Answer::Count(count) => line.extend_from_slice(count.to_string().as_bytes()),
            Answer::Number(number) => line.extend_from_slice(number.text().as_bytes()),
            Answer::Text(text) => string(text, line),
            Answer::Texts(texts) => {
                line.push(b'[');
                for (index, text) in texts.iter().enumerate() {
                    if index > 0 {
                        line.push(b',');
                    }
                    string(text, line);
                }
                line.push(b']');
            }
        }
        line.push(b',');
    }
    line.pop();
    line.push(b'}');
}

/// Writes a JSON string. Bytes that are not UTF-8 become replacement characters.
fn string(text: &[u8], line: &mut Vec<u8>) {
    let text = String::from_utf8_lossy(text);
    line.extend_from_slice(serde_json::Value::from(&*text).to_string().as_bytes());
}

/// Writes a line of the code book, without its line end.
pub(super) fn code(plan: &Plan, column: &str, code: usize, codes: &Codes, line: &mut Vec<u8>) {
    let text = &codes.texts()[code];
    if !plan.json {
        codes::line_of(column.as_bytes(), code, text, line);
        return;
    }
    line.clear();
    line.extend_from_slice(b"{\"column\":");
    string(column.as_bytes(), line);
    line.extend_from_slice(format!(",\"code\":{code},\"text\":").as_bytes());
    string(text, line);
    line.push(b'}');
}
