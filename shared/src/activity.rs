//! When attempts ran, which slots ran them, and how busy a job kept its workers.
//!
//! Workers report how long each map and reduce waited and ran. There is no report of an attempt
//! that still runs, was lost or killed, or ran on a worker older than release 0.3.0. Its start is
//! estimated: a slot runs one attempt at a time, in the order of their grants. If other jobs used
//! the same slots, their share counts as running time in such an estimate.

mod moment;
mod summary;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::ids::{RoundId, TaskId, TaskKind, WorkerId};
use crate::timeline::{AttemptEnd, AttemptSpan, LeaderChange};

pub use moment::{HeldAttempts, JobMoment};
pub use summary::AttemptTimes;

/// An attempt, and when it began to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AttemptRun {
    /// The attempt, with the time at which it was granted.
    pub span: AttemptSpan,
    /// When it began to run, in milliseconds as in `span`; `None` if it still waits or never ran.
    pub ran_from_ms: Option<u32>,
    /// The slot that ran it, from 0; `None` for tasks that need no slot, and if it never ran.
    pub slot: Option<u32>,
}

impl AttemptRun {
    /// Returns for how many milliseconds it ran. `now_ms` is the end of an attempt that still runs.
    #[must_use]
    pub fn ran_ms(&self, now_ms: u32) -> u32 {
        let end_ms = self.span.ended_ms.unwrap_or(now_ms);
        let estimate = self
            .ran_from_ms
            .map_or(0, |from| end_ms.saturating_sub(from));
        self.span.time.ran_ms().unwrap_or(estimate)
    }

    /// Returns when it left its slot, which may be long before a leader had its report.
    #[must_use]
    pub fn ran_until_ms(&self, now_ms: u32) -> u32 {
        let from_ms = self.ran_from_ms.unwrap_or(self.span.began_ms);
        from_ms.saturating_add(self.ran_ms(now_ms))
    }

    /// Returns true if it had begun to run by then. It may have ended already.
    #[must_use]
    pub fn runs_at(&self, at_ms: u32) -> bool {
        self.ran_from_ms.is_some_and(|from_ms| from_ms <= at_ms)
    }

    /// Returns for how many milliseconds it waited for its slot.
    #[must_use]
    pub fn waited_ms(&self, now_ms: u32) -> u32 {
        let end_ms = self.span.ended_ms.unwrap_or(now_ms);
        let until_ms = self.ran_from_ms.unwrap_or(end_ms);
        until_ms.saturating_sub(self.span.began_ms)
    }
}

/// Works out when attempts ran, and in which slots. `slots` has the number of slots of each worker;
/// the default is one. The result is sorted by worker, then by the time at which the attempts could
/// run.
#[must_use]
pub fn runs(spans: &[AttemptSpan], slots: &BTreeMap<WorkerId, u32>) -> Vec<AttemptRun> {
    let maps_done = maps_done(spans.iter().copied());
    let mut queue: Vec<(WorkerId, u32, AttemptSpan)> = spans
        .iter()
        .map(|span| (span.worker, ready_ms(span, &maps_done), *span))
        .collect();
    queue.sort_unstable_by_key(|(worker, ready_ms, span)| (*worker, *ready_ms, span.attempt));
    let mut runs = Vec::with_capacity(queue.len());
    for attempts in queue.chunk_by(|one, next| one.0 == next.0) {
        let mut free = free_slots(slots.get(&attempts[0].0).copied().unwrap_or(1));
        runs.extend(
            attempts
                .iter()
                .map(|(_, ready_ms, span)| place(span, *ready_ms, &mut free)),
        );
    }
    runs
}

/// Returns the slots of a worker, each with the time at which it is free.
fn free_slots(count: u32) -> BinaryHeap<Reverse<(u32, u32)>> {
    let slots = 0..count.max(1);
    slots.map(|slot| Reverse((0, slot))).collect()
}

/// Returns when an attempt could take a slot. A reduce needs the segments of all maps of its round
/// first.
fn ready_ms(span: &AttemptSpan, maps_done: &BTreeMap<RoundId, u32>) -> u32 {
    match span.attempt.task.kind {
        TaskKind::Reduce => {
            let done = maps_done.get(&span.attempt.task.round).copied();
            measured_start_ms(span).unwrap_or(span.began_ms.max(done.unwrap_or(0)))
        }
        TaskKind::Plan | TaskKind::Map | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => {
            span.began_ms
        }
    }
}

/// Returns when an attempt began to run, if its worker has reported that.
fn measured_start_ms(span: &AttemptSpan) -> Option<u32> {
    // Before level 3, the log's times leave out outages, and a worker's do not.
    let latest_ms = span
        .ended_ms?
        .saturating_sub(span.time.ran_ms()?)
        .max(span.began_ms);
    Some(
        span.began_ms
            .saturating_add(span.time.waited_ms())
            .min(latest_ms),
    )
}

