//! The names of a model's columns, for the oracle.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::parameters::Parameters;

use super::oracle_files::read_header;
use crate::learning::number_table::oracle::columns;
use crate::oracles::row_of;
use crate::tables::table::names::list;

/// Adds the names of the columns to the facts of a model, if it has learned from tables.
pub(super) fn note_columns(
    parameters: &Parameters,
    inputs: &[OracleInput],
    facts: &mut BTreeMap<&'static str, String>,
) -> io::Result<()> {
    let names = inputs.first().map(|input| columns(parameters, input));
    if let Some(names) = names.transpose()?.flatten() {
        let line = String::from_utf8(row_of(&names)?).map_err(io::Error::other)?;
        facts.insert("columns", line.trim_end_matches('\n').to_owned());
    }
    Ok(())
}

/// Returns the names of the columns that a model has learned from, if it has any.
fn learned(model: &Path) -> io::Result<Option<Vec<String>>> {
    let (header, _) = read_header(model)?;
    let Some(facts) = header["__metadata__"]["vivat"].as_str() else {
        return Ok(None);
    };
    let facts: serde_json::Value = serde_json::from_str(facts)?;
    let Some(line) = facts["columns"].as_str() else {
        return Ok(None);
    };
    let mut reader = csv::Reader::from_reader(line.as_bytes());
    let names = reader.headers().map_err(io::Error::other)?;
    Ok(Some(names.iter().map(str::to_owned).collect()))
}

/// Returns the inputs of a prediction, with the parameters for reading each. If the model knows its
/// column names and an input has all the features, the parameters list those columns.
pub(super) fn as_learned<'i>(
    parameters: &Parameters,
    inputs: &'i [OracleInput],
) -> io::Result<Vec<(Parameters, &'i [OracleInput])>> {
    let Some(learned) = learned(Path::new(parameters.text("model")))? else {
        return Ok(vec![(parameters.clone(), inputs)]);
    };
    let mut read = Vec::new();
    for input in inputs {
        let names = columns(parameters, input)?.unwrap_or_default();
        let has = |name: &&String| names.iter().any(|it| it.eq_ignore_ascii_case(name));
        let found: Vec<&str> = learned.iter().filter(has).map(String::as_str).collect();
        let features = &learned[..learned.len().saturating_sub(1)];
        let parameters = match features.iter().all(|name| has(&name)) {
            true => parameters.with("columns", &list(found)),
            false => parameters.clone(),
        };
        read.push((parameters, std::slice::from_ref(input)));
    }
    Ok(read)
}
