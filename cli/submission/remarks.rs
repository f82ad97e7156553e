//! Makes the remarks that only the client can make, before the job is submitted.

use std::path::Path;
use std::time::{Duration, Instant};

use vivat_files::source::hidden_names;
use vivat_shared::details::{HiddenNames, MisleadingOutput};
use vivat_shared::query::PARTS_FORMAT;

use crate::app::App;
use crate::draft::Draft;
use crate::draft::paths::LocationKind;

/// A note is not worth a long search through a slow or huge tree.
const SEARCH_MAX: Duration = Duration::from_secs(2);

/// Prints these remarks, and adds them to the job.
pub fn note_early(app: &App, draft: &mut Draft) {
    note_hidden(app, draft);
    let output = misleading_output(draft);
    draft.details.extend(output);
    for remark in vivat_view::commands::likely_mistakes(&draft.details) {
        app.note_early(remark);
    }
}

fn misleading_output(draft: &Draft) -> Option<MisleadingOutput> {
    let name = &draft.final_file.as_ref().or(draft.output.as_ref())?.display;
    let format = draft.steps.last()?.parameters.get(PARTS_FORMAT);
    let has_tilde = Path::new(name).starts_with("~");
    let has_json = format.is_some_and(|format| format.starts_with("jsonl"))
        && Path::new(name)
            .extension()
            .is_some_and(|suffix| suffix == "tsv" || suffix == "csv");
    (has_tilde || has_json).then(|| MisleadingOutput {
        name: name.clone(),
        has_tilde,
        has_json,
    })
}

/// Tells which files of each local input folder are left out for the `_` in their names.
fn note_hidden(app: &App, draft: &mut Draft) {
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
