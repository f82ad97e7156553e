//! The fast path that finds the address in a typical line of an access log.
//!
//! [`LogLine`](super::LogLine) can parse any line, but each of its searches depends on the previous
//! one. This module compares all bytes of two windows at once. It leaves unusual lines to
//! `LogLine`, and otherwise gives the same result.

use std::ops::Range;

use vivat_mapreduce::Window;

/// What is between the client and the date.
const BEFORE_DATE: &[u8; 6] = b" - - [";
/// How long a date is: `21/Nov/2026:16:48:21 +0000`.
const DATE_BYTES: usize = 26;
/// What is between the date and the request.
const BEHIND_DATE: &[u8; 3] = b"] \"";
/// The beginning of the protocol, which ends with a version such as `1.1`.
const PROTOCOL: &[u8; 6] = b" HTTP/";
const VERSION_BYTES: usize = 3;

/// Returns where the address of the request is in a line, or `None` if the line is not a typical
/// one. The line is the first `bytes` bytes of `text`; later bytes may be read, but do not affect
/// the result.
#[inline]
#[must_use]
pub fn typical_url(text: &[u8], bytes: usize) -> Option<Range<usize>> {
    let front = Window::of(text.first_chunk()?);
    let host_end = front.equal(b' ').trailing_zeros() as usize;
    let date_end = front.equal(b']').trailing_zeros() as usize;
    let is_usual = host_end > 0 && date_end == host_end + BEFORE_DATE.len() + DATE_BYTES;
    if !is_usual
        || !text[host_end..].starts_with(BEFORE_DATE)
        || !text[date_end..].starts_with(BEHIND_DATE)
    {
        return None;
    }
    let start = date_end + BEHIND_DATE.len();
    let request = text.get(start..)?;
    let (url, end) = request_url(request)?;
    let size_end = end + status_and_size(request.get(end..)?)?;
    let line_bytes = bytes.checked_sub(start)?;
    let ends_so = size_end == line_bytes || request.get(size_end) == Some(&b' ');
    (size_end <= line_bytes && ends_so).then(|| start + url.start..start + url.end)
}

/// Returns where the address is in a request `METHOD ADDRESS HTTP/1.1"`, and where the text after
/// the quote begins.
#[inline]
fn request_url(request: &[u8]) -> Option<(Range<usize>, usize)> {
    let window = Window::of(request.first_chunk()?);
    let quotes = window.equal(b'"');
    if quotes == 0 {
        return None;
    }
    let end = quotes.trailing_zeros() as usize;
    let before = (1_u64 << end) - 1;
    // The spaces must be the two around the address. A backslash may escape a quote.
    let blanks = window.equal(b' ') & before;
    let behind_first = blanks & blanks.wrapping_sub(1);
    let behind_second = behind_first & behind_first.wrapping_sub(1);
    if behind_first == 0 || behind_second != 0 || window.equal(b'\\') & before != 0 {
        return None;
    }
    let method_end = blanks.trailing_zeros() as usize;
    let url_end = behind_first.trailing_zeros() as usize;
    let url = method_end + 1..url_end;
    let version = request[url_end..end].strip_prefix(PROTOCOL)?;
    let is_version = version.len() == VERSION_BYTES
        && version[0].is_ascii_digit()
        && version[1] == b'.'
        && version[2].is_ascii_digit();
    // Other white space at an end of the address is not part of it.
    let is_whole = |at: usize| !request[at].is_ascii_whitespace();
    let is_usual = method_end > 0 && !url.is_empty() && is_version;
    (is_usual && is_whole(url.start) && is_whole(url.end - 1)).then_some((url, end + 1))
}

/// Returns the length of ` STATUS SIZE`.
#[inline]
fn status_and_size(text: &[u8]) -> Option<usize> {
    /// The length of ` 200 `.
    const STATUS_BYTES: usize = 5;
    let [b' ', a, b, c, b' ', size @ ..] = text.first_chunk::<{ STATUS_BYTES + 8 }>()? else {
        return None;
    };
    if ![a, b, c].into_iter().all(u8::is_ascii_digit) {
        return None;
    }
    let size_bytes = match size[0] {
        b'-' => 1,
        _ => leading_digits(*size),
    };
    (size_bytes > 0).then_some(STATUS_BYTES + size_bytes)
}

/// Returns how many digits are at the beginning, without a branch for each.
#[inline]
fn leading_digits(text: [u8; 8]) -> usize {
    /// The high bit of every byte.
    const HIGHS: u64 = 0x8080_8080_8080_8080;
    // This maps digits to 0 to 9, and all other bytes to larger values.
    let from_zero = u64::from_le_bytes(text) ^ 0x3030_3030_3030_3030;
    // The sum sets the high bit of each byte above 9, and never carries into the next byte.
    let others = ((from_zero & !HIGHS) + 0x7676_7676_7676_7676) | from_zero;
    (others & HIGHS).trailing_zeros() as usize / 8
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Field, LogLine};
    use super::*;

    const LINE: &str = concat!(
        r#"10.0.0.7 - - [21/Nov/2026:16:48:21 +0000] "GET /a?b=[1] HTTP/1.1" 200 512"#,
        r#" "https://example.org/" "Mozilla/5.0 (X11; Linux x86_64)""#
    );

    fn url(text: &str, bytes: usize) -> Option<&str> {
        typical_url(text.as_bytes(), bytes).map(|place| &text[place])
    }

    #[test]
    fn typical_lines_are_read_here() {
        assert_eq!(url(LINE, LINE.len()), Some("/a?b=[1]"));
        let common_bytes = LINE.find(" \"https").unwrap();
        let lines = format!("{}\n{LINE}", &LINE[..common_bytes]);
        assert_eq!(url(&lines, common_bytes), Some("/a?b=[1]"));
        let lines = lines.replace(" 512", " -");
        assert_eq!(url(&lines, common_bytes - 2), Some("/a?b=[1]"));
        for (usual, other) in [
            ("- - ", "- anna "),
            ("GET ", "GET  "),
            (" HTTP/1.1", ""),
            ("512", "5x"),
            ("/a", "/\\\"a"),
            ("200", "20"),
            ("10.0.0.7", ""),
        ] {
            let line = LINE.replacen(usual, other, 1);
            assert_eq!(url(&line, line.len()), None, "{line}");
        }
    }

    /// Generates edits to a line: the offset, how many bytes to remove, and the byte to insert.
    fn changes() -> impl Strategy<Value = Vec<(usize, usize, u8)>> {
        let bytes = prop::sample::select(&b" \"\\]['-/.0a\t\r\x80"[..]);
        prop::collection::vec((0..90_usize, 0..3_usize, bytes), 0..4)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]

        #[test]
        fn whatever_is_found_is_the_address_of_the_line(
            changes in changes(),
            bytes in 60..140_usize,
            behind in prop::collection::vec(prop::sample::select(&b" 0159\n-"[..]), 0..80),
        ) {
            let mut line = LINE.as_bytes().to_vec();
            for (at, left_out, byte) in changes {
                line.splice(at..at + left_out, [byte]);
            }
            line.truncate(bytes);
            let text = [&line[..], &behind[..]].concat();
            if let Some(place) = typical_url(&text, line.len()) {
                let expected = LogLine::parse(&line).map(|line| line.field(Field::Url));
                prop_assert_eq!(Some(&text[place]), expected);
            }
        }
    }
}
