//! What has become of the due times of one schedule, in bounded memory.
//!
//! Times in a row share a range if they have the same outcome and windows of the same length. So a
//! range knows the window of each of its times without the cron line, and a schedule that always
//! succeeds has one range.

use serde::{Deserialize, Serialize};
use vivat_shared::ids::JobId;

use super::time_range::TimeRange;
use crate::command::{Due, DueRange};
use crate::limits::{OUTCOME_RANGES_MAX, UNSETTLED_RUNS_MAX};

/// What all runs of one due time have done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// All have succeeded.
    Succeeded,
    /// One has succeeded, and another has not.
    Mended,
    /// Somebody has taken the time off the list of gaps.
    Dismissed,
    /// None has written anything.
    Failed,
    /// One has written its output, but has left out inputs.
    Partial,
    /// This job may have committed. Its retry would find that out.
    Unsettled(JobId),
    /// A job that the masters do not know may have committed.
    Unknown,
}

impl Outcome {
    /// Returns true if the time still lacks a success.
    pub(crate) fn is_open(self) -> bool {
        match self {
            Self::Succeeded | Self::Mended | Self::Dismissed => false,
            Self::Failed | Self::Partial | Self::Unsettled(_) | Self::Unknown => true,
        }
    }

    /// Returns the outcome of a time after a further run, whose own outcome is `next`.
    fn then(self, next: Self) -> Self {
        match (self, next) {
            (Self::Succeeded, Self::Succeeded) => Self::Succeeded,
            (Self::Succeeded | Self::Mended, _) | (_, Self::Succeeded) => Self::Mended,
            (Self::Partial | Self::Unsettled(_) | Self::Unknown, Self::Failed) => self,
            (_, next) => next,
        }
    }
}

/// The outcomes of a schedule's due times.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Outcomes {
    /// By their first times.
    ranges: Vec<TimeRange>,
    /// A time up to this one may have succeeded, although no range has it.
    pub(crate) forgotten_until_ms: u64,
}

impl Outcomes {
    /// Returns `None` for a time that has not run, or is forgotten.
    pub(crate) fn get(&self, at_ms: u64) -> Option<Outcome> {
        let own = self
            .ranges
            .iter()
            .find(|range| range.window(at_ms).is_some());
        let mut joined = self.ranges.iter().filter(|range| range.joined.is_some());
        let found = own.or_else(|| joined.find(|range| range.spans(at_ms)));
        Some(found?.outcome)
    }

    pub(crate) fn window(&self, at_ms: u64) -> Option<Due> {
        self.ranges.iter().find_map(|range| range.window(at_ms))
    }

    /// Returns the windows of the known times just before and after an unknown one.
    pub(crate) fn neighbours(&self, at_ms: u64) -> impl Iterator<Item = Due> {
        let (earlier, later): (Vec<Due>, Vec<Due>) = self
            .ranges
            .iter()
            .flat_map(|range| range.around(at_ms))
            .partition(|due| due.at_ms < at_ms);
        let earlier = earlier.into_iter().max_by_key(|due| due.at_ms);
        let later = later.into_iter().min_by_key(|due| due.at_ms);
        earlier.into_iter().chain(later)
    }

    /// Returns a time whose window overlaps that of an unknown time, unless it was dismissed.
    pub(crate) fn overlapping_time(&self, due: Due) -> Option<u64> {
        self.ranges
            .iter()
            .filter(|range| range.outcome != Outcome::Dismissed)
            .flat_map(|range| range.around(due.at_ms))
            .find(|other| other.overlaps(due))
            .map(|other| other.at_ms)
    }

    /// Returns the end of the last range before a time that is a gap, or was one.
    pub(crate) fn last_gap_before(&self, at_ms: u64) -> Option<u64> {
        self.ranges
            .iter()
            .filter(|range| range.outcome != Outcome::Succeeded && range.last_ms < at_ms)
            .map(|range| range.last_ms)
            .max()
    }

    /// Returns the parts of a range whose times have no outcome here.
    pub(crate) fn unknown_parts(&self, range: TimeRange) -> Vec<TimeRange> {
        let mut parts = vec![range];
        for known in self.ranges.iter().filter(|known| {
            known.first.at_ms <= range.last_ms && range.first.at_ms <= known.last_ms
        }) {
            parts = parts.iter().flat_map(|part| part.without(known)).collect();
        }
        parts
    }

