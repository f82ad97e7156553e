//! Makes the remarks that only the client can make, before the job is submitted.

use std::path::Path;

use vivat_shared::details::MisleadingOutput;
use vivat_shared::query::PARTS_FORMAT;

use crate::app::App;
use crate::draft::Draft;

/// Prints these remarks, and adds them to the job.
pub fn note_early(app: &App, draft: &mut Draft) {
    let output = misleading_output(draft);
    draft.details.extend(output);
    for remark in vivat_view::commands::likely_mistakes(&draft.details) {
        app.note_early(remark);
    }
}

fn misleading_output(draft: &Draft) -> Option<MisleadingOutput> {
    let name = &draft.final_file.as_ref().or(draft.output.as_ref())?.display;
    let format = draft.steps.last()?.parameters.get(PARTS_FORMAT);
    let has_json = format.is_some_and(|format| format.starts_with("jsonl"))
        && Path::new(name)
            .extension()
            .is_some_and(|suffix| suffix == "tsv" || suffix == "csv");
    has_json.then(|| MisleadingOutput {
        name: name.clone(),
        has_json,
    })
}
