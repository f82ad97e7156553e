//! Divides a text into statements, and refuses those that a job may not run.

use std::ops::ControlFlow;
use std::thread;

use datafusion::sql::sqlparser::ast::{self, Expr};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};
use vivat_shared::table_output::Operation;
use vivat_shared::threads;

use super::by_key;
use super::copy::{self, CopyTarget, Source};
use super::error::Refusal;
use super::tables::TableName;
use super::tokens::{adapt, as_query, begin_with, closing_parenthesis, foreign_syntax};
use super::upkeep::{self, Translated, Upkeep};
use super::{SqlError, rewrite};
use crate::dialect::passes;
use crate::dialect::walk::{self, Visitor};

/// Only the pages that are used take memory.
const STACK_BYTES: usize = 256 << 20;
/// A job's specification has room for 48 KiB.
const STATEMENT_BYTES_MAX: usize = 40 << 10;
/// Each operator can make the tree one level deeper, and dropping a tree recurses.
const OPERATORS_MAX: usize = 5_000;
/// Planning takes time with the square of an expression's depth.
const DEPTH_MAX: usize = 300;
/// The parser also counts the statement, and two levels for each subquery.
const PARSER_DEPTH_MAX: usize = DEPTH_MAX + 50;

/// One statement of a text, with what it names.
#[derive(Debug, Clone)]
pub struct Statement {
    /// Its text, without the semicolon.
    pub(super) text: String,
    pub(super) start: Location,
    pub(super) kind: Kind,
    pub(crate) tables: Vec<TableName>,
}

/// What a statement does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    /// A query, or `describe` or `explain`.
    Query,
    /// The text is that of the query alone.
    Copy(CopyTarget),
    CreateView {
        name: String,
        if_exists: IfExists,
    },
    DropViews {
        names: Vec<String>,
        must_exist: bool,
    },
    ShowTables,
    /// It works on this Delta table. The tables of the statement are those of its subqueries.
    Upkeep(Upkeep, Box<TableName>),
}

/// What `create view` does if its name is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IfExists {
    Refuse,
    Replace,
    Keep,
}

impl Statement {
    /// Returns true if its result is the plan of a query.
    #[must_use]
    pub fn explains(&self) -> bool {
        tokens(&self.text).is_ok_and(|tokens| begin_with(&tokens, "explain"))
    }

    /// Returns true if it has a result.
    #[must_use]
    pub fn has_result(&self) -> bool {
        matches!(
            self.kind,
            Kind::Query | Kind::Copy(_) | Kind::ShowTables | Kind::Upkeep(..)
        )
    }

    /// Returns `None` unless it is `delete` or `optimize`.
    pub(crate) fn operation(&self) -> Option<Operation> {
        if let Kind::Upkeep(Upkeep::Rewrite(operation), _) = self.kind {
            Some(operation)
        } else {
            None
        }
    }
}

/// A statement with its tree, which only a [`deep_thread`] may hold.
#[derive(Debug)]
pub(crate) struct Parsed {
    pub(crate) statement: Statement,
    /// The tree as it was typed, which names the columns of the result.
    pub(crate) typed: ast::Statement,
    pub(crate) tree: ast::Statement,
    /// It has a `summarize`, which gives the types of columns.
    pub(crate) has_summary: bool,
}

/// Returns a builder for threads that parse or plan.
pub(crate) fn deep_thread() -> threads::ThreadBuilder {
    threads::named("query").stack_bytes(STACK_BYTES)
}

fn on_deep_thread<T: Send>(
    run: impl FnOnce() -> Result<T, SqlError> + Send,
) -> Result<T, SqlError> {
    thread::scope(|scope| {
        deep_thread()
            .spawn_scoped(scope, run)
            .map_err(|error| SqlError::new(&format!("no thread: {error}")))?
            .join()
    })
}

/// Returns the statements of a text.
///
/// # Errors
///
/// One of them is not SQL, is too large, or would write.
pub fn statements(text: &str) -> Result<Vec<Statement>, SqlError> {
    on_deep_thread(|| {
        Ok(parse(text)?
            .into_iter()
            .map(|parsed| parsed.statement)
            .collect())
    })
}

/// Returns true if a text at a prompt ends with a semicolon, or has nothing but comments.
#[must_use]
pub fn is_complete(text: &str) -> bool {
    let Ok(tokens) = tokens(text) else {
        // A quote is still open.
        return false;
    };
    tokens
        .last()
        .is_none_or(|last| last.token == Token::SemiColon)
}

/// Checks the text of a job. Returns its last statement.
pub(crate) fn check(text: &str) -> Result<Statement, SqlError> {
    on_deep_thread(|| {
        Ok(script(text)?
            .pop()
            .expect("a script ends with a query")
            .statement)
    })
}

