//! Finds what may stand at the cursor: a table, a column, a function, a keyword or a file.
//!
//! The tokens before the cursor tell which of them. This module does no I/O: [`Names`] does.

use rustyline::completion::Pair;
use vivat_table::ColumnName;

use super::command;
use super::tokens::{Kind, Token, is_in_word, statement_at, tokens};

const STATEMENTS: &str = "copy create delete describe drop explain from help optimize quit \
    restore select show summarize vacuum values with";
/// The keywords that begin a clause.
const CLAUSES: &str = "select from join where group having qualify window order limit";
/// The keywords that may begin an expression.
const BEFORE_OPERAND: &str =
    "all case cast distinct exists extract false interval not null select true try_cast when";
/// The keywords that may follow an expression or a table.
const AFTER_OPERAND: &str = "and as asc between cross desc else end except exclude fetch filter \
    from full group having ilike in inner intersect is join left like limit natural not nulls \
    offset on or order outer over qualify replace right select then to union using when where \
    window";
/// The keywords that an expression follows.
const OPERATORS: &str = "and between by case distinct else from having ilike in is like not on or \
    qualify select then when where";
const READERS: &str = "generate_series range read read_csv read_json read_parquet unnest";
const TYPES: &str = "bigint boolean date decimal double integer interval time timestamp varchar";
/// Keywords, and the only ones that may follow them.
const PHRASES: [(&str, &str); 7] = [
    ("group order partition", "by"),
    ("nulls", "first last"),
    ("show", "functions tables"),
    ("create drop", "view"),
    ("explain analyze", "analyze from select with"),
    ("union except intersect", "all select"),
    (":", TYPES),
];
/// How many tables are read for one completion.
const TABLES_MAX: usize = 32;

/// Where names come from.
pub trait Names {
    /// Returns the named tables and views.
    fn tables(&self) -> Vec<String>;
    /// Returns the columns of all these queries. A query that fails has none.
    fn columns(&self, queries: &[String]) -> Vec<ColumnName>;
    /// Returns the entries of a folder, which is empty or ends with `/`. So do folders among them.
    fn entries(&self, folder: &str) -> Vec<String>;
}

/// Returns the candidates, and the offset from which they replace the text before the cursor.
/// `previous` is the statement that ran last.
pub fn complete(
    text: &str,
    cursor: usize,
    previous: &str,
    names: &dyn Names,
) -> (usize, Vec<Pair>) {
    let front = text[..cursor].trim_start();
    match front.split_once(' ') {
        None if front.starts_with(['.', '\\']) => {
            return (cursor - front.len(), keywords(command::NAMES, front));
        }
        Some((".mode", typed)) => return (cursor - typed.len(), keywords(command::MODES, typed)),
        Some((name, typed)) if command::READING.contains(&name) && !typed.starts_with('\'') => {
            return (cursor - typed.len(), paths(typed, names));
        }
        _ => {}
    }

    let word = tokens(&text[..cursor]).pop().filter(|last| last.is_open);
    let (kind, start) = word.map_or((Kind::Word, cursor), |word| (word.kind, word.start));
    let typed = word.map(|word| word.value()).unwrap_or_default();
    // A quote that is open at the cursor would hide the tables after it.
    let is_closed = tokens(text)
        .last()
        .is_none_or(|last| !(last.is_open && matches!(last.kind, Kind::Name | Kind::Text)));
    let mut found = match kind {
        Kind::Comment | Kind::Symbol | Kind::Group => Vec::new(),
        Kind::Text => {
            let mut found = paths(&typed, names);
            for path in &mut found {
                let end = if path.display.ends_with('/') { "" } else { "'" };
                path.replacement = format!("'{}{end}", path.replacement.replace('\'', "''"));
            }
            found
        }
        Kind::Word | Kind::Name => {
            let quote = if kind == Kind::Name && !is_closed {
                "\""
            } else {
                ""
            };
            let text = [&text[..cursor], quote, &text[cursor..]].concat();
            let request = Request {
                statement: statement_at(&text, start),
                start,
                typed: &typed,
                is_quoted: kind == Kind::Name,
                previous,
                names,
            };
            request.candidates()
        }
    };

    if kind != Kind::Word && is_closed {
        for pair in found
            .iter_mut()
            .filter(|pair| pair.replacement.ends_with(['\'', '"']))
        {
            pair.replacement.pop();
        }
    }
    found.sort_by_cached_key(|pair| pair.display.to_lowercase());
    found.dedup_by(|one, other| one.replacement == other.replacement);
    (start, found)
}

/// A word or a name that is being typed.
struct Request<'a> {
    statement: Vec<Token<'a>>,
    start: usize,
    typed: &'a str,
    is_quoted: bool,
    previous: &'a str,
    names: &'a dyn Names,
}

