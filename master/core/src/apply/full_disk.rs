//! Decides when a query that finds a disk full is not tried again.
//!
//! A retry helps if another worker has room, or if another attempt has taken the space. Otherwise
//! it only fills the same disk once more.

use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, WorkerId};
use vivat_shared::job::StepKind;

use crate::level::Level;
use crate::state::State;

/// Returns true if a query's task has failed on every worker that can run it, and now finds a disk
/// full although nothing else runs there. Call it before the failure is recorded.
pub(super) fn fills_disk_alone(
    state: &State,
    attempt: AttemptId,
    worker: WorkerId,
    cause: &FailureCause,
) -> bool {
    if !matches!(cause, FailureCause::DiskFull { .. }) || state.level() < Level::V0_4 {
        return false;
    }
    let Some(job) = state.job(attempt.job()) else {
        return false;
    };
    let is_query = job.current_kind() == Some(StepKind::Query);
    let is_alone = state
        .worker(worker)
        .is_some_and(|worker| worker.running.iter().all(|other| *other == attempt));
    let table = job.active().and_then(|active| active.table(attempt.task));
    let tried: Vec<WorkerId> = table
        .into_iter()
        .flat_map(|table| table.avoided(attempt.task.index))
        .collect();
    let is_tried_everywhere = tried.contains(&worker)
        && state
            .workers()
            .filter(|other| state.may_grant_to(other, job))
            .all(|other| tried.contains(&other.id));
    is_query && is_alone && is_tried_everywhere
}
