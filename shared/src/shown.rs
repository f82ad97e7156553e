//! Names, numbers and errors in the form that people see.
//!
//! A file's name may contain a line end or an escape sequence. In a message these must neither
//! break the line nor change the terminal's colours.

use std::borrow::Cow;
use std::error::Error;

/// Returns the text with control characters escaped as in Rust.
#[must_use]
pub fn shown(text: &str) -> Cow<'_, str> {
    if !text.contains(char::is_control) {
        return Cow::Borrowed(text);
    }
    let mut plain = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if character.is_control() {
            plain.extend(character.escape_default());
        } else {
            plain.push(character);
        }
    }
    Cow::Owned(plain)
}

/// Returns a text of several lines with control characters escaped, except line ends and tabs.
#[must_use]
pub fn shown_lines(text: &str) -> String {
    let parts = text.split_inclusive(['\n', '\t']);
    let plain = parts.map(|part| {
        let end = part.trim_end_matches(['\n', '\t']).len();
        format!("{}{}", shown(&part[..end]), &part[end..])
    });
    plain.collect()
}

/// Cuts a long text at a character boundary and adds an ellipsis.
pub fn shorten(text: &mut String, bytes_max: usize) {
    const MARK: char = '…';
    if text.len() > bytes_max.max(MARK.len_utf8()) {
        text.truncate(text.floor_char_boundary(bytes_max.saturating_sub(MARK.len_utf8())));
        text.push(MARK);
    }
}

/// Returns the number with commas between thousands.
#[must_use]
pub fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Returns the text of an error with all its sources.
#[must_use]
pub fn with_sources(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        let inner_text = inner.to_string();
        // A transparent error has the same text as its source.
        if !text.ends_with(&inner_text) {
            text.push_str(": ");
            text.push_str(&inner_text);
        }
        source = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_have_commas_between_them_and_none_at_the_ends() {
        for (number, text) in [
            (0, "0"),
            (999, "999"),
            (1_000, "1,000"),
            (60_000, "60,000"),
            (123_456, "123,456"),
            (u64::MAX, "18,446,744,073,709,551,615"),
        ] {
            assert_eq!(thousands(number), text);
        }
    }

    #[test]
    fn control_characters_are_written_out_and_all_else_stays() {
        assert_eq!(shown("a b\\ \u{17d}\u{96ea}"), "a b\\ \u{17d}\u{96ea}");
        assert_eq!(shown("a\nb\r\t\u{1b}[31m"), "a\\nb\\r\\t\\u{1b}[31m");
        assert_eq!(shown_lines("a\n\n\tb\r\u{1b}\n"), "a\n\n\tb\\r\\u{1b}\n");
    }
}