    /// Returns the ranges that lack a success, the oldest first.
    pub(crate) fn open(&self) -> impl Iterator<Item = &TimeRange> {
        self.ranges.iter().filter(|range| range.outcome.is_open())
    }

    /// Returns the open time whose window has another time, one that has never run.
    pub(crate) fn open_time_around(&self, at_ms: u64) -> Option<u64> {
        if self.get(at_ms).is_some() {
            return None;
        }
        let range = self
            .open()
            .find(|range| (range.first.previous_ms + 1..range.last_ms).contains(&at_ms))?;
        let start_ms = range.first.previous_ms;
        Some(start_ms + (at_ms - start_ms).checked_next_multiple_of(range.period_ms())?)
    }

    /// Adds the outcome of one more run.
    pub(crate) fn add(&mut self, due: Due, outcome: Outcome) {
        let former = self.get(due.at_ms);
        self.set(due, former.map_or(outcome, |former| former.then(outcome)));
    }

    /// Makes a gap of a time that gets no run, unless it has had one.
    pub(crate) fn add_skipped(&mut self, due: Due) {
        if self.get(due.at_ms).is_some() {
            return;
        }
        if due.at_ms <= self.forgotten_until_ms {
            self.set(due, Outcome::Unknown);
        } else {
            self.set(due, Outcome::Failed);
        }
    }

    /// Makes gaps of those of many times that have had no run.
    pub(crate) fn add_skipped_range(&mut self, skipped: DueRange) {
        let is_unknown = skipped.joined.is_some() || skipped.first.at_ms <= self.forgotten_until_ms;
        let range = TimeRange {
            first: skipped.first,
            last_ms: skipped.last_ms.max(skipped.first.at_ms),
            outcome: if is_unknown {
                Outcome::Unknown
            } else {
                Outcome::Failed
            },
            joined: skipped.joined,
        };
        for part in self.unknown_parts(range) {
            self.insert(part);
        }
    }

    /// Dismisses a time without an outcome. Its window is unknown, so it gets an empty one.
    pub(crate) fn dismiss_unknown(&mut self, at_ms: u64) {
        let previous_ms = at_ms;
        self.set(Due { at_ms, previous_ms }, Outcome::Dismissed);
    }

    /// Dismisses one time, or else all that are open. Joined gaps go as one.
    pub(crate) fn dismiss(&mut self, at_ms: Option<u64>) {
        if let Some(due) = at_ms.and_then(|at_ms| self.window(at_ms)) {
            return self.set(due, Outcome::Dismissed);
        }
        for range in &mut self.ranges {
            let is_meant = at_ms.is_none_or(|at_ms| range.joined.is_some() && range.spans(at_ms));
            if is_meant && range.outcome.is_open() {
                range.outcome = Outcome::Dismissed;
            }
        }
        self.bound();
    }

    /// Notes that the failed times may have run since. Their jobs are unknown to a backup.
    pub(crate) fn doubt_failures(&mut self) {
        for range in &mut self.ranges {
            if range.outcome == Outcome::Failed {
                range.outcome = Outcome::Unknown;
            }
        }
    }

    fn set(&mut self, due: Due, outcome: Outcome) {
        self.take_out(due.at_ms);
        self.insert(TimeRange {
            first: due,
            last_ms: due.at_ms,
            outcome,
            joined: None,
        });
    }

    /// Adds times that have no outcome yet.
    fn insert(&mut self, mut new: TimeRange) {
        self.ranges.retain(|range| {
            if range.is_continued_by(&new) {
                new.first = range.first;
            } else if new.is_continued_by(range) {
                new.last_ms = range.last_ms;
            } else {
                return true;
            }
            false
        });
        self.ranges.push(new);
        self.ranges.sort_by_key(|range| range.first.at_ms);
        self.bound();
    }

    /// Splits the range that has a time, and leaves the time out.
    fn take_out(&mut self, at_ms: u64) {
        let has_time = |range: &TimeRange| range.window(at_ms).is_some();
        let Some(position) = self.ranges.iter().position(has_time) else {
            return;
        };
        let range = self.ranges.remove(position);
        if range.first.at_ms < at_ms {
            let last_ms = at_ms - range.period_ms();
            self.ranges.push(TimeRange { last_ms, ..range });
        }
        if at_ms < range.last_ms {
            let first = Due {
                at_ms: at_ms + range.period_ms(),
                previous_ms: at_ms,
            };
            self.ranges.push(TimeRange { first, ..range });
        }
    }

