//! Tells which files of an input folder are left out for the `_` in their names.

use std::path::Path;
use std::time::{Duration, Instant};

use vivat_files::source::hidden_names;
use vivat_shared::details::HiddenNames;

use crate::app::App;
use crate::draft::Draft;
use crate::draft::paths::LocationKind;

/// A note is not worth a long search through a slow or huge tree.
const SEARCH_MAX: Duration = Duration::from_secs(2);

/// Prints a remark on each local input folder that has such names, and adds it to the job.
pub fn note_hidden(app: &App, draft: &mut Draft) {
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
        let names = HiddenNames {
            folder: input.display.trim_end_matches('/').to_owned(),
            first: first.to_string_lossy().into_owned(),
            more: others.len() as u64,
        };
        app.note_early(vivat_view::details::hidden_names(&names));
        draft.details.add(&names);
    }
}
