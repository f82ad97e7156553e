//! Adds each finished attempt to the credit of its worker and of its job's owner.
//!
//! Attempts queue on their worker, so the time since the grant overstates how long they ran. An
//! attempt counts the time that its worker measured. One that is killed has no report, and counts
//! from when a slot was free for it. One that is lost counts nothing: nobody knows when it stopped.
//! Neither does a reduce that only waited for maps. Bytes are the input of successful maps and the
//! output of successful reduces, as the workers report them.

use vivat_shared::attempt::{Counters, counters as names};
use vivat_shared::caller::{Principal, Sort};
use vivat_shared::compat::Figures;
use vivat_shared::ids::{AttemptId, WorkerEpoch};
use vivat_shared::timeline::AttemptEnd;

use crate::level::Level;
use crate::state::{Credit, State, Worker};

/// Adds an attempt that ends now to the credit of its worker and of its job's owner. Must be called
/// while it is still granted. The counters are those of its outcome, or empty.
pub(super) fn give_credit(
    state: &mut State,
    attempt: AttemptId,
    worker: WorkerEpoch,
    end: AttemptEnd,
    counters: &Counters,
) {
    if state.level < Level::V0_2 {
        return;
    }
    let ran_ms = if state.level >= Level::V0_4 {
        slot_time_ms(state, attempt, worker, end, counters)
    } else {
        ran_ms_at_most(state, attempt, counters)
    };
    let (Some(ran_ms), Some(job)) = (ran_ms, state.job(attempt.job())) else {
        return;
    };
    let bytes = [names::MAP_INPUT_BYTES, names::REDUCE_OUTPUT_BYTES];
    // The plan of a query counts all of its input, but the tasks read it.
    let has_read = state.level < Level::V0_4 || !attempt.task.kind.is_control();
    let bytes = bytes
        .iter()
        .filter(|_| has_read)
        .filter_map(|name| counters.get(*name));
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

/// Returns for how long a granted attempt was in a slot; `None` if it counts nothing.
fn slot_time_ms(
    state: &mut State,
    attempt: AttemptId,
    worker: WorkerEpoch,
    end: AttemptEnd,
    counters: &Counters,
) -> Option<u64> {
    let measured_ms = state.timeline.reported_time(attempt).ran_ms();
    let ran_ms = match measured_ms {
        Some(ran_ms) => ran_ms.min(held_ms(state, attempt)?).into(),
        None if end == AttemptEnd::Lost || state.only_fetches(attempt) => return None,
        None => ran_ms_at_most(state, attempt, counters)?,
    };
    if attempt.task.kind.is_control() {
        return Some(ran_ms);
    }

    let is_estimate = measured_ms.is_none() && end != AttemptEnd::Accepted;
    if is_estimate && waits_behind_others(state, attempt, state.worker(worker.worker)?) {
        return None;
    }
    let ran = state.age_ms.saturating_sub(ran_ms)..state.age_ms;
    let holder = state.worker_mut(worker.worker)?;
    let free_ms = holder.slot_ends.fill(holder.info.slots, ran);
    Some(if is_estimate { free_ms } else { ran_ms })
}

/// Returns true if older attempts of other jobs have all slots of the worker.
fn waits_behind_others(state: &State, attempt: AttemptId, worker: &Worker) -> bool {
    let own_ms = held_ms(state, attempt);
    let mut older = worker.running.iter().filter(|other| {
        other.job() != attempt.job()
            && !other.task.kind.is_control()
            && !state.only_fetches(**other)
            && held_ms(state, **other) > own_ms
    });
    older
        .nth(worker.info.slots.saturating_sub(1) as usize)
        .is_some()
}

fn held_ms(state: &State, attempt: AttemptId) -> Option<u32> {
    state
        .timeline
        .held_ms(state.job(attempt.job())?, attempt, state.age_ms)
}

/// Returns the time in an attempt's counters, or else that since its grant; `None` if it isn't
/// granted. Before level 3 this is its credit.
fn ran_ms_at_most(state: &State, attempt: AttemptId, counters: &Counters) -> Option<u64> {
    let held_ms = u64::from(held_ms(state, attempt)?);
    let reported = Figures(counters).elapsed_us(attempt.task.kind);
    Some(match reported {
        Some(elapsed_us) => elapsed_us.div_ceil(1_000).min(held_ms),
        None if state.only_fetches(attempt) => 0,
        None => held_ms,
    })
}
