//! Finds the tables that a statement reads: names, inputs in quotes, and calls of `read`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, ObjectNamePart, Query,
    TableFactor, Value, VisitMut, VisitorMut,
};
use datafusion::sql::sqlparser::tokenizer::Location;

use super::SqlError;
use crate::source::Settings;
use crate::sql::names::INPUT_QUOTE;

const READ: &str = "read";
const READ_USAGE: &str = "write it like read('sales.csv', delimiter => ';', skip_lines => 2)";

/// A table that a statement reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TableName {
    /// Its name in the statement's tree.
    pub(crate) name: String,
    /// The input, if the statement names it itself.
    pub(super) input: Option<String>,
    /// Its own reading flags.
    pub(crate) flags: Vec<(String, String)>,
    pub(super) place: Location,
}

impl TableName {
    /// Returns true if the statement names the input itself.
    pub(crate) fn is_input(&self) -> bool {
        self.input.is_some()
    }
}

/// Returns the tables, except those of `with`. Replaces each call of `read` by a name.
pub(super) fn take(tree: &mut ast::Statement, text: &str) -> Result<Vec<TableName>, SqlError> {
    let mut finder = Finder::default();
    if let ast::Statement::ExplainTable { table_name, .. } = tree {
        finder.add(table_name);
    }
    if let ControlFlow::Break((problem, place)) = tree.visit(&mut finder) {
        return Err(SqlError::new(&problem).at(text, place));
    }
    Ok(finder.tables)
}

#[derive(Default)]
struct Finder {
    tables: Vec<TableName>,
    /// The names that `with` has given in each enclosing query.
    common: Vec<Vec<(String, Location)>>,
}

impl Finder {
    fn add(&mut self, name: &ObjectName) {
        let parts = name.0.iter().filter_map(ObjectNamePart::as_ident);
        let Some(first) = parts.clone().next() else {
            return;
        };
        let name = parts.map(|part| part.value.as_str()).collect::<Vec<_>>();
        let (name, place) = (name.join("."), first.span.start);
        let is_input = first.quote_style == Some(INPUT_QUOTE);
        let lower = name.to_lowercase();
        let mut common = self.common.iter().flatten();
        if is_input || !common.any(|(known, from)| *known == lower && *from <= place) {
            self.tables.push(TableName {
                input: is_input.then(|| name.clone()),
                name,
                flags: Vec::new(),
                place,
            });
        }
    }
}

impl VisitorMut for Finder {
    type Break = (String, Location);

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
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

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Self::Break> {
        self.common.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Self::Break> {
        let TableFactor::Table { name, args, .. } = factor else {
            return ControlFlow::Continue(());
        };
        let function = name.0.first().and_then(ObjectNamePart::as_ident);
        let (Some(function), Some(given)) = (function, &args) else {
            self.add(name);
            return ControlFlow::Continue(());
        };
        let (span, called) = (function.span, function.value.to_lowercase());
        if called.starts_with("read_") {
            return ControlFlow::Break((READ_USAGE.to_owned(), span.start));
        }
        if called == READ {
            let table = match read(&given.args, span.start) {
                Ok(table) => table,
                Err(problem) => return ControlFlow::Break((problem, span.start)),
            };
            *name = vec![Ident::with_quote_and_span(INPUT_QUOTE, span, &table.name)].into();
            *args = None;
            self.tables.push(table);
        }
        ControlFlow::Continue(())
    }
}

fn read(arguments: &[FunctionArg], place: Location) -> Result<TableName, String> {
    let Some((FunctionArg::Unnamed(input), named)) = arguments.split_first() else {
        return Err(READ_USAGE.to_owned());
    };
    let input = literal(input).ok_or(READ_USAGE)?;
    let flag = |argument: &FunctionArg| match argument {
        FunctionArg::Named { name, arg, .. } => {
            Some((name.value.to_lowercase().replace('_', "-"), literal(arg)?))
        }
        FunctionArg::ExprNamed { .. } | FunctionArg::Unnamed(_) => None,
    };
    let flags = named
        .iter()
        .map(flag)
        .collect::<Option<Vec<_>>>()
        .ok_or(READ_USAGE)?;
    Settings::default().with(&flags)?;
    // The same input with other flags is another table.
    let suffix = flags
        .iter()
        .map(|(name, value)| format!(" --{name}={value}"));
    Ok(TableName {
        name: std::iter::once(input.clone()).chain(suffix).collect(),
        input: Some(input),
        flags,
        place,
    })
}

fn literal(argument: &FunctionArgExpr) -> Option<String> {
    let FunctionArgExpr::Expr(Expr::Value(value)) = argument else {
        return None;
    };
    match &value.value {
        Value::SingleQuotedString(text) | Value::Number(text, _) => Some(text.clone()),
        Value::Boolean(truth) => Some(truth.to_string()),
        _ => None,
    }
}
