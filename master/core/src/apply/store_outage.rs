//! Makes a job wait if an attempt has failed because a store is away.
//!
//! Such an attempt counts as handed back. When the job has waited as long as it may, the next such
//! failure ends it.

use vivat_shared::details::{StoreAnswered, StoreGivenUp, StoreOutage, StoresServed};
use vivat_shared::ids::{AttemptId, TaskId, WorkerId};
use vivat_shared::run_time::RunReport;
use vivat_shared::task_settings::{OUTAGE_WAIT, has, outage_wait_ms};

use super::second_opinion::{bounded, doubt_outage};
use crate::level::Level;
use crate::state::{Job, State, StoreWait, must_not_repeat};

/// What a job does about a store that is away.
pub(super) enum OutageResponse {
    /// The job waits, or first lets another worker try.
    Wait,
    /// The job has waited for as long as it may.
    GiveUp(StoreGivenUp),
}

/// Begins or continues the wait. Returns `None` if the failure is not that of an outage.
pub(super) fn note_outage(
    state: &mut State,
    task: TaskId,
    worker: WorkerId,
    run: &RunReport,
) -> Option<OutageResponse> {
    if state.level < Level::V0_6 {
        return None;
    }
    let mut outage = run.details.get::<StoreOutage>()?;
    let id = task.round.job;
    let job = state.job(id)?;
    if !is_believed(state, job, &outage) || must_not_repeat(job, task, run) {
        return None;
    }
    let age_ms = state.age_ms;
    let limit_ms = outage_wait_ms(job.current_step()?);
    let retry_after_ms = if state.level >= Level::V0_7 {
        outage.retry_after_ms
    } else {
        0
    };
    outage.store = bounded(&outage.store);
    outage.answer = bounded(&outage.answer);
    // Without an answer, the fault may be this worker's own firewall or name server.
    if !outage.is_certain && limit_ms > 0 && doubt_outage(state, task, worker, &outage) {
        return Some(OutageResponse::Wait);
    }

    let active = state.active_mut(id)?;
    active.opinions.forget_unreached();
    let store_wait = &mut active.store_wait;
    let mut answered = run.details.all::<StoreAnswered>();
    if let Some(wait) = store_wait
        && answered.any(|known| known.store == outage.store)
    {
        wait.note_service(age_ms);
    }
    let waited_ms = store_wait
        .as_ref()
        .map_or(0, |wait| age_ms.saturating_sub(wait.since_age_ms));
    if waited_ms >= limit_ms {
        let store = outage.store;
        return Some(OutageResponse::GiveUp(StoreGivenUp { store, waited_ms }));
    }
    let wait = store_wait.get_or_insert_with(|| StoreWait::new(age_ms));
    wait.store = outage.store;
    wait.answer = outage.answer;
    wait.note_failure(id, age_ms, limit_ms);
    wait.put_off(age_ms.saturating_add(retry_after_ms), limit_ms);
    Some(OutageResponse::Wait)
}

/// Returns false if the store may just have a wrong address: it has never answered this job, or an
/// earlier run of its schedule.
fn is_believed(state: &State, job: &Job, outage: &StoreOutage) -> bool {
    let mut answered = job.reported.lasting.all::<StoreAnswered>();
    let wait = job.active().and_then(|active| active.store_wait.as_ref());
    outage.is_certain
        || wait.is_some_and(|wait| wait.store == outage.store)
        || answered.any(|known| known.store == outage.store)
        || state.schedules.knows_store(job.id, &outage.store)
        || is_run_that_waits(state, job)
}

/// Returns true for a run whose line has `--outage-wait`. Nobody watches it for a mistyped address.
fn is_run_that_waits(state: &State, job: &Job) -> bool {
    state.level >= Level::V0_7
        && state.schedules.origins.contains_key(&job.id)
        && job
            .current_step()
            .is_some_and(|step| has(step, OUTAGE_WAIT))
}

/// Ends the wait, if this accepted attempt was granted as a try or after one, and the store has
/// served it. An older attempt may have been done with the store before the outage.
pub(super) fn end_store_wait(state: &mut State, attempt: AttemptId, run: &RunReport) {
    // A worker of release 0.7.0 does not tell which stores have served it.
    let served = run.details.get::<StoresServed>();
    let has_missed = |store: &String| {
        state.level >= Level::V0_8
            && served
                .as_ref()
                .is_some_and(|told| !told.stores.contains(store))
    };
    let has_tried = |job: &Job| {
        let active = job.active()?;
        let wait = active.store_wait.as_ref()?;
        let try_age_ms = wait.try_age_ms?;
        let table = active.table(attempt.task)?;
        let granted_ms = table.granted_at_ms(attempt.task.index, attempt.number)?;
        Some(granted_ms >= job.since_submission_ms(try_age_ms) && !has_missed(&wait.store))
    };
    if state.job(attempt.job()).and_then(has_tried) == Some(true)
        && let Some(active) = state.active_mut(attempt.job())
    {
        active.store_wait = None;
    }
}
