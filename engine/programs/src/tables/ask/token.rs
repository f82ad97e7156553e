//! Cuts an expression into tokens, and marks mistakes in it.

use crate::tables::table::names::{enclosed_length, name, text_length};

/// A part of an expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token<'t> {
    Number(&'t str),
    /// A name in double quotes or braces.
    Quoted(String),
    /// A name without quotes, or a word such as `and`.
    Word(&'t str),
    /// A text in single quotes.
    Text(String),
    Sign(&'static str),
    End,
}

/// A mistake, and where it is in the expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mistake {
    pub(crate) at: usize,
    pub(crate) what: String,
}

impl Mistake {
    pub(super) fn new(at: usize, what: impl Into<String>) -> Self {
        let what = what.into();
        Self { at, what }
    }

    /// Returns the message, and below it the expression with a mark at the mistake.
    pub(crate) fn shown(&self, text: &str) -> String {
        let before = &text[..text.floor_char_boundary(self.at)];
        let line = before.rfind('\n').map_or(0, |end| end + 1);
        let end = text[line..].find('\n').map_or(text.len(), |end| line + end);
        let blanks = " ".repeat(before[line..].chars().count());
        format!("{}\n  {}\n  {blanks}^", self.what, &text[line..end])
    }
}

/// Operators and punctuation, longest first.
const SIGNS: [&str; 21] = [
    "||", "==", "!=", "<>", "<=", ">=", "=~", "!~", "=", "<", ">", "(", ")", ",", "+", "-", "*",
    "/", "%", "^", ";",
];

fn is_letter(it: char) -> bool {
    it.is_alphanumeric() || matches!(it, '_' | '.')
}

/// Returns the tokens with their places. The last one is [`Token::End`].
pub(super) fn tokens(text: &str) -> Result<Vec<(usize, Token<'_>)>, Mistake> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(first) = text[at..].chars().next() {
        let rest = &text[at..];
        if first.is_whitespace() {
            at += first.len_utf8();
            continue;
        }
        let (token, length) = match first {
            '"' | '{' => match enclosed_length(rest) {
                Some(length) => (Token::Quoted(name(&rest[..length])), length),
                None => return Err(Mistake::new(at, "this name is never closed")),
            },
            '\'' => match text_length(rest) {
                Some(length) => {
                    let inner = rest[1..length - 1].replace("''", "'");
                    (Token::Text(inner), length)
                }
                None => return Err(Mistake::new(at, "this text is never closed")),
            },
            '0'..='9' | '.' => {
                let length = number_length(rest);
                (Token::Number(&rest[..length]), length)
            }
            first if is_letter(first) => {
                let length = rest.find(|it| !is_letter(it)).unwrap_or(rest.len());
                (Token::Word(&rest[..length]), length)
            }
            first => match SIGNS.iter().find(|sign| rest.starts_with(**sign)) {
                Some(sign) => (Token::Sign(sign), sign.len()),
                None if first == ':' => {
                    return Err(Mistake::new(at, "a time needs single quotes: '16:48'"));
                }
                None => {
                    let what = format!("`{first}` has no meaning in an expression");
                    return Err(Mistake::new(at, what));
                }
            },
        };
        tokens.push((at, token));
        at += length;
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

/// Returns the length of a number, which may have an exponent with a sign.
fn number_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut length = 0;
    while let Some(byte) = bytes.get(length) {
        let is_sign = matches!(byte, b'+' | b'-')
            && matches!(bytes[length - 1], b'e' | b'E')
            && bytes.get(length + 1).is_some_and(u8::is_ascii_digit);
        if !byte.is_ascii_alphanumeric() && !matches!(byte, b'.' | b'_') && !is_sign {
            break;
        }
        length += 1;
    }
    length
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistake_is_marked_below_the_expression() {
        let mistake = Mistake::new("Größe = ".len(), "here");
        assert_eq!(
            mistake.shown("Größe = ? 1"),
            "here\n  Größe = ? 1\n          ^"
        );
    }

    #[test]
    fn texts_names_and_numbers_are_told_apart() {
        let found = tokens("a.b>=1.5e-3 'it''s' {x y}||\"z\"").expect("it is cut");
        let found: Vec<Token<'_>> = found.into_iter().map(|(_, token)| token).collect();
        let expected = [
            Token::Word("a.b"),
            Token::Sign(">="),
            Token::Number("1.5e-3"),
            Token::Text("it's".to_owned()),
            Token::Quoted("x y".to_owned()),
            Token::Sign("||"),
            Token::Quoted("z".to_owned()),
            Token::End,
        ];
        assert_eq!(found, expected);
        assert_eq!(tokens("a ? b").expect_err("it is refused").at, 2);
        assert_eq!(tokens("a == 'b").expect_err("it is refused").at, 5);
    }
}
