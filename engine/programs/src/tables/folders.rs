//! Which programs take folders like `year=2025` for columns, and how their oracles get these.

use std::io;
use std::path::PathBuf;

use vivat_engine::folders;
use vivat_engine::program::entry::OracleInput;

use super::table::rows::Table;
use crate::oracles::row_of;

/// The programs that do. Others would learn from such a column, or pass it to a command.
pub const PROGRAMS: [&str; 3] = ["group-by", "join", "sort"];

/// Replaces a table by a copy with the columns of its folders, if they add any.
///
/// # Errors
///
/// The table cannot be read, or the copy cannot be written.
pub fn add_columns(input: &mut OracleInput, copy: PathBuf) -> io::Result<()> {
    if folders::names(&input.display).next().is_none() {
        return Ok(());
    }
    let mut table = Table::read(&input.path)?;
    let mut values = Vec::new();
    for name in folders::names(&input.display) {
        if !table
            .names
            .iter()
            .any(|own| own.eq_ignore_ascii_case(name.as_bytes()))
        {
            table.names.push(name.into());
            values.push(folders::value(&input.display, name).as_bytes().to_vec());
        }
    }

    let mut text = row_of(&table.names)?;
    for row in &table.rows {
        text.extend(row_of(&[&row.fields[..], &values].concat())?);
    }
    input.path = copy;
    std::fs::write(&input.path, text)
}
