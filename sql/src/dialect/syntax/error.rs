//! Says what is wrong with a query, and where.

use datafusion::sql::sqlparser::tokenizer::Location;
use vivat_shared::masking::{MASK, masked, masked_ranges};
use vivat_shared::shown::shown;

/// A message travels in the log, so it must be short.
const PROBLEM_CHARS_MAX: usize = 500;
/// How much of a long line is shown before the place, and after it.
const AROUND_CHARS: usize = 50;
/// A name with more differences is another word.
const SLIPS_MAX: usize = 2;
/// How many columns a message lists.
const LISTED_MAX: usize = 20;

/// What is wrong with a query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SqlError(String);

impl SqlError {
    pub(crate) fn new(problem: &str) -> Self {
        Self(masked(problem).chars().take(PROBLEM_CHARS_MAX).collect())
    }

    /// Adds the place and the line around it. Line 0 is no place.
    pub(crate) fn at(self, text: &str, place: Location) -> Self {
        let from_0 = |number: u64| usize::try_from(number).ok()?.checked_sub(1);
        let line = from_0(place.line).and_then(|line| text.lines().nth(line));
        let Some((line, column)) = line.zip(from_0(place.column)) else {
            return self;
        };
        // The line is masked before it is cut, because the end of a URL would not be recognized.
        let shown_column = masked_column(line, column);
        let skipped = shown_column.saturating_sub(AROUND_CHARS);
        let near: String = masked(line)
            .chars()
            .skip(skipped)
            .take(2 * AROUND_CHARS)
            .map(|sign| if sign.is_control() { ' ' } else { sign })
            .collect();
        let (number, indent) = (place.line, " ".repeat(shown_column - skipped));
        let place = format!("line {number}, column {}", column + 1);
        Self(format!("{place}: {self}\n  {near}\n  {indent}^"))
    }

    /// Takes the place out of a message of the parser, which has it only as text.
    pub(crate) fn from_parser(message: &str, text: &str) -> Self {
        let message = message
            .trim_start_matches("sql parser error: ")
            .replace("Expected: EOF", "Expected: the end");
        message
            .rsplit_once(" at Line: ")
            .and_then(|(problem, at)| {
                let (line, column) = at.split_once(", Column: ")?;
                let place = Location::new(line.parse().ok()?, column.parse().ok()?);
                Some(Self::new(problem).at(text, place))
            })
            .unwrap_or_else(|| Self::new(&message.replace("found: EOF", "but the query ends")))
    }
}

/// Returns where a column of a line is once the line is masked.
fn masked_column(line: &str, column: usize) -> usize {
    let mut result = column;
    for range in masked_ranges(line) {
        let start = line[..range.start].chars().count();
        let length = line[range].chars().count();
        if column >= start + length {
            result = result + MASK.len() - length;
        } else {
            return result - column.saturating_sub(start);
        }
    }
    result
}

/// What is wrong with a statement, where its text is not at hand.
#[derive(Debug)]
pub(in crate::dialect) struct Refusal {
    problem: String,
    place: Option<Location>,
}

impl Refusal {
    pub(super) fn new(problem: impl Into<String>) -> Self {
        Self {
            problem: problem.into(),
            place: None,
        }
    }

    /// Names some syntax, and says what works `instead`.
    pub(super) fn unsupported(syntax: &str, instead: &str) -> Self {
        Self::new(format!("`{}` is not supported: {instead}", shown(syntax)))
    }

    /// Adds a place, unless it has one. Line 0 is no place.
    pub(super) fn at(mut self, place: Location) -> Self {
        self.place = self.place.or((place.line > 0).then_some(place));
        self
    }

    pub(super) fn in_text(self, text: &str) -> SqlError {
        SqlError::new(&self.problem).at(text, self.place.unwrap_or(Location::empty()))
    }
}

/// Returns the known name that a typo may have turned into `typed`: one slip in three letters.
pub(super) fn nearest<'k>(typed: &str, known: impl Iterator<Item = &'k str>) -> Option<&'k str> {
    let typed = typed.to_lowercase();
    let slips_max = (typed.chars().count() / 3).min(SLIPS_MAX);
    known
        .filter(|name| name.len().abs_diff(typed.len()) <= slips_max)
        .map(|name| (strsim::osa_distance(&name.to_lowercase(), &typed), name))
        .filter(|(slips, _)| *slips <= slips_max)
        .min()
        .map(|(_, name)| name)
}

/// Says that a name is unknown, and offers the nearest one or else lists them.
pub(super) fn unknown(what: &str, typed: &str, name: &str, mut known: Vec<&str>) -> String {
    let missing = format!("there is no {what} `{}`", shown(typed));
    match nearest(name, known.iter().copied()) {
        Some(near) if near == name => format!("{missing}, but another table has `{near}`"),
        Some(near) => format!("{missing}: did you mean `{}`?", shown(near)),
        None if known.is_empty() => missing,
        None => {
            let mut seen = std::collections::BTreeSet::new();
            known.retain(|name| seen.insert(*name));
            let more = if known.len() > LISTED_MAX {
                ", ..."
            } else {
                ""
            };
            known.truncate(LISTED_MAX);
            format!("{missing}; there are: {}{more}", shown(&known.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn place_after_a_signed_url_is_marked_in_the_masked_line() {
        let text = format!("from 'https://h/a?sig={}' wher", "s".repeat(200));
        let error = SqlError::new("wrong").at(&text, Location::new(1, 225));
        let expected = "line 1, column 225: wrong\n  from 'https://h/a?***' wher\n  ";
        assert_eq!(error.0, format!("{expected}{}^", " ".repeat(23)));
    }
}
