//! Explains the partial failures that hold a job up: a store that is away, attempts that have
//! stalled, and workers that the job cannot use.

use vivat_shared::health::describe_ms;
use vivat_shared::ids::AttemptId;
use vivat_shared::task_settings::outage_wait_ms;

use crate::scheduler::{LivenessView, has_stalled};
use crate::state::{Active, Job, Objection, Occasion, State, StoreGate};

/// Maximum number of attempts, and of workers, that an explanation names.
const NAMED_MAX: usize = 5;

/// Returns true if the job's tasks may not begin, because a store is away.
pub(super) fn waits_for_store(state: &State, active: &Active) -> bool {
    let wait = active.store_wait.as_ref();
    wait.is_some_and(|wait| wait.gate(state.age_ms) != StoreGate::Open)
}

/// Returns true if some task of the job has only attempts that have stalled for no known reason.
pub(super) fn has_stalled_task(job: &Job, active: &Active, liveness: &LivenessView) -> bool {
    liveness
        .still
        .stalled_in(job.id)
        .filter(|(_, _, stillness)| stillness.blames_worker())
        .any(|(AttemptId { task, .. }, _, _)| {
            let Some(table) = active.table(task) else {
                return false;
            };
            let live = table.live(task.index);
            !live.is_empty()
                && live.iter().all(|running| {
                    let number = running.number;
                    has_stalled(liveness, table, AttemptId { task, number }, running.worker)
                })
        })
}

/// Returns a line for each such failure.
pub(super) fn explain(
    state: &State,
    job: &Job,
    active: &Active,
    liveness: &LivenessView,
) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(wait) = &active.store_wait {
        let waited = describe_ms(state.age_ms.saturating_sub(wait.since_age_ms));
        let limit = describe_ms(job.current_step().map_or(0, outage_wait_ms));
        lines.push(format!("store {} is away: {}", wait.store, wait.answer));
        lines.push(format!(
            "waited for it: {waited} of {limit} (--outage-wait)"
        ));
    }

    let stalled = liveness
        .still
        .stalled_in(job.id)
        .filter(|(attempt, worker, _)| active.is_live(*attempt, *worker));
    for (attempt, worker, stillness) in stalled.take(NAMED_MAX) {
        let stays = if stillness.is_past_recall {
            "; it stays there, because it must not run twice"
        } else {
            ""
        };
        let (worker, still) = (worker.worker, stillness.describe());
        lines.push(format!("{attempt} on {worker} {still}{stays}"));
    }

    let reliance = liveness.reliance(state);
    let last_resorts = reliance
        .runners(Occasion::LastResort)
        .filter(|worker| worker.can_work_for(job))
        .filter_map(|worker| {
            Some((
                worker.id,
                reliance.would_run(worker, Occasion::Later).err()?,
            ))
        });
    for (worker, objection) in last_resorts.take(NAMED_MAX) {
        lines.push(match state.health().get(worker) {
            Some(health) if objection != Objection::Full => {
                format!("{worker} is unhealthy: {}", health.reason)
            }
            Some(_) | None => format!("{worker} gets only what no other can run: {objection}"),
        });
    }
    for worker in active.opinions.overruled.iter().take(NAMED_MAX) {
        lines.push(format!(
            "the job avoids {worker}, which could not do what another worker could"
        ));
    }
    lines
}
