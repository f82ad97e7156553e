//! Reads the statements that work on one Delta table.
//!
//! Each becomes a query of the rows that it is about, so that its condition is parsed, rewritten
//! and planned like any other:
//!
//! ```text
//! delete from 'lake/sales' s where s.id = 7  =>  select * from 'vivat:target' as s where s.id = 7
//! ```

use datafusion::arrow::compute::kernels::cast_utils::string_to_datetime;
use datafusion::sql::sqlparser::ast::{self, SetExpr};
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};
use vivat_shared::table_output::Operation;

use super::error::Refusal;
use super::readers::Reader;
use super::tables::TableName;
use super::tokens::begin_with;

/// The name of the statement's table in that query.
pub(crate) const TARGET: &str = "vivat:target";

/// `vacuum`
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vacuum {
    /// The table's place, as it was typed.
    pub table: String,
    /// `None` for the table's own retention.
    pub retain_hours: Option<u64>,
    /// Nothing is deleted.
    pub is_dry_run: bool,
}

/// `restore`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    /// The table's place, as it was typed.
    pub table: String,
    /// The version to which it returns.
    pub point: RestorePoint,
    /// Nothing is changed.
    pub explains: bool,
}

/// How a restore names its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestorePoint {
    /// By its number.
    Version(u64),
    /// By a time at which it was the newest, in milliseconds since 1970.
    TimeMs(i64),
}

/// `describe history`
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The table's place, as it was typed.
    pub table: String,
    /// How many of the newest versions are shown.
    pub limit: Option<u64>,
}

/// What a statement does with its table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Upkeep {
    /// `delete` or `optimize`.
    Rewrite(Operation),
    Restore(RestorePoint),
    Vacuum {
        retain_hours: Option<u64>,
        is_dry_run: bool,
    },
    History {
        limit: Option<u64>,
    },
}

impl Upkeep {
    /// Returns the error for a statement of another form.
    pub(super) fn usage(self) -> Refusal {
        let form = match self {
            Self::Rewrite(Operation::Delete) => "delete from 'TABLE' [where CONDITION]",
            Self::Rewrite(Operation::Optimize) => "optimize 'TABLE' [where CONDITION]",
            Self::Rewrite(Operation::Vacuum) | Self::Vacuum { .. } => {
                "vacuum 'TABLE' [retain N hours] [dry run]"
            }
            Self::Rewrite(Operation::Restore) | Self::Restore(_) => {
                "restore 'TABLE' to version N` or `... to timestamp '2026-01-31 12:00:00'"
            }
            Self::History { .. } => "describe history 'TABLE' [limit N]",
        };
        Refusal::new(format!(
            "write `{form}`, with the folder of a Delta table in single quotes"
        ))
    }
}

/// A statement, taken apart.
pub(super) struct Translated {
    pub(super) upkeep: Upkeep,
    pub(super) table: TableName,
    pub(super) query: Vec<TokenWithSpan>,
}

/// Returns `None` for a statement of another kind.
pub(super) fn translate(tokens: &[TokenWithSpan]) -> Result<Option<Translated>, Refusal> {
    let mut rest = Rest(tokens);
    let Some(mut upkeep) = rest.verb() else {
        return Ok(None);
    };
    let Some(table) = rest.table() else {
        return Err(rest.blame(upkeep.usage()));
    };

    let mut alias = Some(Token::make_word(&table.name, Some('"')));
    let mut condition: &[TokenWithSpan] = &[];
    match &mut upkeep {
        Upkeep::Rewrite(_) => {
            alias = rest.alias().or(alias);
            if rest.0.len() > 1 && rest.take("where") {
                condition = std::mem::take(&mut rest.0);
            }
        }
        Upkeep::Vacuum {
            retain_hours,
            is_dry_run,
        } => {
            *retain_hours = rest.retention();
            *is_dry_run = rest.take("dry run");
        }
        Upkeep::Restore(point) => match rest.restore_point() {
            Some(named) => *point = named,
            None => return Err(rest.blame(upkeep.usage())),
        },
        Upkeep::History { limit } => *limit = rest.number_after("limit"),
    }
    if !rest.0.is_empty() {
        return Err(rest.blame(upkeep.usage()));
    }

    let whole = Span::union_iter(tokens.iter().map(|token| token.span));
    Ok(Some(Translated {
        upkeep,
        table,
        query: matching_rows(whole, alias, condition),
    }))
}

/// Returns the query of the rows that match a condition, or of all rows if that is empty.
pub(super) fn matching_rows(
    whole: Span,
    alias: Option<Token>,
    condition: &[TokenWithSpan],
) -> Vec<TokenWithSpan> {
    let target = Token::SingleQuotedString(TARGET.to_owned());
    [
        Token::make_keyword("select"),
        Token::Mul,
        Token::make_keyword("from"),
        target,
    ]
    .into_iter()
    .chain(
        alias
            .into_iter()
            .flat_map(|alias| [Token::make_keyword("as"), alias]),
    )
    .chain([Token::make_keyword("where")])
    .chain(condition.is_empty().then(|| Token::make_keyword("true")))
    .map(|token| TokenWithSpan::new(token, whole))
    .chain(condition.iter().cloned())
    .collect()
}

