//! Finds lines that may match without checking each line.
//!
//! A whole block is searched at once, with an expression that hits every matching line and possibly
//! other lines too. Only the lines that it hits are then matched one by one. So if matches are
//! rare, grep is as fast as this search.
//!
//! The search must not miss a match. Only anchors and word boundaries depend on the text around a
//! match. For a word boundary, a line end is the same as the end of the text. `^` and `$` are set
//! to match at `\n`. But `$` does not match before `\r\n`, so if the expression has a `$`, blocks
//! with a `\r` are matched line by line. All blocks are matched line by line if the expression is
//! anchored to the start or end of the whole text, or if it can match a line end and so span
//! several lines.

use memchr::{memchr, memrchr};
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind, Look};

use super::COMPILED_BYTES_MAX;

/// Finds lines that may match, for expressions that allow it.
#[derive(Debug)]
pub(super) struct Candidates {
    regex: Regex,
    /// True if the expression has a `$`.
    has_line_end: bool,
}

impl Candidates {
    /// Returns `None` if each line must be matched on its own.
    pub(super) fn new(pattern: &str, fold_case: bool) -> Option<Self> {
        let parsed = ParserBuilder::new()
            .utf8(false)
            .multi_line(true)
            .case_insensitive(fold_case)
            .build()
            .parse(pattern)
            .ok()?;
        let looks = parsed.properties().look_set();
        let is_at_ends_of_text = [Look::Start, Look::End, Look::StartCRLF, Look::EndCRLF]
            .into_iter()
            .any(|look| looks.contains(look));
        if is_at_ends_of_text || matches_line_end(&parsed) {
            return None;
        }
        let regex = RegexBuilder::new(pattern)
            .multi_line(true)
            .case_insensitive(fold_case)
            .size_limit(COMPILED_BYTES_MAX)
            .build()
            .ok()?;
        Some(Self {
            regex,
            has_line_end: looks.contains(Look::EndLF),
        })
    }

    /// Returns true if a block may be searched as a whole.
    pub(super) fn fit(&self, lines: &[u8]) -> bool {
        !self.has_line_end || memchr(b'\r', lines).is_none()
    }

    /// Returns the first line at or after `from` that may match: its start, and the start of the
    /// next line. `from` must be the start of a line.
    pub(super) fn next(&self, lines: &[u8], from: usize) -> Option<(usize, usize)> {
        if from >= lines.len() {
            return None;
        }
        // No match begins before `found`, so the lines that end before it contain none.
        let found = self.regex.find_at(lines, from)?.start();
        let start = memrchr(b'\n', &lines[from..found]).map_or(from, |at| from + at + 1);
        // After the last line end there is no line.
        if start >= lines.len() {
            return None;
        }
        let next = memchr(b'\n', &lines[found..]).map_or(lines.len(), |at| found + at + 1);
        Some((start, next))
    }
}

/// Returns true if a match may contain a line end. The recursion is limited by the parser, which
/// allows 250 levels.
fn matches_line_end(hir: &Hir) -> bool {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => false,
        HirKind::Literal(literal) => literal.0.contains(&b'\n'),
        HirKind::Class(Class::Unicode(class)) => class
            .ranges()
            .iter()
            .any(|range| range.start() <= '\n' && '\n' <= range.end()),
        HirKind::Class(Class::Bytes(class)) => class
            .ranges()
            .iter()
            .any(|range| range.start() <= b'\n' && b'\n' <= range.end()),
        HirKind::Repetition(repetition) => matches_line_end(&repetition.sub),
        HirKind::Capture(capture) => matches_line_end(&capture.sub),
        HirKind::Concat(parts) | HirKind::Alternation(parts) => parts.iter().any(matches_line_end),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINES: &[u8] = b"sea whale\n\nwhales\xFF\r\nx whale \xE2\x80\nend whale";

    fn lines(pattern: &str) -> Option<Vec<usize>> {
        let candidates = Candidates::new(pattern, false)?;
        assert!(candidates.fit(b"a line\n"));
        let mut found = Vec::new();
        let mut from = 0;
        while let Some((start, next)) = candidates.next(LINES, from) {
            found.push(start);
            assert!(next > from);
            from = next;
        }
        Some(found)
    }

    #[test]
    fn every_line_that_matches_by_itself_is_a_candidate() {
        let isolated = |regex: &Regex| {
            let mut at = 0;
            let mut found = Vec::new();
            for line in LINES.split_inclusive(|byte| *byte == b'\n') {
                let text = line.strip_suffix(b"\n").unwrap_or(line);
                let text = text.strip_suffix(b"\r").unwrap_or(text);
                if regex.is_match(text) {
                    found.push(at);
                }
                at += line.len();
            }
            found
        };
        for pattern in [
            "whale",
            r"\bwhale\b",
            r"whale\B",
            "^x|end",
            "",
            "^",
            "a*",
            "[a-z]+ whale",
            "(?-u:\\xFF)",
            "s.",
            r"\w\b.\b\w",
            "(?i)WHALE",
        ] {
            let regex = Regex::new(pattern).unwrap();
            let candidates = lines(pattern).unwrap();
            for line in isolated(&regex) {
                assert!(candidates.contains(&line), "{pattern}: line at {line}");
            }
        }
    }

    #[test]
    fn expressions_that_ask_for_more_than_a_line_are_matched_line_by_line() {
        for pattern in [
            r"\Awhale", r"sea\z", r"a\s", "[^a]", "(?s).", "(?-m)^a", "(?Rm)a$",
        ] {
            assert!(Candidates::new(pattern, false).is_none(), "{pattern}");
        }
        let at_line_end = Candidates::new("whale$", false).unwrap();
        assert!(at_line_end.fit(b"whale\n") && !at_line_end.fit(b"whale\r\n"));
    }
}
