//! Lines of logfmt: `level=info msg="request done" ms=12 cached`.

use std::borrow::Cow;

use super::line::{quote_end, unescaped};

/// A key and its value.
pub(crate) type Pair<'l> = (&'l [u8], Cow<'l, [u8]>);

/// Returns the pairs of a line, or `None` if it is not logfmt. A key without `=` has the value
/// `true`. Most keys must have one, or each word of a sentence would become a column.
pub(crate) fn pairs(line: &[u8]) -> Option<Vec<Pair<'_>>> {
    let (mut pairs, mut flags) = (Vec::new(), 0);
    let mut rest = line.trim_ascii();
    let begins_with_pair = rest.iter().find(|it| b"= ".contains(it)) == Some(&b'=');
    while !rest.is_empty() {
        let end = rest
            .iter()
            .position(|byte| *byte <= b' ' || b"=\",".contains(byte));
        let (key, after) = rest.split_at(end.unwrap_or(rest.len()));
        let (value, after) = match after {
            [b'=', b'"', quoted @ ..] => {
                let end = quote_end(quoted)?;
                (unescaped(&quoted[..end]), &quoted[end + 1..])
            }
            [b'=', plain @ ..] => {
                let end = plain.iter().position(u8::is_ascii_whitespace);
                let (value, after) = plain.split_at(end.unwrap_or(plain.len()));
                (value.into(), after)
            }
            _ => {
                flags += 1;
                (b"true".into(), after)
            }
        };
        let is_key = key.first().is_some_and(|first| !first.is_ascii_digit());
        if !is_key || !after.first().is_none_or(u8::is_ascii_whitespace) {
            return None;
        }
        pairs.push((key, value));
        rest = after.trim_ascii_start();
    }
    (flags * 2 < pairs.len() + usize::from(begins_with_pair)).then_some(pairs)
}
