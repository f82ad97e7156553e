//! Summarises the attempts of a job.
//!
//! A job may have millions of attempts. So each takes only 24 bytes here. Attempts are assigned to
//! slots one worker at a time, and only the data that the summary needs is kept.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{
    AttemptRun, Durations, JobMoment, JobSummary, WorkerActivity, free_slots, maps_done, place,
    ready_ms,
};
use crate::ids::{AttemptId, RoundId, TaskId, TaskKind, WorkerId};
use crate::run_time::RunTime;
use crate::timeline::{AttemptEnd, AttemptSpan, KillReason};

/// How many extra attempts `Slowest` collects before it drops the quickest.
const SPARE: usize = 1_024;

/// A compact list of a job's attempts, to be summarised.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AttemptTimes {
    /// The rounds, in the order in which attempts named them.
    rounds: Vec<RoundId>,
    workers: Vec<(WorkerId, Vec<Row>)>,
    /// Where each worker is in `workers`.
    places: BTreeMap<WorkerId, usize>,
    /// Cached index of the last attempt's worker. Workers get many attempts in a row.
    last: usize,
    /// Few attempts are killed, so a row has no room for the reason.
    kill_reasons: BTreeMap<AttemptId, KillReason>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Row {
    began_ms: u32,
    /// Has no meaning while the attempt runs.
    ended_ms: u32,
    index: u32,
    /// Its position in `rounds`.
    round: u32,
    number: u16,
    kind: TaskKind,
    end: Option<AttemptEnd>,
    time: RunTime,
}

impl Row {
    fn span(&self, worker: WorkerId, rounds: &[RoundId]) -> AttemptSpan {
        let task = TaskId {
            round: rounds[self.round as usize],
            kind: self.kind,
            index: self.index,
        };
        AttemptSpan {
            attempt: AttemptId {
                task,
                number: self.number,
            },
            worker,
            began_ms: self.began_ms,
            ended_ms: self.end.map(|_| self.ended_ms),
            end: self.end,
            time: self.time,
            kill_reason: None,
        }
    }
}

impl AttemptTimes {
    /// Adds an attempt.
    pub fn push(&mut self, span: &AttemptSpan) {
        let AttemptId { task, number } = span.attempt;
        self.kill_reasons
            .extend(span.kill_reason.map(|reason| (span.attempt, reason)));
        // Attempts come round by round. A round that is listed twice costs only a few bytes.
        if self.rounds.last() != Some(&task.round) {
            self.rounds.push(task.round);
        }
        let last = self.workers.get(self.last).map(|(worker, _)| *worker);
        if last != Some(span.worker) {
            let next = self.workers.len();
            self.last = *self.places.entry(span.worker).or_insert(next);
            if self.last == next {
                self.workers.push((span.worker, Vec::new()));
            }
        }
        self.workers[self.last].1.push(Row {
            began_ms: span.began_ms,
            ended_ms: span.ended_ms.unwrap_or(u32::MAX),
            index: task.index,
            round: u32::try_from(self.rounds.len() - 1).unwrap_or(u32::MAX),
            number,
            kind: task.kind,
            end: span.end,
            time: span.time,
        });
    }

    /// Returns the number of attempts.
    #[must_use]
    pub fn len(&self) -> usize {
        self.workers.iter().map(|(_, rows)| rows.len()).sum()
    }