/// Returns when the last map of each round was accepted, or `u32::MAX` if one is still running.
fn maps_done(spans: impl Iterator<Item = AttemptSpan>) -> BTreeMap<RoundId, u32> {
    let mut done: BTreeMap<RoundId, u32> = BTreeMap::new();
    let maps = spans
        .filter(|span| span.attempt.task.kind == TaskKind::Map)
        .filter(|span| matches!(span.end, None | Some(AttemptEnd::Accepted)));
    for map in maps {
        let last_ms = done.entry(map.attempt.task.round).or_default();
        *last_ms = (*last_ms).max(map.ended_ms.unwrap_or(u32::MAX));
    }
    done
}

/// Assigns an attempt to the slot that frees up first. `free` has the time at which each slot is
/// free.
fn place(
    span: &AttemptSpan,
    ready_ms: u32,
    free: &mut BinaryHeap<Reverse<(u32, u32)>>,
) -> AttemptRun {
    let waits = AttemptRun {
        span: *span,
        ran_from_ms: None,
        slot: None,
    };
    match span.attempt.task.kind {
        TaskKind::Map | TaskKind::Reduce => {}
        // Control tasks have their own slot, so that no job's end waits for another job.
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => {
            return AttemptRun {
                ran_from_ms: measured_start_ms(span).or(Some(span.began_ms)),
                ..waits
            };
        }
    }
    let Some(mut first) = free.peek_mut() else {
        return waits;
    };
    let Reverse((free_ms, slot)) = *first;
    if let Some(from_ms) = measured_start_ms(span) {
        let run = AttemptRun {
            ran_from_ms: Some(from_ms),
            slot: Some(slot),
            ..waits
        };
        *first = Reverse((free_ms.max(run.ran_until_ms(u32::MAX)), slot));
        return run;
    }
    let from_ms = free_ms.max(ready_ms);
    let end_ms = span.ended_ms.unwrap_or(u32::MAX);
    let ran = match span.end {
        None => from_ms < u32::MAX,
        Some(AttemptEnd::Accepted | AttemptEnd::Failed) => true,
        Some(AttemptEnd::Killed | AttemptEnd::Lost) => from_ms < end_ms,
    };
    if !ran {
        return waits;
    }
    *first = Reverse((free_ms.max(end_ms), slot));
    AttemptRun {
        // An attempt may have overtaken the one before it.
        ran_from_ms: Some(from_ms.min(end_ms)),
        slot: Some(slot),
        ..waits
    }
}

/// How much of a worker a job used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkerActivity {
    /// The worker.
    pub worker: WorkerId,
    /// Number of attempts that ran there.
    pub attempts: u32,
    /// How long the longest of them ran, in milliseconds.
    pub longest_ms: u32,
    /// How much of its slots the job used, in thousandths. There is one number for each equal time
    /// bucket.
    pub busy: Vec<u32>,
    /// When it was last lost with an attempt of the job.
    pub lost_ms: Option<u32>,
}

/// How long the accepted maps or reduces of a step ran.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Durations {
    /// The step, from 0.
    pub step: u32,
    /// True for maps.
    pub are_maps: bool,
    /// How many there are.
    pub attempts: u32,
    /// The shortest, the three quartiles and the longest, in milliseconds.
    pub quartiles_ms: Vec<u32>,
}

/// A summary of a job's timeline. Its size does not grow with the number of tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobSummary {
    /// Milliseconds from the job's submission to its end, or until now.
    pub end_ms: u32,
    /// Number of attempts that are known.
    pub attempts: u32,
    /// The median time in milliseconds that maps and reduces ran.
    pub median_ms: u32,
    /// The attempts that ran longest, the longest first.
    pub slowest: Vec<AttemptRun>,
    /// Sorted by worker.
    pub workers: Vec<WorkerActivity>,
    /// Size of the segments for each partition of the current round, to within 10 %; empty when the
    /// job has ended.
    pub partition_bytes: Vec<u64>,
    /// Masters that became leader while the job ran.
    pub leaders: Vec<LeaderChange>,
    /// What the job did at one moment, if the request named one.
    pub moment: Option<JobMoment>,
    /// In the order in which they ran.
    pub durations: Vec<Durations>,
    /// What the tasks in `slowest` read, as far as that is known.
    pub inputs: BTreeMap<TaskId, String>,
}