/// Checks the text of `--replace-where`.
pub(crate) fn check_condition(text: &str) -> Result<(), SqlError> {
    on_deep_thread(|| condition(text).map(drop))
}

/// Parses the text of `--replace-where` as a query of the rows that it matches.
pub(crate) fn condition(text: &str) -> Result<Parsed, SqlError> {
    let (tokens, lines) = (tokens(text)?, Vec::from_iter(text.split_inclusive('\n')));
    let no_condition = || SqlError::new("it takes one condition, like \"day = '2026-01-31'\"");
    let first = tokens.first().ok_or_else(no_condition)?;
    let parsed = parse_one(
        text,
        &lines,
        &upkeep::matching_rows(first.span, None, &tokens),
    )?;
    upkeep::condition_text(&parsed.typed).ok_or_else(no_condition)?;

    if parsed.statement.tables.len() > 1 {
        return Err(SqlError::new(
            "it cannot read a table: write the values into the condition",
        ));
    }
    Ok(parsed)
}

/// Parses the text of a job: views, and then one query.
pub(crate) fn script(text: &str) -> Result<Vec<Parsed>, SqlError> {
    let parsed = parse(text)?;
    let is_view = |parsed: &Parsed| matches!(parsed.statement.kind, Kind::CreateView { .. });
    let is_job = |last: &Statement| last.kind == Kind::Query || last.operation().is_some();
    match parsed.split_last() {
        Some((last, views)) if is_job(&last.statement) && views.iter().all(is_view) => Ok(parsed),
        Some(_) | None => Err(SqlError::new("a job runs one query, after its views")),
    }
}

fn tokens(text: &str) -> Result<Vec<TokenWithSpan>, SqlError> {
    let mut tokens = Tokenizer::new(&GenericDialect, text)
        .tokenize_with_location()
        .map_err(|error| SqlError::from_parser(&error.to_string(), text))?;
    tokens.retain(|next| !matches!(next.token, Token::Whitespace(_)));
    Ok(tokens)
}

fn parse(text: &str) -> Result<Vec<Parsed>, SqlError> {
    let tokens = tokens(text)?;
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    tokens
        .split(|next| next.token == Token::SemiColon)
        .filter(|tokens| !tokens.is_empty())
        .map(|tokens| {
            let refused = |refusal: Refusal| refusal.at(tokens[0].span.start).in_text(text);
            if let Some(translated) = upkeep::translate(tokens).map_err(refused)? {
                parse_upkeep(text, &lines, translated)
            } else if let Some(refusal) = by_key::refusal(tokens, &lines) {
                Err(refused(refusal))
            } else if begin_with(tokens, "copy") {
                parse_copy(text, &lines, tokens)
            } else {
                parse_one(text, &lines, tokens)
            }
        })
        .collect()
}

fn parse_upkeep(all: &str, lines: &[&str], translated: Translated) -> Result<Parsed, SqlError> {
    let Translated {
        upkeep,
        table,
        query,
    } = translated;
    let mut parsed = parse_one(all, lines, &query)?;
    let statement = &mut parsed.statement;
    if upkeep::condition_text(&parsed.typed).is_none() {
        return Err(upkeep.usage().at(statement.start).in_text(all));
    }
    statement
        .tables
        .retain(|table| table.name != upkeep::TARGET);
    statement.kind = Kind::Upkeep(upkeep, Box::new(table));
    Ok(parsed)
}

fn parse_copy(all: &str, lines: &[&str], tokens: &[TokenWithSpan]) -> Result<Parsed, SqlError> {
    let refused = |refusal: Refusal| refusal.at(tokens[0].span.start).in_text(all);
    let (source, target) = copy::parse(&tokens[1..]).map_err(refused)?;
    let mut parsed = match source {
        Source::Query(query) => parse_one(all, lines, query)?,
        Source::Table(table) => {
            let mut parsed = parse_one(all, lines, &as_query(table))?;
            parsed.statement.text.insert_str(0, "from ");
            parsed
        }
    };
    if parsed.statement.kind != Kind::Query {
        return Err(refused(Refusal::new("`copy` takes a query")));
    }
    parsed.statement.kind = Kind::Copy(target);
    Ok(parsed)
}

