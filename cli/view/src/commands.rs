//! Remarks on what commands have left, and on likely mistakes in how a job was typed.

use vivat_shared::details::{Details, LeftFile, MisleadingOutput};
use vivat_shared::view::JobView;

use crate::details::Remark;

/// Returns all of these remarks.
pub(crate) fn remarks(job: &JobView) -> Vec<Remark> {
    let mut remarks = likely_mistakes(&job.details);
    // Otherwise the error names the file.
    if crate::failed_inputs::check_printed(job).is_ok() {
        remarks.extend(job.details.get().map(left_files));
    }
    remarks
}

/// Returns the remarks that are known before the job runs.
pub fn likely_mistakes(details: &Details) -> Vec<Remark> {
    let mut remarks = Vec::new();
    let MisleadingOutput { name, has_json } = details.get().unwrap_or_default();
    if has_json {
        let text = format!("{name} gets JSON, despite its name: end it with .jsonl, or write csv");
        remarks.push(Remark::new("misnamed-output", text));
    }
    remarks
}

fn left_files(
    LeftFile {
        path,
        is_from_function,
    }: LeftFile,
) -> Remark {
    let advice = if is_from_function {
        "vivat.each(inputs, function, output) gives a function a folder for its results"
    } else {
        "`vivat each --output DEST` keeps what a command writes into {out}"
    };
    let text =
        format!("tasks wrote files like {path}, which were deleted when they ended: {advice}");
    Remark::new("left-files", text)
}
