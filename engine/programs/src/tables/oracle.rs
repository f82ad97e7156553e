//! Merges files with different columns into one table, for oracles. Each file is rewritten to have
//! the union of the columns.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;

use vivat_engine::program::entry::OracleInput;

use super::table::rows::Table;
use crate::oracles::row_of;

/// The names of columns.
type Names = Vec<Vec<u8>>;

fn folded(name: &[u8]) -> String {
    String::from_utf8_lossy(name).to_lowercase()
}

/// The columns of the files that are one table.
#[derive(Default)]
struct Whole {
    names: Names,
    /// Number of columns of the first file.
    width: usize,
}

impl Whole {
    /// Adds the columns of a file. Returns false if the file cannot belong to the table: it shares
    /// no column with the table, column names are duplicated, or its first line is not a header.
    fn takes(&mut self, names: &Names) -> bool {
        if self.names.is_empty() {
            self.width = names.len();
            self.names.clone_from(names);
            return true;
        }
        let known: BTreeSet<String> = self.names.iter().map(|name| folded(name)).collect();
        let own: BTreeSet<String> = names.iter().map(|name| folded(name)).collect();
        let new = names.iter().filter(|name| !known.contains(&folded(name)));
        let new: Names = new.cloned().collect();
        let common = names.len() - new.len();
        let has_value = |names: &Names| {
            let is_sign = |it: &u8| it.is_ascii_digit() || b" .,:/+-%TZ".contains(it);
            let mut values = names.iter().filter(|name| name.iter().all(is_sign));
            values.any(|name| name.iter().any(u8::is_ascii_digit))
        };
        let is_strange = has_value(&new) && (names.len() <= self.width || new.len() >= common);
        let has_twins = own.len() < names.len() || known.len() < self.names.len();
        let is_apart = own.intersection(&known).all(String::is_empty);
        if *names != self.names && (is_strange || has_twins || is_apart) {
            return false;
        }
        self.names.extend(new);
        true
    }
}

/// Rewrites each file with the columns of its table, and runs an oracle on the results. `table_of`
/// returns a file's table. Files that cannot belong to their table stay as they are.
pub(crate) fn united(
    inputs: &[OracleInput],
    table_of: impl Fn(&OracleInput) -> io::Result<usize>,
    run: impl FnOnce(&[OracleInput]) -> io::Result<()>,
) -> io::Result<()> {
    if inputs.len() < 2 {
        return run(inputs);
    }
    let mut tables: BTreeMap<usize, Whole> = BTreeMap::new();
    let mut belongs = Vec::new();
    for input in inputs {
        let names = Table::read(&input.path)?.names;
        let whole = tables.entry(table_of(input)?).or_default();
        belongs.push(whole.takes(&names));
    }
    let directory = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let mut seen = Vec::new();
    for (number, (input, belongs)) in inputs.iter().zip(belongs).enumerate() {
        let table = Table::read(&input.path)?;
        let names = &tables[&table_of(input)?].names;
        if !belongs || table.names == *names {
            seen.push(input.clone());
            continue;
        }
        let path = directory.path().join(number.to_string());
        std::fs::write(&path, rewritten(&table, names)?)?;
        seen.push(OracleInput {
            path,
            display: input.display.clone(),
        });
    }
    run(&seen)
}

/// Returns the text of a table with these columns.
fn rewritten(table: &Table, names: &Names) -> io::Result<Vec<u8>> {
    let place = |name: &Vec<u8>| {
        let mut own = table.names.iter();
        own.position(|it| folded(it) == folded(name))
    };
    let places: Vec<Option<usize>> = names.iter().map(place).collect();
    let mut text = row_of(names)?;
    for row in &table.rows {
        let field = |place: &Option<usize>| place.map_or(Vec::new(), |at| row.fields[at].clone());
        let fields: Names = places.iter().map(field).collect();
        text.extend(row_of(&fields)?);
    }
    Ok(text)
}
