//! Reasons why maps skipped or corrected records, for the report at the end of a job.
//!
//! A counter has the number of such records, and the first few are reported as skipped records of
//! the attempt. Masters of every release keep both.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Prefix of the counters' names.
const COUNTERS: &str = "map.passed.";

/// Why a record was skipped or corrected. Add new variants at the end: the log has their positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PassedOver {
    /// The line isn't a line of an access log.
    NoLogLine,
    /// The row has fewer fields than the header. The missing ones are taken as empty.
    ShortRow,
    /// The row repeats the header.
    RepeatedHeader,
    /// The record's sort key isn't a number.
    NoNumber,
    /// The line contains bytes that aren't UTF-8.
    NoUtf8,
    /// A large compressed file that one task reads alone. It is reported at byte 0.
    Unsplit,
    /// The first line of a table looks like a record, and was taken for its header.
    NoHeader,
    /// A value was ordered as text, although it or its neighbours are meant as numbers or dates.
    AsText,
    /// A word like `NA` stands where it may be a text or a missing value.
    UnclearNa,
    /// A quantile has rounded the row's number.
    Estimate,
    /// The key of a row in a join is empty.
    EmptyKey,
    /// A left row of a join has no partner. Reduces count these, so they have no place.
    UnmatchedLeft,
    /// The same for a right row.
    UnmatchedRight,
    /// The last record of a JSON file has no end.
    CutOff,
    /// The line is not a URL with a host, a tab and a text.
    NoUrlLine,
    /// The line of a list of links has no tab.
    NoLinkLine,
    /// A file that was read as a web page has no link. It is reported at byte 0.
    NoLinks,
    /// The row lacks the target or a feature of a fit.
    IncompleteRow,
    /// The model cannot use a value of the row.
    NoPrediction,
    /// A file of a training has no rows. It is reported at byte 0.
    EmptyShard,
}

impl PassedOver {
    /// Every reason.
    pub const ALL: [Self; 20] = [
        Self::NoLogLine,
        Self::ShortRow,
        Self::RepeatedHeader,
        Self::NoNumber,
        Self::NoUtf8,
        Self::Unsplit,
        Self::NoHeader,
        Self::AsText,
        Self::UnclearNa,
        Self::Estimate,
        Self::EmptyKey,
        Self::UnmatchedLeft,
        Self::UnmatchedRight,
        Self::CutOff,
        Self::NoUrlLine,
        Self::NoLinkLine,
        Self::NoLinks,
        Self::IncompleteRow,
        Self::NoPrediction,
        Self::EmptyShard,
    ];

