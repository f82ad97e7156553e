//! Hides credentials in what Vivat shows: in URLs, and in the variables of a job.
//!
//! A job runs with the texts that it was given. They are masked where they leave for people: in the
//! masters' answers, in errors and notes, and in logs. Results are never masked.
//!
//! `apply` must not call this module, because its rules change without a new level.

mod jobs;
mod variables;

use std::borrow::Cow;
use std::ops::Range;

pub use self::jobs::{
    is_signed_output, masked_output, masked_spec, masked_submission, masked_webhook,
};
pub use self::variables::{
    credential_variable, is_masked_variable, is_sensitive_variable, mask_parameter,
};

/// What stands in the place of a credential.
pub const MASK: &str = "***";

const SEPARATOR: &str = "://";
/// The schemes of paths and of datasets. Every character may be part of such a name.
const LOCAL_SCHEMES: [&str; 2] = ["file", "vivat"];
/// The schemes in which `?` is usually a wildcard.
const STORE_SCHEMES: [&str; 5] = ["s3", "s3a", "s3n", "gs", "az"];
/// These usually end a URL in a query, a command or a message.
const QUOTES: [char; 6] = ['\'', '"', '`', '\\', '<', '>'];
/// At the end of a URL, these belong to the sentence around it.
const PUNCTUATION: [char; 7] = ['.', ',', ':', ';', ')', ']', '…'];

/// Returns a text in which no URL has a user with a password, or a query.
///
/// `get 'https://ada:pw@host/a?sig=1'` becomes `get 'https://***@host/a?***'`. The user goes too,
/// because some services take a token in its place. Valid JSON stays valid.
#[must_use]
pub fn masked(text: &str) -> Cow<'_, str> {
    let ranges = masked_ranges(text);
    if ranges.iter().all(|range| text[range.clone()] == *MASK) {
        return Cow::Borrowed(text);
    }
    let (mut result, mut done) = (String::with_capacity(text.len()), 0);
    for range in ranges {
        result.push_str(&text[done..range.start]);
        result.push_str(MASK);
        done = range.end;
    }
    result.push_str(&text[done..]);
    Cow::Owned(result)
}

/// Returns false if nothing in a serialized view needs a mask. This is only a quick search for the
/// signs that all masked URLs and variables have.
#[must_use]
pub fn may_need_mask(json: &str) -> bool {
    json.contains(variables::PREFIX)
        || json.contains(SEPARATOR) && json.contains(['@', '?', '#', ';', '…'])
}

/// Masks a text in place.
pub fn mask(text: &mut String) {
    if let Cow::Owned(result) = masked(text) {
        *text = result;
    }
}

/// Like [`masked`], for a log, which need not be UTF-8.
#[must_use]
pub fn masked_bytes(bytes: &[u8]) -> Vec<u8> {
    let mut result = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        result.extend_from_slice(masked(chunk.valid()).as_bytes());
        result.extend_from_slice(chunk.invalid());
    }
    result
}

/// Returns true if a text has a URL that was copied from something masked.
#[must_use]
pub fn has_masked_url(text: &str) -> bool {
    masked_ranges(text)
        .into_iter()
        .any(|range| text[range] == *MASK)
}

/// Returns the byte ranges that [`masked`] replaces, in order.
#[must_use]
pub fn masked_ranges(text: &str) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let (mut done, mut word_end) = (0, 0);
    while let Some(found) = text[done..].find(SEPARATOR) {
        let before = &text[done..done + found];
        let scheme = before.trim_end_matches(|letter: char| letter.is_ascii_alphanumeric());
        let scheme = before[scheme.len()..].to_ascii_lowercase();
        done += found + SEPARATOR.len();
        if LOCAL_SCHEMES.contains(&scheme.as_str()) {
            continue;
        }
        // One word may have many URLs, and is searched for its end only once.
        if word_end < done {
            word_end = done + word_length(&text[done..]);
        }

        if let Some(length) = user_length(&text[done..word_end], &scheme) {
            ranges.push(done..done + length);
            done += length;
        }
        if let Some(query) = query_range(&text[done..word_end], &scheme) {
            ranges.push(done + query.start..done + query.end);
            done += query.end;
        }
    }
    ranges
}