impl Request<'_> {
    fn candidates(&self) -> Vec<Pair> {
        let count = self
            .statement
            .partition_point(|token| token.start < self.start);
        let before = &self.statement[..count];
        let Some(last) = before.last() else {
            return self.keywords(STATEMENTS);
        };
        let joined: String = before.iter().map(|token| token.text).collect();
        if expects_table(before) || command::DESCRIBING.contains(&joined.as_str()) {
            let common = common_tables(&self.statement).map(|(name, _)| name.value());
            let tables = self.identifiers(self.names.tables().into_iter().chain(common));
            return if tables.is_empty() {
                self.calls(READERS.split(' '))
            } else {
                tables
            };
        }
        if last.is(".") {
            return self.identifiers(self.members(before).into_iter().map(|column| column.name));
        }
        if let Some((_, next)) = PHRASES.iter().find(|(first, _)| last.is(first)) {
            return self.keywords(next);
        }
        if last.is("as") && enclosing_call(before).is_some_and(|call| call.is("cast try_cast")) {
            return self.keywords(TYPES);
        }
        if !expects_operand(before) {
            return self.keywords(AFTER_OPERAND);
        }

        let columns = self.columns().into_iter().map(|column| column.name);
        let aliases = before
            .windows(2)
            .filter(|pair| pair[0].is("as") && is_name(&pair[1]));
        let mut found = self.identifiers(columns.chain(aliases.map(|pair| pair[1].value())));
        // Hundreds of functions would bury the columns.
        if !self.typed.is_empty() {
            found.extend(self.calls(vivat_table::function_names()));
            found.extend(self.keywords(BEFORE_OPERAND));
        }
        if found.is_empty() {
            found = self.identifiers(
                sources(&self.statement)
                    .into_iter()
                    .map(|source| source.name),
            );
        }
        if found.is_empty() && !self.typed.is_empty() {
            found = self.keywords(&format!("partition {AFTER_OPERAND}"));
        }
        found
    }

    /// Returns the columns in scope. `from` is typed after the columns, so until then the tables of
    /// the previous statement and all named ones count.
    fn columns(&self) -> Vec<ColumnName> {
        let mut tables = sources(&self.statement);
        if tables.is_empty() {
            tables = self.likely_sources();
        }
        let queries = tables.into_iter().map(|source| source.query);
        self.names
            .columns(&queries.take(TABLES_MAX).collect::<Vec<_>>())
    }

    fn likely_sources(&self) -> Vec<Source> {
        let mut found = sources(&statement_at(self.previous, 0));
        found.extend(self.names.tables().into_iter().map(|name| Source {
            query: format!("select * from {}", quoted(&name)),
            name,
        }));
        found
    }

    /// Returns the columns of the table, or the fields of the struct, before the last dot.
    fn members(&self, mut before: &[Token<'_>]) -> Vec<ColumnName> {
        let mut path = Vec::new();
        while let [rest @ .., name, dot] = before
            && dot.is(".")
        {
            path.push(name.value().to_lowercase());
            before = rest;
        }
        let table = sources(&self.statement)
            .into_iter()
            .chain(self.likely_sources())
            .find(|source| path.last() == Some(&source.name.to_lowercase()));
        let mut members = if let Some(table) = table {
            path.pop();
            self.names.columns(&[table.query])
        } else {
            self.columns()
        };
        while let Some(name) = path.pop() {
            members = members
                .into_iter()
                .filter(|member| member.name.to_lowercase() == name)
                .flat_map(|member| member.fields)
                .collect();
        }
        members
    }

    fn identifiers(&self, names: impl Iterator<Item = String>) -> Vec<Pair> {
        let typed = self.typed.to_lowercase();
        names
            .filter(|name| name.to_lowercase().starts_with(&typed) && is_printable(name))
            .map(|name| {
                let is_plain = !self.is_quoted
                    && name.chars().all(is_in_word)
                    && !name.starts_with(char::is_numeric)
                    && !is_keyword(&name);
                Pair {
                    replacement: if is_plain {
                        name.clone()
                    } else {
                        quoted(&name)
                    },
                    display: name,
                }
            })
            .collect()
    }

    fn calls<'n>(&self, names: impl Iterator<Item = &'n str>) -> Vec<Pair> {
        names
            .flat_map(|name| self.keywords(&format!("{name}(")))
            .collect()
    }

    fn keywords(&self, words: &str) -> Vec<Pair> {
        if self.is_quoted {
            Vec::new()
        } else {
            keywords(words, self.typed)
        }
    }
}

/// Returns the words that begin with `typed`, in capitals if that ends with one.
fn keywords(words: &str, typed: &str) -> Vec<Pair> {
    let is_upper = typed.trim_end_matches('_').ends_with(char::is_uppercase);
    words
        .split(' ')
        .filter(|word| word.starts_with(&typed.to_lowercase()))
        .map(|word| Pair {
            display: word.to_owned(),
            replacement: if is_upper {
                word.to_uppercase()
            } else {
                word.to_owned()
            },
        })
        .collect()
}

