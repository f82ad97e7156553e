//! Parses lines in the Common and the Combined Log Format into slices.

use std::borrow::Cow;

use memchr::{memchr, memchr2, memmem, memrchr};

use super::{Field, NOTHING};

/// A line of an access log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogLine<'l> {
    host: &'l [u8],
    user: &'l [u8],
    time: &'l [u8],
    request: &'l [u8],
    status: &'l [u8],
    /// Digits or `-`.
    size: &'l [u8],
    /// The rest of the line, with the space before it.
    rest: &'l [u8],
}

impl<'l> LogLine<'l> {
    /// Parses a line. Returns `None` if it is not a line of an access log.
    #[inline]
    pub fn parse(line: &'l [u8]) -> Option<Self> {
        match two_words(line) {
            Some((host, NOTHING, rest)) => Self::of_host(host, rest),
            Some(_) | None => Self::parse_slowly(line),
        }
    }

    /// Does the same for rare lines: those with a user's name from `identd`, and those with more
    /// text before the client, such as a virtual host or the prefix of a log collector.
    #[cold]
    fn parse_slowly(line: &'l [u8]) -> Option<Self> {
        let behind_more = memmem::find(line, b" - ")
            .and_then(|end| Self::of_host(last_host(&line[..end])?, &line[end + 3..]));
        behind_more.or_else(|| {
            let (host, _ident, rest) = two_words(line)?;
            Self::of_host(host, rest)
        })
    }

    /// Parses the rest of a line, after the client and the `-` or name that follows it.
    #[inline]
    fn of_host(host: &'l [u8], rest: &'l [u8]) -> Option<Self> {
        let date_at = memchr(b'[', rest)?;
        // There must be a user, which is not empty, and a space.
        if date_at < 2 || rest[date_at - 1] != b' ' {
            return None;
        }
        let (user, rest) = (&rest[..date_at - 1], &rest[date_at + 1..]);
        let date_end = memchr(b']', rest)?;
        let (time, rest) = rest.split_at(date_end);
        let rest = rest.strip_prefix(b"] \"")?;
        let end = quote_end(rest)?;
        let (request, rest) = (&rest[..end], &rest[end + 1..]);
        let [b' ', status @ .., b' '] = rest.get(..5)? else {
            return None;
        };
        let size_end = memchr(b' ', &rest[5..]).map_or(rest.len(), |end| end + 5);
        let (size, rest) = (&rest[5..size_end], &rest[size_end..]);
        let is_size = size == NOTHING || (!size.is_empty() && size.iter().all(u8::is_ascii_digit));
        let is_line = is_size && status.iter().all(u8::is_ascii_digit);
        is_line.then_some(Self {
            host,
            user,
            time,
            request,
            status,
            size,
            rest,
        })
    }

    /// Returns a field, or `-` if the line does not have it.
    #[inline]
    pub fn field(&self, field: Field) -> &'l [u8] {
        match field {
            Field::Url => self.url(),
            Field::Host => self.host,
            Field::Status => self.status,
            Field::UserAgent => self.quoted().map_or(NOTHING, |(_, agent)| agent),
            Field::Method => word(self.request).map_or(NOTHING, |(method, _)| method),
            Field::Time => self.time,
            Field::User => self.user,
            Field::Bytes => self.size,
            Field::Referrer => self.quoted().map_or(NOTHING, |(referrer, _)| referrer),
        }
    }

    #[inline]
    fn url(&self) -> &'l [u8] {
        url_of(self.request)
    }

    /// Returns the referrer and the user agent.
    fn quoted(&self) -> Option<(&'l [u8], &'l [u8])> {
        let referrer = self.rest.strip_prefix(b" \"")?;
        let (referrer, rest) = referrer.split_at(quote_end(referrer)?);
        let agent = rest.strip_prefix(b"\" \"")?;
        Some((referrer, &agent[..quote_end(agent)?]))
    }
}

/// Returns the address in a request `METHOD ADDRESS PROTOCOL`, or `-` if there is none. The address
/// may contain spaces, and the protocol may be missing.
#[inline]
pub(super) fn url_of(request: &[u8]) -> &[u8] {
    let Some(method_end) = memchr(b' ', request).filter(|end| *end > 0) else {
        return NOTHING;
    };
    let url = match &request[method_end..] {
        [
            url @ ..,
            b' ',
            b'H',
            b'T',
            b'T',
            b'P',
            b'/',
            b'0'..=b'9',
            b'.',
            b'0'..=b'9',
        ] => url,
        url => without_protocol(url),
    };
    match url.trim_ascii() {
        [] => NOTHING,
        url => url,
    }
}

