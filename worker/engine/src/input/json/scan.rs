//! Takes the fields out of a JSON object, without copying them.

use std::ops::Range;

use memchr::memchr2;
use serde::de::IgnoredAny;

use super::columns::{Columns, ROOT};
use crate::input::rows::write_cell;

/// Objects are split into columns down to this depth. Deeper ones stay JSON.
const DEPTH_MAX: u32 = 16;

/// The value of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value<'l> {
    /// `null`.
    Missing,
    /// A number, a truth value, an array or a deeply nested object, as in the file. So numbers keep
    /// all their digits.
    Plain(&'l [u8]),
    /// Text between quotes.
    Text(&'l [u8]),
    /// Text that contains escapes. Includes the surrounding quotes.
    Escaped(&'l [u8]),
}

impl Value<'_> {
    /// Adds the value as a field of CSV.
    pub fn write_field(self, out: &mut Vec<u8>) {
        match self {
            Self::Missing => {}
            Self::Plain(text) if !text.starts_with(b"[") && !text.starts_with(b"{") => {
                // Numbers and truth values need no quotes.
                out.extend_from_slice(text);
            }
            Self::Plain(text) | Self::Text(text) => write_cell(text, out),
            Self::Escaped(_) => {
                let mut text = Vec::new();
                self.write_to(&mut text);
                write_cell(&text, out);
            }
        }
    }

    /// Adds the value's text.
    pub fn write_to(self, out: &mut Vec<u8>) {
        match self {
            Self::Missing => {}
            Self::Plain(text) | Self::Text(text) => out.extend_from_slice(text),
            Self::Escaped(text) => match serde_json::from_slice::<String>(text) {
                Ok(text) => out.extend_from_slice(text.as_bytes()),
                // Half of a surrogate pair, for example.
                Err(_) => out.extend_from_slice(&text[1..text.len() - 1]),
            },
        }
    }
}

/// Calls `field` with the column and the value of each field. Returns `None` if the text is not an
/// object.
pub(super) fn scan<'l>(
    text: &'l [u8],
    columns: &mut Columns,
    field: &mut impl FnMut(usize, Value<'l>),
) -> Option<()> {
    scan_all(text, columns, &mut |column, value, _| {
        if let Some(column) = column {
            field(column, value);
        }
    })
}

/// Like [`scan`], but also for fields without a column, and with the range of each value.
pub(super) fn scan_all<'l>(
    text: &'l [u8],
    columns: &mut Columns,
    field: &mut impl FnMut(Option<usize>, Value<'l>, Range<usize>),
) -> Option<()> {
    let mut scanner = Scanner { text, at: 0 };
    scanner.take(b'{')?;
    scanner.object(ROOT, 0, columns, field)?;
    scanner.skip_blanks();
    (scanner.at == text.len()).then_some(())
}

/// Returns the value that begins at `at`, and its end. Returns `None` for an object, whose fields
/// have columns of their own.
pub(super) fn value_at(text: &[u8], at: usize) -> Option<(Value<'_>, usize)> {
    let mut scanner = Scanner { text, at };
    scanner.next().filter(|first| *first != b'{')?;
    Some((scanner.value()?, scanner.at))
}

struct Scanner<'l> {
    text: &'l [u8],
    at: usize,
}

impl<'l> Scanner<'l> {
    /// Reads an object, after its opening brace.
    fn object(
        &mut self,
        parent: usize,
        depth: u32,
        columns: &mut Columns,
        field: &mut impl FnMut(Option<usize>, Value<'l>, Range<usize>),
    ) -> Option<()> {
        if self.next()? == b'}' {
            self.at += 1;
            return Some(());
        }
        let mut before = None;
        loop {
            let key = self.key(parent, before, columns)?;
            before = Some(key);
            self.take(b':')?;
            if self.next()? == b'{' && depth < DEPTH_MAX {
                self.at += 1;
                self.object(key, depth + 1, columns, field)?;
            } else {
                let start = self.at;
                let value = self.value()?;
                field(columns.column(key), value, start..self.at);
            }
            match self.next()? {
                b',' => self.at += 1,
                b'}' => {
                    self.at += 1;
                    return Some(());
                }
                _ => return None,
            }
        }
    }

    fn key(
        &mut self,
        parent: usize,
        before: Option<usize>,
        columns: &mut Columns,
    ) -> Option<usize> {
        self.skip_blanks();
        // Most records have the same keys in the same order.
        if let Some((key, bytes)) = columns.expected(parent, before, self.text.get(self.at..)?) {
            self.at += bytes;
            return Some(key);
        }
        match self.value()? {
            Value::Text(name) => Some(columns.key(parent, before, name)),
            escaped @ Value::Escaped(_) => {
                let mut name = Vec::new();
                escaped.write_to(&mut name);
                Some(columns.key(parent, before, &name))
            }
            Value::Missing | Value::Plain(_) => None,
        }
    }

    fn value(&mut self) -> Option<Value<'l>> {
        let first = self.next()?;
        let start = self.at;
        match first {
            b'"' => self.string(),
            b'{' | b'[' => {
                self.skip_nested()?;
                let text = &self.text[start..self.at];
                let is_valid = serde_json::from_slice::<IgnoredAny>(text).is_ok();
                is_valid.then_some(Value::Plain(text))
            }
            _ => {
                let rest = &self.text[start..];
                if let Some(number) = short_number(rest) {
                    self.at += number.len();
                    return Some(Value::Plain(number));
                }
                let is_end = |byte: &u8| matches!(byte, b',' | b'}' | b']' | b' ' | b'\t' | b'\r');
                let end = rest.iter().position(is_end).unwrap_or(rest.len());
                self.at += end;
                match &rest[..end] {
                    b"null" => Some(Value::Missing),
                    text @ (b"true" | b"false") => Some(Value::Plain(text)),
                    text => is_number(text).then_some(Value::Plain(text)),
                }
            }
        }
    }

