//! Reads the attempts of a job in steps, so that entries can be applied between them.

use vivat_shared::ids::{AttemptId, JobId, RoundId};
use vivat_shared::timeline::AttemptSpan;

use crate::state::outages::JobClock;
use crate::state::timeline::{map_spans, other_spans, running_spans};
use crate::state::{Job, State};

/// How many maps are read in a step. That takes about two milliseconds.
const MAPS_AT_ONCE: u32 = 100_000;

/// The result of one step of an [`AttemptReader`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// There is more to read.
    More,
    /// Everything was read.
    Done,
    /// The round has ended since the last step. Forget what was read: the next step starts from
    /// scratch.
    Again,
}

/// Reads all known attempts of a job, in no particular order. An attempt that ends between two
/// steps may be missed. A round that fits in one step is read atomically.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AttemptReader {
    /// The current round, if the job has not ended, and the index of the next map to read.
    next: Option<(Option<RoundId>, u32)>,
}

impl AttemptReader {
    /// Passes the next attempts to `found`. An unknown job has none.
    pub fn read_more(
        &mut self,
        state: &State,
        job: JobId,
        mut found: impl FnMut(AttemptSpan),
    ) -> Step {
        let clock = clock(state, job);
        let mut found = |span| found(clock.span(span));
        let active = state.job(job).and_then(Job::active);
        let round = active.map(|active| active.round().id);
        let from = match self.next {
            None => {
                state.timeline.finished(job).for_each(&mut found);
                0
            }
            Some((of, next)) if of == round => next,
            Some(_) => {
                self.next = None;
                return Step::Again;
            }
        };
        let Some(active) = active else {
            return Step::Done;
        };
        let until = from.saturating_add(MAPS_AT_ONCE);
        self.next = Some((round, until));
        map_spans(active, from..until).for_each(&mut found);
        if until < active.round().maps.len() {
            return Step::More;
        }
        other_spans(active).for_each(found);
        Step::Done
    }
}

/// Returns the attempts of a job that have not ended.
#[must_use]
pub fn running(state: &State, job: JobId) -> Vec<AttemptSpan> {
    let active = state.job(job).and_then(Job::active);
    let clock = clock(state, job);
    active
        .into_iter()
        .flat_map(running_spans)
        .map(|span| clock.span(span))
        .collect()
}

/// Returns how long ago a running attempt was granted, when the cluster's age is `age_ms`.
#[must_use]
pub fn held_ms(state: &State, attempt: AttemptId, age_ms: u64) -> Option<u32> {
    state
        .timeline
        .held_ms(state.job(attempt.job())?, attempt, age_ms)
}

fn clock(state: &State, job: JobId) -> JobClock {
    state
        .job(job)
        .map_or_else(JobClock::default, |job| state.timeline.outages.clock(job))
}