/// Returns the number of bytes before the first blank, or before the end of a JSON string.
fn word_length(text: &str) -> usize {
    let ends_word = |&(at, letter): &(usize, char)| {
        letter.is_whitespace()
            || letter.is_control()
            || letter == '"' && text[at + 1..].starts_with([',', ':', '}', ']'])
    };
    let end = text.char_indices().find(ends_word);
    end.map_or(text.len(), |(at, _)| at)
}

/// Returns the part of a word before its next URL's `://`.
fn before_next_url(word: &str) -> &str {
    word.split_once(SEPARATOR).map_or(word, |(own, _)| own)
}

/// Returns the length of the user and password at the start of what follows `://`, if it has any.
///
/// People paste passwords without escaping them, so one may have `/`, `?`, `#` and `@`.
fn user_length(rest: &str, scheme: &str) -> Option<usize> {
    if rest.starts_with("***@") {
        return Some(MASK.len());
    }
    let rest = before_next_url(rest);
    let ends_host = |letter: char| "/?#[".contains(letter) || QUOTES.contains(&letter);
    let authority = &rest[..rest.find(ends_host).unwrap_or(rest.len())];
    let has_password = authority.split_once(':').is_some_and(|(_, after)| {
        let port = after.split([',', ';']).next().unwrap_or_default();
        let port = port.trim_end_matches(PUNCTUATION);
        let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
        !is_port || after.contains('@')
    });
    if !has_password {
        // On the web, a user without a password is usually a token.
        return authority.rfind('@').filter(|_| scheme.starts_with("http"));
    }

    let colon = authority.find(':')?;
    let Some(first) = rest[colon..].find('@').map(|at| colon + at) else {
        // A text that was shortened may end within the password.
        return authority.find('…').filter(|cut| *cut > colon);
    };
    let ends_path = |letter: char| letter == '?' || QUOTES.contains(&letter);
    let end = rest[first..]
        .find(ends_path)
        .map_or(rest.len(), |at| first + at);
    rest[..end].rfind('@')
}

/// Returns where the query is in what follows `://` or the password, if there is one.
fn query_range(rest: &str, scheme: &str) -> Option<Range<usize>> {
    let address = before_next_url(rest);
    // A shell's `\?` does not end the address.
    let ends_address = |letter: char| letter != '\\' && QUOTES.contains(&letter);
    let address = &address[..address.find(ends_address).unwrap_or(address.len())];
    // A regular expression like `https://(www\.)?host` has no query.
    let host = address.split(['/', '?']).next().unwrap_or_default();
    if host.contains(['(', '^', '|']) {
        return None;
    }

    let has_wildcards = STORE_SCHEMES.contains(&scheme);
    // Tokens also travel in a fragment, and JDBC has `;password=`.
    let (mark, _) = address.match_indices(['?', '#', ';']).find(|&(at, mark)| {
        let after = &rest[at + 1..];
        mark == "?" && !has_wildcards || starts_with_pair(after) || after.starts_with(MASK)
    })?;

    let start = mark + 1;
    let mut end = start;
    loop {
        end = rest[end..].find(QUOTES).map_or(rest.len(), |at| end + at);
        // The quote is part of the query if another `&name=` follows it.
        let after = before_next_url(&rest[end..]);
        let last_pair = after
            .rmatch_indices('&')
            .find(|&(at, _)| starts_with_pair(&after[at + 1..]));
        match last_pair {
            Some((at, _)) => end += at,
            None => break,
        }
    }
    let query = rest[start..end].trim_end_matches(PUNCTUATION);
    (!query.is_empty()).then(|| start..start + query.len())
}