    /// Returns true if there are no attempts.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.workers.is_empty()
    }

    /// Returns when the last of the attempts ended; 0 if none has.
    #[must_use]
    pub fn last_end_ms(&self) -> u32 {
        let ends = self.spans().filter_map(|span| span.ended_ms);
        ends.max().unwrap_or(0)
    }

    fn spans(&self) -> impl Iterator<Item = AttemptSpan> + '_ {
        let rounds = &self.rounds;
        self.workers.iter().flat_map(move |(worker, rows)| {
            let worker = *worker;
            rows.iter().map(move |row| row.span(worker, rounds))
        })
    }

    /// Summarises the attempts. `slots` has the number of slots of each worker; the default is one.
    /// `columns` is the number of time buckets up to `end_ms`, and `slowest` the number of slowest
    /// attempts to list.
    #[must_use]
    pub fn summary(
        self,
        slots: &BTreeMap<WorkerId, u32>,
        end_ms: u32,
        columns: usize,
        slowest: usize,
    ) -> JobSummary {
        self.summary_at(slots, end_ms, columns, slowest, None)
    }

    /// Like [`Self::summary`], but also describes the moment `at_ms`, if it is given.
    #[must_use]
    pub fn summary_at(
        self,
        slots: &BTreeMap<WorkerId, u32>,
        end_ms: u32,
        columns: usize,
        slowest: usize,
        at_ms: Option<u32>,
    ) -> JobSummary {
        let mut moment = at_ms.map(|at_ms| JobMoment::new(at_ms.min(end_ms)));
        let attempts = u32::try_from(self.len()).unwrap_or(u32::MAX);
        let maps_done = maps_done(self.spans());
        let Self {
            rounds,
            workers: mut rows_of,
            kill_reasons,
            ..
        } = self;
        rows_of.sort_unstable_by_key(|(worker, _)| *worker);
        let mut times: Vec<u32> = Vec::new();
        let mut accepted: BTreeMap<(u16, TaskKind), Vec<u32>> = BTreeMap::new();
        let mut slow = Slowest::new(slowest, end_ms);
        let mut workers = Vec::with_capacity(rows_of.len());
        for (worker, mut rows) in rows_of {
            let key = |row: &Row| {
                let span = row.span(worker, &rounds);
                (ready_ms(&span, &maps_done), span.attempt)
            };
            // A stable sort is quick here, because most rows are in this order already.
            rows.sort_by_key(key);
            let slots = slots.get(&worker).copied().unwrap_or(1);
            let mut free = free_slots(slots);
            let mut usage = Usage::new(end_ms, columns);
            for row in &rows {
                let mut span = row.span(worker, &rounds);
                span.kill_reason = kill_reasons.get(&span.attempt).copied();
                let run = place(&span, ready_ms(&span, &maps_done), &mut free);
                if let Some(moment) = &mut moment {
                    moment.add(&run);
                }
                if run.slot.is_some() {
                    times.push(run.ran_ms(end_ms));
                    if span.end == Some(AttemptEnd::Accepted) {
                        let phase = (span.attempt.task.round.step, row.kind);
                        accepted.entry(phase).or_default().push(run.ran_ms(end_ms));
                    }
                    usage.add(&run);
                    slow.add(run);
                }
            }
            let lost = rows.iter().filter(|row| row.end == Some(AttemptEnd::Lost));
            workers.push(usage.into_activity(worker, slots, lost.map(|row| row.ended_ms).max()));
        }
        JobSummary {
            end_ms,
            attempts,
            median_ms: median(&mut times),
            slowest: slow.into_sorted(),
            workers,
            partition_bytes: Vec::new(),
            leaders: Vec::new(),
            moment: moment.map(JobMoment::finished),
            durations: accepted.into_iter().map(durations).collect(),
            inputs: BTreeMap::new(),
        }
    }
}

fn durations(((step, kind), mut times): ((u16, TaskKind), Vec<u32>)) -> Durations {
    times.sort_unstable();
    Durations {
        step: step.into(),
        are_maps: kind == TaskKind::Map,
        attempts: u32::try_from(times.len()).unwrap_or(u32::MAX),
        quartiles_ms: (0..=4)
            .map(|quarter| times[((times.len() - 1) * quarter + 2) / 4])
            .collect(),
    }
}

fn median(times: &mut [u32]) -> u32 {
    let middle = times.len() / 2;
    match times.is_empty() {
        true => 0,
        false => *times.select_nth_unstable(middle).1,
    }
}

struct Slowest {
    runs: Vec<AttemptRun>,
    count: usize,
    end_ms: u32,
    /// Shorter attempts are ignored, because `count` others ran at least this long.
    floor_ms: u32,
}

impl Slowest {
    fn new(count: usize, end_ms: u32) -> Self {
        Self {
            runs: Vec::new(),
            count,
            end_ms,
            floor_ms: 0,
        }
    }

    fn add(&mut self, run: AttemptRun) {
        if self.count == 0 || run.ran_ms(self.end_ms) < self.floor_ms {
            return;
        }
        self.runs.push(run);
        if self.runs.len() >= self.count + SPARE {
            let key = by_time(self.end_ms);
            let (_, last, _) = self.runs.select_nth_unstable_by_key(self.count - 1, key);
            self.floor_ms = last.ran_ms(self.end_ms);
            self.runs.truncate(self.count);
        }
    }

    /// Returns the attempts, longest first.
    fn into_sorted(mut self) -> Vec<AttemptRun> {
        self.runs.sort_unstable_by_key(by_time(self.end_ms));
        self.runs.truncate(self.count);
        self.runs
    }
}

fn by_time(end_ms: u32) -> impl Fn(&AttemptRun) -> (Reverse<u32>, AttemptId) {
    move |run| (Reverse(run.ran_ms(end_ms)), run.span.attempt)
}

