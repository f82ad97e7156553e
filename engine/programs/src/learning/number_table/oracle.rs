//! The rows of numbers that a program reads, for oracles.

use std::io;

use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::parameters::Parameters;

use super::{ALL, COLUMNS};
use crate::tables::ask::oracle::shown;
use crate::tables::ask::view::View;
use crate::tables::table::names::names;
use crate::tables::table::rows::{Row, Table};

/// The offset of a row in its file, and its numbers as a line.
pub(crate) type Line = (usize, String);

/// Returns the names of the columns that a program reads, or `None` if it reads lines. An empty
/// list means all columns.
fn listed(parameters: &Parameters) -> Option<Vec<Vec<u8>>> {
    match parameters.text(COLUMNS.name) {
        "" => None,
        ALL => Some(Vec::new()),
        listed => Some(names(listed).into_iter().map(String::into_bytes).collect()),
    }
}

/// Returns the names of the input's columns as the program sees them, or `None` if it reads lines.
pub(crate) fn columns(
    parameters: &Parameters,
    input: &OracleInput,
) -> io::Result<Option<Vec<String>>> {
    let Some(wanted) = listed(parameters) else {
        return Ok(None);
    };
    let view = View::deriving(parameters).map_err(io::Error::other)?;
    let table = shown(&view, &Table::read(&input.path)?)?;
    let places = match wanted.is_empty() {
        true => (0..table.names.len()).collect(),
        false => places(&table, &wanted)?,
    };
    let names = places.iter().map(|place| &table.names[*place]);
    let names = names.map(|name| String::from_utf8_lossy(name).into_owned());
    Ok(Some(names.collect()))
}

/// Returns the rows of each input.
pub(crate) fn lines(parameters: &Parameters, inputs: &[OracleInput]) -> io::Result<Vec<Vec<Line>>> {
    let Some(mut wanted) = listed(parameters) else {
        return inputs.iter().map(of_text).collect();
    };
    let view = View::deriving(parameters).map_err(io::Error::other)?;
    let mut all = Vec::new();
    for input in inputs {
        let table = shown(&view, &Table::read(&input.path)?)?;
        if wanted.is_empty() {
            // All files are one table, with the columns of the first.
            wanted.clone_from(&table.names);
        }
        let places = places(&table, &wanted)?;
        let line = |row: &Row| {
            let fields = places.iter().map(|place| &row.fields[*place]);
            let fields: Vec<_> = fields.map(|it| String::from_utf8_lossy(it)).collect();
            (row.offset, fields.join(","))
        };
        all.push(table.rows.iter().map(line).collect());
    }
    Ok(all)
}

fn places(table: &Table, wanted: &[Vec<u8>]) -> io::Result<Vec<usize>> {
    if table.names == wanted {
        return Ok((0..wanted.len()).collect());
    }
    let place = |name: &Vec<u8>| {
        let mut names = table.names.iter();
        let place = names.position(|it| it.eq_ignore_ascii_case(name));
        place.ok_or_else(|| io::Error::other("a file lacks a column"))
    };
    wanted.iter().map(place).collect()
}

fn of_text(input: &OracleInput) -> io::Result<Vec<Line>> {
    let text = std::fs::read_to_string(&input.path)?;
    let mut offset = 0;
    let line = |line: &str| {
        let start = offset;
        offset += line.len();
        (start, line.to_owned())
    };
    Ok(text.split_inclusive('\n').map(line).collect())
}
