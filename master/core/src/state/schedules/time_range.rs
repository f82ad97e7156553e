//! Due times in a row that have one outcome, and windows of one length.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::outcomes::Outcome;
use crate::command::Due;

/// Due times with one outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimeRange {
    pub(crate) first: Due,
    pub(crate) last_ms: u64,
    pub(crate) outcome: Outcome,
    /// Set if gaps were joined for lack of room: the number of their times. Nobody knows which
    /// times of the range those are.
    pub(super) joined: Option<u64>,
}

impl TimeRange {
    pub(super) fn period_ms(&self) -> u64 {
        self.first.at_ms.saturating_sub(self.first.previous_ms)
    }

    pub(crate) fn count(&self) -> u64 {
        let later = (self.last_ms - self.first.at_ms).checked_div(self.period_ms());
        self.joined.unwrap_or(later.unwrap_or(0) + 1)
    }

    pub(super) fn spans(&self, at_ms: u64) -> bool {
        (self.first.at_ms..=self.last_ms).contains(&at_ms)
    }

    /// Returns the window of one of its times.
    pub(super) fn window(&self, at_ms: u64) -> Option<Due> {
        let is_own = self.joined.is_none()
            && self.spans(at_ms)
            && (at_ms - self.first.at_ms).is_multiple_of(self.period_ms());
        is_own.then(|| Due {
            at_ms,
            previous_ms: at_ms - self.period_ms(),
        })
    }

    pub(super) fn is_continued_by(&self, next: &Self) -> bool {
        (self.outcome, self.period_ms()) == (next.outcome, next.period_ms())
            && self.joined.or(next.joined).is_none()
            && self.last_ms == next.first.previous_ms
            && self.last_ms < next.first.at_ms
    }

    /// Returns how many of its times are before a time.
    fn count_before(&self, end_ms: u64) -> u64 {
        let length_ms = end_ms.saturating_sub(self.first.at_ms);
        length_ms
            .div_ceil(self.period_ms().max(1))
            .min(self.count())
    }

    /// Returns its times at some positions. There must be at least one.
    fn slice(&self, positions: &Range<u64>) -> Self {
        let offset_ms = positions.start * self.period_ms();
        Self {
            first: Due {
                at_ms: self.first.at_ms + offset_ms,
                previous_ms: self.first.previous_ms + offset_ms,
            },
            last_ms: self.first.at_ms + (positions.end - 1) * self.period_ms(),
            ..*self
        }
    }

    /// Returns its times before and after another range. Joined times stay together.
    pub(super) fn without(&self, other: &Self) -> Vec<Self> {
        let start = self.count_before(other.first.at_ms);
        let end = self.count_before(other.last_ms.saturating_add(1));
        if start == end || self.joined.is_some() {
            return vec![*self];
        }
        [0..start, end..self.count()]
            .iter()
            .filter(|positions| !positions.is_empty())
            .map(|positions| self.slice(positions))
            .collect()
    }

    /// Returns the windows of its times just before and after a time, as far as it has such.
    pub(super) fn around(&self, at_ms: u64) -> impl Iterator<Item = Due> {
        let before = self.count_before(at_ms);
        let known = if self.joined.is_some() {
            0
        } else {
            self.count()
        };
        (before.saturating_sub(1)..known.min(before + 1))
            .map(|position| self.slice(&(position..position + 1)).first)
    }
}
