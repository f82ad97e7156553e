//! Keeps what a schedule remembers of its runs: their outcomes, and the stores that answered them.

use std::sync::Arc;

use vivat_shared::details::StoreAnswered;
use vivat_shared::ids::JobId;
use vivat_shared::schedule::{Run, RunState};

use crate::command::{Advance, Due};
use crate::level::Level;
use crate::limits::{KNOWN_STORES_MAX, RUNS_KEPT_MAX};
use crate::schedules::{
    Coverage, appends, coverage, is_forgotten, names_time, outcome_of, summarize,
};
use crate::state::{Outcome, Schedule, State};

/// Records the outcome of a run that has no job.
pub(super) fn note_outcome(state: &mut State, name: &str, due: Due, outcome: Outcome) {
    if state.level >= Level::V0_7 {
        let schedules = &mut state.schedules;
        schedules.update(name, |schedule| schedule.memory.outcomes.add(due, outcome));
    }
}

/// Skips the oldest times that wait in a follower, until `kept` are left. Each becomes a gap,
/// because no later window has it.
pub(super) fn skip_queued(state: &mut State, name: &str, kept: usize, reason: &str) {
    let has_memory = state.level >= Level::V0_7;
    let skipped = state.schedules.update(name, |follower| {
        let excess = follower.queue.len().saturating_sub(kept);
        let times = Vec::from_iter(follower.queue.drain(..excess).map(|queued| queued.due));
        if has_memory {
            for due in &times {
                follower.memory.outcomes.add_skipped(*due);
            }
        }
        summarize(times.iter().map(|due| due.at_ms))
    });
    let skipped = skipped.unwrap_or_default();
    state.schedules.record_skipped(name, skipped, reason);
}

/// Makes gaps of skipped times that the window of a later run spans. They are gaps of each
/// schedule that runs one period at a time, unless it follows another such.
pub(super) fn note_spanned(state: &mut State, name: &str, advance: &Advance) {
    if state.level < Level::V0_8 || advance.skipped_windows.is_empty() {
        return;
    }
    let mut names: Vec<Arc<str>> = vec![name.into()];
    while let Some(name) = names.pop() {
        let found = state.schedules.get(&name);
        if found.is_some_and(|schedule| coverage(schedule) == Coverage::OnePeriod) {
            add_gaps(state, &name, advance);
        } else {
            names.extend(state.schedules.followers(&name));
        }
    }
}

/// Makes gaps of the times of a cron line that are skipped in a pause or by a `put`. `schedule` is
/// as it was before.
pub(super) fn note_passed(state: &mut State, schedule: &Schedule, advance: &Advance) {
    if state.level < Level::V0_8 {
        return;
    }
    let name = &schedule.spec.name;
    if schedule.window_start_ms.is_some() {
        return note_spanned(state, name, advance);
    }

    if schedule.is_restored() {
        let family = state.schedules.with_followers(schedule);
        let names = Vec::from_iter(family.iter().map(|own| own.spec.name.clone()));
        for name in names {
            state.schedules.update(&name, |own| {
                let until_ms = &mut own.memory.outcomes.forgotten_until_ms;
                *until_ms = advance.chosen_at_ms.max(*until_ms);
            });
        }
    }
    // The next window will be one period long, so it spans none of these times.
    if names_time(&state.schedules, schedule) {
        add_gaps(state, name, advance);
    }
}

fn add_gaps(state: &mut State, name: &str, advance: &Advance) {
    state.schedules.update(name, |schedule| {
        for range in &advance.skipped_windows {
            schedule.memory.outcomes.add_skipped_range(*range);
        }
    });
}

/// Takes one time off the list of gaps, or else all. A time that is named may then run again.
pub(super) fn dismiss(state: &mut State, schedule: &Schedule, due_ms: Option<u64>) {
    let forgotten_ms =
        due_ms.filter(|at_ms| state.level >= Level::V0_8 && is_forgotten(state, schedule, *at_ms));
    state.schedules.update(&schedule.spec.name, |schedule| {
        let outcomes = &mut schedule.memory.outcomes;
        match forgotten_ms {
            Some(at_ms) => outcomes.dismiss_unknown(at_ms),
            None => outcomes.dismiss(due_ms),
        }
    });
}

