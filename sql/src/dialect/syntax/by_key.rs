//! Refuses `merge into` and `update`, with the command that changes rows by their key instead.
//!
//! The command is made of the statement's own text. What cannot be found there is in capitals.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::error::Refusal;
use super::parse::between;
use super::tokens::begin_with;

/// A message with a longer query would be cut off.
const QUERY_BYTES_MAX: usize = 220;

type Tokens<'t> = &'t [TokenWithSpan];

/// Returns `None` for a statement of another kind. `lines` are those of the whole text.
pub(super) fn refusal(tokens: Tokens<'_>, lines: &[&str]) -> Option<Refusal> {
    let tokens = after(tokens, "explain");
    if begin_with(tokens, "update") {
        let tokens = &tokens[1..];
        let query = updated_rows(tokens, lines)
            .filter(|query| query.len() <= QUERY_BYTES_MAX)
            .unwrap_or_else(|| {
                "select * replace (VALUE as COLUMN) from 'TABLE' where CONDITION".to_owned()
            });
        let instead = format!(
            "merge the changed rows by a unique KEY that the update leaves as it is: {}",
            command(&query, tokens, "KEY")
        );
        return Some(Refusal::unsupported("update", &instead));
    }
    if !begin_with(tokens, "merge") {
        return None;
    }

    let tokens = after(&tokens[1..], "into");
    let (source, rest) = split_at(split_at(tokens, "using").1, "on");
    let (condition, clauses) = split_at(rest, "when");
    let source = text(source, lines)
        .filter(|source| source.len() <= QUERY_BYTES_MAX)
        .unwrap_or_else(|| "'CHANGES'".to_owned());
    let key = key_columns(condition).unwrap_or_else(|| "KEY".to_owned());
    let mut line = command(&format!("from {source}"), tokens, &key);
    if clauses
        .windows(2)
        .any(|words| begin_with(words, "then delete"))
    {
        line += " --delete-where CONDITION";
    }
    let instead = format!(
        "--merge-on replaces the whole rows that have the same key, and adds all others; if your \
         `when` clauses do less, filter or join in its query, or add --newest-by: {line}"
    );
    Some(Refusal::unsupported("merge into", &instead))
}

/// Makes `select * replace (1 as a) from 't' where b` of `'t' set a = 1 where b`.
fn updated_rows(tokens: Tokens<'_>, lines: &[&str]) -> Option<String> {
    let (table, rest) = split_at(tokens, "set");
    let (mut assignments, condition) = split_at(rest, "where");
    if assignments.is_empty() || !split_at(assignments, "from").1.is_empty() {
        return None;
    }

    let mut replacements = Vec::new();
    while !assignments.is_empty() {
        let (assignment, rest) = split_at(assignments, ",");
        let (column, value) = split_at(assignment, "=");
        if column.len() != 1 {
            return None;
        }
        replacements.push(format!(
            "{} as {}",
            text(value, lines)?,
            text(column, lines)?
        ));
        assignments = rest;
    }
    let filter = text(condition, lines).map_or_else(String::new, |text| format!(" where {text}"));
    Some(format!(
        "select * replace ({}) from {}{filter}",
        replacements.join(", "),
        text(table, lines)?
    ))
}

/// Makes `a,b` of `t.a = s.a and t.b = s.b`.
fn key_columns(mut condition: Tokens<'_>) -> Option<String> {
    let mut names = Vec::new();
    while !condition.is_empty() {
        let (equation, rest) = split_at(condition, "and");
        let (left, right) = split_at(equation, "=");
        names.push(column_name(left).filter(|name| column_name(right) == Some(name))?);
        condition = rest;
    }
    (!names.is_empty()).then(|| names.join(","))
}

fn column_name(tokens: Tokens<'_>) -> Option<&str> {
    if let [_, dot, name] = tokens
        && dot.token == Token::Period
        && let Token::Word(word) = &name.token
    {
        return Some(&word.value);
    }
    None
}

/// Returns the command that merges a query into the table with which `tokens` begin.
fn command(query: &str, tokens: Tokens<'_>, key: &str) -> String {
    let table = match tokens.first().map(|first| &first.token) {
        Some(Token::SingleQuotedString(place)) => place,
        _ => "FOLDER",
    };
    let [query, table, key] = [query, table, key].map(shell_word);
    format!("vivat sql {query} --output {table} --parts-format delta --merge-on {key}")
}

/// Uses double quotes if it needs any, because SQL is full of single ones.
pub(crate) fn shell_word(text: &str) -> String {
    if text
        .chars()
        .all(|sign| sign.is_alphanumeric() || "/:.,_-=".contains(sign))
    {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for sign in text.chars() {
        if "\"$`\\".contains(sign) {
            quoted.push('\\');
        }
        quoted.push(sign);
    }
    quoted + "\""
}

fn after<'t>(tokens: Tokens<'t>, optional_word: &str) -> Tokens<'t> {
    &tokens[usize::from(begin_with(tokens, optional_word))..]
}

/// Returns the tokens before and after the first such word outside of brackets.
fn split_at<'t>(tokens: Tokens<'t>, word: &str) -> (Tokens<'t>, Tokens<'t>) {
    let mut depth = 0_usize;
    for (position, next) in tokens.iter().enumerate() {
        match next.token {
            Token::LParen | Token::LBracket | Token::LBrace => depth += 1,
            Token::RParen | Token::RBracket | Token::RBrace => depth = depth.saturating_sub(1),
            _ if depth == 0 && begin_with(&tokens[position..], word) => {
                return (&tokens[..position], &tokens[position + 1..]);
            }
            _ => {}
        }
    }
    (tokens, &[])
}

/// Returns the tokens as they were typed, on one line and without comments.
fn text(tokens: Tokens<'_>, lines: &[&str]) -> Option<String> {
    let mut end = tokens
        .first()
        .filter(|_| tokens.len() <= QUERY_BYTES_MAX)?
        .span
        .start;
    let mut text = String::new();
    for next in tokens {
        if next.span.start != end {
            text.push(' ');
        }
        end = next.span.end;
        text += &between(lines, next.span.start, end);
    }
    Some(text)
}
