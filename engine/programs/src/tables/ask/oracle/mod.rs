//! Computes the expected answers to questions about tables in a simple way: rewrites each table as
//! the program should see it, and sorts a result as a whole.
//!
//! This shares the parser with the programs, but no computation.

mod compare;
mod value;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;

use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::parameters::Parameters;

use self::value::{Answer, Scope};
use super::order::{self, Manner, OrderKey};
use super::view::View;
use super::{Expression, LIMIT, LIMIT_BY, Node, ORDER_BY};
use crate::oracles::exact_value::ExactValue;
use crate::oracles::row_of;
use crate::tables::table::Missing;
use crate::tables::table::rows::{Row, Table};

/// Runs an oracle on the tables as a view shows them.
pub(crate) fn viewed(
    view: &View,
    inputs: &[OracleInput],
    run: impl FnOnce(&[OracleInput]) -> io::Result<()>,
) -> io::Result<()> {
    if view.is_plain() {
        return run(inputs);
    }
    let directory = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let mut shown = Vec::new();
    for (number, input) in inputs.iter().enumerate() {
        let path = directory.path().join(number.to_string());
        std::fs::write(&path, seen(view, &Table::read(&input.path)?)?)?;
        shown.push(OracleInput {
            path,
            display: input.display.clone(),
        });
    }
    run(&shown)
}

/// Runs an oracle on the rows that the parameter `where` chooses.
pub(crate) fn chosen(
    parameters: &Parameters,
    inputs: &[OracleInput],
    run: impl FnOnce(&[OracleInput]) -> io::Result<()>,
) -> io::Result<()> {
    let view = View::from_parameters(parameters).map_err(io::Error::other)?;
    viewed(&view, inputs, run)
}

/// Returns a text that sorts by time if this is a time, else the text itself.
pub(crate) fn time_text(text: &str) -> String {
    value::utc_text(text).unwrap_or_else(|| text.to_owned())
}

/// Computes an expression of [`Expression::arithmetic`]. Missing values are `NaN`.
pub(crate) fn arithmetic(
    expression: &Expression,
    column: &dyn Fn(&str) -> ExactValue,
) -> ExactValue {
    fn infer_kind(node: &mut Node, columns: &[ExactValue]) -> ExactValue {
        if let Node::Column(index) = node {
            return columns[*index].clone();
        }
        let parts = node
            .parts_mut()
            .into_iter()
            .map(|part| infer_kind(part, columns));
        let parts: Vec<ExactValue> = parts.collect();
        value::computed(node, &parts)
    }
    let columns: Vec<ExactValue> = expression.columns().map(column).collect();
    infer_kind(&mut expression.node.clone(), &columns)
}

/// One row of a result, and the names of its columns.
pub(crate) struct NamedRow {
    pub(crate) names: Vec<Vec<u8>>,
    pub(crate) fields: Vec<Vec<u8>>,
}

/// Returns whether a condition holds for one row of a result.
pub(crate) fn holds(condition: &Expression, row: NamedRow, missing: &Missing) -> io::Result<bool> {
    Ok(value_in(condition, row, missing)?.truth()? == Some(true))
}

/// Returns the text of an expression for one row of a result.
pub(crate) fn text_of(
    expression: &Expression,
    row: NamedRow,
    missing: &Missing,
) -> io::Result<Vec<u8>> {
    Ok(value_in(expression, row, missing)?.text().into_bytes())
}

fn value_in(expression: &Expression, row: NamedRow, missing: &Missing) -> io::Result<Answer> {
    let table = Table {
        names: row.names,
        rows: Vec::new(),
    };
    let row = Row {
        offset: 0,
        text: Vec::new(),
        fields: row.fields,
    };
    Scope::new(&table, &row, missing).value(expression)
}

/// Returns the text of a table as the view shows it.
fn seen(view: &View, table: &Table) -> io::Result<Vec<u8>> {
    let shown = shown(view, table)?;
    let mut text = row_of(&shown.names)?;
    for row in &shown.rows {
        text.extend_from_slice(&row.text);
        text.push(b'\n');
    }
    Ok(text)
}

