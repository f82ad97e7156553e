//! Names of columns as users type them, alone and in lists.
//!
//! A name may contain any character. In a list, `City, state` is written as `"City, state"`, with
//! each quote doubled, or as `{City, state}`. Lists are not split inside brackets either.

use vivat_mapreduce::{CsvHeader, ProgramError};

/// The only characters that may precede or follow a quoted name.
const AROUND_NAMES: &[char] = &['(', ')', ',', ';', '=', '|', '+', '-', '*', '/', '^'];

/// Returns the length of the quoted or braced name at the start of a text, whatever follows it.
pub(crate) fn enclosed_length(text: &str) -> Option<usize> {
    if text.starts_with('{') {
        return text.find('}').map(|end| end + 1);
    }
    let mut rest = text.strip_prefix('"')?;
    loop {
        rest = &rest[rest.find('"')? + 1..];
        match rest.strip_prefix('"') {
            Some(behind) => rest = behind,
            None => return Some(text.len() - rest.len()),
        }
    }
}

/// Like [`enclosed_length`], but returns `None` if the name continues after the closing quote.
fn quoted_length(text: &str) -> Option<usize> {
    let length = enclosed_length(text)?;
    if text.starts_with('{') {
        return Some(length);
    }
    let rest = &text[length..];
    // A quote may be a part of a name, as in `"Sea Cat" copies`.
    let behind = rest.trim_start();
    let ends = behind.is_empty() || behind.starts_with(AROUND_NAMES);
    ends.then_some(length)
}

/// Returns the length of the single-quoted string at the start of a text. Two quotes stand for one.
/// An apostrophe within a word is not a quote.
pub(crate) fn text_length(text: &str) -> Option<usize> {
    let mut rest = text.strip_prefix('\'')?;
    loop {
        rest = &rest[rest.find('\'')? + 1..];
        match rest.strip_prefix('\'') {
            Some(behind) => rest = behind,
            None => break,
        }
    }
    let ends = !rest.starts_with(|it: char| it.is_alphanumeric() || it == '_');
    ends.then(|| text.len() - rest.len())
}

/// Returns the characters outside quotes, braces and brackets, with their positions.
fn outside(text: &str) -> Vec<(usize, char)> {
    let mut found = Vec::new();
    let (mut at, mut depth) = (0, 0_u32);
    let (mut may_begin, mut before) = (true, ' ');
    while let Some(character) = text[at..].chars().next() {
        let begins_text = character == '\''
            && (before.is_whitespace() || AROUND_NAMES.contains(&before) || "<>~".contains(before));
        before = character;
        if let Some(length) = begins_text.then(|| text_length(&text[at..])).flatten() {
            at += length;
            may_begin = false;
            continue;
        }
        let is_name = character == '{' || (may_begin && character == '"');
        if let Some(length) = is_name.then(|| enclosed_length(&text[at..])).flatten() {
            at += length;
            may_begin = false;
            continue;
        }
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ if depth == 0 => found.push((at, character)),
            _ => {}
        }
        let is_blank = character.is_whitespace();
        may_begin = AROUND_NAMES.contains(&character) || (is_blank && may_begin);
        at += character.len_utf8();
    }
    found
}

/// Returns the length of the brackets at the start of a text, or `None` if they are never closed.
pub(crate) fn bracket_length(text: &str) -> Option<usize> {
    let behind = outside(&format!("{text} ")).first().copied();
    behind.map(|(at, _)| at)
}

