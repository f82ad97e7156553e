//! Adds each finished attempt to the credit of its worker and of its job's owner.
//!
//! Attempts may queue on their worker, so the time since the grant overstates how long they ran.
//! Accepted maps and reduces therefore count the run time that they report, capped at the time
//! since the grant. All other attempts count the time since the grant.

use vivat_shared::attempt::{Counters, counters as names};
use vivat_shared::caller::{Principal, Sort};
use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};

use crate::level::Level;
use crate::state::{Credit, Job, State};

/// Adds an attempt that ends now to the credit of its worker and of its job's owner. Must be called
/// while it is still granted. The counters are those of its outcome, or empty.
pub(super) fn give_credit(
    state: &mut State,
    attempt: AttemptId,
    worker: WorkerEpoch,
    counters: &Counters,
) {
    if state.level < Level::V0_2 {
        return;
    }
    let Some(job) = state.job(attempt.job()) else {
        return;
    };
    let Some(ran_ms) = ran_ms(state, job, attempt, counters) else {
        return;
    };
    let bytes = [names::MAP_INPUT_BYTES, names::REDUCE_OUTPUT_BYTES];
    let bytes = bytes.iter().filter_map(|name| counters.get(*name));
    let credit = Credit {
        ran_ms,
        bytes: bytes.fold(0, |sum, more| sum.saturating_add(*more)),
    };
    let owner = job.owner.clone();
    let lender = state.worker(worker.worker).and_then(|it| it.name.clone());
    for (sort, name) in [(Sort::Worker, lender), (Sort::Client, owner)] {
        if let Some(name) = name {
            let who = Principal { sort, name };
            state.admission.add_credit(&who, credit);
        }
    }
}

/// Returns for how long a granted attempt ran; `None` if it isn't granted.
fn ran_ms(state: &State, job: &Job, attempt: AttemptId, counters: &Counters) -> Option<u64> {
    let AttemptId { task, number } = attempt;
    let table = job.active()?.table(task)?;
    let granted_ms = table.granted_at_ms(task.index, number)?;
    let held_ms = job.since_submission_ms(state.age_ms);
    let held_ms = u64::from(held_ms.saturating_sub(granted_ms));
    let reported = match task.kind {
        TaskKind::Map => counters.get(names::MAP_ELAPSED_US),
        TaskKind::Reduce => counters.get(names::REDUCE_ELAPSED_US),
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => None,
    };
    Some(match reported {
        Some(elapsed_us) => elapsed_us.div_ceil(1_000).min(held_ms),
        None if state.only_fetches(attempt) => 0,
        None => held_ms,
    })
}
