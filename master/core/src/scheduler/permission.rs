//! Checks whether a worker's own settings let it run a task. Workers report these settings in their
//! labels.
//!
//! This guides the scheduler and forbids nothing: if no live worker may run a task, one of them
//! gets it and refuses it, and the job says why.

use std::path::Path;

use vivat_shared::commands::{
    COMMAND_PROGRAM, ENVIRONMENTS_LABEL, PROGRAMS_LABEL, SANDBOX_LABEL, SANDBOX_MISSING_LABEL,
    SandboxMode, may_run, needs_network, refuses_commands, refuses_environment, refuses_network,
    runs_commands,
};
use vivat_shared::features::{FEATURES_LABEL, Features};
use vivat_shared::files::{OPEN_FILES_LABEL, OpenFiles};
use vivat_shared::ids::{TaskId, TaskKind};
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, is_url};
use vivat_shared::networks::{NETWORKS_LABEL, Networks};
use vivat_shared::notify::Notify;
use vivat_shared::resources::Resources;
use vivat_shared::settings::COMMAND_NETWORK_LABEL;
use vivat_shared::task_settings::is_map_only;
use vivat_shared::view::RELEASE_LABEL;

use crate::state::{Job, Worker};

/// The labels that [`permits`] reads.
const SETTINGS: [&str; 9] = [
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

/// Returns true if the worker can read for the job, and its own settings permit the task.
#[must_use]
pub fn suits(worker: &Worker, job: &Job, task: TaskId) -> bool {
    worker.can_read_for(job)
        && permits(worker, &job.spec, task)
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
/// specification, and the task's round and kind. The job need not have been submitted.
#[must_use]
pub fn permits(worker: &Worker, spec: &JobSpec, task: TaskId) -> bool {
    knows_settings(worker, spec, task)
        && runs_program(worker, spec, task)
        && opens_files(worker, spec)
        && reaches_urls(worker, spec, task)
        && confines(worker, spec, task)
        && gives_network(worker, spec, task)
}

/// Returns false if the task's step has a setting that the worker has not announced.
pub(crate) fn knows_settings(worker: &Worker, spec: &JobSpec, task: TaskId) -> bool {
    let step = match task.kind {
        TaskKind::Plan | TaskKind::Map | TaskKind::Reduce | TaskKind::Close => {
            spec.steps.get(usize::from(task.round.step))
        }
        // Older workers would not give the parts their suffix, nor list failed inputs.
        TaskKind::Commit => {
            let last = spec.steps.last().filter(|step| step.has_stages());
            last.or(spec.steps.first().filter(|step| is_map_only(step)))
        }
        TaskKind::Notify => None,
    };
    step.is_none_or(|step| Features::from_labels(&worker.info.labels).knows_settings(step))
}

/// Returns true if the worker runs the task's program, and builds its environment.
pub(crate) fn runs_program(worker: &Worker, spec: &JobSpec, task: TaskId) -> bool {
    let program = match task.kind {
        TaskKind::Notify => match spec.notify {
            Some(Notify::Command { .. }) => Some(COMMAND_PROGRAM),
            Some(Notify::Webhook { .. }) | None => None,
        },
        TaskKind::Commit => None,
        TaskKind::Plan | TaskKind::Map | TaskKind::Reduce | TaskKind::Close => {
            let step = spec.steps.get(usize::from(task.round.step));
            if step.is_some_and(|step| refuses_environment(&worker.info.labels, step)) {
                return false;
            }
            step.map(|step| step.program.as_str())
        }
    };
    program.is_none_or(|program| may_run(&worker.info.labels, program))
}

/// Returns false if the task runs a command and the worker refuses commands because it cannot
/// sandbox them. Such a worker could run WebAssembly modules, but this check counts them as
/// commands.
pub(crate) fn confines(worker: &Worker, spec: &JobSpec, task: TaskId) -> bool {
    let runs_command = match task.kind {
        TaskKind::Map | TaskKind::Reduce => {
            let step = spec.steps.get(usize::from(task.round.step));
            step.is_some_and(runs_commands)
        }
        TaskKind::Notify => matches!(spec.notify, Some(Notify::Command { .. })),
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit => false,
    };
    !runs_command || !refuses_commands(&worker.info.labels)
}

/// Returns false if the task's command needs a network and the worker provides none. Older workers
/// do not report this, so they may refuse the task.
pub(crate) fn gives_network(worker: &Worker, spec: &JobSpec, task: TaskId) -> bool {
    let setting = |label: &str| worker.info.labels.get(label).map(String::as_str);
    let is_needed = match task.kind {
        TaskKind::Map | TaskKind::Reduce => {
            let step = spec.steps.get(usize::from(task.round.step));
            step.is_some_and(needs_network)
        }
        // Without a sandbox, a notification command has the worker's network.
        TaskKind::Notify => {
            matches!(spec.notify, Some(Notify::Command { .. }))
                && setting(SANDBOX_LABEL) != Some(SandboxMode::Off.word())
        }
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit => false,
    };
    !is_needed || !refuses_network(&worker.info.labels)
}

/// Returns true if the worker opens the files that the job names. Links are not followed here,
/// because only the worker can see them. So the worker may still refuse a file that passes this
/// check.
pub(crate) fn opens_files(worker: &Worker, spec: &JobSpec) -> bool {
    let Some(label) = worker.info.labels.get(OPEN_FILES_LABEL) else {
        return true;
    };
    let open = OpenFiles::from_label(Some(label));
    let side_files = spec.side_files.iter().map(|file| &file.location);
    let mut inputs = spec.inputs.iter().chain(side_files);
    let output = match &spec.output {
        OutputLocation::Directory { path, .. } => Some(path),
        OutputLocation::Dataset { .. } | OutputLocation::Objects { .. } => None,
    };
    inputs.all(|input| !is_file(input) || open.have(Path::new(named_part(&input.path))))
        && output.is_none_or(|path| open.have(Path::new(path)))
}

/// Returns true if the worker lets jobs reach the URLs that the task needs. Names of hosts are not
/// looked up here, so the worker may still refuse a URL that passes this check.
pub(crate) fn reaches_urls(worker: &Worker, spec: &JobSpec, task: TaskId) -> bool {
    let Some(label) = worker.info.labels.get(NETWORKS_LABEL) else {
        return true;
    };
    let open = Networks::from_label(Some(label));
    if task.kind == TaskKind::Notify {
        return match &spec.notify {
            Some(Notify::Webhook { url }) => open.may_have(url),
            Some(Notify::Command { .. }) | None => true,
        };
    }
    let side_files = spec.side_files.iter().map(|file| &file.location);
    let mut inputs = spec.inputs.iter().chain(side_files);
    let output = match &spec.output {
        OutputLocation::Objects { url } => Some(url),
        OutputLocation::Dataset { .. } | OutputLocation::Directory { .. } => None,
    };
    inputs.all(|input| !is_url(&input.path) || open.may_have(&input.path))
        && output.is_none_or(|url| open.may_have(url))
}

fn is_file(input: &InputPattern) -> bool {
    input.dataset().is_none() && !is_url(&input.path)
}

/// Returns the part of a pattern before its first wildcard.
fn named_part(pattern: &str) -> &str {
    pattern
        .split(['*', '?', '[', '{'])
        .next()
        .unwrap_or(pattern)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_known_by_what_stands_before_their_wildcards() {
        let open = OpenFiles::these(vec!["/data".into()]);
        let have = |pattern: &str| open.have(Path::new(named_part(pattern)));
        assert!(have("/data/a.txt") && have("/data/*.txt") && have("/data/{a,b}/x"));
        assert!(!have("/*/a.txt") && !have("/dat*") && !have("/database/x"));
    }
}