/// Removes the protocol from the end of a text if it is not HTTP. Such requests, with `SIP/2.0` for
/// example, are rare.
#[cold]
fn without_protocol(text: &[u8]) -> &[u8] {
    let is_version = |text: &[u8]| {
        let mut numbers = text.split(|byte| *byte == b'.');
        numbers.all(|it| !it.is_empty() && it.iter().all(u8::is_ascii_digit))
    };
    let protocol_at = memrchr(b' ', text).filter(|blank| {
        let word = &text[blank + 1..];
        memchr(b'/', word).is_some_and(|slash| {
            let (name, version) = (&word[..slash], &word[slash + 1..]);
            !name.is_empty() && name.iter().all(u8::is_ascii_alphabetic) && is_version(version)
        })
    });
    &text[..protocol_at.unwrap_or(text.len())]
}

/// Returns the client, which is the last word. If the words end with a list of addresses, the
/// client is the first address, and the others are proxies.
fn last_host(words: &[u8]) -> Option<&[u8]> {
    let mut words = words.rsplit(|byte| *byte == b' ');
    let last = words.next().filter(|word| !word.is_empty())?;
    let before = words.map_while(|word| word.strip_suffix(b",").filter(|it| !it.is_empty()));
    before.last().or(Some(last))
}

#[inline]
fn two_words(text: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (first, rest) = word(text)?;
    let (second, rest) = word(rest)?;
    Some((first, second, rest))
}

/// Returns the first word, which must not be empty, and the text after the space.
#[inline]
fn word(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = memchr(b' ', text).filter(|end| *end > 0)?;
    Some((&text[..end], &text[end + 1..]))
}

/// Returns where a quoted text ends. `text` begins after the opening quote.
#[inline]
pub(super) fn quote_end(text: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        let found = at + memchr2(b'"', b'\\', text.get(at..)?)?;
        if text[found] == b'"' {
            return Some(found);
        }
        at = found + 2;
    }
}

/// Decodes the backslash escapes that servers use for quotes and control characters. If the result
/// is not UTF-8, as in some attacks, the text stays as the server wrote it.
#[inline]
#[must_use]
pub fn unescaped(logged: &[u8]) -> Cow<'_, [u8]> {
    if memchr(b'\\', logged).is_none() {
        return logged.into();
    }
    let hex = |digits: &[u8]| u32::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    let (mut text, mut rest) = (Vec::with_capacity(logged.len()), logged);
    while let Some(first) = rest.first() {
        let (byte, taken) = match rest {
            [b'\\', b'u', ..]
                if let Some(letter) = rest.get(2..6).and_then(hex).and_then(char::from_u32) =>
            {
                text.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
                rest = &rest[6..];
                continue;
            }
            [b'\\', b'x', ..] if let Some(code) = rest.get(2..4).and_then(hex) => {
                (code.to_le_bytes()[0], 4)
            }
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', sign @ (b'"' | b'\\'), ..] => (*sign, 2),
            _ => (*first, 1),
        };
        text.push(byte);
        rest = &rest[taken..];
    }
    String::from_utf8(text).map_or(logged.into(), |text| text.into_bytes().into())
}