/// Returns true if a text begins with `name=`.
fn starts_with_pair(text: &str) -> bool {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    let after = text.trim_start_matches(is_in_name);
    after.len() < text.len() && after.starts_with('=')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_queries_are_masked_once_wherever_the_url_stands() {
        for (text, expected) in [
            ("postgres://ada:pw@db:5432/x", "postgres://***@db:5432/x"),
            ("redis://:pw@db", "redis://***@db"),
            ("smtp://ada@lab.org:pw@host", "smtp://***@host"),
            ("db://ada:1234@host", "db://***@host"),
            ("s3://id:se/cr@e/t@bucket/out", "s3://***@bucket/out"),
            ("db://ada:p#'?\"w@host", "db://***@host"),
            ("db://ada:/pw@host", "db://***@host"),
            ("git+https://token@host/x", "git+https://***@host/x"),
            ("HTTPS://h/a?sig=1: not found", "HTTPS://h/a?***: not found"),
            ("https://h?token", "https://h?***"),
            ("https://a:b@h/?to=a@b&sig=1#x", "https://***@h/?***"),
            ("https://h/?next=https://a:b@c&sig=1", "https://h/?***"),
            ("https://h/#access_token=1", "https://h/#***"),
            ("jdbc:db://h:1;password=pw", "jdbc:db://h:1;***"),
            ("az://c/out?user=a@b&sig=1", "az://c/out?***"),
            (
                "('http://a?x=1','http://b?y=2')",
                "('http://a?***','http://b?***')",
            ),
            ("from 'http://h?q=''a''&sig=1' t", "from 'http://h?***' t"),
            (
                r"curl http://h/a\?x=1\&sig=2 -s",
                r"curl http://h/a\?*** -s",
            ),
            (
                r#"["http://h?a=1","b&c=d@e"]"#,
                r#"["http://h?***","b&c=d@e"]"#,
            ),
            (
                r#"{"a":"\"http://h?s=1\"\n"}"#,
                r#"{"a":"\"http://h?***\"\n"}"#,
            ),
            ("é://ž:ř@雪?雪\nb", "é://***@雪?***\nb"),
        ] {
            assert_eq!(masked(text), expected);
            assert!(matches!(masked(expected), Cow::Borrowed(_)), "{expected}");
            assert!(may_need_mask(text), "{text}");
            assert!(has_masked_url(expected) && !has_masked_url(text), "{text}");
        }
    }

    #[test]
    fn urls_without_credentials_stay() {
        for text in [
            "what? a:b@c",
            "s3://b/year=202?/month=0?/a?.csv",
            "s3://bucket/ann@lab/out",
            "https://host:8443/@scope/a:b@c",
            "http://[::1]:80/a@b",
            "mongodb://a:1,b:2/x@y",
            "ssh://git@host/x",
            r"https?://(www\.)?host",
            "file:///a:b@c?d=e",
            "https://host/page#heading",
            "did you mean https://host/a?",
            "'https://host/a'='?'",
            "http://host:80…",
            r#"["http://host:port","a@b"]"#,
        ] {
            assert_eq!(masked(text), text);
        }
    }

    #[test]
    fn password_that_was_cut_is_masked() {
        assert_eq!(masked("db://ada:half-of-i…"), "db://***…");
    }

    #[test]
    fn no_mixture_of_signs_panics_or_changes_when_it_is_masked_again() {
        let pieces = ["#", "1", "é", ":", "@", "?", "/", "'", "&a=", "…"];
        for number in 0..100_000_usize {
            let digits = [1, 10, 100, 1_000, 10_000].map(|power| number / power % 10);
            let text = format!("http://{}", digits.map(|digit| pieces[digit]).concat());
            let once = masked(&text);
            let is_nested = text.matches(SEPARATOR).count() > 1;
            assert!(is_nested || masked(&once) == once, "{text}");
        }
    }

    #[test]
    fn bytes_that_are_no_text_stay() {
        assert_eq!(masked_bytes(b"\xff a://h?b \xfe"), b"\xff a://h?*** \xfe");
    }
}
