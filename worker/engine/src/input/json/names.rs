//! Searches JSON lines for columns with certain names, without reading the records.
//!
//! A column may be named like an expression, such as `hour(time)`, and is then used instead of it.
//! Once a plan has found all other columns, it only needs to know whether later lines have such a
//! column. This search is several times faster than reading the records. It may report a column
//! that does not exist, but never misses one.

use memchr::memchr_iter;
use regex::bytes::Regex;
use vivat_mapreduce::CsvHeader;

use crate::input::reader::{InputError, InputReader};

/// How much is read at a time.
const READ_BYTES: usize = 256 * 1024;
/// Escapes that may stand for a character of a name. The last is the Kelvin sign, whose lower case
/// is `k`.
const ESCAPES: &str = r"\\u(?:00(?:2[089dD]|3[0-9]|[4-7])|212[aA])";
/// The length of an escape.
const ESCAPE_BYTES: usize = 6;
/// Maximum UTF-8 length of a letter that matches an ASCII letter when case is ignored.
const LETTER_BYTES_MAX: usize = 3;

/// The names of columns that would change how a program reads a table.
#[derive(Debug)]
pub(in crate::input) struct NameSearch {
    names: Vec<String>,
    patterns: Vec<Pattern>,
    /// Maximum length of a match.
    match_bytes_max: usize,
}

impl NameSearch {
    /// Prepares a search. `header` has the columns found so far. Returns `None` if a text search
    /// cannot find one of the names, so the records must be parsed.
    pub fn new(names: Vec<String>, header: &CsvHeader) -> Option<Self> {
        let patterns = names.iter().map(|name| Pattern::of_name(name, header));
        let mut patterns = patterns.collect::<Option<Vec<_>>>()?;
        if !patterns.is_empty() {
            patterns.push(Pattern::new(ESCAPES, None)?);
        }
        let longest = names.iter().map(String::len).max().unwrap_or(0);
        Some(Self {
            names,
            patterns,
            match_bytes_max: ESCAPE_BYTES + longest * LETTER_BYTES_MAX,
        })
    }

    /// Returns the names, which match in any case. If there are none, no other column matters.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Searches all lines. Returns their number, or `None` if they may have one of the columns.
    pub fn lines_without(&self, lines: &mut dyn InputReader) -> Result<Option<u64>, InputError> {
        let mut buffer = vec![0; self.match_bytes_max + READ_BYTES];
        let (mut kept, mut offset, mut count) = (0, 0, 0);
        loop {
            let got = lines.read_at(&mut buffer[kept..], offset)?;
            if got == 0 {
                return Ok(Some(count));
            }
            let end = kept + got;
            let text = &buffer[..end];
            if self.patterns.iter().any(|pattern| pattern.is_in(text)) {
                return Ok(None);
            }
            count += memchr_iter(b'\n', &text[kept..]).count() as u64;
            offset += got as u64;
            // A name may begin here and end in the next piece.
            let begin = end.saturating_sub(self.match_bytes_max);
            buffer.copy_within(begin..end, 0);
            kept = end - begin;
        }
    }
}

#[derive(Debug)]
struct Pattern {
    regex: Regex,
    /// The name of a known column that differs only in case. It is in every record.
    known: Option<Vec<u8>>,
}

impl Pattern {
    fn new(regex: &str, known: Option<Vec<u8>>) -> Option<Self> {
        let regex = Regex::new(regex).ok()?;
        Some(Self { regex, known })
    }

    fn of_name(name: &str, header: &CsvHeader) -> Option<Self> {
        if !name.is_ascii() {
            return None;
        }
        // Other characters may be escaped in several ways, and a dot may separate an object's name
        // from its field's. So search for the longest piece without such characters.
        let is_plain = |it: char| it.is_ascii_alphanumeric() || " _-()".contains(it);
        let pieces = name.split(|it: char| !is_plain(it));
        let piece = pieces.max_by_key(|piece| piece.len())?;
        let known = header.column(name).ok();
        let known = known.and_then(|column| header.names().get(column).cloned());
        if piece.is_empty() || (known.is_some() && piece != name) {
            return None;
        }
        // Match the end of the key too, because a name like `2025` often occurs as a value. A key
        // ends with a quote, or with spaces that are ignored.
        let end = match name.ends_with(piece) {
            true => r#"["\\ \t\r\f]"#,
            false => "",
        };
        Self::new(&format!("(?i:{}){end}", regex::escape(piece)), known)
    }

    fn is_in(&self, text: &[u8]) -> bool {
        let is_known = |found: &[u8]| {
            let known = self.known.as_ref();
            known.is_some_and(|known| found.starts_with(known))
        };
        let mut found = self.regex.find_iter(text);
        found.any(|found| !is_known(found.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a line may have a column called `name`, ignoring case.
    fn may_be_in(name: &str, line: &str) -> Option<bool> {
        let header = CsvHeader::parse(b"time,Level,by.Name", true)
            .unwrap()
            .unwrap();
        let search = NameSearch::new(vec![name.to_owned()], &header)?;
        Some(search.patterns.iter().any(|it| it.is_in(line.as_bytes())))
    }

    #[test]
    fn name_is_found_however_it_is_written() {
        for (name, line) in [
            ("hour(time)", r#"{"hour(time)":1}"#),
            ("hour(time)", r#"{"Hour(TIME) " : 1}"#),
            ("hour(time)", r#"{"hour\u0028time)":1}"#),
            ("hour(by.time)", r#"{"hour(by":{"time)":1}}"#),
            ("bytes / 1024", r#"{"bytes \/ 1024":1}"#),
            ("kind(a)", "{\"\u{212A}ind(a)\":1}"),
            ("kind(a)", r#"{"\u212aind(a)":1}"#),
            ("2025", r#"{"2025":1}"#),
            ("level", r#"{"Level":1,"level":2}"#),
            ("level", r#"{"Level":1,"LEVEL":2}"#),
        ] {
            assert_eq!(may_be_in(name, line), Some(true), "{name} in {line}");
        }
    }

    #[test]
    fn other_text_is_passed_over() {
        for (name, line) in [
            ("hour(time)", r#"{"time":"2026-05-01","url":"/a?b\u0026c"}"#),
            ("2025", r#"{"ms":2025,"id": 12025}"#),
            ("level", r#"{"Level":"info","url":"/level/2"}"#),
        ] {
            assert_eq!(may_be_in(name, line), Some(false), "{name} in {line}");
        }
    }

    #[test]
    fn names_that_may_be_written_in_too_many_ways_are_not_searched() {
        for name in ["by.name", "größe", "\"/\""] {
            assert_eq!(may_be_in(name, "{}"), None, "{name}");
        }
    }
}
