//! What join must write, computed with one map from keys to the lines of both sides.

use std::collections::BTreeMap;
use std::io::{self, Write};

use glob::Pattern;
use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::oracle::{lines, part_of};
use vivat_engine::program::parameters::Parameters;

use crate::oracles::row_of;
use crate::tables::oracle::united;
use crate::tables::table::names::names;
use crate::tables::table::rows::Table;

type Lines = BTreeMap<Vec<u8>, [Vec<Vec<u8>>; 2]>;

pub(super) fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    if !parameters.text("left-columns").is_empty() {
        let table_of = |input: &OracleInput| side(parameters, input);
        let join = |inputs: &[OracleInput]| by_columns(parameters, inputs, reducers, out);
        return united(inputs, table_of, join);
    }
    let separator: &[u8] = match parameters.text("separator") {
        "comma" => b",",
        "semicolon" => b";",
        "space" => b" ",
        _ => b"\t",
    };
    let mut joined = Lines::new();
    for input in inputs {
        let side = side(parameters, input)?;
        let key = parameters.integer(["left-key", "right-key"][side]);
        for line in lines(&std::fs::read(&input.path)?) {
            let split = line.split(|byte| *byte == separator[0]);
            let mut fields: Vec<&[u8]> = split.collect();
            let key = usize::try_from(key - 1).unwrap_or(0);
            if key >= fields.len() {
                let detail = format!("{}: a line has no key", input.display);
                return Err(io::Error::other(detail));
            }
            let key = fields.remove(key).to_vec();
            joined.entry(key).or_default()[side].push(fields.join(separator));
        }
    }
    let missing = vec![parameters.text("missing").as_bytes().to_vec()];
    for part in 0..reducers as usize {
        for (key, [lefts, rights]) in &joined {
            if part_of(key, reducers) != part {
                continue;
            }
            let keep = rights.is_empty() && parameters.text("type") == "left";
            for left in lefts {
                for right in if keep { &missing } else { rights } {
                    let fields: [&[u8]; 3] = [key, left, right];
                    out.write_all(&fields.join(separator))?;
                    out.write_all(b"\n")?;
                }
            }
        }
    }
    Ok(())
}

/// Returns 0 for the left side and 1 for the right one.
fn side(parameters: &Parameters, input: &OracleInput) -> io::Result<usize> {
    let matches = |name: &str| -> io::Result<bool> {
        let pattern = Pattern::new(parameters.text(name)).map_err(io::Error::other)?;
        Ok(pattern.matches(&input.display))
    };
    match (matches("left")?, matches("right")?) {
        (true, false) => Ok(0),
        (false, true) => Ok(1),
        (true, true) | (false, false) => {
            let detail = format!("{} is not on one side", input.display);
            Err(io::Error::other(detail))
        }
    }
}

type Rows = Vec<Vec<Vec<u8>>>;

/// The oracle for CSV files, which are joined by named columns.
fn by_columns(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut keys_shown = Vec::new();
    let mut names_of: [Vec<Vec<u8>>; 2] = [Vec::new(), Vec::new()];
    let mut joined: BTreeMap<Vec<Vec<u8>>, [Rows; 2]> = BTreeMap::new();
    for input in inputs {
        let side = side(parameters, input)?;
        let typed = parameters.text(match (side, parameters.text("right-columns")) {
            (0, _) | (1, "") => "left-columns",
            (_, _) => "right-columns",
        });
        let table = Table::read(&input.path)?;
        let keys = keys(typed, &table)?;
        let places = keys.iter().map(|key| table.column(key));
        let places: Vec<usize> = places.collect::<io::Result<_>>()?;
        let others = |fields: &[Vec<u8>]| -> Vec<Vec<u8>> {
            let fields = fields.iter().enumerate();
            let others = fields.filter(|(place, _)| !places.contains(place));
            others.map(|(_, field)| field.clone()).collect()
        };
        keep(others(&table.names), &mut names_of[side], input)?;
        if side == 0 {
            keys_shown = keys;
        }
        for row in &table.rows {
            let key = places.iter().map(|place| row.fields[*place].clone());
            let rows = joined.entry(key.collect()).or_default();
            rows[side].push(others(&row.fields));
        }
    }
    if keys_shown.is_empty() {
        keys_shown = names(parameters.text("left-columns"));
    }
    let [left, right] = names_of;
    let holes = vec![vec![
        parameters.text("missing").as_bytes().to_vec();
        right.len()
    ]];
    let mut all: Vec<Vec<u8>> = keys_shown.into_iter().map(String::into_bytes).collect();
    all.extend(left);
    for mut name in right {
        while all.contains(&name) {
            name.extend_from_slice(b"_right");
        }
        all.push(name);
    }
    let listed = names(parameters.text("left-columns")).len();
    out.write_all(&row_of(&all)?)?;
    for part in 0..reducers as usize {
        for (key, [lefts, rights]) in &joined {
            if part_of(&encoded(key, listed), reducers) != part {
                continue;
            }
            let keep = rights.is_empty() && parameters.text("type") == "left";
            for left in lefts {
                for right in if keep { &holes } else { rights } {
                    let fields: Vec<&Vec<u8>> = key.iter().chain(left).chain(right).collect();
                    out.write_all(&row_of(&fields)?)?;
                }
            }
        }
    }
    Ok(())
}

/// Records a side's column names. Returns an error if they differ from those of earlier files.
fn keep(names: Vec<Vec<u8>>, known: &mut Vec<Vec<u8>>, input: &OracleInput) -> io::Result<()> {
    if !known.is_empty() && *known != names {
        let detail = format!("{} has other columns than its side", input.display);
        return Err(io::Error::other(detail));
    }
    *known = names;
    Ok(())
}

/// Returns the listed columns, or a single column if the whole list is its name.
fn keys(typed: &str, table: &Table) -> io::Result<Vec<String>> {
    let listed = names(typed);
    let is_there = |name: &String| table.column(name).is_ok();
    let whole = typed.trim().to_owned();
    match !listed.iter().all(is_there) && is_there(&whole) {
        true => Ok(vec![whole]),
        false => Ok(listed),
    }
}

/// A single text is encoded as itself. In a list, each text ends with `00 01`.
fn encoded(key: &[Vec<u8>], listed: usize) -> Vec<u8> {
    match key {
        [only] if listed == 1 => only.clone(),
        key => key
            .iter()
            .flat_map(|text| [text.as_slice(), &[0, 1]].concat())
            .collect(),
    }
}
