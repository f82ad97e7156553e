//! Settings that say how the tasks of a step run. They travel among its parameters, but workers
//! and masters obey them, and programs never see them.

use std::num::NonZeroU32;

use crate::job::{JobSpec, StepKind, StepSpec};

/// The step is a [`StepKind::PerInput`]. The value is [`PARTS`] or [`FILES`].
pub const RESULTS: &str = "task.results";
/// Each task writes a part.
pub const PARTS: &str = "parts";
/// The program writes files with names of their own.
pub const FILES: &str = "files";
/// An input that fails on every attempt is left out.
pub const KEEP_GOING: &str = "task.keep-going";
/// Results that are up to date are kept.
pub const REUSE: &str = "task.reuse";
/// The results of inputs that are gone are kept, too.
pub const KEEP_OTHERS: &str = "task.keep-others";
/// The job's last input is the dataset that its result replaces.
pub const EARLIER: &str = "task.earlier";
/// The [resources](crate::resources) of each task.
pub const NEEDS: &str = "task.needs";
/// The inputs are in another place each time, so they are called by their names below their folder.
/// With the value [`BY_NAME`], that name alone tells a version. Otherwise their bytes count, too.
pub const KNOWN_BY: &str = "task.known-by";
/// See [`KNOWN_BY`].
pub const BY_NAME: &str = "name";
/// The inputs are the files of the job's own output, and each result takes over the record of the
/// file that it replaces. Files stay if the value is the number of their schema.
pub const AMEND: &str = "task.amend";
/// Masters grant at most this many attempts of the step at once.
pub const RUNNING_MAX: &str = "task.max-running";
/// The names of the job's [secrets](crate::secrets), sorted and separated by commas.
pub const SECRETS: &str = "task.secrets";

/// For how many milliseconds the job waits for a store that is away; 0 for not at all.
pub const OUTAGE_WAIT: &str = "task.outage-wait";

/// The [`OUTAGE_WAIT`] of a step that has none: 15 minutes. `apply` uses it, so it changes only
/// with a new level.
pub const OUTAGE_WAIT_DEFAULT_MS: u64 = 15 * 60 * 1_000;

/// The names of all these settings.
pub const NAMES: [&str; 11] = [
    RESULTS,
    KEEP_GOING,
    REUSE,
    KEEP_OTHERS,
    EARLIER,
    NEEDS,
    KNOWN_BY,
    AMEND,
    RUNNING_MAX,
    SECRETS,
    OUTAGE_WAIT,
];

/// Returns true if a step has a setting.
#[must_use]
pub fn has(step: &StepSpec, setting: &str) -> bool {
    step.parameters.contains_key(setting)
}

/// Returns the [`RUNNING_MAX`] of a step.
#[must_use]
pub fn running_max(step: &StepSpec) -> Option<NonZeroU32> {
    step.parameters.get(RUNNING_MAX)?.parse().ok()
}

/// Returns the [`OUTAGE_WAIT`] of a step.
#[must_use]
pub fn outage_wait_ms(step: &StepSpec) -> u64 {
    step.parameters
        .get(OUTAGE_WAIT)
        .and_then(|ms| ms.parse().ok())
        .unwrap_or(OUTAGE_WAIT_DEFAULT_MS)
}

/// Returns true if the result of a job is files with names of their own.
#[must_use]
pub fn writes_files(spec: &JobSpec) -> bool {
    spec.steps.last().is_some_and(names_results)
}

/// Returns true if a step writes files with names of their own.
#[must_use]
pub fn names_results(step: &StepSpec) -> bool {
    let results = step.parameters.get(RESULTS);
    step.kind() == StepKind::PerInput && results.is_some_and(|results| results == FILES)
}