/// Escapes control characters as servers do, and puts a backslash before each of these signs.
#[must_use]
pub fn escaped(text: &[u8], signs: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(text.len());
    for byte in text {
        match byte.is_ascii_control() || signs.contains(byte) {
            true => escaped.extend(byte.escape_ascii()),
            false => escaped.push(*byte),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMBINED: &[u8] = concat!(
        r#"10.0.0.7 - anna b [21/Nov/2026:16:48:21 +0000] "GET /a\"b?x=[1] HTTP/1.1" "#,
        r#"200 512 "https://example.org/" "Mozilla/5.0 (\"x\")""#
    )
    .as_bytes();

    fn fields(line: &[u8]) -> Option<Vec<String>> {
        let line = LogLine::parse(line)?;
        let all = [
            Field::Url,
            Field::Host,
            Field::Status,
            Field::UserAgent,
            Field::Method,
        ];
        let texts = all.map(|field| String::from_utf8_lossy(line.field(field)).into_owned());
        Some(texts.to_vec())
    }

    #[test]
    fn fields_of_a_combined_line_are_found_behind_escaped_quotes_and_brackets() {
        let found = fields(COMBINED).unwrap();
        let agent = r#"Mozilla/5.0 (\"x\")"#;
        let expected = [r#"/a\"b?x=[1]"#, "10.0.0.7", "200", agent, "GET"];
        assert_eq!(found, expected);
        let line = LogLine::parse(COMBINED).unwrap();
        for (field, expected) in [
            (Field::Time, "21/Nov/2026:16:48:21 +0000"),
            (Field::User, "anna b"),
            (Field::Bytes, "512"),
            (Field::Referrer, "https://example.org/"),
        ] {
            assert_eq!(String::from_utf8_lossy(line.field(field)), expected);
        }
    }

    #[test]
    fn a_common_line_has_no_user_agent_and_a_broken_request_no_url() {
        let found = fields(br#"h - - [d] "\x16\x03" 400 -"#).unwrap();
        assert_eq!(found, ["-", "h", "400", "-", "-"]);
        let found = fields(br#"h - - [d] "GET  HTTP/1.0" 400 99999999999999999999"#).unwrap();
        assert_eq!(found, ["-", "h", "400", "-", "GET"]);
    }

    #[test]
    fn addresses_go_up_to_the_protocol_whatever_is_in_them() {
        for (request, url) in [
            ("GET /a HTTP/1.1", "/a"),
            ("GET /my file.html HTTP/2.0", "/my file.html"),
            ("GET /my file.html", "/my file.html"),
            ("GET  /a  HTTP/3", "/a"),
            ("GET /a HTTP/1.1 HTTP/1.1", "/a HTTP/1.1"),
            ("GET /a http/1.1", "/a"),
            ("OPTIONS sip:nm SIP/2.0", "sip:nm"),
            ("GET HTTP/1.1", "-"),
            ("GET /TCP/IP or TCP/", "/TCP/IP or TCP/"),
            ("GET", "-"),
            ("-", "-"),
            ("", "-"),
        ] {
            let found = String::from_utf8_lossy(url_of(request.as_bytes()));
            assert_eq!(found, url, "{request}");
        }
    }

    #[test]
    fn client_is_found_behind_virtual_hosts_and_what_gatherers_of_logs_add() {
        for (before, host) in [
            ("::1 - -", "::1"),
            ("::1 - anna b", "::1"),
            ("::1 ident anna", "::1"),
            ("::1 ident -", "::1"),
            ("shop.example:443 192.0.2.1 - -", "192.0.2.1"),
            ("[::1]:80 2001:db8::7 - anna", "2001:db8::7"),
            ("shop.example 192.0.2.1 - -", "192.0.2.1"),
            ("Nov 21 16:48:21 web nginx[123]: 192.0.2.1 - -", "192.0.2.1"),
            ("web-1  | 192.0.2.1 - -", "192.0.2.1"),
            ("192.0.2.1, 10.0.0.1, 10.0.0.2 - -", "192.0.2.1"),
        ] {
            let line = format!(r#"{before} [21/Nov/2026:16:48:21 +0000] "GET / HTTP/1.1" 200 5"#);
            let found = fields(line.as_bytes()).unwrap_or_default();
            assert_eq!(found, ["/", host, "200", "-", "GET"], "{before}");
        }
    }

    #[test]
    fn lines_of_another_shape_are_none_of_an_access_log() {
        for line in [
            &b""[..],
            b"hello",
            b"h - - [d] GET / 200 5",
            br#"h - - [d] "GET /" 20 5"#,
            br#"h - - [d] "GET /" 200 5x"#,
            br#"h - - [d] "GET /" 200 "#,
            br#"h - - [d] "GET /" 200"#,
            br#"h - [d] "GET /" 200 5"#,
            br#"h - - [d "GET /" 200 5"#,
            br#"h - - [d] "GET /\" 200 5"#,
            br#" - - [d] "GET /" 200 5"#,
        ] {
            let shown = String::from_utf8_lossy(line);
            assert_eq!(LogLine::parse(line), None, "{shown}");
        }
    }
}
