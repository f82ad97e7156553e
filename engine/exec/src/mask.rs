//! Replaces the values of secrets in logs and messages. Results never pass through here.
//!
//! Logs are handled line by line, so each line of a value is masked by itself. A text must be
//! masked before it is shortened. This prevents accidents: code can still print another form.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use memchr::memmem;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use vivat_mapreduce::Host;
use vivat_shared::masking::{MASK, masked_bytes};

/// Shorter values would match all over a log, which would also give them away.
const VALUE_BYTES_MIN: usize = 4;
/// From this length on, the beginning of a value is masked at the end of a line.
const CUT_BYTES_MIN: usize = 12;
const ELLIPSIS: &[u8] = b"...";
/// How many lines of replaced values stay masked.
const EARLIER_MAX: usize = 256;
/// How the names of variables end that only say where a service is. Errors need their values.
const PLACES: [&str; 5] = ["REGION", "ENDPOINT", "ENDPOINT_URL", "HOST", "PORT"];
/// What most libraries encode in a URL.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const ENCODED_BY_JAVASCRIPT: &AsciiSet = &ENCODED
    .remove(b'!')
    .remove(b'*')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')');

/// The texts to hide, the newest first. Clones are cheap.
#[derive(Clone, Default)]
pub struct Mask {
    texts: Arc<[String]>,
    /// Only for code that has the values. Others could use it to guess them byte by byte.
    hides_cut_values: bool,
}

impl fmt::Debug for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mask").finish_non_exhaustive()
    }
}

impl Mask {
    /// Returns the mask for what the commands of an attempt say.
    pub fn for_commands(host: &dyn Host) -> Self {
        Self {
            texts: host.masked_texts(),
            hides_cut_values: true,
        }
    }

    /// Adds the values of variables, and keeps earlier ones.
    pub fn add<'v>(&mut self, variables: impl IntoIterator<Item = (&'v String, &'v String)>) {
        let current: BTreeSet<String> = variables
            .into_iter()
            .filter(|(name, value)| !is_harmless(name, value))
            .flat_map(|(_, value)| value.split(['\n', '\r']))
            .map(str::trim)
            .flat_map(|line| {
                let password = password_in_url(line);
                let decoded = password.map(|text| percent_decode_str(text).decode_utf8_lossy());
                [Some(line.into()), password.map(Cow::from), decoded]
            })
            .flatten()
            .filter(|line| line.len() >= VALUE_BYTES_MIN)
            .flat_map(|line| spellings(&line))
            .collect();
        let earlier = self
            .texts
            .iter()
            .filter(|text| !current.contains(*text))
            .take(EARLIER_MAX);
        self.texts = current.iter().chain(earlier).cloned().collect();
    }

    /// Returns the texts, for the host of an attempt.
    #[must_use]
    pub fn texts(&self) -> Arc<[String]> {
        self.texts.clone()
    }

    /// Returns a message without the values.
    #[must_use]
    pub fn text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.bytes(text.as_bytes())).into_owned()
    }

    /// Returns a line without the values, and without the passwords and queries of any URLs.
    #[must_use]
    pub fn bytes(&self, line: &[u8]) -> Vec<u8> {
        let (mut masked, mut done) = (Vec::with_capacity(line.len()), 0);
        for range in self.ranges(line) {
            masked.extend_from_slice(&line[done..range.start]);
            masked.extend_from_slice(MASK.as_bytes());
            done = range.end;
        }
        masked.extend_from_slice(&line[done..]);
        masked_bytes(&masked)
    }

    /// Returns how many bytes of an unfinished line can be masked without splitting a value.
    pub(crate) fn complete_bytes(&self, line: &[u8]) -> usize {
        let longest = self.texts.iter().map(String::len).max().unwrap_or(0);
        let end = line.len().saturating_sub(longest);
        self.ranges(line)
            .into_iter()
            .find(|range| range.start < end && end < range.end)
            .map_or(end, |range| range.end)
    }

    /// Returns where the values are, in order. Values that overlap become one range.
    fn ranges(&self, line: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for value in self.texts.iter().map(String::as_bytes) {
            found.extend(memmem::find_iter(line, value).map(|start| start..start + value.len()));
            if self.hides_cut_values && value.len() > VALUE_BYTES_MIN {
                found.extend(cut_ranges(line, value));
            }
        }
        found.sort_by_key(|range| range.start);
        found.dedup_by(|next, kept| {
            let overlaps = next.start < kept.end;
            if overlaps {
                kept.end = kept.end.max(next.end);
            }
            overlaps
        });
        found
    }
}

