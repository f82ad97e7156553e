//! Lines of logs in a form that the user describes.

use regex::bytes::{CaptureLocations, Regex};

use super::{NOTHING, TimeColumn};

const BLANKS: &str = r"[ \t]+";
const ANY: &str = "(?s-u:.*?)";
// The shapes of times. They are wider than what can be converted, because a time like
// `17/06/09 20:10:40` must still stay in one field.
const WEEKDAY: &str = r"(?i:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? +";
const MONTH: &str = r"(?i:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*\.?";
const CLOCK: &str = r"\d\d?[:.]\d\d[:.]\d\d?(?:[.,:]\d+)?|\d\d?:\d\d?(?::\d\d?(?:[.,:]\d+)?)?";
const OFFSET: &str = r"Z| ?(?:UTC|GMT)?[+-]\d\d:?\d\d|[+-]\d\d";
const ZONE: &str = "UTC|GMT|[ECMP][SD]T|[CEW]ES?T|[BIJK]ST";
/// `261121 164821`, and seconds since 1970 or since a machine has started.
const DIGITS: &str = r"\d{6}(?:\d\d)?[ T_-]\d{6}Z?|\d{6,}(?:\.\d+)?|\d+\.\d{3,}";

/// Why a pattern cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PatternError {
    /// It is not a valid regular expression.
    #[error("{0}")]
    Regex(#[from] regex::Error),
    /// It names no field.
    #[error("it names no field: write `$name` for each, as in `$time $level $message`")]
    NoField,
}

/// The pattern of a log's lines. In an nginx-style template like `$time [$level] $message`, each
/// name stands for a field. A name needs braces if a letter follows it: `${ms}ms`. A regular
/// expression with named groups is a pattern, too.
///
/// In a template, a blank matches a run of blanks, and `$time` matches only a time. Fields are not
/// unescaped, because nothing says that the log has escapes.
#[derive(Debug)]
pub struct LogPattern {
    regex: Regex,
    /// The fields' names, with the numbers of their groups.
    fields: Vec<(String, usize)>,
    found: CaptureLocations,
    is_regex: bool,
}

impl LogPattern {
    /// Parses a pattern.
    ///
    /// # Errors
    ///
    /// The expression is invalid, or the pattern names no field.
    pub fn new(pattern: &str) -> Result<Self, PatternError> {
        let is_regex = ["(?<", "(?P<"].iter().any(|group| pattern.contains(group));
        let regex = match is_regex {
            true => Regex::new(pattern)?,
            false => Regex::new(&expression(pattern))?,
        };
        let names = regex.capture_names().enumerate();
        let fields = names.filter_map(|(group, name)| Some((name?.to_owned(), group)));
        let fields: Vec<_> = fields.collect();
        if fields.is_empty() {
            return Err(PatternError::NoField);
        }
        let found = regex.capture_locations();
        Ok(Self {
            regex,
            fields,
            found,
            is_regex,
        })
    }

    /// Returns the names of the fields, in their order.
    pub fn names(&self) -> impl Iterator<Item = &str> + Clone {
        self.fields.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the fields of a line in the same order, or `None` if the line does not match. A
    /// field is empty if it is `-`, or not in the line.
    pub fn fields<'l>(&mut self, line: &'l [u8]) -> Option<impl Iterator<Item = &'l [u8]>> {
        self.regex.captures_read(&mut self.found, line)?;
        let (found, is_regex) = (&self.found, self.is_regex);
        Some(self.fields.iter().map(move |(_, group)| {
            let text = found
                .get(*group)
                .map_or(&[][..], |(start, end)| &line[start..end]);
            // Logs pad fields like `[INFO ]` to a width.
            let text = if is_regex { text } else { text.trim_ascii() };
            if text == NOTHING { &[] } else { text }
        }))
    }
}

/// Splits a template into its fields, each with the text before it, and the text at its end.
fn parts(pattern: &str) -> (Vec<(&str, &str)>, &str) {
    let is_of_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let (mut fields, mut taken) = (Vec::new(), 0);
    for (dollar, _) in pattern.match_indices('$') {
        let behind = &pattern[dollar + 1..];
        let braced = behind.strip_prefix('{');
        let rest = braced.unwrap_or(behind);
        let (name, rest) = rest.split_at(rest.find(|it| !is_of_name(it)).unwrap_or(rest.len()));
        let rest = braced.map_or(Some(rest), |_| rest.strip_prefix('}'));
        if let Some(rest) = rest.filter(|_| !name.is_empty()) {
            fields.push((&pattern[taken..dollar], name));
            taken = pattern.len() - rest.len();
        }
    }
    (fields, &pattern[taken..])
}

