//! Takes JSON objects apart. Values keep their text, so numbers keep all digits.

use std::borrow::Cow;
use std::fmt;
use std::sync::LazyLock;

use memchr::memmem::Finder;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::plain::{skip_blanks, string_end, value_end};

/// Objects are taken apart down to this depth. Deeper ones stay JSON.
pub const DEPTH_MAX: usize = 16;
/// What Python writes for numbers that JSON lacks, and the JSON that is read in their place.
const NOT_FINITE: [(&str, &str); 2] = [("NaN", "null"), ("Infinity", "1e999")];
static FINDERS: LazyLock<[Finder<'static>; 2]> =
    LazyLock::new(|| NOT_FINITE.map(|(word, _)| Finder::new(word)));

/// Why a line is not a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct NoObject {
    /// What is wrong.
    pub detail: String,
    /// It ends before its object does.
    pub is_cut: bool,
}

impl From<serde_json::Error> for NoObject {
    fn from(error: serde_json::Error) -> Self {
        // The parser sees one line and calls it line 1, which contradicts its number in the file.
        let reason = error
            .to_string()
            .replace(" at line 1 column ", " at column ");
        Self {
            detail: format!("it is not a JSON object: {reason}"),
            is_cut: error.is_eof(),
        }
    }
}

/// Returns the JSON of a line, or `None` if the line is blank or an empty array.
///
/// # Errors
///
/// The line is not UTF-8.
pub fn of_line(line: &[u8]) -> Result<Option<Cow<'_, str>>, NoObject> {
    let json = simdutf8::compat::from_utf8(line.trim_ascii()).map_err(|error| NoObject {
        detail: "it is not UTF-8: name the encoding, like --encoding windows-1252".to_owned(),
        is_cut: error.error_len().is_none(),
    })?;
    Ok(match json {
        "" | "[]" => None,
        _ if has_not_finite(line) => Some(made_finite(json).into()),
        _ => Some(json.into()),
    })
}

/// Most lines lack even the first letters of these words.
fn has_not_finite(line: &[u8]) -> bool {
    memchr::memchr2(b'N', b'I', line)
        .is_some_and(|at| FINDERS.iter().any(|word| word.find(&line[at..]).is_some()))
}

/// Replaces the words of [`NOT_FINITE`] outside of strings.
fn made_finite(mut rest: &str) -> String {
    let mut json = String::with_capacity(rest.len());
    let (mut is_quoted, mut is_escaped) = (false, false);
    while let Some(letter) = rest.chars().next() {
        let word = NOT_FINITE
            .iter()
            .find(|it| !is_quoted && rest.starts_with(it.0));
        let own = &rest[..letter.len_utf8()];
        let (read, written) = word.copied().unwrap_or((own, own));
        json.push_str(written);
        rest = &rest[read.len()..];
        is_quoted ^= letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
    }
    json
}

/// Returns the text of a string, and any other value as it is. Half a surrogate pair becomes
/// replacement characters.
#[inline]
#[must_use]
pub fn text(json: &str) -> Cow<'_, str> {
    match json.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        Some(inner) if inner.as_bytes().contains(&b'\\') => {
            let read = serde_json::Deserializer::from_str(json).deserialize_bytes(Lossy);
            read.map_or(inner.into(), Cow::Owned)
        }
        Some(inner) => inner.into(),
        None => json.into(),
    }
}

struct Lossy;

impl Visitor<'_> for Lossy {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<String, E> {
        Ok(String::from_utf8_lossy(bytes).into_owned())
    }
}

/// Returns the elements of an array that has been parsed before.
pub fn elements(json: &str) -> impl Iterator<Item = &str> {
    let elements: Vec<&RawValue> = serde_json::from_str(json).unwrap_or_default();
    elements.into_iter().map(RawValue::get)
}

/// Passes the keys of an object to `each`, in order, with the JSON of their values.
///
/// # Errors
///
/// The text is not an object. `each` may have been called before that shows.
pub fn members<'j>(json: &'j str, mut each: impl FnMut(&str, &'j str)) -> Result<(), NoObject> {
    read_members(json, &mut each).ok_or_else(|| mistake(json))
}

fn read_members<'j>(json: &'j str, each: &mut impl FnMut(&str, &'j str)) -> Option<()> {
    let bytes = json.as_bytes();
    let after = |mark: u8, at: usize| {
        let at = skip_blanks(bytes, at);
        (bytes.get(at) == Some(&mark)).then(|| skip_blanks(bytes, at + 1))
    };

    let mut at = after(b'{', 0)?;
    let mut end = after(b'}', at);
    while end.is_none() {
        bytes.get(at).filter(|first| **first == b'"')?;
        let (key, key_end) = match string_end(bytes, at) {
            Some(key_end) => (Cow::from(&json[at + 1..key_end - 1]), key_end),
            None => value_end(json, at).map(|key_end| (text(&json[at..key_end]), key_end))?,
        };
        let start = after(b':', key_end)?;
        at = value_end(json, start)?;
        each(&key, &json[start..at]);
        match after(b',', at) {
            Some(next) => at = next,
            None => end = Some(after(b'}', at)?),
        }
    }
    (end == Some(json.len())).then_some(())
}