/// Splits a text at some characters, but not inside quotes, braces or brackets.
pub(crate) fn split<'t>(text: &'t str, signs: &[char]) -> Vec<&'t str> {
    let mut start = 0;
    let mut parts = Vec::new();
    for (at, sign) in outside(text) {
        if signs.contains(&sign) {
            parts.push(&text[start..at]);
            start = at + sign.len_utf8();
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Splits a text at a word that is outside quotes and brackets.
pub(crate) fn parted<'t>(text: &'t str, word: &str) -> (&'t str, Option<&'t str>) {
    let blanks = outside(text).into_iter().filter(|it| it.1.is_whitespace());
    for blank in blanks.map(|(at, _)| at) {
        let rest = text[blank..].trim_start();
        let behind = rest.get(word.len()..).unwrap_or_default();
        let is_word = rest
            .get(..word.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(word));
        if is_word && behind.starts_with(|it: char| it.is_whitespace() || it == '(') {
            return (text[..blank].trim(), Some(behind.trim()));
        }
    }
    (text, None)
}

/// Splits a text at the first `=` that is not part of a comparison such as `==` or `<=`.
pub(crate) fn split_equation(text: &str) -> Option<(&str, &str)> {
    let is_alone = |at: usize| {
        !text[..at].ends_with(['=', '<', '>', '!']) && !text[at + 1..].starts_with(['=', '~'])
    };
    let mut signs = outside(text).into_iter().filter(|(_, sign)| *sign == '=');
    let (at, _) = signs.find(|(at, _)| is_alone(*at))?;
    Some((text[..at].trim(), text[at + 1..].trim()))
}

/// Reads `NAME = EXPRESSION`. Returns the name, and the expression as it was typed.
pub(crate) fn definition(item: &str) -> Result<(String, &str), String> {
    let (typed, expression) =
        split_equation(item).ok_or_else(|| format!("it takes NAME = EXPRESSION, not `{item}`"))?;
    Ok((name(typed), expression))
}

/// Splits a list at commas and semicolons. Returns the items as they were typed.
pub(crate) fn items(list: &str) -> Vec<&str> {
    let items = split(list, &[',', ';']).into_iter().map(str::trim);
    items.filter(|item| !item.is_empty()).collect()
}

/// Returns the name without the quotes or braces around it.
pub(crate) fn name(typed: &str) -> String {
    let typed = typed.trim();
    if quoted_length(typed) != Some(typed.len()) {
        return typed.to_owned();
    }
    let inner = &typed[1..typed.len() - 1];
    match typed.starts_with('"') {
        true => inner.replace("\"\"", "\"").trim().to_owned(),
        false => inner.trim().to_owned(),
    }
}

/// Returns the names in a list.
pub(crate) fn names(list: &str) -> Vec<String> {
    items(list).into_iter().map(name).collect()
}

/// Returns a name as it can be typed in any list.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Writes a list that [`names`] reads as these names.
pub(crate) fn list<'n>(all: impl IntoIterator<Item = &'n str>) -> String {
    const SPECIAL: &[char] = &[',', ';', '=', '(', ')', '{', '}', '"'];
    let typed = |name: &str| match name.contains(SPECIAL) {
        true => quoted(name),
        false => name.to_owned(),
    };
    let typed: Vec<String> = all.into_iter().map(typed).collect();
    typed.join(",")
}

/// Returns the index of a column. Tries the name first as it was typed, then without quotes.
///
/// # Errors
///
/// Returns an error if no column has that name, or several have.
pub(crate) fn column(header: &CsvHeader, typed: &str) -> Result<usize, ProgramError> {
    let bare = name(typed);
    let as_typed = header.column(typed.trim());
    as_typed.or_else(|_| header.column(&bare))
}

/// A list of columns, which may turn out to be one column with commas in its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) names: Vec<String>,
    /// The whole list as it was typed.
    pub(crate) whole: String,
}

impl Listed {
    pub(crate) fn from_list(list: &str) -> Self {
        Self {
            names: names(list),
            whole: list.trim().to_owned(),
        }
    }

    /// Returns the indices of the columns in a file. If a name is missing, but a column has the
    /// whole list as its name, that column is returned.
    ///
    /// # Errors
    ///
    /// Returns an error if a column is missing or several have its name.
    pub(crate) fn columns(&self, header: &CsvHeader) -> Result<Vec<usize>, ProgramError> {
        let columns = self.names.iter().map(|name| header.column(name));
        let columns: Result<Vec<usize>, _> = columns.collect();
        columns.or_else(|error| match header.column(&self.whole) {
            Ok(column) => Ok(vec![column]),
            Err(_) => Err(error),
        })
    }

    /// Returns the same indices, each with its name as it was typed.
    pub(crate) fn named(&self, header: &CsvHeader) -> Result<Vec<(String, usize)>, ProgramError> {
        let columns = self.columns(header)?;
        Ok(self.found(columns.len()).into_iter().zip(columns).collect())
    }

    /// Returns the names of the columns, given how many [`Self::columns`] found.
    pub(crate) fn found(&self, columns: usize) -> Vec<String> {
        match columns == self.names.len() {
            true => self.names.clone(),
            false => vec![self.whole.clone()],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_what_was_typed_whatever_is_in_them() {
        for (list, expected) in [
            ("a, b;c", &["a", "b", "c"][..]),
            ("\"City, state\"", &["City, state"]),
            (
                "{City, state}; {Amount (EUR}",
                &["City, state", "Amount (EUR"],
            ),
            ("\"5\"\" pipe\", 5\" pipe", &["5\" pipe", "5\" pipe"]),
            ("Amount (net, EUR),x", &["Amount (net, EUR)", "x"]),
            ("\"Sea\" cat, \"open", &["\"Sea\" cat", "\"open"]),
            ("\" a = b \",", &["a = b"]),
            ("", &[]),
        ] {
            assert_eq!(names(list), expected, "{list}");
        }
    }

    #[test]
    fn list_of_any_names_is_read_as_these_names() {
        let all = [
            "a",
            "City, state",
            "x=y",
            "\"q\"",
            "{b}",
            "5\" pipe",
            "(",
            "a;b",
        ];
        assert_eq!(names(&list(all)), all);
        assert_eq!(list(["PTS", "a b"]), "PTS,a b");
    }

    #[test]
    fn equation_is_split_outside_of_names() {
        let split = split_equation("\"a=b\" = {c=d}");
        assert_eq!(split, Some(("\"a=b\"", "{c=d}")));
        assert_eq!(split_equation("sum(a=b)"), None);
    }
}