/// How much of a worker's slots was used in each time bucket.
struct Usage {
    end_ms: u32,
    width_ms: u64,
    used_ms: Vec<u64>,
    attempts: u32,
    longest_ms: u32,
}

impl Usage {
    fn new(end_ms: u32, columns: usize) -> Self {
        let columns = columns.max(1);
        Self {
            end_ms,
            width_ms: u64::from(end_ms).div_ceil(columns as u64).max(1),
            used_ms: vec![0; columns],
            attempts: 0,
            longest_ms: 0,
        }
    }

    fn add(&mut self, run: &AttemptRun) {
        let Some(from_ms) = run.ran_from_ms else {
            return;
        };
        self.attempts += 1;
        self.longest_ms = self.longest_ms.max(run.ran_ms(self.end_ms));
        let until_ms = run.ran_until_ms(self.end_ms).min(self.end_ms);
        let until_ms = u64::from(until_ms);
        let mut at_ms = u64::from(from_ms);
        while at_ms < until_ms {
            let column = at_ms / self.width_ms;
            let next_ms = ((column + 1) * self.width_ms).min(until_ms);
            if let Some(used) = usize::try_from(column)
                .ok()
                .and_then(|it| self.used_ms.get_mut(it))
            {
                *used += next_ms - at_ms;
            }
            at_ms = next_ms;
        }
    }

    fn into_activity(self, worker: WorkerId, slots: u32, lost_ms: Option<u32>) -> WorkerActivity {
        let room_ms = self.width_ms * u64::from(slots.max(1));
        let share = |used: u64| u32::try_from((used * 1_000 / room_ms).min(1_000)).unwrap_or(1_000);
        WorkerActivity {
            worker,
            attempts: self.attempts,
            longest_ms: self.longest_ms,
            lost_ms,
            busy: self.used_ms.into_iter().map(share).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::runs;
    use super::*;
    use crate::ids::JobId;

    /// Attempts in two rounds, on three workers, in no order: some failed, some still run.
    fn mixed() -> Vec<AttemptSpan> {
        let span = |number: u32| {
            let task = TaskId {
                round: RoundId {
                    job: JobId(1),
                    step: 0,
                    round: number / 2_500,
                },
                kind: match number % 50 {
                    0 => TaskKind::Reduce,
                    1 => TaskKind::Plan,
                    _ => TaskKind::Map,
                },
                index: number * 7_919 % 5_000,
            };
            let began_ms = number * 31 % 4_001;
            let end = match number % 11 {
                0 if number >= 2_500 => None,
                1 => Some(AttemptEnd::Failed),
                2 => Some(AttemptEnd::Killed),
                _ => Some(AttemptEnd::Accepted),
            };
            AttemptSpan {
                time: Default::default(),
                attempt: AttemptId { task, number: 1 },
                worker: WorkerId(number % 3),
                began_ms,
                ended_ms: end.map(|_| began_ms + number * 13 % 97),
                end,
                kill_reason: None,
            }
        };
        (0..5_000).map(span).collect()
    }

    #[test]
    fn summary_tells_the_same_as_the_list_of_all_attempts() {
        let (spans, end_ms) = (mixed(), 5_000);
        let slots = BTreeMap::from([(WorkerId(0), 4), (WorkerId(1), 2)]);
        let summary = JobSummary::of(&spans, &slots, end_ms, 100, 10);
        let mut attempts = AttemptTimes::default();
        spans.iter().for_each(|span| attempts.push(span));
        let last = spans.iter().filter_map(|span| span.ended_ms).max();
        assert_eq!(Some(attempts.last_end_ms()), last);
        let mut listed = runs(&spans, &slots);
        assert_eq!(summary.attempts as usize, listed.len());
        listed.retain(|run| run.slot.is_some());
        for worker in &summary.workers {
            let own = listed.iter().filter(|it| it.span.worker == worker.worker);
            let times: Vec<u32> = own.map(|run| run.ran_ms(end_ms)).collect();
            assert_eq!(worker.attempts as usize, times.len());
            assert_eq!(Some(worker.longest_ms), times.iter().copied().max());
        }
        listed.sort_by_key(by_time(end_ms));
        assert_eq!(summary.slowest, listed[..10]);
        let middle = listed.len() - 1 - listed.len() / 2;
        assert_eq!(summary.median_ms, listed[middle].ran_ms(end_ms));
    }

    #[test]
    fn attempt_takes_24_bytes_until_it_is_summarised() {
        assert_eq!(size_of::<Row>(), 24);
    }
}