/// Finds the beginnings of a value that stand before `...` or at the end of the line.
fn cut_ranges(line: &[u8], value: &[u8]) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    for start in memmem::find_iter(line, &value[..VALUE_BYTES_MIN]) {
        let pairs = line[start..].iter().zip(value);
        let end = start + pairs.take_while(|(one, other)| one == other).count();
        // The value may have a dot just where it was cut.
        if (end == line.len() && end - start >= CUT_BYTES_MIN)
            || line[end..].starts_with(ELLIPSIS)
            || line[end - 1..].starts_with(ELLIPSIS)
        {
            ranges.push(start..end);
        }
    }
    ranges
}

/// Returns the password of `scheme://user:password@host`. Drivers quote it alone.
fn password_in_url(value: &str) -> Option<&str> {
    let (_, rest) = value.split_once("://")?;
    let (credentials, _) = rest.split('/').next()?.rsplit_once('@')?;
    Some(credentials.split_once(':')?.1)
}

/// Returns a value as it is, and as tracebacks, JSON and URLs have it.
fn spellings(value: &str) -> [String; 12] {
    let escaped = value.replace('\\', r"\\").replace('\t', r"\t");
    let json = escaped.replace('"', "\\\"");
    let mut ascii_json = String::new();
    for unit in json.encode_utf16() {
        match u8::try_from(unit).ok().filter(u8::is_ascii) {
            Some(byte) => ascii_json.push(byte.into()),
            None => ascii_json.push_str(&format!("\\u{unit:04x}")),
        }
    }

    let python_bytes = value
        .as_bytes()
        .escape_ascii()
        .to_string()
        .replace("\\\"", "\"");
    let encoded = utf8_percent_encode(value, ENCODED).to_string();
    [
        value.to_owned(),
        escaped.replace('\'', r"\'"),
        escaped,
        python_bytes.replace(r"\'", "'"),
        python_bytes,
        json.replace('/', r"\/"),
        json,
        ascii_json,
        encoded.replace("%2F", "/"),
        encoded.replace("%20", "+"),
        encoded,
        utf8_percent_encode(value, ENCODED_BY_JAVASCRIPT).to_string(),
    ]
}

fn is_harmless(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let is_place = PLACES
        .iter()
        .filter_map(|place| name.strip_suffix(place))
        .any(|before| before.is_empty() || before.ends_with('_'));
    let is_flag = value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false");
    // A URL may have a password or a token in it.
    is_flag || (is_place && !value.contains(['@', '?']))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mask(variables: &[(&str, &str)]) -> Mask {
        let mut mask = Mask::default();
        for (name, value) in variables {
            mask.add([(&(*name).to_owned(), &(*value).to_owned())]);
        }
        mask
    }

    #[test]
    fn old_overlapping_and_multi_line_values_are_masked() {
        let mask = mask(&[
            ("A", "abcdef"),
            ("A", "defghi"),
            ("B", "first\r\n second\n"),
        ]);
        assert_eq!(mask.text("<abcdefghi> abcdef"), "<***> ***");
        assert_eq!(mask.text(r"'first\r\n second\n'"), r"'***\r\n ***\n'");
    }

    #[test]
    fn escaped_values_and_passwords_of_urls_are_masked() {
        let mask = mask(&[("A", r#"a\b"c'/ é"#), ("B", "db://me:s%40same@host/a@b")]);
        for spelling in [
            r#"a\\b"c\'/ é"#,
            r#"a\\b\"c'/ é"#,
            r#"a\\b\"c'/ \u00e9"#,
            "a%5Cb%22c%27/%20%C3%A9",
            "a%5Cb%22c%27%2F+%C3%A9",
            "a%5Cb%22c'%2F%20%C3%A9",
            r#"a\\b"c\'/ \xc3\xa9"#,
            "s%40same",
            "s@same",
        ] {
            assert_eq!(mask.text(spelling), "***");
        }
    }

    #[test]
    fn only_harmless_values_stay() {
        for (name, value, stays) in [
            ("AWS_REGION", "us-east-1", true),
            ("AWS_ENDPOINT_URL", "http://store:9000", true),
            ("AWS_ALLOW_HTTP", "true", true),
            ("RETRIES", "3", true),
            ("EMPTY", "", true),
            ("DB_ENDPOINT", "db://me:word@host", false),
            ("PASSPORT", "X1234", false),
        ] {
            assert_eq!(mask(&[(name, value)]).text(value) == value, stays, "{name}");
        }
    }

    #[test]
    fn cut_value_is_masked_only_for_code_that_has_it() {
        let mut mask = mask(&[("A", "0123456789abc.defgh")]);
        let text = "01234... 0123456789abc... 0123456789abX 0123456789abc.d";
        assert_eq!(mask.text(text), text);
        mask.hides_cut_values = true;
        assert_eq!(mask.text(text), "***... ***.. 0123456789abX ***");
    }
}
