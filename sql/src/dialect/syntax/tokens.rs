//! Adapts the tokens of a statement to the parser's generic dialect, which released queries are
//! written in. It lacks some spellings that people type, and misreads others.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use super::advice;
use super::rewrite::SUMMARIZED;

/// The parser takes these for functions without parentheses, so `user.name` would not be a field.
const PLAIN_NAMES: [Keyword; 4] = [
    Keyword::CURRENT_CATALOG,
    Keyword::CURRENT_USER,
    Keyword::SESSION_USER,
    Keyword::USER,
];
/// The words after which `isnull` is a name, and not an operator.
const BEFORE_NAMES: [&str; 12] = [
    "and", "as", "by", "distinct", "else", "not", "on", "or", "select", "then", "when", "where",
];

/// The first words of what may stand before a query.
const BEFORE_QUERIES: [Keyword; 8] = [
    Keyword::ALL,
    Keyword::BY,
    Keyword::CREATE,
    Keyword::DESC,
    Keyword::DESCRIBE,
    Keyword::DISTINCT,
    Keyword::EXPLAIN,
    Keyword::WITH,
];

/// The tokens that the parser gets.
#[derive(Default)]
pub(super) struct Adapted {
    pub(super) tokens: Vec<TokenWithSpan>,
    /// The closing parenthesis of each `as materialized (...)`.
    pub(super) materialized: Vec<Location>,
    pub(super) has_summary: bool,
}

/// Returns true if the tokens begin with these words and signs, in any letter case.
pub(super) fn begin_with(tokens: &[TokenWithSpan], words: &str) -> bool {
    let mut tokens = tokens.iter();
    words
        .split(' ')
        .all(|word| match tokens.next().map(|next| &next.token) {
            Some(Token::Word(own)) => {
                own.quote_style.is_none() && own.value.eq_ignore_ascii_case(word)
            }
            Some(sign) => sign.to_string() == word,
            None => false,
        })
}

/// Returns the position of the parenthesis that closes the first one.
pub(super) fn closing_parenthesis(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut depth = 0_i64;
    tokens.iter().position(|next| {
        depth += i64::from(next.token == Token::LParen) - i64::from(next.token == Token::RParen);
        depth == 0 && next.token == Token::RParen
    })
}

/// Returns a keyword that has the place of another token.
fn keyword_at(word: &str, other: &TokenWithSpan) -> TokenWithSpan {
    TokenWithSpan::new(Token::make_keyword(word), other.span)
}

/// Puts `from` before a table, and leaves a query as it is.
pub(super) fn as_query(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let is_query = ["select", "from", "with", "values", "("]
        .iter()
        .any(|word| begin_with(tokens, word));
    let from = tokens
        .first()
        .filter(|_| !is_query)
        .map(|first| keyword_at("from", first));
    from.into_iter().chain(tokens.iter().cloned()).collect()
}

pub(super) fn adapt(tokens: &[TokenWithSpan]) -> Adapted {
    let mut adapted = Adapted::default();
    if begin_with(tokens, "summarize") {
        adapted.take_summary(tokens);
    } else {
        adapted.take_all(tokens);
    }
    adapted
}

impl Adapted {
    fn take_all(&mut self, mut rest: &[TokenWithSpan]) {
        while !rest.is_empty() {
            rest = &rest[self.take(rest)..];
        }
    }

    /// Appends `summarize t` as `select * from (from t) as SUMMARIZED`. The rewrite follows when
    /// the columns are known.
    fn take_summary(&mut self, summary: &[TokenWithSpan]) {
        let at = |token| TokenWithSpan::new(token, summary[0].span);
        let word = |word| keyword_at(word, &summary[0]);
        let source = &summary[1 + usize::from(begin_with(summary, "summarize table"))..];
        self.tokens.extend([
            word("select"),
            at(Token::Mul),
            word("from"),
            at(Token::LParen),
        ]);
        self.take_all(&as_query(source));
        let name = Token::make_word(SUMMARIZED, Some('"'));
        self.tokens
            .extend([at(Token::RParen), word("as"), at(name)]);
        self.has_summary = true;
    }

