//! Lines of the W3C's extended log format, which IIS writes. A line `#Fields: ...` names the
//! columns of the lines after it.

use memchr::memmem;

use super::{Field, NOTHING};

/// The beginning of a line that names the columns.
const FIELDS: &[u8] = b"#Fields:";

/// The names of the columns, in order.
#[derive(Debug)]
pub struct Columns {
    names: Vec<Vec<u8>>,
}

impl Columns {
    /// Returns the columns that a line names, if it names any.
    #[must_use]
    pub fn named_by(line: &[u8]) -> Option<Self> {
        let names = columns_of(line.strip_prefix(FIELDS)?.trim_ascii());
        Some(Self {
            names: names.map(<[u8]>::to_vec).collect(),
        })
    }

    /// Returns true if a line has one field for each column.
    #[must_use]
    pub fn fit(&self, line: &[u8]) -> bool {
        columns_of(line).count() == self.names.len()
    }

    /// Returns a field in the form of the Common Log Format, or `-` if the log does not have it.
    #[must_use]
    pub fn field(&self, field: Field, line: &[u8]) -> Vec<u8> {
        let column = |name| unquoted(self.column(name, line).unwrap_or(NOTHING));
        let is_quoted = |name| self.column(name, line).and_then(quoted_bytes).is_some();
        match field {
            Field::Url => match (self.column("cs-uri-stem", line), column("cs-uri-query")) {
                (Some(path), query) if query != NOTHING => {
                    [&unquoted(path)[..], b"?", &query].concat()
                }
                (Some(path), _) => unquoted(path),
                (None, _) => column("cs-uri"),
            },
            Field::Host => column("c-ip"),
            Field::Status => column("sc-status"),
            Field::UserAgent if line.contains(&b'\t') || is_quoted("cs(User-Agent)") => {
                column("cs(User-Agent)")
            }
            Field::UserAgent => with_blanks(column("cs(User-Agent)")),
            Field::Method => column("cs-method"),
            Field::Time => match (self.column("date", line), self.column("time", line)) {
                (Some(date), Some(time)) => [date, b" ", time].concat(),
                (date, time) => date.or(time).unwrap_or(NOTHING).to_vec(),
            },
            Field::User => column("cs-username"),
            Field::Bytes => column("sc-bytes"),
            Field::Referrer => column("cs(Referer)"),
        }
    }

    fn column<'l>(&self, name: &str, line: &'l [u8]) -> Option<&'l [u8]> {
        let mut columns = self.names.iter().zip(columns_of(line));
        let (_, found) = columns.find(|(known, _)| known.as_slice() == name.as_bytes())?;
        Some(found)
    }
}

/// Splits a line into columns. IIS separates them by a space, others by a tab.
fn columns_of(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(line);
    std::iter::from_fn(move || {
        let text = rest?;
        let end = quoted_bytes(text)
            .or_else(|| memchr::memchr2(b' ', b'\t', text))
            .unwrap_or(text.len());
        rest = text.get(end + 1..);
        Some(&text[..end])
    })
}

/// Returns the length of the string in quotes that a text begins with. It may have blanks, and
/// doubled quotes.
fn quoted_bytes(text: &[u8]) -> Option<usize> {
    let mut rest = text.strip_prefix(b"\"")?;
    loop {
        rest = &rest[memchr::memchr(b'"', rest)? + 1..];
        match rest {
            [b'"', after @ ..] => rest = after,
            [] | [b' ' | b'\t', ..] => return Some(text.len() - rest.len()),
            _ => return None,
        }
    }
}

fn unquoted(field: &[u8]) -> Vec<u8> {
    let Some(end) = quoted_bytes(field) else {
        return field.to_vec();
    };
    let (mut text, mut is_escape) = (field[1..end - 1].to_vec(), false);
    text.retain(|byte| {
        is_escape = *byte == b'"' && !is_escape;
        !is_escape
    });
    text
}

/// Restores the spaces in a user agent. IIS writes a plus for each space. A plus directly after a
/// space was a real plus, as in `(+http://...)`.
fn with_blanks(agent: Vec<u8>) -> Vec<u8> {
    let mut before = 0;
    let mut with_blanks = Vec::with_capacity(agent.len());
    for byte in agent {
        let is_blank = byte == b'+' && before != b' ';
        before = if is_blank { b' ' } else { byte };
        with_blanks.push(before);
    }
    with_blanks
}

/// Returns whether a line looks like one in this format: it begins with a time, and has a path
/// after a method.
pub(super) fn wants_columns(line: &[u8]) -> bool {
    let begins = line.first_chunk::<20>().is_some_and(|begin| {
        let shape = begin.map(|byte| match byte {
            b'0'..=b'9' => b'0',
            b'\t' => b' ',
            other => other,
        });
        shape == *b"0000-00-00 00:00:00 " || shape.starts_with(b"00:00:00 ")
    });
    let methods: [&[u8]; 3] = [b"GET", b"POST", b"HEAD"];
    begins
        && methods.iter().any(|method| {
            let behind = memmem::find(line, method).map(|at| &line[at + method.len()..]);
            behind.is_some_and(|it| it.starts_with(b" /") || it.starts_with(b"\t/"))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_in_quotes_is_one_field() {
        let columns =
            Columns::named_by(b"#Fields: cs(User-Agent) sc-status").expect("it names columns");
        let line = br#""C++ ""feed"" reader" 200"#;
        assert!(columns.fit(line));
        assert_eq!(
            columns.field(Field::UserAgent, line),
            br#"C++ "feed" reader"#
        );
    }

    #[test]
    fn columns_are_those_that_the_log_names() {
        let columns = Columns::named_by(
            b"#Fields: date time cs-method cs-uri-stem cs-uri-query c-ip cs(User-Agent) sc-status",
        )
        .expect("it names columns");
        let line = b"2026-11-21 16:48:21 GET /a x=1 ::1 Bot/2+(;++http://bot.example/) 200";
        assert!(columns.fit(line) && wants_columns(line));
        for (field, expected) in [
            (Field::Url, "/a?x=1"),
            (Field::Host, "::1"),
            (Field::Status, "200"),
            (Field::UserAgent, "Bot/2 (; +http://bot.example/)"),
            (Field::Method, "GET"),
            (Field::Time, "2026-11-21 16:48:21"),
            (Field::User, "-"),
        ] {
            let found = columns.field(field, line);
            assert_eq!(String::from_utf8_lossy(&found), expected);
        }
        assert!(!columns.fit(b"2026-11-21 16:48:21 GET"));
        assert!(!wants_columns(b"2026-11-21 16:48:21 started"));
    }
}