impl JobSummary {
    /// Summarises attempts. `columns` is the number of time buckets.
    #[must_use]
    pub fn of(
        spans: &[AttemptSpan],
        slots: &BTreeMap<WorkerId, u32>,
        end_ms: u32,
        columns: usize,
        slowest: usize,
    ) -> Self {
        let mut attempts = AttemptTimes::default();
        for span in spans {
            attempts.push(span);
        }
        attempts.summary(slots, end_ms, columns, slowest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(attempt: &str, worker: u32, began_ms: u32, ended_ms: Option<u32>) -> AttemptSpan {
        AttemptSpan {
            time: Default::default(),
            attempt: attempt.parse().unwrap(),
            worker: WorkerId(worker),
            began_ms,
            ended_ms,
            end: ended_ms.map(|_| AttemptEnd::Accepted),
            kill_reason: None,
        }
    }

    fn times(runs: &[AttemptRun]) -> Vec<(Option<u32>, Option<u32>)> {
        runs.iter().map(|run| (run.ran_from_ms, run.slot)).collect()
    }

    #[test]
    fn attempts_that_were_granted_together_run_one_after_another() {
        let spans = [
            span("job-1.0.0.map-0.1", 1, 0, Some(10)),
            span("job-1.0.0.map-1.1", 1, 0, Some(50)),
            span("job-1.0.0.map-2.1", 1, 0, Some(60)),
            span("job-1.0.0.map-3.1", 1, 70, None),
            span("job-1.0.0.map-4.1", 1, 70, None),
        ];
        let runs = runs(&spans, &BTreeMap::new());
        let expected = [0, 10, 50, 70].map(|from| (Some(from), Some(0)));
        assert_eq!(times(&runs)[..4], expected);
        assert_eq!(times(&runs)[4], (None, None), "the slot is taken");
        assert_eq!((runs[1].ran_ms(80), runs[1].waited_ms(80)), (40, 10));
        assert_eq!((runs[4].ran_ms(80), runs[4].waited_ms(80)), (0, 10));
    }

    #[test]
    fn slow_attempt_is_recognised_beside_many_quick_ones() {
        let mut spans = vec![span("job-1.0.0.map-0.1", 1, 0, Some(100))];
        for index in 1..10 {
            let attempt = format!("job-1.0.0.map-{index}.1");
            spans.push(span(&attempt, 1, 0, Some(index * 10)));
        }
        let slots = BTreeMap::from([(WorkerId(1), 2)]);
        let summary = JobSummary::of(&spans, &slots, 100, 10, 1);
        assert_eq!(summary.slowest[0].span.attempt.task.index, 0);
        assert_eq!(summary.slowest[0].ran_ms(100), 100);
        assert_eq!((summary.attempts, summary.median_ms), (10, 10));
        let worker = &summary.workers[0];
        assert_eq!((worker.attempts, worker.longest_ms), (10, 100));
        assert_eq!(worker.busy, [[1_000; 9].as_slice(), &[500]].concat());
    }

    #[test]
    fn reduce_runs_when_all_maps_of_its_round_are_done() {
        let spans = [
            span("job-1.0.0.plan-0.1", 1, 0, Some(5)),
            span("job-1.0.0.map-0.1", 1, 5, Some(20)),
            span("job-1.0.0.map-1.1", 2, 5, Some(90)),
            span("job-1.0.0.reduce-0.1", 1, 10, Some(100)),
        ];
        let runs = runs(&spans, &BTreeMap::new());
        let expected = [(Some(0), None), (Some(5), Some(0)), (Some(90), Some(0))];
        assert_eq!(times(&runs)[..3], expected);
    }

    #[test]
    fn measured_times_replace_estimates() {
        let measured = |span, waited, ran| AttemptSpan {
            time: crate::run_time::RunTime::from_ms(waited, ran),
            ..span
        };
        let spans = [
            measured(span("job-1.0.0.reduce-0.1", 1, 0, Some(70)), 5, 60),
            // It ran again after the reduce, and waited behind another job.
            measured(span("job-1.0.0.map-0.2", 1, 80, Some(105)), 20, 2),
        ];
        let runs = runs(&spans, &BTreeMap::new());
        let times = Vec::from_iter(runs.iter().map(|it| (it.ran_from_ms, it.ran_ms(105))));
        assert_eq!(times, [(Some(5), 60), (Some(100), 2)]);
        let summary = JobSummary::of(&spans, &BTreeMap::new(), 105, 1, 1);
        assert_eq!(summary.durations[1].quartiles_ms, [60; 5]);
    }

    #[test]
    fn attempt_that_was_killed_in_the_queue_never_ran() {
        let mut killed = span("job-1.0.0.map-1.1", 1, 0, Some(10));
        killed.end = Some(AttemptEnd::Killed);
        let spans = [span("job-1.0.0.map-0.1", 1, 0, Some(50)), killed];
        assert_eq!(times(&runs(&spans, &BTreeMap::new()))[1], (None, None));
        assert_eq!(JobSummary::of(&[], &BTreeMap::new(), 0, 10, 3).attempts, 0);
    }
}
