//! Lines of logs in a form that the user describes.

use regex::bytes::{CaptureLocations, Regex};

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
#[derive(Debug)]
pub struct LogPattern {
    regex: Regex,
    /// The fields' names, with the numbers of their groups.
    fields: Vec<(String, usize)>,
    found: CaptureLocations,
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
        })
    }

    /// Returns the names of the fields, in their order.
    pub fn names(&self) -> impl Iterator<Item = &str> + Clone {
        self.fields.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the fields of a line in the same order, or `None` if the line does not match. A
    /// field that is not in the line is empty.
    pub fn fields<'l>(&mut self, line: &'l [u8]) -> Option<impl Iterator<Item = &'l [u8]>> {
        self.regex.captures_read(&mut self.found, line)?;
        let found = &self.found;
        let text = |(_, group): &(String, usize)| match found.get(*group) {
            Some((start, end)) => &line[start..end],
            None => b"",
        };
        Some(self.fields.iter().map(text))
    }
}

/// Converts a template to a regular expression.
fn expression(pattern: &str) -> String {
    let mut expression = "^".to_owned();
    let mut rest = pattern;
    while let Some(dollar) = rest.find('$') {
        let behind = &rest[dollar + 1..];
        let is_of_name = |letter: char| letter.is_alphanumeric() || letter == '_';
        let braced = behind.strip_prefix('{').and_then(|it| it.split_once('}'));
        let is_name = |name: &str| !name.is_empty() && name.chars().all(is_of_name);
        let braced = braced.filter(|(name, _)| is_name(name));
        let name_end = behind.find(|letter| !is_of_name(letter));
        let (name, behind) = match braced {
            Some(braced) => braced,
            None => behind.split_at(name_end.unwrap_or(behind.len())),
        };
        expression.push_str(&regex::escape(&rest[..dollar]));
        match name {
            "" => expression.push_str(r"\$"),
            name => expression.push_str(&format!("(?<{name}>(?s-u:.*?))")),
        }
        rest = behind;
    }
    expression.push_str(&regex::escape(rest));
    expression.push('$');
    expression
}

#[cfg(test)]
mod tests {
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
        assert!(matches!(
            LogPattern::new("a $ b"),
            Err(PatternError::NoField)
        ));
        assert!(matches!(
            LogPattern::new("(?<a"),
            Err(PatternError::Regex(_))
        ));
        assert!(matches!(
            LogPattern::new("$a $a"),
            Err(PatternError::Regex(_))
        ));
    }
}
