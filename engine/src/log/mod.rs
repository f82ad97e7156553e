//! Lines of logs: access logs of web servers, syslog, logfmt, and what a user's pattern describes.
//!
//! A line in the Common or the Combined Log Format is
//!
//! ```text
//! host ident user [date] "request" status bytes "referer" "user agent"
//! ```
//!
//! The last two fields may be missing, any text may follow, and a virtual host may come first.
//! Inside quotes, a backslash escapes the next byte. A request is `METHOD URL PROTOCOL`. If a
//! request has no space, or a line has no user agent, the field is `-`. Lines in JSON and in the
//! W3C's extended format are read, too, see [`JsonLine`] and [`Columns`].

mod access;
mod extended;
mod json;
mod line;
pub(crate) mod logfmt;
mod pattern;
pub(crate) mod syslog;
mod time;
mod typical;

use vivat_mapreduce::BYTE_ORDER_MARK;

pub use access::{AccessLog, Line, NoColumns, Request};
pub use extended::Columns;
pub use json::JsonLine;
pub use line::{LogLine, escaped, unescaped};
pub use pattern::{LogPattern, PatternError};
pub(crate) use time::TimeColumn;
pub use time::Times;
pub use typical::typical_url;

/// Returns true if the last line of a log, which has no line end, is only the start of a record.
///
/// A line that does not match must begin like a record, and end unlike JSON: that rules out
/// the end of a stack trace. One that matches as a request must end within quotes.
#[must_use]
pub fn is_half_line(line: &[u8], is_match: bool) -> bool {
    if !is_match {
        return matches!(line.first(), Some(b'0'..=b'9' | b'{')) && !line.ends_with(b"}");
    }
    let quotes = memchr::memchr_iter(b'"', line).count();
    !quotes.is_multiple_of(2) && !line.contains(&b'\\') && !line.ends_with(b"\"")
}

/// The logs that are read without a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogKind {
    Access,
    Syslog,
    Logfmt,
}

impl LogKind {
    /// Returns the kind that most lines have, and how many have it. A request that a web server
    /// has sent to syslog counts as a line of an access log. A `#Fields` line decides alone.
    pub fn of_most<'l>(lines: impl Iterator<Item = &'l [u8]>) -> (Self, usize) {
        let mut counts = [(Self::Logfmt, 0), (Self::Syslog, 0), (Self::Access, 0)];
        for line in lines {
            let line = line
                .strip_prefix(BYTE_ORDER_MARK)
                .unwrap_or(line)
                .trim_ascii_end();
            if Columns::named_by(line).is_some() {
                return (Self::Access, usize::MAX);
            } else if LogLine::parse(line).is_some() || JsonLine::parse(line).is_some() {
                counts[2].1 += 1;
            } else if syslog::fields(line).is_some_and(|[_, _, program, ..]| !program.is_empty()) {
                counts[1].1 += 1;
            } else if logfmt::pairs(line).is_some_and(|pairs| pairs.len() > 1) {
                counts[0].1 += 1;
            }
        }
        // Of equal counts, this returns the last.
        counts
            .into_iter()
            .max_by_key(|(_, count)| *count)
            .unwrap_or((Self::Access, 0))
    }
}

/// What a line of an access log says about a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// When it came, in the form of the log.
    Time,
    /// The client.
    Host,
    /// The name with which the client logged in.
    User,
    /// The first word of the request.
    Method,
    /// The address in the request line.
    Url,
    /// The three digits of the status.
    Status,
    /// The size of the response.
    Bytes,
    /// The page that led to this one.
    Referrer,
    /// The client's program.
    UserAgent,
}

impl Field {
    /// Every field, in the order of the columns of a log that is read as a table.
    pub const ALL: [Self; 9] = [
        Self::Time,
        Self::Host,
        Self::User,
        Self::Method,
        Self::Url,
        Self::Status,
        Self::Bytes,
        Self::Referrer,
        Self::UserAgent,
    ];

    /// Returns the name of its column.
    #[must_use]
    pub fn column(self) -> &'static str {
        match self {
            Self::Time => "time",
            Self::Host => "host",
            Self::User => "user",
            Self::Method => "method",
            Self::Url => "url",
            Self::Status => "status",
            Self::Bytes => "bytes",
            Self::Referrer => "referrer",
            Self::UserAgent => "agent",
        }
    }
}

/// Stands for a field that a line does not have.
pub const NOTHING: &[u8] = b"-";