/// Returns true if the run that a follower's run follows has left out inputs.
fn follows_partial_run(state: &State, name: &str, at_ms: u64) -> bool {
    let schedules = &state.schedules;
    let Some(follower) = schedules.get(name) else {
        return false;
    };
    let followed = follower.follows().and_then(|name| schedules.get(name));
    let outcome = followed.and_then(|followed| followed.memory.outcomes.get(at_ms));
    // The time waits again if it was mended while the follower ran.
    let waits_again = follower.queued().any(|due| due.at_ms == at_ms);
    outcome == Some(Outcome::Partial) || outcome == Some(Outcome::Mended) && waits_again
}

/// Records what the job of a run has done, when it has ended.
pub(super) fn note_job(state: &mut State, name: &str, due: Due, id: JobId) {
    if state.level < Level::V0_7 {
        return;
    }
    let Some(job) = state.job(id) else {
        return;
    };
    let Some(mut outcome) = outcome_of(job) else {
        return;
    };
    if state.level >= Level::V0_8
        && outcome == Outcome::Succeeded
        && follows_partial_run(state, name, due.at_ms)
    {
        outcome = Outcome::Partial;
    }
    let answered = job.reported.lasting.all::<StoreAnswered>();
    let answered = Vec::from_iter(answered.take(KNOWN_STORES_MAX));
    state.schedules.update(name, |schedule| {
        let memory = &mut schedule.memory;
        if memory.trial != Some(id) || outcome != Outcome::Failed {
            memory.outcomes.add(due, outcome);
        }
        memory.blocked_by = None;
        for StoreAnswered { store } in answered {
            memory.stores.retain(|known| *known != store);
            memory.stores.insert(0, store);
        }
        memory.stores.truncate(KNOWN_STORES_MAX);
    });
}

/// Fills the memory of the schedules of release 0.6.0 from the runs that they list.
pub(in crate::apply) fn note_upgrade(state: &mut State) {
    let all: Vec<Arc<Schedule>> = state.schedules.iter().cloned().collect();
    for schedule in all {
        let name = &schedule.spec.name;
        for run in &schedule.runs {
            if let Some(job) = run.job
                && let Some(origin) = state.schedules.origins.get(&job)
            {
                note_job(state, name, origin.due, job);
            } else if let Some(due) = schedule.windows.iter().find(|due| due.at_ms == run.due_ms)
                && let Some(outcome) = outcome_without_job(&schedule, run)
            {
                note_outcome(state, name, *due, outcome);
            }
        }
        if schedule.runs.len() >= RUNS_KEPT_MAX {
            let oldest_ms = schedule.runs[0].due_ms;
            state.schedules.update(name, |schedule| {
                schedule.memory.outcomes.forgotten_until_ms = oldest_ms;
            });
        }
    }
}

fn outcome_without_job(schedule: &Schedule, run: &Run) -> Option<Outcome> {
    match run.state {
        RunState::Queued | RunState::Running | RunState::Skipped => None,
        RunState::Succeeded => Some(Outcome::Succeeded),
        RunState::Failed | RunState::Cancelled if appends(&schedule.spec.job) => {
            Some(Outcome::Unknown)
        }
        RunState::Failed | RunState::Cancelled | RunState::Refused => Some(Outcome::Failed),
    }
}

/// Notes that any time may have run since the backup was made.
pub(super) fn note_restore(state: &mut State) {
    let all: Vec<Arc<Schedule>> = state.schedules.iter().cloned().collect();
    let (now_ms, has_memory) = (state.now_ms, state.level >= Level::V0_7);
    for schedule in all {
        let active = schedule.active.and_then(|active| {
            let origin = state.schedules.origins.get(&active.job)?;
            Some((origin.due, Outcome::Unsettled(active.job)))
        });
        state.schedules.update(&schedule.spec.name, |own| {
            // The next window must not reach back to the backup: runs may have covered that time.
            own.window_start_ms = None;
            if !has_memory {
                return;
            }
            let outcomes = &mut own.memory.outcomes;
            outcomes.forgotten_until_ms = outcomes.forgotten_until_ms.max(now_ms);
            if appends(&schedule.spec.job) {
                outcomes.doubt_failures();
            }
            if let Some((due, outcome)) = active {
                outcomes.add(due, outcome);
            }
        });
    }
}
