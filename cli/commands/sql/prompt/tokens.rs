//! Divides an unfinished statement into tokens. Unlike the parser, it accepts any text.

/// What a token is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A keyword, a number or a name without quotes.
    Word,
    /// A name in double quotes.
    Name,
    /// A text in single quotes.
    Text,
    Comment,
    Symbol,
    /// Parentheses with all that is between them.
    Group,
}

#[derive(Debug, Clone, Copy)]
pub struct Token<'t> {
    pub kind: Kind,
    pub text: &'t str,
    /// Its offset in the whole text.
    pub start: usize,
    /// A letter at its end would become part of it.
    pub is_open: bool,
}

impl Token<'_> {
    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Returns true if it is one of these words or symbols, which have blanks between them.
    pub fn is(&self, words: &str) -> bool {
        words
            .split(' ')
            .any(|word| word.eq_ignore_ascii_case(self.text))
    }

    /// Returns its text without quotes.
    pub fn value(&self) -> String {
        if !matches!(self.kind, Kind::Name | Kind::Text) {
            return self.text.to_owned();
        }
        let (quote, rest) = self.text.split_at(1);
        rest[..rest.len() - usize::from(!self.is_open)].replace(&quote.repeat(2), quote)
    }
}

pub fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

pub fn tokens(text: &str) -> Vec<Token<'_>> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let after = |end: &str| Some(2 + rest[2..].find(end)? + end.len());
        let (kind, length) = match first {
            '\'' => (Kind::Text, quoted_length(rest, first)),
            '"' => (Kind::Name, quoted_length(rest, first)),
            _ if rest.starts_with("--") => (Kind::Comment, after("\n")),
            _ if rest.starts_with("/*") => (Kind::Comment, after("*/")),
            _ if is_in_word(first) => (Kind::Word, rest.find(|next| !is_in_word(next))),
            _ => (Kind::Symbol, Some(first.len_utf8())),
        };
        let (own, later) = rest.split_at(length.unwrap_or(rest.len()));
        tokens.push(Token {
            kind,
            text: own,
            start: text.len() - rest.len(),
            is_open: length.is_none(),
        });
        rest = later.trim_start();
    }
    tokens
}

/// Returns the length up to the closing quote, if there is one. A doubled quote closes nothing.
fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut end = 0;
    while text[end..].starts_with(quote) {
        end += text[end + 1..].find(quote)? + 2;
    }
    Some(end)
}

/// Returns the statement around the cursor, without comments. Parentheses that do not hold the
/// cursor become one token, because the names in them are out of scope.
pub fn statement_at(text: &str, cursor: usize) -> Vec<Token<'_>> {
    let (mut statement, mut open) = (Vec::<Token<'_>>::new(), Vec::new());
    for mut token in tokens(text) {
        match token.text {
            _ if token.kind == Kind::Comment => continue,
            ";" if token.start >= cursor => break,
            ";" => {
                statement.clear();
                open.clear();
                continue;
            }
            "(" => open.push((statement.len(), token.start)),
            ")" => {
                if let Some((index, start)) = open.pop()
                    && !(start < cursor && cursor <= token.start)
                {
                    statement.truncate(index);
                    token.text = &text[start..token.end()];
                    (token.kind, token.start) = (Kind::Group, start);
                }
            }
            _ => {}
        }
        statement.push(token);
    }
    statement
}
