//! What masters do about the inputs that tasks leave out under `--keep-going`.

use vivat_shared::attempt::Outcome;
use vivat_shared::cause::FailureCause;
use vivat_shared::compat::Figures;
use vivat_shared::failed_inputs::FIRST_INPUTS;
use vivat_shared::ids::AttemptId;
use vivat_shared::job::StepKind;
use vivat_shared::logs::AttemptLog;

use super::Context;
use super::effects::fail_job;
use crate::level::Level;
use crate::state::{Job, State};

/// Returns the job if its step has no shuffle. Older masters have no such steps.
fn per_input_job(state: &State, attempt: AttemptId) -> Option<&Job> {
    let job = state.job(attempt.job());
    job.filter(|job| job.current_kind() == Some(StepKind::PerInput))
}

/// Returns true if the attempt's log lists failed inputs.
pub(super) fn lists_failed_inputs(state: &State, attempt: AttemptId, outcome: &Outcome) -> bool {
    let Outcome::Reduced { counters, log, .. } = outcome else {
        return false;
    };
    let has_list =
        state.level >= Level::V0_5 && log.as_ref().is_some_and(AttemptLog::lists_failed_inputs);
    (has_list || Figures(counters).lists_failed_inputs()) && per_input_job(state, attempt).is_some()
}

/// Fails a job whose first inputs have all failed: the fault is probably in its command.
pub(super) fn check_first_inputs(context: &mut Context<'_>, attempt: AttemptId) {
    let job = per_input_job(context.state, attempt);
    if job.is_some_and(|job| job.first_inputs_failed() >= FIRST_INPUTS) {
        let detail = format!("its first {FIRST_INPUTS} inputs all failed");
        fail_job(context, attempt.job(), FailureCause::Program { detail });
    }
}