/// Says why a text is not an object.
#[cold]
fn mistake(json: &str) -> NoObject {
    let mut reader = serde_json::Deserializer::from_str(json);
    let read = reader
        .deserialize_map(AnyObject)
        .and_then(|()| reader.end());
    read.err()
        .unwrap_or_else(|| serde::de::Error::custom("it cannot be read"))
        .into()
}

struct AnyObject;

impl<'j> Visitor<'j> for AnyObject {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'j>>(self, mut map: M) -> Result<(), M::Error> {
        while map.next_entry::<&RawValue, &RawValue>()?.is_some() {}
        Ok(())
    }
}

/// Passes each value that is not an object to `each`, with its column: `outer.inner`. The third
/// argument is true if a key has a dot of its own.
///
/// # Errors
///
/// Those of [`members`].
pub fn leaves<'j>(
    json: &'j str,
    path: &mut String,
    each: &mut impl FnMut(&str, &'j str, bool),
) -> Result<(), NoObject> {
    path.clear();
    nested_leaves(json, path, (0, false), each)
}

fn nested_leaves<'j>(
    json: &'j str,
    path: &mut String,
    (depth, has_dot): (usize, bool),
    each: &mut impl FnMut(&str, &'j str, bool),
) -> Result<(), NoObject> {
    let outer = path.len();
    members(json, |key, value| {
        path.truncate(outer);
        path.push_str(key);
        let has_dot = has_dot || key.contains('.');
        if value.starts_with('{') && depth < DEPTH_MAX {
            path.push('.');
            let _parsed_before = nested_leaves(value, path, (depth + 1, has_dot), each);
        } else {
            each(column_name(path), value, has_dot);
        }
    })
}

/// Removes surrounding blanks and a byte order mark from a name, as reading a CSV header does. Such
/// marks come from tables that were converted to JSON.
#[must_use]
pub fn column_name(name: &str) -> &str {
    let name = name.trim_start_matches(|it: char| it == '\u{FEFF}' || it.is_ascii_whitespace());
    name.trim_ascii_end()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn words_for_numbers_that_json_lacks_are_replaced_outside_of_strings() {
        let line = br#"{"a":NaN,"NaN\"NaN":[-Infinity,"\\",Infinity]}"#;
        let expected = r#"{"a":null,"NaN\"NaN":[-1e999,"\\",1e999]}"#;
        assert_eq!(of_line(line).unwrap().unwrap(), expected);
    }

    /// Every text of four such pieces is tried as the inside of an object, and as a value.
    #[test]
    fn members_are_those_that_serde_json_finds() {
        let pieces = [
            "",
            " ",
            ",",
            ":",
            "}",
            "\"",
            "\\",
            "\t",
            "-",
            "0",
            "17",
            ".",
            "e5",
            "null",
            "tru",
            "é",
            "[{}]",
            r#""k":1"#,
            r#""\u00e9\"""#,
            r#""longer than eight""#,
        ];
        let pairs: Vec<String> = pieces
            .iter()
            .flat_map(|one| pieces.map(|other| format!("{one}{other}")))
            .collect();
        let mut objects = 0;
        for (front, back) in pairs
            .iter()
            .flat_map(|one| pairs.iter().map(move |other| (one, other)))
        {
            for json in [
                format!("{{{front}{back}}}"),
                format!(r#"{{"a":{front}{back}}}"#),
            ] {
                let mut found = BTreeMap::new();
                let read = members(&json, |key, value| {
                    found.insert(key.to_owned(), value);
                });
                let expected = serde_json::from_str::<BTreeMap<String, &RawValue>>(&json);
                let expected = expected.ok().map(|all| {
                    let all = all.into_iter();
                    all.map(|(key, value)| (key, value.get())).collect()
                });
                assert_eq!(read.ok().map(|()| found), expected, "{json}");
                objects += usize::from(expected.is_some());
            }
        }
        assert!(objects > 1_000, "{objects}");
    }

    #[test]
    fn half_a_surrogate_pair_leaves_the_other_escapes_decoded() {
        assert!(text(r#""caf\u00e9 \ud83d""#).starts_with("café \u{FFFD}"));
    }
}
