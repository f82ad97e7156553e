//! Reads the lines of an access log, in which the formats may be mixed. `url-count` and tables both
//! get their fields from here.

use std::borrow::Cow;

use super::extended::{Columns, wants_columns};
use super::json::JsonLine;
use super::line::{LogLine, escaped, unescaped};
use super::{Field, NOTHING};

/// The state of reading one split.
#[derive(Debug)]
pub struct AccessLog {
    /// The columns that the last `#Fields` line named.
    columns: Option<Columns>,
    /// Whether the beginning of the file is in another split.
    is_later_split: bool,
}

/// What a line of an access log is.
#[derive(Debug)]
pub enum Line<'l> {
    /// A request.
    Request(Request<'l>),
    /// A blank line or a comment.
    Remark,
    /// Anything else.
    Other,
}

/// A line in the W3C's format whose `#Fields` line is in another split.
#[derive(Debug, thiserror::Error)]
#[error(
    "the #Fields line that names the columns of this log is in another split: read the file in one \
     piece, with a --split-size that is larger than the file"
)]
pub struct NoColumns;

impl AccessLog {
    /// Begins a split at this offset. `named` is the `#Fields` line that the plan found, or empty.
    #[must_use]
    pub fn new(offset: u64, named: &[u8]) -> Self {
        Self {
            columns: Columns::named_by(named),
            is_later_split: offset > 0,
        }
    }

    /// Reads the next line, which has no line end.
    ///
    /// # Errors
    ///
    /// The line cannot be read without the beginning of the file.
    pub fn read<'l>(&'l mut self, line: &'l [u8]) -> Result<Line<'l>, NoColumns> {
        if let Some(line) = LogLine::parse(line) {
            return Ok(Line::Request(Request::Common(line)));
        }
        if line.starts_with(b"#") || line.trim_ascii().is_empty() {
            self.columns = Columns::named_by(line).or(self.columns.take());
            return Ok(Line::Remark);
        }
        match (JsonLine::parse(line), &self.columns) {
            (Some(line), _) => Ok(Line::Request(Request::Json(line))),
            (None, Some(it)) if it.fit(line) => Ok(Line::Request(Request::Extended(it, line))),
            (None, None) if self.is_later_split && wants_columns(line) => Err(NoColumns),
            (None, _) => Ok(Line::Other),
        }
    }
}

/// A request, in the format of its line.
#[derive(Debug)]
pub enum Request<'l> {
    /// The Common or the Combined Log Format.
    Common(LogLine<'l>),
    /// JSON.
    Json(JsonLine),
    /// The W3C's format, which has no escapes.
    Extended(&'l Columns, &'l [u8]),
}

impl Request<'_> {
    /// Returns a field as the Common Log Format writes it: on one line, and `-` if it is missing.
    #[inline]
    #[must_use]
    pub fn logged(&self, field: Field) -> Cow<'_, [u8]> {
        match self {
            Self::Common(line) => line.field(field).into(),
            Self::Json(line) => escaped(&line.field(field), b"\"\\").into(),
            Self::Extended(columns, line) => columns.field(field, line).into(),
        }
    }

    /// Returns the value of a field, which is empty if it is missing. A time still needs
    /// [`Times`](super::Times).
    #[inline]
    #[must_use]
    pub fn value(&self, field: Field) -> Cow<'_, [u8]> {
        let value = match self {
            Self::Common(line) => unescaped(line.field(field)),
            Self::Json(line) => line.field(field).into(),
            Self::Extended(..) => self.logged(field),
        };
        if *value == *NOTHING {
            Cow::default()
        } else {
            value
        }
    }

    /// Returns the size of the response in bytes, or 0 if the log does not have it.
    #[inline]
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let size = self.logged(Field::Bytes);
        let sum = size.iter().try_fold(0_u64, |sum, digit| {
            let digit = char::from(*digit).to_digit(10)?;
            Some(sum.saturating_mul(10).saturating_add(digit.into()))
        });
        sum.unwrap_or(0)
    }
}
