//! Divides a text into statements, and refuses those that a job may not run.

use std::ops::ControlFlow;
use std::panic::resume_unwind;
use std::thread;

use datafusion::sql::sqlparser::ast::{self, Expr, ObjectType, Visit, Visitor};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer};

use super::SqlError;
use super::tables::{self, TableName};

/// Only the pages that are used take memory.
const STACK_BYTES: usize = 256 << 20;
/// A job's specification has room for 48 KiB.
const STATEMENT_BYTES_MAX: usize = 40 << 10;
/// Each operator can make the tree one level deeper, and dropping a tree recurses.
const OPERATORS_MAX: usize = 5_000;
/// Planning takes time with the square of an expression's depth.
const DEPTH_MAX: usize = 300;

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
    CreateView {
        name: String,
        replaces: bool,
    },
    DropViews {
        names: Vec<String>,
        must_exist: bool,
    },
    ShowTables,
}

impl Statement {
    /// Returns true if it has a result.
    #[must_use]
    pub fn has_result(&self) -> bool {
        matches!(self.kind, Kind::Query | Kind::ShowTables)
    }
}

/// A statement with its tree, which only a [`deep_thread`] may hold.
#[derive(Debug)]
pub(crate) struct Parsed {
    pub(crate) statement: Statement,
    pub(crate) tree: ast::Statement,
}

/// Returns a builder for threads that parse or plan.
pub(crate) fn deep_thread() -> thread::Builder {
    thread::Builder::new()
        .name("query".to_owned())
        .stack_size(STACK_BYTES)
}

fn on_deep_thread<T: Send>(
    run: impl FnOnce() -> Result<T, SqlError> + Send,
) -> Result<T, SqlError> {
    thread::scope(|scope| {
        deep_thread()
            .spawn_scoped(scope, run)
            .map_err(|error| SqlError::new(&format!("no thread: {error}")))?
            .join()
            .unwrap_or_else(|panic| resume_unwind(panic))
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

/// Checks the text of a job.
pub(crate) fn check(text: &str) -> Result<(), SqlError> {
    on_deep_thread(|| script(text).map(drop))
}

/// Parses the text of a job: views, and then one query.
pub(crate) fn script(text: &str) -> Result<Vec<Parsed>, SqlError> {
    let parsed = parse(text)?;
    let is_view = |parsed: &Parsed| matches!(parsed.statement.kind, Kind::CreateView { .. });
    match parsed.split_last() {
        Some((last, views)) if last.statement.kind == Kind::Query && views.iter().all(is_view) => {
            Ok(parsed)
        }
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
        .filter_map(|tokens| {
            let (start, end) = (tokens.first()?.span.start, tokens.last()?.span.end);
            Some(one(text, between(&lines, start, end), tokens))
        })
        .collect()
}

/// Returns the text between two places, whose lines and columns count from 1.
fn between(lines: &[&str], start: Location, end: Location) -> String {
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
fn one(all: &str, text: String, tokens: &[TokenWithSpan]) -> Result<Parsed, SqlError> {
    let start = tokens[0].span.start;
    let refused = |problem: &str| SqlError::new(problem).at(all, start);
    if text.len() > STATEMENT_BYTES_MAX || operators(tokens) > OPERATORS_MAX {
        return Err(refused(&format!(
            "the query is too long: at most {STATEMENT_BYTES_MAX} bytes, and {OPERATORS_MAX} \
             keywords and operators. Put long lists into a table"
        )));
    }
    let mut parser = Parser::new(&GenericDialect).with_tokens_with_locations(tokens.to_vec());
    let tree = parser.parse_statement();
    let tree = tree.and_then(|tree| parser.expect_token(&Token::EOF).map(|_| tree));
    let too_deep = "the query is nested too deeply";
    let mut tree = tree.map_err(|error| match error {
        datafusion::sql::sqlparser::parser::ParserError::RecursionLimitExceeded => {
            refused(too_deep)
        }
        error => SqlError::from_parser(
            &error
                .to_string()
                .replace("Expected: EOF", "Expected: the end"),
            all,
        ),
    })?;
    if tree.visit(&mut Depth(0)).is_break() {
        return Err(refused(&format!(
            "{too_deep}: at most {DEPTH_MAX} operators in a row"
        )));
    }
    let kind = kind_of(&mut tree).ok_or_else(|| {
        refused("only queries and views are supported; --output says where a result goes")
    })?;
    let tables = tables::take(&mut tree, all)?;
    let statement = Statement {
        text,
        start,
        kind,
        tables,
    };
    Ok(Parsed { statement, tree })
}

fn operators(tokens: &[TokenWithSpan]) -> usize {
    let is_operator = |next: &&TokenWithSpan| match &next.token {
        Token::Word(word) => word.keyword != Keyword::NoKeyword,
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Comma | Token::RParen => false,
        _ => true,
    };
    tokens.iter().filter(is_operator).count()
}

fn kind_of(tree: &mut ast::Statement) -> Option<Kind> {
    let name_of = |name: &ast::ObjectName| match name.0.as_slice() {
        [part] => Some(part.as_ident()?.value.clone()),
        _ => None,
    };
    match tree {
        ast::Statement::Query(_) | ast::Statement::ExplainTable { .. } => Some(Kind::Query),
        ast::Statement::Explain { statement, .. } => {
            matches!(**statement, ast::Statement::Query(_)).then_some(Kind::Query)
        }
        ast::Statement::CreateView(view) if !view.materialized => {
            // Every view is temporary.
            view.temporary = false;
            Some(Kind::CreateView {
                name: name_of(&view.name)?,
                replaces: view.or_replace,
            })
        }
        ast::Statement::Drop {
            object_type: ObjectType::View,
            if_exists,
            names,
            ..
        } => Some(Kind::DropViews {
            names: names.iter().map(name_of).collect::<Option<_>>()?,
            must_exist: !*if_exists,
        }),
        ast::Statement::ShowTables { .. } => Some(Kind::ShowTables),
        _ => None,
    }
}

/// Stops at an expression that is too deep.
struct Depth(usize);

impl Visitor for Depth {
    type Break = ();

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
