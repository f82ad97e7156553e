//! Lists which worker ran which attempt of a job, and when.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::ids::{JobId, RoundId, TaskId, WorkerId};
use vivat_shared::size_code::SizeCode;
use vivat_shared::timeline::{AttemptSpan, Election, LeaderChange};

use crate::state::timeline::planned_input;
use crate::state::{Job, State};

/// How many segments are added up at once. That takes about a millisecond.
const SEGMENTS_AT_ONCE: usize = 1 << 20;

/// Returns up to `limit` attempts of a job, starting at `from`, and whether there are more; `None`
/// if the job is unknown. Positions shift while the job runs, so a caller must identify rows by
/// their attempts. The cost grows with the tasks of the current round or with the rows that are
/// kept.
#[must_use]
pub fn timeline(
    state: &State,
    job: JobId,
    from: usize,
    limit: usize,
) -> Option<(Vec<AttemptSpan>, bool)> {
    let job = state.job(job)?;
    let mut spans = state.timeline.spans(job).skip(from);
    let page = spans.by_ref().take(limit).collect();
    Some((page, spans.next().is_some()))
}

/// Returns who became leader while a job ran; empty if the job is unknown.
#[must_use]
pub fn leaders(state: &State, job: JobId) -> Vec<LeaderChange> {
    let job = state.job(job);
    job.map_or_else(Vec::new, |job| state.timeline.leaders(job))
}

/// What a summary of a job needs besides its attempts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TimelineFacts {
    /// Number of slots of each worker.
    pub slots: BTreeMap<WorkerId, u32>,
    /// Milliseconds from the job's submission until `age_ms`. `None` if the job has ended: then its
    /// time ends with the last of its attempts, which the caller reads anyway.
    pub end_ms: Option<u32>,
    /// Masters that became leader while the job ran.
    pub leaders: Vec<LeaderChange>,
}

/// Returns the facts for a summary when the cluster's age is `age_ms`; `None` if the job is
/// unknown.
#[must_use]
pub fn facts(state: &State, job: JobId, age_ms: u64) -> Option<TimelineFacts> {
    let known = state.job(job)?;
    let age_ms = age_ms.max(state.age_ms);
    let active = known.active();
    let clock = state.timeline.outages.clock(known);
    let workers = state.workers();
    Some(TimelineFacts {
        slots: workers.map(|it| (it.id, it.info.slots)).collect(),
        end_ms: active.map(|_| clock.real_ms(known.since_submission_ms(age_ms))),
        leaders: state.timeline.leaders(known),
    })
}

/// Adds up the sizes of a round's segments for each partition. There may be 256 million segments,
/// so they are read in steps, and entries can be applied between two of them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionSizes {
    round: Option<RoundId>,
    /// The next map to read.
    next: usize,
    bytes: Vec<u64>,
}

impl PartitionSizes {
    /// Reads the next segments of a job's current round. Returns false if there are no more.
    pub fn read_more(&mut self, state: &State, job: JobId) -> bool {
        let Some(active) = state.job(job).and_then(Job::active) else {
            *self = Self::default();
            return false;
        };
        let round = active.round();
        let reducers = (round.reducers as usize).max(1);
        if self.round != Some(round.id) {
            *self = Self {
                round: Some(round.id),
                next: 0,
                bytes: vec![0; round.reducers as usize],
            };
        }
        // There are only 256 codes.
        let of_code: Vec<u64> = (0..=u8::MAX).map(|code| SizeCode(code).bytes()).collect();
        let maps = (SEGMENTS_AT_ONCE / reducers).max(1);
        let rest = round.sizes.get(self.next * reducers..).unwrap_or(&[]);
        for sizes in rest.chunks(reducers).take(maps) {
            for (sum, size) in self.bytes.iter_mut().zip(sizes) {
                *sum = sum.saturating_add(of_code[usize::from(*size)]);
            }
        }
        self.next += maps;
        rest.len() > maps * reducers
    }

    /// Returns the sum for each partition; empty if the job has ended.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u64> {
        self.bytes
    }
}

/// Returns the last terms in which a master led, newest first, at most `limit`.
#[must_use]
pub fn elections(state: &State, age_ms: u64, limit: usize) -> Vec<Election> {
    state.timeline.elections(age_ms).take(limit).collect()
}

/// Returns when the cluster reached an age, in milliseconds since 1970, if that is known.
#[must_use]
pub fn clock_time_ms(state: &State, age_ms: u64) -> Option<u64> {
    state.timeline.clock.earliest_ms(age_ms)
}

/// Says what the tasks of some attempts read, as far as that is known.
pub fn inputs<'a>(
    state: &State,
    spans: impl Iterator<Item = &'a AttemptSpan>,
) -> BTreeMap<TaskId, String> {
    let tasks: BTreeSet<TaskId> = spans.map(|span| span.attempt.task).collect();
    let kept = state
        .timeline
        .inputs
        .iter()
        .filter(|it| tasks.contains(&it.0))
        .cloned();
    let planned = |task: &TaskId| {
        Some((
            *task,
            planned_input(state.job(task.round.job)?.active()?, *task)?,
        ))
    };
    kept.chain(tasks.iter().filter_map(planned)).collect()
}
