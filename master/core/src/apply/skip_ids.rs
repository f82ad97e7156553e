//! Keeps a restored cluster from using an id again that its backup does not know.
//!
//! Files, tables and caches have the ids of forgotten jobs, datasets and attempts. One backup may
//! be restored several times, and only the clock tells those restores apart. So ids continue at the
//! time: no cluster makes a job, a dataset or a registration in every millisecond, or meets a new
//! worker in every second.
//!
//! The number of an attempt has only 16 bits. The backup's jobs skip a count that follows the clock
//! in a cycle, so two restores differ unless they are a whole number of cycles apart, within a few
//! hundredths of a second.

use vivat_shared::ids::JobId;

use super::effects::keep_rows;
use crate::limits::NUMBERS_SKIPPED;
use crate::state::{Job, Life, State};

/// Workers' numbers count the seconds since the start of 2026, to stay short.
const WORKERS_ORIGIN_S: u64 = 1_767_225_600;
/// No task is granted this often between a backup and its restore.
const ATTEMPTS_SKIPPED_MIN: u64 = 512;
/// The cycle leaves a job the numbers for retries after three restores in a row.
const ATTEMPTS_CYCLE: u64 = 8_192;
/// Each attempt takes longer than this, from its grant to the next.
const ATTEMPT_MS: u64 = 16;

/// Skips so many ids of jobs, epochs and datasets.
pub(super) fn skip_count(state: &mut State, count: u64) {
    state.last_job += count;
    state.last_epoch += count;
    state.directory.skip(count);
}

/// Lets all ids continue at a time, in milliseconds since 1970.
pub(super) fn skip_to_time(state: &mut State, time_ms: u64) {
    // If the clock is behind an earlier restore, it still makes two restores differ.
    if state.last_job.max(state.last_epoch) >= time_ms || state.directory.has_reached(time_ms) {
        skip_count(state, NUMBERS_SKIPPED + time_ms % NUMBERS_SKIPPED);
    }
    state.last_job = state.last_job.max(time_ms);
    state.last_epoch = state.last_epoch.max(time_ms);
    state.directory.skip_up_to(time_ms);
    let seconds = (time_ms / 1_000).saturating_sub(WORKERS_ORIGIN_S);
    // A clock that is decades ahead must leave numbers for new workers.
    let seconds = u32::try_from(seconds).map_or(0, |seconds| seconds.min(u32::MAX / 2));
    state.last_worker = state.last_worker.max(seconds);

    let count = ATTEMPTS_SKIPPED_MIN + time_ms / ATTEMPT_MS % ATTEMPTS_CYCLE;
    let count = u16::try_from(count).expect("the cycle is shorter than 16 bits");
    let may_run = |job: &&Job| job.active().is_some() || job.resume().is_some();
    let jobs: Vec<JobId> = state.jobs().filter(may_run).map(|job| job.id).collect();
    for id in jobs {
        // A table shows no attempt from before its first number.
        keep_rows(state, id);
        if let Some(job) = state.job_mut(id) {
            skip_attempts(job, count);
        }
    }
}

fn skip_attempts(job: &mut Job, count: u16) {
    job.numbers = job.numbers.saturating_add(count);
    let Life::Active(active) = &mut job.life else {
        return;
    };
    active.numbers_from = active.numbers_from.saturating_add(count);
    active.commit.skip_numbers(count);
    for open in active.open_rounds_mut() {
        let round = open.round;
        round.numbers_from = round.numbers_from.saturating_add(count);
        for table in [
            &mut round.planning,
            &mut round.maps,
            &mut round.reduces,
            &mut round.close,
        ] {
            table.skip_numbers(count);
        }
    }
}
