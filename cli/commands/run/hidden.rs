//! Tells which files of an input folder are left out for the `_` in their names.

use std::path::Path;
use std::time::{Duration, Instant};

use vivat_files::source::hidden_names;
use vivat_shared::shown::shown;

use crate::app::App;
use crate::draft::Draft;
use crate::draft::paths::LocationKind;

/// A note is not worth a long search through a slow or huge tree.
const SEARCH_MAX: Duration = Duration::from_secs(2);

/// Prints a note for each local input folder that has such names.
pub fn note_hidden(app: &App, draft: &Draft) {
    if app.quiet || app.print.is_json() {
        return;
    }
    let deadline = Instant::now() + SEARCH_MAX;
    for input in draft
        .inputs
        .iter()
        .filter(|input| input.kind == LocationKind::Files)
    {
        let names = hidden_names(Path::new(&input.path), deadline);
        let Some((first, others)) = names.split_first() else {
            continue;
        };
        let (folder, first) = (
            shown(input.display.trim_end_matches('/')),
            first.to_string_lossy(),
        );
        let more = match others.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        app.note(&format!(
            "skipped {folder}/{}{more}: a folder leaves out names that begin with `_`; \
             '{folder}/**' reads them",
            shown(&first)
        ));
    }
}
