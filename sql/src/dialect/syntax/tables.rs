//! Finds the tables that a statement reads: names, inputs in quotes, and calls of `read`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Ident, ObjectName, ObjectNamePart, Query, SetExpr, TableFactor,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Location, Token};
use xxhash_rust::xxh3::xxh3_64;

use super::error::Refusal;
use super::names::INPUT_QUOTE;
use super::readers::Reader;
use super::rewrite::{self, build};
use crate::dialect::walk::{self, VisitorMut};
use crate::source::names::FILENAME;

/// A table that a statement reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableName {
    /// Its name in the statement's tree.
    pub(crate) name: String,
    /// It has inputs if the statement names them itself.
    pub(crate) reader: Reader,
    pub(super) place: Location,
}

impl TableName {
    /// Returns true if the statement names the input itself.
    pub(crate) fn is_input(&self) -> bool {
        !self.reader.inputs.is_empty()
    }

    /// Returns true if it is the job's table of this name. Only an input keeps its letter case.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name == name || !self.is_input() && self.name.to_lowercase() == name.to_lowercase()
    }
}

/// Returns the tables, except those of `with`. Replaces each call of `read` by a name.
pub(in crate::dialect) fn take(tree: &mut ast::Statement) -> Result<Vec<TableName>, Refusal> {
    let mut finder = Finder::default();
    if let ast::Statement::ExplainTable { table_name, .. } = tree {
        finder.add(table_name);
    }
    let _ = walk::visit_mut(tree, &mut finder);
    finder.refusal.map_or(Ok(finder.tables), Err)
}

#[derive(Default)]
struct Finder {
    tables: Vec<TableName>,
    /// The names that `with` has given in each enclosing query.
    common: Vec<Vec<(String, Location)>>,
    refusal: Option<Refusal>,
}

impl Finder {
    fn take_factor(&mut self, factor: &mut TableFactor) -> Result<(), Refusal> {
        let TableFactor::Table {
            name, args, alias, ..
        } = factor
        else {
            return Ok(());
        };
        let function = name.0.first().and_then(ObjectNamePart::as_ident);
        let (Some(function), Some(given)) = (function, &args) else {
            self.add(name);
            return Ok(());
        };
        let (span, function) = (function.span, function.value.to_lowercase());
        let placed = |refusal: Refusal| refusal.at(span.start);
        let Some(reader) = Reader::from_call(&function, &given.args).map_err(placed)? else {
            return Ok(());
        };

        let own = match &reader.table {
            Some(table) if self.is_common(&table.value, span.start) => {
                return Err(placed(Refusal::new(format!(
                    "`{function}` reads files, and `{table}` is a query: call it within that query"
                ))));
            }
            Some(table) => {
                // The subquery of the casts must have the table's name.
                alias.get_or_insert_with(|| build::alias(table.clone()));
                table.clone()
            }
            None => {
                let name = name_of(&reader, &function, &given.args);
                Ident::with_quote_and_span(INPUT_QUOTE, span, name)
            }
        };
        let table = TableName {
            name: own.value.clone(),
            reader,
            place: span.start,
        };
        *name = own.into();
        *args = None;
        if !table.reader.types.is_empty() {
            cast_columns(factor, &table.reader).map_err(placed)?;
        }
        self.tables.push(table);
        Ok(())
    }

    /// Returns true if a name at some place means a table of `with`.
    fn is_common(&self, name: &str, place: Location) -> bool {
        let lower = name.to_lowercase();
        let mut common = self.common.iter().flatten();
        common.any(|(known, from)| *known == lower && *from <= place)
    }

    fn add(&mut self, name: &ObjectName) {
        let parts = name.0.iter().filter_map(ObjectNamePart::as_ident);
        let Some(first) = parts.clone().next() else {
            return;
        };
        let name = parts.map(|part| part.value.as_str()).collect::<Vec<_>>();
        let (name, place) = (name.join("."), first.span.start);
        let is_input = first.quote_style == Some(INPUT_QUOTE);
        if is_input || !self.is_common(&name, place) {
            self.tables.push(TableName {
                reader: Reader {
                    inputs: is_input.then(|| name.clone()).into_iter().collect(),
                    ..Reader::default()
                },
                name,

                place,
            });
        }
    }
}

impl VisitorMut for Finder {
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let names = query.with.iter().flat_map(|with| {
            with.cte_tables.iter().map(|table| {
                // In its own query the name still means a table outside, unless it is recursive.
                let from = if with.recursive {
                    table.alias.name.span.start
                } else {
                    table.closing_paren_token.0.span.start
                };
                (table.alias.name.value.to_lowercase(), from)
            })
        });
        self.common.push(names.collect());
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.common.pop();
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        walk::stop_on_error(self.take_factor(factor), &mut self.refusal)
    }
}

/// Returns the name of a call's table. The same input with other options is another table.
fn name_of(reader: &Reader, function: &str, arguments: &[ast::FunctionArg]) -> String {
    if let ("read", [input], true) = (
        function,
        reader.inputs.as_slice(),
        reader.flags.len() + 1 == arguments.len(),
    ) {
        // Clients of every release send this name.
        let flags = reader
            .flags
            .iter()
            .map(|(name, value)| format!(" --{name}={value}"));
        return std::iter::once(input.clone()).chain(flags).collect();
    }
    // A job repeats the name for each input, so it must be short.
    let arguments: Vec<_> = arguments.iter().map(ToString::to_string).collect();
    format!(
        "{function} {:016x}",
        xxh3_64(arguments.join(",").as_bytes())
    )
}

/// Puts a table into a subquery that casts its columns to the types that the call names.
fn cast_columns(factor: &mut TableFactor, reader: &Reader) -> Result<(), Refusal> {
    let (mut items, mut casts) = (Vec::new(), Vec::new());
    for (name, typed) in &reader.types {
        let unknown = |_| Refusal::new(format!("there is no type `{typed}`"));
        let mut parser = Parser::new(&GenericDialect)
            .try_with_sql(typed)
            .map_err(unknown)?;
        let mut data_type = parser.parse_data_type().map_err(unknown)?;
        parser.expect_token(&Token::EOF).map_err(unknown)?;
        rewrite::adapt_type(&mut data_type, None);

        let expr = Box::new(ast::Expr::Identifier(build::name(name)));
        casts.push(ast::Expr::Cast {
            kind: ast::CastKind::Cast,
            expr,
            data_type,
            format: None,
        });
        items.push(format!(
            "${} as \"{}\"",
            casts.len(),
            name.replace('"', "\"\"")
        ));
    }
    let template = if reader.has_only_typed {
        items.extend(reader.has_filename.then(|| FILENAME.to_owned()));
        format!("select {} from t", items.join(", "))
    } else {
        format!("select * replace ({}) from t", items.join(", "))
    };

    let mut subquery = build::query(&template, &casts.iter().collect::<Vec<_>>());
    if let (SetExpr::Select(select), TableFactor::Table { alias, .. }) =
        (subquery.body.as_mut(), &mut *factor)
    {
        let alias = alias.take();
        select.from[0].relation = factor.clone();
        *factor = TableFactor::Derived {
            lateral: false,
            subquery,
            alias,
            sample: None,
        };
    }
    Ok(())
}