    /// Gives up detail of the oldest times, but never forgets that a time is open.
    fn bound(&mut self) {
        let unsettled = self.ranges.iter_mut().rev();
        for range in unsettled
            .filter(|range| matches!(range.outcome, Outcome::Unsettled(_)))
            .skip(UNSETTLED_RUNS_MAX)
        {
            range.outcome = Outcome::Unknown;
        }

        // Many successes must not displace the times whose repeats are refused.
        let is_success = |outcome| outcome == Outcome::Succeeded;
        let was_open = |outcome| matches!(outcome, Outcome::Mended | Outcome::Dismissed);
        for is_of_kind in [is_success, was_open] {
            while let [oldest, ref newer @ ..] = self.positions(is_of_kind)[..]
                && newer.len() >= OUTCOME_RANGES_MAX
            {
                let last_ms = self.ranges.remove(oldest).last_ms;
                self.forgotten_until_ms = self.forgotten_until_ms.max(last_ms);
            }
        }
        while let [oldest, second, ref newer @ ..] = self.positions(Outcome::is_open)[..]
            && newer.len() + 1 >= OUTCOME_RANGES_MAX
        {
            let second = self.ranges.remove(second);
            let oldest = &mut self.ranges[oldest];
            oldest.joined = Some(oldest.count() + second.count());
            oldest.last_ms = oldest.last_ms.max(second.last_ms);
            oldest.outcome = Outcome::Unknown;
        }
    }

    fn positions(&self, is_wanted: fn(Outcome) -> bool) -> Vec<usize> {
        (0..self.ranges.len())
            .filter(|position| is_wanted(self.ranges[*position].outcome))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn due(number: u64) -> Due {
        Due {
            at_ms: number * 10,
            previous_ms: number * 10 - 10,
        }
    }

    #[test]
    fn ranges_answer_like_a_map_of_all_times() {
        let ends = [Outcome::Failed, Outcome::Succeeded, Outcome::Partial];
        for seed in 0..200_u64 {
            let (mut outcomes, mut model) = (Outcomes::default(), BTreeMap::new());
            for step in 0..60_u64 {
                let dice = xxhash_rust::xxh3::xxh3_64_with_seed(&step.to_le_bytes(), seed);
                let (number, end) = (dice % 20 + 1, ends[(dice >> 32) as usize % 3]);
                outcomes.add(due(number), end);
                let former = model.entry(number);
                former
                    .and_modify(|known: &mut Outcome| *known = known.then(end))
                    .or_insert(end);
            }
            for number in 1..=21 {
                let known = model.get(&number).copied();
                assert_eq!(outcomes.get(number * 10), known, "seed {seed}");
                assert_eq!(outcomes.window(number * 10), known.map(|_| due(number)));
                assert_eq!(outcomes.get(number * 10 + 1), None);
            }
        }
    }

    #[test]
    fn times_in_a_row_share_one_range() {
        let mut outcomes = Outcomes::default();
        for number in (1..=1_000).rev().step_by(2).take(50).chain(901..=1_000) {
            outcomes.add(due(number), Outcome::Failed);
        }
        assert_eq!(Vec::from_iter(outcomes.open().map(TimeRange::count)), [100]);
    }

    #[test]
    fn no_gap_is_forgotten_for_lack_of_room() {
        let mut outcomes = Outcomes::default();
        for number in 1..=1_000 {
            let end = [Outcome::Succeeded, Outcome::Failed][usize::from(number % 2 == 1)];
            outcomes.add(due(number), end);
        }
        assert_eq!(outcomes.ranges.len(), 2 * OUTCOME_RANGES_MAX);
        assert_eq!(outcomes.open().map(TimeRange::count).sum::<u64>(), 500);
        assert_eq!(outcomes.get(20), Some(Outcome::Unknown));
        assert_eq!(outcomes.get(9_990), Some(Outcome::Failed));
        outcomes.add(due(1), Outcome::Succeeded);
        assert_eq!(outcomes.get(10), Some(Outcome::Mended));
        outcomes.dismiss(Some(20));
        assert_eq!(outcomes.open().map(TimeRange::count).sum::<u64>(), 99);
        outcomes.dismiss(None);
        assert_eq!(outcomes.open().count(), 0);
    }
}
