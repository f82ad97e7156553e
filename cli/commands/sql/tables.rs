//! The tables that `--table` and `--tables` name.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::json;
use vivat_shared::masking::masked;
use vivat_table::Catalog;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::app::table::{self, TextTable};
use crate::args::sql::SqlArgs;
use crate::draft::paths::{self, Location, LocationKind};

/// Returns the named tables. `--table` wins over a file of `--tables`.
///
/// # Errors
///
/// Exit 3 if the folder does not exist, 2 if it is a dataset.
pub fn catalog(args: &SqlArgs, is_scheduled: bool) -> Result<Catalog, Failure> {
    let mut catalog = Catalog::default();
    if let Some(typed) = &args.tables {
        let place = Location::parse(typed, "folder of tables", &paths::current_dir()?)?;
        let typed = typed.trim_end_matches('/');
        match place.kind {
            // Each run must find the files that are there then.
            LocationKind::Files if is_scheduled => {
                catalog.look_in(typed);
                // A pattern cannot stand for a Delta table. The folder may not exist yet.
                let folder = Path::new(&place.path);
                for (name, entries) in entries(folder).unwrap_or_default() {
                    if let [entry] = entries.as_slice()
                        && folder.join(entry).is_dir()
                    {
                        catalog.add(&name, &format!("{typed}/{entry}"));
                    }
                }
            }
            LocationKind::Files => {
                for (name, entries) in entries(Path::new(&place.path))? {
                    // Files of one name, like `sales.1.csv` and `sales.2.csv`, are one table.
                    match entries.as_slice() {
                        [entry] => catalog.add(&name, &format!("{typed}/{entry}")),
                        _ => {
                            catalog.add(&name, &vivat_engine::folders::table_pattern(typed, &name))
                        }
                    }
                }
            }
            // Only the workers may have the credentials to list it.
            LocationKind::Url => catalog.look_in(typed),
            LocationKind::Dataset => {
                return Err(Failure::usage("--tables takes a folder, not a dataset")
                    .hint(format!("a dataset is one table: --table NAME={typed}")));
            }
        }
    }
    for table in &args.named {
        catalog.add(&table.key, &table.value);
    }
    Ok(catalog)
}

/// Returns the inputs as a key compares them. A table of `--tables` is its folder and its name,
/// whichever files it has today.
pub fn requested_inputs(
    args: &SqlArgs,
    names: &[String],
    inputs: &[Location],
) -> Result<Vec<Location>, Failure> {
    let mut inputs = inputs.to_vec();
    let Some(folder) = &args.tables else {
        return Ok(inputs);
    };
    for (input, name) in inputs.iter_mut().zip(names) {
        let is_named = args
            .named
            .iter()
            .any(|table| table.key.eq_ignore_ascii_case(name));
        if input.kind == LocationKind::Files && input.display != *name && !is_named {
            *input = Location::parse(&format!("{folder}/{name}"), "table", &paths::current_dir()?)?;
        }
    }
    Ok(inputs)
}

/// Returns the entries of a folder by their names without suffix, except hidden ones and markers.
fn entries(folder: &Path) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    let failed = |error| Failure::file("list", folder, &error);
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?.file_name();
        if let Some(entry) = entry.to_str().filter(|it| !it.starts_with(['.', '_'])) {
            let name = entry.split('.').next().unwrap_or(entry);
            found
                .entry(name.to_owned())
                .or_default()
                .push(entry.to_owned());
        }
    }
    Ok(found)
}

/// Prints the names of tables and views, each with its input.
///
/// # Errors
///
/// If standard output cannot be written.
pub fn print(app: &App, tables: &[(String, String)]) -> Result<(), Failure> {
    let tables = tables.iter().map(|(name, input)| (name, masked(input)));
    if app.print.is_json() {
        let tables = tables.map(|(name, input)| json!({"name": name, "input": input}));
        return app.json_list(tables.collect::<Vec<_>>());
    }
    let mut sheet = TextTable::new(app, &["NAME", "INPUT"]);
    for (name, input) in tables {
        sheet.row([table::text(name), table::text(input)]);
    }
    sheet.print(
        app,
        "no table has a name: --table NAME=INPUT and --tables DIR give names",
    )
}
