//! When the attempts of a table's tasks began and ended.
//!
//! Times are in milliseconds since the job's submission, measured by the cluster's age. An attempt
//! begins with the log entry that grants it and ends with the one that records its outcome. So the
//! time that it waited for a slot on its worker counts too, and all replicas agree.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{TaskId, TaskKind};
use vivat_shared::run_time::RunTime;
use vivat_shared::size_code::SizeCode;

/// What workers measured of the accepted attempts of a round. A column exists once it has a value.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct RunTimes(BTreeMap<TaskKind, Vec<RunTime>>);

impl RunTimes {
    /// Sets the time of one of `tasks` tasks.
    pub(crate) fn set(&mut self, task: TaskId, tasks: u32, time: RunTime) {
        if time.is_measured() {
            self.0
                .entry(task.kind)
                .or_default()
                .resize(tasks as usize, RunTime::default());
        }
        if let Some(kept) = self
            .0
            .get_mut(&task.kind)
            .and_then(|it| it.get_mut(task.index as usize))
        {
            *kept = time;
        }
    }

    /// Returns how long the measured tasks of a kind ran, the shortest first.
    pub(crate) fn sorted_ms(&self, kind: TaskKind) -> Vec<u32> {
        let times = self.0.get(&kind).into_iter().flatten();
        let mut ran_ms: Vec<u32> = times.filter_map(|time| time.ran_ms()).collect();
        ran_ms.sort_unstable();
        ran_ms
    }

    pub(crate) fn get(&self, kind: TaskKind, index: u32) -> RunTime {
        let column = self.0.get(&kind);
        column
            .and_then(|it| it.get(index as usize))
            .copied()
            .unwrap_or_default()
    }
}

/// Times by task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Times {
    /// When each running attempt was granted, by task and number.
    granted: BTreeMap<(u32, u16), u32>,
    /// When each task's accepted attempt began; 0 if there was none.
    began: Vec<u32>,
    ended: Vec<u32>,
    /// A histogram of the durations of accepted attempts. The keys are milliseconds on the scale of
    /// [`SizeCode`], to within 10 %.
    took: BTreeMap<u8, u32>,
}

impl Times {
    pub(crate) fn new(len: usize) -> Self {
        Self {
            began: vec![0; len],
            ended: vec![0; len],
            ..Self::default()
        }
    }

    pub(crate) fn grant(&mut self, index: u32, number: u16, at_ms: u32) {
        self.granted.insert((index, number), at_ms);
    }

    /// Returns when an attempt was granted.
    pub(crate) fn granted_at(&self, index: u32, number: u16) -> Option<u32> {
        self.granted.get(&(index, number)).copied()
    }

    pub(crate) fn release(&mut self, index: u32, number: u16) {
        self.granted.remove(&(index, number));
    }

    /// Records that the outcome of a granted attempt was accepted.
    pub(crate) fn accept(&mut self, index: u32, number: u16, at_ms: u32) {
        let began = self.granted.remove(&(index, number)).unwrap_or(at_ms);
        let at = index as usize;
        (self.began[at], self.ended[at]) = (began, at_ms);
        let took = SizeCode::of(u64::from(at_ms.saturating_sub(began)));
        *self.took.entry(took.0).or_insert(0) += 1;
    }

    /// Returns when a task's accepted attempt began and ended.
    pub(crate) fn get(&self, index: u32) -> Option<(u32, u32)> {
        let at = index as usize;
        Some((*self.began.get(at)?, *self.ended.get(at)?))
    }

    /// Returns the median duration of the accepted attempts, in milliseconds.
    pub(crate) fn median_ms(&self) -> Option<u64> {
        let all: u64 = self.took.values().map(|count| u64::from(*count)).sum();
        let mut before = 0;
        let median = self.took.iter().find(|(_, count)| {
            before += u64::from(**count);
            before * 2 >= all
        });
        median.map(|(code, _)| SizeCode(*code).bytes())
    }

    /// Estimates the memory in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        (self.began.capacity() + self.ended.capacity()) * 4
            + (self.granted.len() + self.took.len()) * 32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_accepted_attempts_took_no_longer_than_the_median() {
        let mut times = Times::new(5);
        assert_eq!(times.median_ms(), None);
        for (index, took) in [(0, 100), (1, 1_000), (2, 1_000), (3, 60_000)] {
            times.grant(index, 1, 500);
            times.accept(index, 1, 500 + took);
        }
        let median = times.median_ms().expect("four were accepted");
        assert!((1_000..=1_100).contains(&median), "{median}");
        assert_eq!(times.get(3), Some((500, 60_500)));
    }
}