/// Returns the expression for a time of day, with its date if it has one. It includes the zone,
/// unless that is a field of its own.
fn written_time(is_zone_apart: bool) -> String {
    let zone = match is_zone_apart {
        true => String::new(),
        false => format!("(?:{OFFSET})?(?: (?:{ZONE}))?"),
    };
    let clock = format!("(?:{CLOCK})(?: ?[AaPp][Mm])?{zone}");
    let numeric = r"\d{1,4}[-/.]\d\d?(?:[-/.]\d{1,4})?|[IWEF]?\d{4,8}";
    let worded = format!(r"\d{{1,4}}[-/ ]{MONTH}[-/ ]\d{{1,4}}|{MONTH} +\d\d?(?:,? \d{{4}})?");
    // Only after a weekday may the year come last. Elsewhere, such a number is a process's id.
    let of_c = format!(r"{WEEKDAY}{MONTH} +\d\d? +{clock} \d{{4}}");
    format!("{of_c}|(?:(?:{WEEKDAY})?(?:{numeric}|{worded})(?:[Tt:_-]|,? +))?{clock}")
}

/// Converts a template to a regular expression.
fn expression(pattern: &str) -> String {
    let literal = |text: &str| {
        let words = text.split(' ').map(regex::escape).collect::<Vec<_>>();
        let mut runs: Vec<&str> = words.iter().flat_map(|it| [BLANKS, it]).skip(1).collect();
        runs.retain(|it| !it.is_empty());
        runs.dedup();
        runs.concat()
    };
    let (fields, end) = parts(pattern);
    let has = |names: &[&str]| fields.iter().any(|(_, name)| names.contains(name));
    let written = written_time(has(&["zone", "tz", "timezone", "offset"]));
    let (mut expression, mut has_time) = ("^".to_owned(), false);
    for (number, (before, name)) in fields.iter().enumerate() {
        let is_last = number + 1 == fields.len();
        expression += &match (number, *before) {
            (0, "") => " *".to_owned(),
            // An empty message has no blank before it.
            (_, " ") if is_last && has_time && end.is_empty() => format!("(?:{BLANKS}|$)"),
            _ => literal(before),
        };
        expression += &match TimeColumn::from_name(name) {
            // After all other fields, `$time` may be a duration.
            TimeColumn::Yes if is_last && number > 0 => {
                format!(r"(?<{name}>(?-u:{written})|[0-9-]{ANY})")
            }
            TimeColumn::Yes => {
                has_time = true;
                let day = format!(r"\d{{1,4}}[-/.](?:\d\d?|{MONTH})[-/.]\d{{2,4}}");
                format!(r"\[?? *(?<{name}>(?-u:{written}|{DIGITS}|{day}))\]??[,:]??")
            }
            TimeColumn::Maybe => format!("(?<{name}>(?-u:{written})|{ANY})"),
            TimeColumn::No => format!("(?<{name}>{ANY})"),
        };
    }
    expression + &literal(end) + r"[ \t]*$"
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn names_in_a_text_or_groups_of_an_expression_are_the_fields() {
        let line = b"2026-11-21 [warn] disk $5 (full) on db-1";
        for pattern in [
            "$time [$level] $message on $host",
            "$time [${level}] $message on ${host}",
            r"^(?<time>\S+) \[(?<level>\w+)\] (?<message>.*) on (?<host>.*)",
        ] {
            let mut pattern = LogPattern::new(pattern).unwrap();
            let names: Vec<String> = pattern.names().map(str::to_owned).collect();
            assert_eq!(names, ["time", "level", "message", "host"]);
            let fields: Vec<_> = pattern.fields(line).unwrap().collect();
            assert_eq!(
                fields,
                [&b"2026-11-21"[..], b"warn", b"disk $5 (full)", b"db-1"]
            );
            assert!(pattern.fields(b"at java.lang.Thread.run").is_none());
        }
    }

    #[test]
    fn name_in_braces_ends_with_them() {
        let mut pattern = LogPattern::new("took ${ms}ms").unwrap();
        let fields: Vec<_> = pattern.fields(b"took 15ms").unwrap().collect();
        assert_eq!(fields, [b"15"]);
    }

    #[test]
    fn pattern_without_fields_is_refused() {
        assert_matches!(LogPattern::new("a $ b"), Err(PatternError::NoField));
        assert_matches!(LogPattern::new("(?<a"), Err(PatternError::Regex(_)));
        assert_matches!(LogPattern::new("$a $a"), Err(PatternError::Regex(_)));
    }
}