/// Returns a table as the view shows it. The rows keep their offsets.
pub(crate) fn shown(view: &View, table: &Table) -> io::Result<Table> {
    let has = |name: &str| table.column(name).is_ok();
    let added = view
        .added
        .iter()
        .filter(|it| !(it.is_typed && has(&it.name)));
    let added: Vec<_> = added.collect();
    let mut names = table.names.clone();
    for column in &added {
        if !names.contains(&column.name.clone().into_bytes()) {
            names.push(column.name.clone().into_bytes());
        }
    }
    let mut rows = Vec::new();
    for row in &table.rows {
        let scope = Scope::new(table, row, &view.missing);
        if let Some(condition) = &view.condition
            && scope.value(condition)?.truth()? != Some(true)
        {
            continue;
        }
        if added.is_empty() {
            rows.push(Row {
                offset: row.offset,
                text: row.text.clone(),
                fields: row.fields.clone(),
            });
            continue;
        }
        let mut fields: BTreeMap<&[u8], Vec<u8>> = BTreeMap::new();
        for (name, field) in table.names.iter().zip(&row.fields) {
            fields.insert(name, field.clone());
        }
        for column in &added {
            let value = scope.value(&column.expression)?.text();
            fields.insert(column.name.as_bytes(), value.into_bytes());
        }
        let fields: Vec<Vec<u8>> = names.iter().map(|name| fields[&name[..]].clone()).collect();
        let mut text = row_of(&fields)?;
        // The line end.
        text.pop();
        rows.push(Row {
            offset: row.offset,
            text,
            fields,
        });
    }
    Ok(Table { names, rows })
}

/// Compares values as results are ordered: numbers, texts, missing values.
fn compare(a: &Answer, b: &Answer, is_descending: bool, missing: &Missing) -> Ordering {
    let is_missing = |it: &Answer| match it {
        Answer::Missing => true,
        Answer::Field(text) => missing.is_missing(text.as_bytes()),
        _ => false,
    };
    match (is_missing(a), is_missing(b)) {
        (true, true) => return a.text().cmp(&b.text()),
        (true, false) => return Ordering::Greater,
        (false, true) => return Ordering::Less,
        (false, false) => {}
    }
    let order = match (a.sorted_number(), b.sorted_number()) {
        (Some(a), Some(b)) => a.compare(&b),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => time_text(&a.text()).cmp(&time_text(&b.text())),
    };
    if is_descending {
        order.reverse()
    } else {
        order
    }
}

/// Returns the value that a key is sorted by.
fn key_of(key: &OrderKey, scope: &Scope<'_>) -> io::Result<Answer> {
    let typed = &key.expression.text;
    let expression = match scope.has(typed) {
        true => Expression::of_column(typed),
        false => key.expression.clone(),
    };
    let value = scope.value(&expression)?;
    Ok(match (key.manner, &value) {
        (_, Answer::Missing) | (Manner::Usual, _) => value,
        (Manner::Numeric, _) => value.number().map_or(Answer::Missing, Answer::Number),
        (Manner::Human, _) => value.size()?,
        (Manner::IgnoreCase, _) => Answer::Text(value.text().to_lowercase()),
    })
}

/// Writes all rows of some tables in the order that the parameters say.
pub(crate) fn ordered(
    parameters: &Parameters,
    missing: &Missing,
    inputs: &[OracleInput],
    out: &mut dyn Write,
) -> io::Result<()> {
    let list = |name: &str| order::parse(parameters.text(name)).map_err(io::Error::other);
    let (groups, keys) = (list(LIMIT_BY.name)?, list(ORDER_BY.name)?);
    let mut names = Vec::new();
    let mut rows: Vec<(Vec<Answer>, Vec<u8>)> = Vec::new();
    for input in inputs {
        let table = Table::read(&input.path)?;
        for row in &table.rows {
            let scope = Scope::new(&table, row, missing);
            let values = groups.iter().chain(&keys).map(|key| key_of(key, &scope));
            rows.push((values.collect::<io::Result<_>>()?, row.text.clone()));
        }
        names = table.names;
    }
    let directions = groups.iter().chain(&keys).map(|key| key.is_descending);
    let directions: Vec<bool> = directions.collect();
    let by_record = parameters.text("ties") == "record";
    rows.sort_by(|(a, one), (b, other)| {
        let pairs = a.iter().zip(b).zip(&directions);
        let mut orders =
            pairs.map(|((a, b), is_descending)| compare(a, b, *is_descending, missing));
        let order = orders.find(|order| order.is_ne());
        order.unwrap_or_else(|| {
            if by_record {
                one.cmp(other)
            } else {
                Ordering::Equal
            }
        })
    });
    if parameters.is_true("unique") {
        rows.dedup_by(|(later, _), (kept, _)| {
            later
                .iter()
                .zip(kept)
                .all(|(a, b)| compare(a, b, false, missing).is_eq())
        });
    }
    out.write_all(&row_of(&names)?)?;
    let limit = parameters.integer(LIMIT.name);
    let mut written = 0;
    for (place, (values, record)) in rows.iter().enumerate() {
        let is_of_last = place > 0 && {
            let before = rows[place - 1].0.iter().zip(values).take(groups.len());
            let mut orders = before.map(|(a, b)| compare(a, b, false, missing));
            orders.all(Ordering::is_eq)
        };
        written = if is_of_last { written + 1 } else { 1 };
        if limit == 0 || written <= limit {
            out.write_all(record)?;
            out.write_all(b"\n")?;
        }
    }
    Ok(())
}