    fn string(&mut self) -> Option<Value<'l>> {
        let (start, mut is_escaped) = (self.at, false);
        self.at += 1;
        loop {
            self.at += memchr2(b'"', b'\\', self.text.get(self.at..)?)?;
            if self.text[self.at] == b'"' {
                break;
            }
            is_escaped = true;
            self.at += 2;
        }
        self.at += 1;
        let text = &self.text[start..self.at];
        Some(match is_escaped {
            true => Value::Escaped(text),
            false => Value::Text(&text[1..text.len() - 1]),
        })
    }

    /// Moves past an array or an object.
    fn skip_nested(&mut self) -> Option<()> {
        let mut depth = 0_u32;
        loop {
            match self.text.get(self.at)? {
                b'"' => {
                    self.string()?;
                    continue;
                }
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth -= 1,
                _ => {}
            }
            self.at += 1;
            if depth == 0 {
                return Some(());
            }
        }
    }

    fn take(&mut self, sign: u8) -> Option<()> {
        (self.next()? == sign).then(|| self.at += 1)
    }

    /// Returns the next byte that is not whitespace, without taking it.
    fn next(&mut self) -> Option<u8> {
        self.skip_blanks();
        self.text.get(self.at).copied()
    }

    fn skip_blanks(&mut self) {
        while matches!(self.text.get(self.at), Some(b' ' | b'\t' | b'\r')) {
            self.at += 1;
        }
    }
}

/// Returns the whole number that a text begins with, if the field ends right after it. This is the
/// fast path for most numbers.
#[inline]
fn short_number(text: &[u8]) -> Option<&[u8]> {
    let length = text.iter().position(|byte| !byte.is_ascii_digit())?;
    let is_whole = match length {
        0 => false,
        1 => true,
        _ => text[0] != b'0',
    };
    (is_whole && matches!(text[length], b',' | b'}')).then(|| &text[..length])
}

fn is_number(text: &[u8]) -> bool {
    let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let whole = digits(text);
    if whole == 0 || (whole > 1 && text[0] == b'0') {
        return false;
    }
    let mut rest = &text[whole..];
    if let Some(fraction) = rest.strip_prefix(b".") {
        let length = digits(fraction);
        if length == 0 {
            return false;
        }
        rest = &fraction[length..];
    }
    match rest {
        [] => true,
        [b'e' | b'E', exponent @ ..] => {
            let exponent = match exponent {
                [b'+' | b'-', digits @ ..] => digits,
                exponent => exponent,
            };
            !exponent.is_empty() && digits(exponent) == exponent.len()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(text: &str) -> Option<Vec<(String, String)>> {
        let mut columns = Columns::of_all_records();
        let mut found = Vec::new();
        scan(text.as_bytes(), &mut columns, &mut |column, value| {
            let mut text = Vec::new();
            value.write_to(&mut text);
            found.push((column, String::from_utf8(text).unwrap()));
        })?;
        let names = columns.into_names();
        let named = |(column, text): (usize, String)| (names[column].clone(), text);
        Some(found.into_iter().map(named).collect())
    }

    #[test]
    fn fields_have_the_path_to_them_as_their_name_and_keep_their_digits() {
        let text = r#" { "id":12345678901234567890.10, "by":{"na\u006de":"A \"B\"","at":null},
            "tags" : ["x", {"y":"]"}] ,"ok":true,"e":{},"x":-1e+5 } "#;
        let expected = [
            ("id", "12345678901234567890.10"),
            ("by.name", "A \"B\""),
            ("by.at", ""),
            ("tags", r#"["x", {"y":"]"}]"#),
            ("ok", "true"),
            ("x", "-1e+5"),
        ];
        let expected = expected.map(|(name, text)| (name.to_owned(), text.to_owned()));
        assert_eq!(fields(&text.replace('\n', " ")).unwrap(), expected);
        assert_eq!(fields("{}"), Some(Vec::new()));
    }

    #[test]
    fn what_the_other_parser_refuses_is_refused() {
        for text in [
            "",
            "1",
            "[1]",
            "{",
            r#"{"a"}"#,
            r#"{"a":}"#,
            r#"{"a":1,}"#,
            r#"{"a":01}"#,
            r#"{"a":1.}"#,
            r#"{"a":1e}"#,
            r#"{"a":nul}"#,
            r#"{"a":[1,]}"#,
            r#"{"a":[1}"#,
            r#"{"a":"b}"#,
            r#"{"a":1 "b":2}"#,
            r#"{"a":1} x"#,
            r#"{a:1}"#,
            r#"{"a":{"b":1}"#,
            r#"{"a":"\"}"#,
        ] {
            assert_eq!(fields(text), None, "{text}");
            let other = serde_json::from_str::<serde_json::Map<String, serde_json::Value>>(text);
            assert!(other.is_err(), "{text}");
        }
    }
}
