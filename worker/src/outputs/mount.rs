//! Opens an output directory so that a worker which lacks its mount writes nothing there.
//!
//! Work after the plan must find what the plan has left. That may also be gone at the right place:
//! the user has deleted it, or a worker has cleaned up after the job just as it was retried. So the
//! planner notes its own mount. Masters ask it if others fail, and it goes on as if it had looked.

use std::fs;
use std::path::{Path, PathBuf};

use vivat_files::output::{Directory, PlanTrace};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::TaskKind;
use vivat_shared::job::{JobSpec, OutputLocation};
use vivat_shared::table_output::TableOutput;

use super::{output_gate, output_owner};
use crate::attempt::Attempt;

/// The planner's note, among the temporary files of the job.
const NOTE: &str = "output-mount";

/// Returns what the plan of a job leaves at its output directory.
pub(crate) fn plan_trace(spec: &JobSpec) -> PlanTrace {
    if TableOutput::from_spec(spec).is_some_and(|table| table.is_delta) {
        PlanTrace::Table
    } else {
        PlanTrace::Staging
    }
}

/// Returns a directory that the job may write. It refuses to create anything at another place than
/// the plan's.
pub(super) fn open_directory(
    attempt: &Attempt<'_>,
    path: &Path,
    display: &str,
) -> Result<Directory, FailureCause> {
    let mut directory = Directory::new(path, display, output_owner(attempt.grant))?;
    attempt.rules().output(path, display)?;
    directory.gate = output_gate(attempt.grant);
    if follows_plan(attempt) {
        directory.plan_trace = Some(plan_trace(attempt.spec));
        if directory.check_mount().is_err() && has_planned_here(attempt, &directory) {
            directory.plan_trace = None;
        }
    }
    Ok(directory)
}

/// Returns true if a plan has prepared the output, and that may have been on another worker.
fn follows_plan(attempt: &Attempt<'_>) -> bool {
    let task = attempt.id.task;
    // A retry may begin in any step, after the staging directory was deleted.
    let may_be_first =
        task.kind == TaskKind::Plan && (task.round.step == 0 || attempt.grant.retries > 0);
    !may_be_first && !attempt.services.dir.is_embedded()
}

/// Notes where this worker has prepared the output. Without the note it is like any other worker,
/// so errors do not matter.
pub(super) fn note_mount(attempt: &Attempt<'_>) {
    if !attempt.services.dir.is_embedded()
        && let OutputLocation::Directory { path, display, .. } = &attempt.spec.output
        && let Ok(directory) = Directory::new(path.as_ref(), display, output_owner(attempt.grant))
        && let Some(stamp) = directory.mount_stamp()
        && let Some(note) = note_path(attempt)
    {
        let _full_disk = fs::write(note, stamp);
    }
}

fn has_planned_here(attempt: &Attempt<'_>, directory: &Directory) -> bool {
    let noted = note_path(attempt).and_then(|note| fs::read_to_string(note).ok());
    noted.is_some() && noted == directory.mount_stamp()
}

fn note_path(attempt: &Attempt<'_>) -> Option<PathBuf> {
    let scratch = attempt.services.dir.job_scratch(attempt.id.job()).ok()?;
    Some(scratch.join(NOTE))
}