    /// Appends the first tokens of `rest`, and returns how many it has used.
    fn take(&mut self, rest: &[TokenWithSpan]) -> usize {
        let mut next = rest[0].clone();
        if begin_with(rest, "as not materialized (") {
            self.tokens.push(next);
            return 3;
        }
        if begin_with(rest, "as materialized (") {
            let end = closing_parenthesis(rest).map(|end| rest[end].span.start);
            self.materialized.extend(end);
            self.tokens.push(next);
            return 2;
        }

        // The parser takes no `where` after a lone `from`.
        if begin_with(rest, "from") && self.expects_query() && !has_select(rest) {
            let star = TokenWithSpan::new(Token::Mul, next.span);
            self.tokens.extend([keyword_at("select", &next), star]);
        }

        // Elsewhere `summarize` may be a column, and alone a table.
        if ["from", "join", "as"]
            .iter()
            .any(|word| begin_with(rest, word))
            && begin_with(&rest[1..], "( summarize")
            && let Some(end @ 4..) = closing_parenthesis(rest)
        {
            self.tokens.extend_from_slice(&rest[..2]);
            self.take_summary(&rest[2..end]);
            return end;
        }

        // These would become the names of columns.
        for (operator, meaning) in [("isnull", "is null"), ("notnull", "is not null")] {
            if begin_with(rest, operator) && self.ends_with_operand() {
                self.tokens
                    .extend(meaning.split(' ').map(|word| keyword_at(word, &next)));
                return 1;
            }
        }
        if self.continue_number(&next) {
            return 1;
        }

        // The parser would expect `of` after the alias in `select name member`.
        let is_alias = begin_with(rest, "member") && !begin_with(rest, "member of");
        if let Token::Word(word) = &mut next.token
            && (is_alias || PLAIN_NAMES.contains(&word.keyword))
        {
            word.keyword = Keyword::NoKeyword;
        }
        self.tokens.push(next);
        1
    }

    /// Returns true if a query begins with the next token.
    fn expects_query(&self) -> bool {
        let before = words_of_term(self.tokens.iter().rev(), (Token::RParen, Token::LParen));
        let is_prefix = before
            .last()
            .is_none_or(|first| BEFORE_QUERIES.contains(first));
        is_prefix && !before.contains(&Keyword::SELECT) && !before.contains(&Keyword::FROM)
    }

    fn ends_with_operand(&self) -> bool {
        match self.tokens.last().map(|last| &last.token) {
            Some(Token::Word(word)) => !BEFORE_NAMES.contains(&word.value.to_lowercase().as_str()),
            other => matches!(other, Some(Token::RParen | Token::RBracket)),
        }
    }

    /// Joins the parts of `1_000.5`, which would be the number 1 under the name `_000`.
    fn continue_number(&mut self, next: &TokenWithSpan) -> bool {
        let Some(TokenWithSpan {
            token: Token::Number(digits, _),
            span,
        }) = self.tokens.last_mut()
        else {
            return false;
        };
        let more = next.token.to_string();
        let is_part = span.end == next.span.start
            && more
                .chars()
                .all(|sign| matches!(sign, '0'..='9' | '_' | '.'));
        if is_part {
            digits.push_str(&more.replace('_', ""));
            span.end = next.span.end;
        }
        is_part
    }
}

fn has_select(query: &[TokenWithSpan]) -> bool {
    let own = query
        .iter()
        .take_while(|next| next.token != Token::VerticalBarRightAngleBracket);
    words_of_term(own, (Token::LParen, Token::RParen)).contains(&Keyword::SELECT)
}

/// Returns the keyword of each token outside of inner parentheses, up to a set operator or the
/// enclosing parenthesis.
fn words_of_term<'t>(
    tokens: impl Iterator<Item = &'t TokenWithSpan>,
    (opening, closing): (Token, Token),
) -> Vec<Keyword> {
    let (mut words, mut depth) = (Vec::new(), 0_i64);
    for TokenWithSpan { token, .. } in tokens {
        depth += i64::from(*token == opening) - i64::from(*token == closing);
        let word = match token {
            Token::Word(word) => word.keyword,
            _ => Keyword::NoKeyword,
        };
        match (depth, word) {
            (..0, _) | (0, Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT) => break,
            (0, word) => words.push(word),
            _ => {}
        }
    }
    words
}

/// Looks for syntax of other systems in a statement that cannot be parsed. Returns its name, what
/// works instead, and its place.
pub(super) fn foreign_syntax(tokens: &[TokenWithSpan]) -> Option<(&str, &str, Location)> {
    (0..tokens.len()).find_map(|start| {
        let (_, name, instead) = advice::SYNTAX
            .iter()
            .find(|(words, ..)| begin_with(&tokens[start..], words))?;
        Some((*name, *instead, tokens[start].span.start))
    })
}
