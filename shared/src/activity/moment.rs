//! What a job did at one moment of its life. Attempts are counted, and only some are listed, so the
//! answer is as small for a million tasks as for a thousand.

use std::cmp::Reverse;

use super::AttemptRun;
use crate::ids::WorkerId;
use crate::timeline::{AttemptEnd, AttemptSpan};

/// Maximum length of `held`.
const HELD_MAX: usize = 1_000;
/// Maximum length of `mishaps`. Twice as many are collected before the older half is dropped.
const MISHAPS_MAX: usize = 1_000;

/// A job at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct JobMoment {
    /// The moment, in milliseconds since the job's submission.
    pub at_ms: u32,
    /// How many attempts each worker had, sorted by worker. Idle workers are left out.
    pub workers: Vec<HeldAttempts>,
    /// Attempts whose result was accepted by then.
    pub accepted: u32,
    /// Attempts that had failed.
    pub failed: u32,
    /// Attempts that had been stopped.
    pub killed: u32,
    /// Attempts whose worker had vanished.
    pub lost: u32,
    /// Attempts that workers held, sorted by worker. A long list is truncated.
    pub held: Vec<AttemptRun>,
    /// The most recent attempts that had ended without a result, newest first.
    pub mishaps: Vec<AttemptSpan>,
}

/// The attempts that a worker had at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldAttempts {
    /// The worker.
    pub worker: WorkerId,
    /// Attempts that ran.
    pub running: u32,
    /// Attempts that waited for a slot, or for the segments of maps.
    pub waiting: u32,
}

impl JobMoment {
    /// Begins to count. Attempts must be added worker by worker.
    pub(super) fn new(at_ms: u32) -> Self {
        Self {
            at_ms,
            ..Self::default()
        }
    }

    /// Adds an attempt, if it had been granted by then.
    pub(super) fn add(&mut self, run: &AttemptRun) {
        let span = &run.span;
        if span.began_ms > self.at_ms {
            return;
        }
        // During an outage, an attempt ends long before a leader has its report.
        let has_ended = span.ended_ms.is_some_and(|ended_ms| ended_ms <= self.at_ms)
            || span.time.is_measured() && run.ran_until_ms(self.at_ms) <= self.at_ms;
        let count = match span.end.filter(|_| has_ended) {
            None => return self.add_held(run),
            Some(AttemptEnd::Accepted) => {
                self.accepted += 1;
                return;
            }
            Some(AttemptEnd::Failed) => &mut self.failed,
            Some(AttemptEnd::Killed) => &mut self.killed,
            Some(AttemptEnd::Lost) => &mut self.lost,
        };
        *count += 1;
        self.mishaps.push(*span);
        if self.mishaps.len() >= 2 * MISHAPS_MAX {
            self.sort_mishaps();
        }
    }

    fn add_held(&mut self, run: &AttemptRun) {
        let worker = run.span.worker;
        if self.workers.last().is_none_or(|last| last.worker != worker) {
            self.workers.push(HeldAttempts {
                worker,
                running: 0,
                waiting: 0,
            });
        }
        let runs = run.runs_at(self.at_ms);
        if let Some(held) = self.workers.last_mut() {
            held.running += u32::from(runs);
            held.waiting += u32::from(!runs);
        }
        if self.held.len() < HELD_MAX {
            self.held.push(*run);
        }
    }

    /// Finishes the moment. Call it after adding the last attempt.
    pub(super) fn finished(mut self) -> Self {
        self.sort_mishaps();
        self
    }

    fn sort_mishaps(&mut self) {
        let last_first = |span: &AttemptSpan| Reverse((span.ended_ms, span.attempt));
        self.mishaps.sort_unstable_by_key(last_first);
        self.mishaps.truncate(MISHAPS_MAX);
    }

    /// Returns how many attempts ran, and how many waited, on all workers.
    #[must_use]
    pub fn running_and_waiting(&self) -> (u64, u64) {
        let workers = self.workers.iter();
        workers.fold((0, 0), |(running, waiting), held| {
            let (runs, waits) = (u64::from(held.running), u64::from(held.waiting));
            (running + runs, waiting + waits)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::{AttemptTimes, runs};
    use super::*;

    fn span(attempt: &str, began_ms: u32, end: Option<(u32, AttemptEnd)>) -> AttemptSpan {
        AttemptSpan {
            time: Default::default(),
            attempt: attempt.parse().unwrap(),
            worker: WorkerId(1),
            began_ms,
            ended_ms: end.map(|(ended_ms, _)| ended_ms),
            end: end.map(|(_, end)| end),
            kill_reason: None,
        }
    }

    fn at(at_ms: u32, spans: &[AttemptSpan]) -> JobMoment {
        let mut attempts = AttemptTimes::default();
        spans.iter().for_each(|span| attempts.push(span));
        let summary = attempts.summary_at(&BTreeMap::new(), 10_000, 1, 0, Some(at_ms));
        summary.moment.expect("it was asked for")
    }

    #[test]
    fn moment_tells_what_ran_and_what_was_lost_before_and_not_what_came_later() {
        let spans = [
            span("job-1.0.0.map-0.1", 0, Some((10, AttemptEnd::Accepted))),
            span("job-1.0.0.map-1.1", 0, Some((20, AttemptEnd::Lost))),
            span("job-1.0.0.map-1.2", 21, Some((40, AttemptEnd::Accepted))),
            span("job-1.0.0.map-2.1", 22, Some((60, AttemptEnd::Failed))),
            span("job-1.0.0.map-3.1", 35, None),
        ];
        let moment = at(30, &spans);
        let ended = (moment.accepted, moment.failed, moment.killed, moment.lost);
        assert_eq!(ended, (1, 0, 0, 1));
        assert_eq!(moment.mishaps, spans[1..2]);
        // The only slot was taken, so the second of the two waited.
        assert_eq!(moment.running_and_waiting(), (1, 1));
        assert_eq!(moment.held, runs(&spans, &BTreeMap::new())[2..4]);
        assert_eq!(at(60, &spans).failed, 1);
    }

    #[test]
    fn counts_are_exact_for_more_attempts_than_are_listed() {
        let lost = |index: u32| {
            let end = Some((index + 1, AttemptEnd::Lost));
            span(&format!("job-1.0.0.map-{index}.1"), 0, end)
        };
        let spans: Vec<AttemptSpan> = (0..10_000).map(lost).collect();
        let moment = at(5_000, &spans);
        assert_eq!(moment.lost, 5_000);
        assert_eq!(moment.mishaps.len(), MISHAPS_MAX);
        assert_eq!(moment.mishaps[0].ended_ms, Some(5_000));
        let (running, waiting) = moment.running_and_waiting();
        assert_eq!(running + waiting, 5_000);
        assert_eq!(moment.held.len(), HELD_MAX);
    }
}
