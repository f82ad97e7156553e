//! Decides whether a lost map runs again now, or waits for the worker that has its segments.

use vivat_shared::ids::WorkerId;

use super::LivenessView;
use crate::level::Level;
use crate::limits::{LATE_RETURN_MS, RESTORE_GRACE_MS};
use crate::state::{State, TaskTable};

/// Returns the worker that may still report the segments of a lost map. It was lost a moment ago,
/// or it has registered again and has not pulled yet.
pub(crate) fn awaited_holder(
    state: &State,
    liveness: &LivenessView,
    maps: &TaskTable,
    index: u32,
    age_ms: u64,
) -> Option<WorkerId> {
    let worker = state.worker(maps.may_return_with(index)?)?;
    let is_awaited = if let Some(lost_ms) = worker.lost_age_ms() {
        state.level() >= Level::V0_3 && age_ms.saturating_sub(lost_ms) < LATE_RETURN_MS
    } else {
        let has_told = liveness.get(worker).is_some_and(|seen| seen.pulled);
        !has_told && age_ms.saturating_sub(worker.registered_age_ms) < RESTORE_GRACE_MS
    };
    is_awaited.then_some(worker.id)
}