fn paths(typed: &str, names: &dyn Names) -> Vec<Pair> {
    let (folder, start) = typed.split_at(typed.rfind('/').map_or(0, |slash| slash + 1));
    names
        .entries(folder)
        .into_iter()
        .filter(|name| name.starts_with(start) && is_printable(name))
        .filter(|name| !(start.is_empty() && name.starts_with('.')))
        .map(|name| Pair {
            replacement: format!("{folder}{name}"),
            display: name,
        })
        .collect()
}

/// The editor prints candidates as they are, so a terminal would obey their control characters.
fn is_printable(name: &str) -> bool {
    !name.is_empty() && !name.contains(char::is_control)
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn is_keyword(name: &str) -> bool {
    [BEFORE_OPERAND, AFTER_OPERAND]
        .iter()
        .flat_map(|words| words.split(' '))
        .any(|word| word.eq_ignore_ascii_case(name))
}

fn is_name(token: &Token<'_>) -> bool {
    token.kind == Kind::Name || token.kind == Kind::Word && !is_keyword(token.text)
}

/// Returns the tokens from the last to the first, without those in closed parentheses.
fn outwards<'a, 't>(before: &'a [Token<'t>]) -> impl Iterator<Item = &'a Token<'t>> {
    let mut depth = 0_usize;
    before.iter().rev().filter(move |token| {
        depth += usize::from(token.is(")"));
        let is_outside = depth == 0;
        depth = depth.saturating_sub(token.is("(").into());
        is_outside
    })
}

/// Returns the token before the innermost open parenthesis.
fn enclosing_call<'a, 't>(before: &'a [Token<'t>]) -> Option<&'a Token<'t>> {
    outwards(before).skip_while(|token| !token.is("(")).nth(1)
}

fn expects_table(before: &[Token<'_>]) -> bool {
    match before {
        [only] => only.is("from describe desc summarize copy optimize restore vacuum"),
        [first, last] if first.is("drop") => last.is("view"),
        [.., other, last] if last.is("from") => {
            let call = enclosing_call(before);
            !other.is("distinct") && !call.is_some_and(|call| call.is("extract substring trim"))
        }
        [.., last] if last.is(",") => outwards(before)
            .find(|token| token.is(CLAUSES) || token.is("("))
            .is_some_and(|clause| clause.is("from join")),
        [.., last] => last.is("join"),
        [] => false,
    }
}

fn expects_operand(before: &[Token<'_>]) -> bool {
    match before {
        [.., other, last] if last.is("*") => !other.is("select distinct , ."),
        [.., last] => last.is(OPERATORS) || last.kind == Kind::Symbol && !last.is(") ]"),
        [] => false,
    }
}

/// A table that a statement reads.
struct Source {
    /// Its alias, or else its name. It is empty if it has neither.
    name: String,
    /// A query of all its columns.
    query: String,
}

fn sources(statement: &[Token<'_>]) -> Vec<Source> {
    let common: Vec<_> = common_tables(statement).map(|(_, text)| text).collect();
    let with = if common.is_empty() {
        String::new()
    } else if statement.iter().any(|token| token.is("recursive")) {
        format!("with recursive {} ", common.join(", "))
    } else {
        format!("with {} ", common.join(", "))
    };

    let mut found = Vec::new();
    for start in (1..statement.len()).filter(|start| expects_table(&statement[..*start])) {
        let (table, rest) = match &statement[start..] {
            [first, ..] if first.kind == Kind::Symbol => continue,
            call @ [_, arguments, ..] if arguments.kind == Kind::Group => call.split_at(2),
            other => other.split_at(1),
        };
        let alias = rest.iter().find(|token| !token.is("as"));
        let name = alias.into_iter().chain(table).find(|token| is_name(token));
        found.push(Source {
            name: name.map(Token::value).unwrap_or_default(),
            query: format!("{with}select * from {}", joined(table)),
        });
    }
    found
}

/// Returns the finished tables of `with`, each with its name and its whole definition.
fn common_tables<'t>(statement: &[Token<'t>]) -> impl Iterator<Item = (Token<'t>, String)> {
    let starts = (1..statement.len()).filter(|start| statement[start - 1].is("with recursive ,"));
    starts.filter_map(|start| {
        let rest = &statement[start..];
        let has_columns = rest.get(1)?.kind == Kind::Group;
        let definition = rest.get(..3 + usize::from(has_columns))?;
        let [name, .., word, query] = definition else {
            return None;
        };
        (word.is("as") && query.kind == Kind::Group).then(|| (*name, joined(definition)))
    })
}

fn joined(tokens: &[Token<'_>]) -> String {
    let texts: Vec<_> = tokens.iter().map(|token| token.text).collect();
    texts.join(" ")
}
