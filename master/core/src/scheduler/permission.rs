//! Checks whether a worker's own settings let it run a task. Workers report these settings in their
//! labels.
//!
//! This guides the scheduler and forbids nothing: if no live worker may run a task, one of them
//! gets it and refuses it, and the job says why. A worker that is too old to refuse never gets it.

use vivat_shared::commands::{
    ENVIRONMENTS_LABEL, PROGRAMS_LABEL, SANDBOX_LABEL, SANDBOX_MISSING_LABEL,
};
use vivat_shared::features::{FEATURES_LABEL, Feature};
use vivat_shared::files::OPEN_FILES_LABEL;
use vivat_shared::identity::Name;
use vivat_shared::ids::{TaskId, TaskKind};
use vivat_shared::job::{JobSpec, StepKind};
use vivat_shared::networks::NETWORKS_LABEL;
use vivat_shared::permission::{WorkerSettings, refusal};
use vivat_shared::resources::Resources;
use vivat_shared::settings::{
    ADMIN_COMMANDS_LABEL, ADMIN_FILES_LABEL, COMMAND_NETWORK_LABEL, KEEPS_CREDENTIALS_LABEL,
};
use vivat_shared::view::RELEASE_LABEL;

use crate::state::{Job, State, Worker};

/// The labels that [`permits`] reads.
const SETTINGS: [&str; 12] = [
    ADMIN_COMMANDS_LABEL,
    ADMIN_FILES_LABEL,
    KEEPS_CREDENTIALS_LABEL,
    ENVIRONMENTS_LABEL,
    RELEASE_LABEL,
    FEATURES_LABEL,
    PROGRAMS_LABEL,
    OPEN_FILES_LABEL,
    NETWORKS_LABEL,
    COMMAND_NETWORK_LABEL,
    SANDBOX_LABEL,
    SANDBOX_MISSING_LABEL,
];

/// What a worker's owner permits. Workers with the same settings permit the same tasks, and most
/// workers of a large cluster have the same settings.
pub(super) type Settings<'a> = [Option<&'a str>; SETTINGS.len()];

/// Returns the worker's values for the labels that [`permits`] reads.
pub(super) fn settings(worker: &Worker) -> Settings<'_> {
    SETTINGS.map(|label| worker.info.labels.get(label).map(String::as_str))
}

/// Returns true if the worker can work for the job, and its own settings permit the task.
#[must_use]
pub fn suits(state: &State, worker: &Worker, job: &Job, task: TaskId) -> bool {
    worker.can_work_for(job)
        && permits_for_job(state, worker, job, task)
        && has_resources(worker, &Resources::for_task(&job.spec, task))
}

/// Returns true if the worker has these resources while it is idle. A task waits for such a worker,
/// because machines that are costly are often started only when they are needed.
pub(crate) fn has_resources(worker: &Worker, needs: &Resources) -> bool {
    needs.is_empty() || Resources::from_labels(&worker.info.labels).covers(needs)
}

/// Returns true if the worker knows the step's settings, runs its program, opens the files and
/// reaches the URLs that the job names, can confine commands as its owner requires, and gives them
/// a network if they ask for one. The result depends only on the worker's `settings`, the
/// specification, the owner's role, and the task's round and kind. The job need not have been
/// submitted.
#[must_use]
pub fn permits(
    state: &State,
    worker: &Worker,
    spec: &JobSpec,
    owner: Option<&Name>,
    task: TaskId,
) -> bool {
    refusal(settings_for(state, worker, owner), spec, task).is_none()
}

/// Returns a worker's settings as they apply to the jobs of an owner.
pub(crate) fn settings_for<'w>(
    state: &State,
    worker: &'w Worker,
    owner: Option<&Name>,
) -> WorkerSettings<'w> {
    WorkerSettings {
        labels: &worker.info.labels,
        is_for_admin: state.admission().has_admin_rights(owner),
    }
}

/// Like [`permits`], but also leaves out workers that would not recognise the result that a commit
/// replaces, or the plan of a query.
pub(crate) fn permits_for_job(state: &State, worker: &Worker, job: &Job, task: TaskId) -> bool {
    let replaces = job.active().and_then(|active| active.replaces.as_ref());
    let needs_hashes = task.kind == TaskKind::Commit && replaces.is_some_and(|old| old.is_hash());
    permits(state, worker, &job.spec, job.owner.as_ref(), task)
        && (!needs_hashes || worker.has(Feature::OutputHashes))
        && knows_plan(worker, job)
}

/// Returns false if another release has planned the job's query or survey. All releases share the
/// other plans of steps without a shuffle.
fn knows_plan(worker: &Worker, job: &Job) -> bool {
    job.active().is_none_or(|active| {
        active.stages.release.admits(worker)
            || job.current_kind() == Some(StepKind::PerInput) && !active.stages.is_survey()
    })
}
