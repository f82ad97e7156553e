//! Shows results as aligned tables.

use std::path::PathBuf;

use comfy_table::{Cell, CellAlignment, Color};
use serde_json::json;
use vivat_engine::typed::Preview;
use vivat_shared::shown::{shown, thousands};
use vivat_view::failure::Failure;

use crate::app::App;
use crate::app::table::{self, TextTable};

/// More rows than this help nobody in a terminal.
const ROWS_MAX: usize = 1_000;

/// Prints the first rows of a result in Parquet, and how many it has.
///
/// # Errors
///
/// If the result cannot be read, or standard output cannot be written.
pub fn result(app: &App, parts: &[PathBuf]) -> Result<(), Failure> {
    let [part] = parts else {
        return Err(Failure::failed("the result of a query must have one part"));
    };
    let preview = Preview::from_parquet(part, ROWS_MAX);
    let preview = preview.map_err(|error| Failure::file("read", part, &error))?;
    let names: Vec<_> = preview.columns.iter().map(|it| shown(&it.0)).collect();
    let mut sheet = TextTable::new(app, &names.iter().map(|it| &**it).collect::<Vec<_>>());
    for row in &preview.rows {
        let cells = row.iter().map(|value| match value {
            Some(text) => Cell::new(shown(text)),
            None => Cell::new("null").fg(Color::DarkGrey),
        });
        sheet.row(cells);
    }
    for (column, _) in preview.columns.iter().enumerate().filter(|it| it.1.1) {
        sheet.align(column, CellAlignment::Right);
    }
    sheet.print_all(app)?;
    let (printed, total) = (preview.rows.len() as u64, thousands(preview.total));
    app.data(&match preview.total {
        1 => "(1 row)\n".to_owned(),
        all if all == printed => format!("({total} rows)\n"),
        _ => format!(
            "({} of {total} rows; a pipe or --output gets all)\n",
            thousands(printed)
        ),
    })
}

/// Prints the names of tables and views, each with its input.
///
/// # Errors
///
/// If standard output cannot be written.
pub fn tables(app: &App, tables: &[(String, String)]) -> Result<(), Failure> {
    if app.print.is_json() {
        let tables = tables.iter();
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