    /// Returns the name of the counter for such records.
    #[must_use]
    pub fn counter(self) -> &'static str {
        match self {
            Self::NoLogLine => "map.passed.no-log-line",
            Self::ShortRow => "map.passed.short-row",
            Self::RepeatedHeader => "map.passed.repeated-header",
            Self::NoNumber => "map.passed.no-number",
            Self::NoUtf8 => "map.passed.no-utf-8",
            Self::Unsplit => "map.passed.unsplit",
            Self::NoHeader => "map.passed.no-header",
            Self::AsText => "map.passed.as-text",
            Self::UnclearNa => "map.passed.unclear-na",
            Self::Estimate => "map.passed.estimate",
            Self::EmptyKey => "map.passed.empty-key",
            Self::UnmatchedLeft => "map.passed.unmatched-left",
            Self::UnmatchedRight => "map.passed.unmatched-right",
            Self::CutOff => "map.passed.cut-off",
            Self::NoUrlLine => "map.passed.no-url-line",
            Self::NoLinkLine => "map.passed.no-link-line",
            Self::NoLinks => "map.passed.no-links",
            Self::IncompleteRow => "map.passed.incomplete-row",
            Self::NoPrediction => "map.passed.no-prediction",
            Self::EmptyShard => "map.passed.empty-shard",
        }
    }

    /// Returns true if the counter counts records that were skipped or corrected, including for
    /// reasons that only a later release knows.
    #[must_use]
    pub fn is_counter(name: &str) -> bool {
        name.starts_with(COUNTERS)
    }

    /// Returns the word used in scripts.
    #[must_use]
    pub fn word(self) -> &'static str {
        self.counter().trim_start_matches(COUNTERS)
    }

    /// Returns true if the count is a share of the records that the job read.
    #[must_use]
    pub fn counts_records(self) -> bool {
        // These lines may be parts of a whole file, which is one record.
        self != Self::NoUrlLine && matches!(self.unit(1), "line" | "row" | "record")
    }

    /// Returns the noun for `count` such records.
    #[must_use]
    pub fn unit(self, count: u64) -> &'static str {
        let (one, many) = match self {
            Self::NoLogLine | Self::NoUtf8 | Self::NoUrlLine | Self::NoLinkLine => {
                ("line", "lines")
            }
            Self::ShortRow
            | Self::RepeatedHeader
            | Self::EmptyKey
            | Self::IncompleteRow
            | Self::NoPrediction => ("row", "rows"),
            Self::NoHeader => ("first line", "first lines"),
            Self::AsText | Self::UnclearNa | Self::Estimate => ("value", "values"),
            Self::UnmatchedLeft => ("left row", "left rows"),
            Self::UnmatchedRight => ("right row", "right rows"),
            Self::NoNumber | Self::CutOff => ("record", "records"),
            Self::Unsplit | Self::NoLinks | Self::EmptyShard => ("file", "files"),
        };
        if count == 1 { one } else { many }
    }

    /// Returns the end of a sentence about `count` of them, as in "3 of 60,000 lines were passed
    /// over ...".
    ///
    /// If a text for one record changes, [`crate::compat::wire_text`] must keep the released one.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "it is a table of texts")]
    pub fn said(self, count: u64) -> &'static str {
        let (one, many) = match self {
            Self::NoLogLine => (
                "was passed over: it is not a log line",
                "were passed over: they are not log lines",
            ),
            Self::ShortRow => (
                "has fewer fields than the header: those it lacks are taken as empty",
                "have fewer fields than the header: those they lack are taken as empty",
            ),
            Self::RepeatedHeader => (
                "was passed over: it repeats the header",
                "were passed over: they repeat the header",
            ),
            Self::NoNumber => (
                "was sorted first, because its key is not a number",
                "were sorted first, because their keys are not numbers",
            ),
            Self::NoUtf8 => ("is not UTF-8", "are not UTF-8"),
            Self::Unsplit => (
                "was read by one task alone, because compressed data cannot be cut",
                "were read by one task each, because compressed data cannot be cut",
            ),
            Self::NoHeader => (
                "looks like a record, but was taken for the header",
                "look like records, but were taken for headers",
            ),
            Self::AsText => (
                "was ordered as text: it is not a number or a date",
                "were ordered as text: each is not a number or a date",
            ),
            Self::UnclearNa => (
                "is NA, NaN or null, which may be a text or a missing value there",
                "are NA, NaN or null, which may be texts or missing values there",
            ),
            Self::Estimate => (
                "was rounded for a quantile, which is an estimate within 0.2 %",
                "were rounded for a quantile, which is an estimate within 0.2 %",
            ),
            Self::EmptyKey => (
                "has an empty key, which matches every other empty key",
                "have an empty key, which matches every other empty key",
            ),
            Self::CutOff => (
                "was left out: its file ends before it does",
                "were left out: their files end before they do",
            ),
            Self::UnmatchedLeft | Self::UnmatchedRight => ("found no partner", "found no partner"),
            Self::NoUrlLine => (
                "was passed over: it is not of the form URL<TAB>TEXT",
                "were passed over: they are not of the form URL<TAB>TEXT",
            ),
            Self::NoLinkLine => (
                "was passed over: it has no tab",
                "were passed over: they have no tab",
            ),
            Self::NoLinks => (
                "was passed over: it has no HTML link to another page",
                "were passed over: they have no HTML link to another page",
            ),
            Self::IncompleteRow => (
                "was left out: it lacks the target or a feature",
                "were left out: they lack the target or a feature",
            ),
            Self::NoPrediction => (
                "has no prediction: a value is missing, too large, or new to the model",
                "have no prediction: a value is missing, too large, or new to the model",
            ),
            Self::EmptyShard => (
                "was left out: it has no rows to train on",
                "were left out: they have no rows to train on",
            ),
        };
        if count == 1 { one } else { many }
    }

    /// Returns what the user can do about it, if anything.
    #[must_use]
    pub fn remedy(self) -> Option<&'static str> {
        match self {
            Self::NoUtf8 => Some("name the encoding, like --encoding windows-1252"),
            Self::Unsplit => Some("several smaller files are read side by side"),
            Self::NoHeader => Some("if the table has no header, add --no-header"),
            Self::AsText => Some(
                "name words for missing values with -p missing=N/A, drop signs with \
                 replace(COLUMN, '$', ''), or read dates with strptime(COLUMN, '%m/%d/%Y')",
            ),
            Self::UnclearNa => Some("say which with -p missing=NA, or -p missing= for a text"),
            Self::Estimate => Some("vivat sql has the exact median(x) and percentile_cont(x, 0.9)"),
            Self::EmptyKey => Some("a join in vivat sql leaves such rows out"),
            Self::UnmatchedLeft => Some("keys match only if they are written alike: 1 is not 1.0"),
            Self::CutOff => Some("the file is still being written, or was copied only in part"),
            Self::NoUrlLine => Some("a URL needs its scheme, like https://"),
            Self::NoLinkLine => Some("a line is a source and its targets, with tabs between them"),
            Self::NoLogLine
            | Self::ShortRow
            | Self::RepeatedHeader
            | Self::NoNumber
            | Self::UnmatchedRight
            | Self::NoLinks
            | Self::IncompleteRow
            | Self::NoPrediction
            | Self::EmptyShard => None,
        }
    }
}

/// Writes the text for one such record.
impl fmt::Display for PassedOver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(crate::compat::wire_text(*self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_is_known_by_its_counter() {
        for reason in PassedOver::ALL {
            assert!(PassedOver::is_counter(reason.counter()));
            assert_eq!(format!("{COUNTERS}{}", reason.word()), reason.counter());
        }
        assert!(!PassedOver::is_counter("map.input.records"));
    }
}