/// Returns the condition of such a query, or `None` if a clause like `limit` follows it.
pub(crate) fn condition_text(query: &ast::Statement) -> Option<String> {
    let ast::Statement::Query(query) = query else {
        return None;
    };
    let SetExpr::Select(select) = query.body.as_ref() else {
        return None;
    };
    let (table, condition) = (select.from.first()?, select.selection.as_ref()?.to_string());
    (query.to_string() == format!("SELECT * FROM {table} WHERE {condition}")).then_some(condition)
}

/// The tokens that have not been read yet. A function that finds nothing takes none of them.
#[derive(Clone, Copy)]
struct Rest<'t>(&'t [TokenWithSpan]);

impl Rest<'_> {
    fn take(&mut self, words: &str) -> bool {
        let is_next = begin_with(self.0, words);
        if is_next {
            self.0 = &self.0[words.split(' ').count()..];
        }
        is_next
    }

    fn blame(self, refusal: Refusal) -> Refusal {
        match self.0.first() {
            Some(next) => refusal.at(next.span.start),
            None => refusal,
        }
    }

    fn verb(&mut self) -> Option<Upkeep> {
        if self.take("vacuum") {
            return Some(Upkeep::Vacuum {
                retain_hours: None,
                is_dry_run: false,
            });
        }
        // With nothing after it, `history` is the name of a table.
        if self.0.len() > 2 && (self.take("describe history") || self.take("desc history")) {
            return Some(Upkeep::History { limit: None });
        }
        self.take("explain");
        if self.take("restore table") || self.take("restore") {
            return Some(Upkeep::Restore(RestorePoint::Version(0)));
        }
        if self.take("delete from") {
            return Some(Upkeep::Rewrite(Operation::Delete));
        }
        (self.take("optimize table") || self.take("optimize"))
            .then_some(Upkeep::Rewrite(Operation::Optimize))
    }

    fn table(&mut self) -> Option<TableName> {
        // Spark writes a path as delta.`/lake/sales`.
        let is_path = self.take("delta .");
        let (first, rest) = self.0.split_first()?;
        let (name, inputs) = match &first.token {
            Token::SingleQuotedString(input) => (input.clone(), vec![input.clone()]),
            Token::Word(word) if is_path => (word.value.clone(), vec![word.value.clone()]),
            Token::Word(word) => (word.value.clone(), Vec::new()),
            _ => return None,
        };
        self.0 = rest;
        Some(TableName {
            name,
            reader: Reader {
                inputs,
                ..Reader::default()
            },
            place: first.span.start,
        })
    }

    /// Only a condition can use an alias. Without one, a mistyped word would delete all rows.
    fn alias(&mut self) -> Option<Token> {
        let mut ahead = *self;
        ahead.take("as");
        let (name, rest) = ahead.0.split_first()?;
        if !matches!(name.token, Token::Word(_)) || !begin_with(rest, "where") {
            return None;
        }
        self.0 = rest;
        Some(name.token.clone())
    }

    fn number_after(&mut self, word: &str) -> Option<u64> {
        let next = self.0.get(1).filter(|_| begin_with(self.0, word))?;
        let number = next.token.to_string().parse().ok()?;
        self.0 = &self.0[2..];
        Some(number)
    }

    /// Reads `to version 3`, or Spark's `[to] version as of 3`, or the same with a timestamp.
    fn restore_point(&mut self) -> Option<RestorePoint> {
        let mut ahead = *self;
        ahead.take("to");
        let is_time = ahead.take("timestamp");
        if !is_time && !ahead.take("version") {
            return None;
        }
        ahead.take("as of");

        let (value, rest) = ahead.0.split_first()?;
        let point = match &value.token {
            Token::SingleQuotedString(text) if is_time => {
                // Arrow needs the seconds.
                let time = string_to_datetime(&chrono::Utc, text)
                    .or_else(|_| string_to_datetime(&chrono::Utc, &format!("{text}:00")))
                    .ok()?;
                RestorePoint::TimeMs(time.timestamp_millis().max(0))
            }
            Token::Number(text, _) | Token::SingleQuotedString(text) if !is_time => {
                RestorePoint::Version(text.parse().ok()?)
            }
            _ => return None,
        };
        self.0 = rest;
        Some(point)
    }

    /// Reads `retain 2 days`, and returns its hours.
    fn retention(&mut self) -> Option<u64> {
        let mut ahead = *self;
        let count = ahead.number_after("retain")?;
        let units = [("hour", 1), ("hours", 1), ("day", 24), ("days", 24)];
        let (_, hours) = units.into_iter().find(|(unit, _)| ahead.take(unit))?;
        *self = ahead;
        Some(count.saturating_mul(hours))
    }
}