/// Returns the text between two places, whose lines and columns count from 1.
pub(super) fn between(lines: &[&str], start: Location, end: Location) -> String {
    let from_0 = |number: u64| usize::try_from(number.saturating_sub(1)).unwrap_or(usize::MAX);
    let (first, last) = (from_0(start.line), from_0(end.line));
    let lines = lines.iter().enumerate().take(last + 1).skip(first);
    lines
        .flat_map(|(number, line)| {
            let from = if number == first {
                from_0(start.column)
            } else {
                0
            };
            let until = if number == last {
                from_0(end.column)
            } else {
                usize::MAX
            };
            line.chars().take(until).skip(from)
        })
        .collect()
}

/// Parses one statement. `all` is the text that its places refer to.
fn parse_one(all: &str, lines: &[&str], tokens: &[TokenWithSpan]) -> Result<Parsed, SqlError> {
    let start = tokens[0].span.start;
    let text = between(lines, start, tokens[tokens.len() - 1].span.end);
    let refused = |problem: &str| SqlError::new(problem).at(all, start);
    if text.len() > STATEMENT_BYTES_MAX || operators(tokens) > OPERATORS_MAX {
        return Err(refused(&format!(
            "the query is too long: at most {STATEMENT_BYTES_MAX} bytes, and {OPERATORS_MAX} \
             keywords and operators. Put long lists into a table"
        )));
    }

    let describes_call =
        begin_with(tokens, "describe") && begin_with(&tokens[tokens.len().min(2)..], "(");
    let adapted = if describes_call {
        adapt(&[&tokens[..1], &as_query(&tokens[1..])].concat())
    } else {
        adapt(tokens)
    };

    let mut parser = parser(adapted.tokens.clone());
    let too_deep = format!(
        "the query is nested too deeply: at most {DEPTH_MAX} operators in a row or calls within \
         each other, and half as many subqueries. Compute a part in a `with`"
    );
    let typed = parser
        .parse_statement()
        .and_then(|tree| parser.expect_token(&Token::EOF).map(|_| tree))
        .map_err(|error| match (error, foreign_syntax(tokens)) {
            (ParserError::RecursionLimitExceeded, _) => refused(&too_deep),
            // Beyond its limit, the parser takes `case` for a name, and fails after it.
            _ if case_depth(tokens) > DEPTH_MAX => refused(&too_deep),
            (_, Some((name, instead, place))) => {
                Refusal::unsupported(name, instead).at(place).in_text(all)
            }
            (error, None) => {
                let error = error_in_subquery(&adapted.tokens).unwrap_or(error);
                SqlError::from_parser(&error.to_string(), all)
            }
        })?;
    if walk::visit(&typed, &mut Depth(0)).is_break() {
        return Err(refused(&too_deep));
    }

    let placed = |refusal: Refusal| refusal.at(start).in_text(all);
    let mut tree = typed.clone();
    let kind = rewrite::statements::kind_of(&mut tree).map_err(placed)?;
    let tables = passes::rewrite_syntax(&mut tree, &adapted.materialized).map_err(placed)?;
    let statement = Statement {
        text,
        start,
        kind,
        tables,
    };
    Ok(Parsed {
        statement,
        typed,
        tree,
        has_summary: adapted.has_summary,
    })
}

fn parser(tokens: Vec<TokenWithSpan>) -> Parser<'static> {
    Parser::new(&GenericDialect)
        .with_recursion_limit(PARSER_DEPTH_MAX)
        .with_tokens_with_locations(tokens)
}

/// The parser blames the beginning of a subquery for an error within it. This finds the error.
fn error_in_subquery(tokens: &[TokenWithSpan]) -> Option<ParserError> {
    (0..tokens.len())
        .rev()
        .map(|start| &tokens[start..])
        .filter(|rest| begin_with(rest, "( select") || begin_with(rest, "( with"))
        .find_map(|rest| {
            let subquery = rest[..=closing_parenthesis(rest)?].to_vec();
            parser(subquery).parse_query().err()
        })
}

/// Returns how deeply `case` and parentheses are nested.
fn case_depth(tokens: &[TokenWithSpan]) -> usize {
    let (mut open, mut deepest) = (0_usize, 0);
    for next in tokens.chunks(1) {
        if begin_with(next, "case") || begin_with(next, "(") {
            open += 1;
        } else if begin_with(next, "end") || begin_with(next, ")") {
            open = open.saturating_sub(1);
        }
        deepest = deepest.max(open);
    }
    deepest
}

fn operators(tokens: &[TokenWithSpan]) -> usize {
    let is_operator = |next: &&TokenWithSpan| match &next.token {
        Token::Word(word) => word.keyword != Keyword::NoKeyword,
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Comma | Token::RParen => false,
        _ => true,
    };
    tokens.iter().filter(is_operator).count()
}

/// Stops at an expression that is too deep.
struct Depth(usize);

impl Visitor for Depth {
    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.0 -= 1;
        ControlFlow::Continue(())
    }
}
