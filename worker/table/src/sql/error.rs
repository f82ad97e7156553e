//! Says what is wrong with a query, and where.

use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::tokenizer::Location;
use vivat_mapreduce::edits;
use vivat_shared::shown::shown;

/// A message travels in the log, so it must be short.
const PROBLEM_CHARS_MAX: usize = 500;
/// How much of a long line is shown before the place, and after it.
const AROUND_CHARS: usize = 50;
/// How many columns a message lists.
const LISTED_MAX: usize = 20;

/// What is wrong with a query.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SqlError(String);

impl SqlError {
    pub(crate) fn new(problem: &str) -> Self {
        Self(problem.chars().take(PROBLEM_CHARS_MAX).collect())
    }

    /// Adds the place and the line around it. Line 0 is no place.
    pub(crate) fn at(self, text: &str, place: Location) -> Self {
        let from_0 = |number: u64| usize::try_from(number).ok()?.checked_sub(1);
        let line = from_0(place.line).and_then(|line| text.lines().nth(line));
        let Some((line, column)) = line.zip(from_0(place.column)) else {
            return self;
        };
        let skipped = column.saturating_sub(AROUND_CHARS);
        let near: String = line
            .chars()
            .skip(skipped)
            .take(2 * AROUND_CHARS)
            .map(|sign| if sign.is_control() { ' ' } else { sign })
            .collect();
        let (number, indent) = (place.line, " ".repeat(column - skipped));
        let place = format!("line {number}, column {}", column + 1);
        Self(format!("{place}: {self}\n  {near}\n  {indent}^"))
    }

    /// Takes the place out of a message of the parser, which has it only as text.
    pub(crate) fn from_parser(message: &str, text: &str) -> Self {
        let message = message.trim_start_matches("sql parser error: ");
        message
            .rsplit_once(" at Line: ")
            .and_then(|(problem, at)| {
                let (line, column) = at.split_once(", Column: ")?;
                let place = Location::new(line.parse().ok()?, column.parse().ok()?);
                Some(Self::new(problem).at(text, place))
            })
            .unwrap_or_else(|| Self::new(&message.replace("found: EOF", "but the query ends")))
    }

    /// Words an error of DataFusion for the user.
    pub(crate) fn from_engine(error: &DataFusionError, text: &str) -> Self {
        let error = error.iter().next().unwrap_or(error);
        let mut span = error.diagnostic().and_then(|diagnostic| diagnostic.span);
        let problem = match error.find_root() {
            DataFusionError::SchemaError(problem, _) => match problem.as_ref() {
                SchemaError::FieldNotFound {
                    field,
                    valid_fields,
                } => {
                    span = span.or(field.spans().first());
                    let known = valid_fields.iter().map(|column| column.name.as_str());
                    unknown("column", &field.flat_name(), &field.name, known.collect())
                }
                other => other.to_string(),
            },
            DataFusionError::ResourcesExhausted(_) => {
                "the query needs more memory than a slot has: give the workers more --memory, or \
                 fewer --slots"
                    .to_owned()
            }
            DataFusionError::NotImplemented(what) => format!("this is not supported: {what}"),
            other => other.message().replace('\n', " "),
        };
        let place = span.map(|span| Location::new(span.start.line, span.start.column));
        Self::new(&problem).at(text, place.unwrap_or(Location::empty()))
    }
}

/// Says that a name is unknown, and offers the nearest one or else lists them.
pub(super) fn unknown(what: &str, typed: &str, name: &str, mut known: Vec<&str>) -> String {
    let missing = format!("there is no {what} `{}`", shown(typed));
    let lower = name.to_lowercase();
    let distances = known
        .iter()
        .map(|other| (edits(&other.to_lowercase(), &lower), *other));
    match distances.min() {
        Some((0, near)) if near == name => format!("{missing}, but another table has `{near}`"),
        Some((distance, near)) if distance <= (near.len() / 3).max(1) => {
            format!("{missing}: did you mean `{}`?", shown(near))
        }
        Some(_) => {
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
        None => missing,
    }
}
