//! Tells the clock time of an age of the cluster. The age may stand still while there is no leader,
//! so the difference between the two is kept whenever it changes. No decision depends on it.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::limits::LEADER_CHANGES_MAX;

/// A smaller change of the difference is not kept.
const DRIFT_MS_MAX: u64 = 1_000;

/// Ages with their milliseconds since 1970, the oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ClockMarks(VecDeque<(u64, u64)>);

impl ClockMarks {
    pub(crate) fn note(&mut self, age_ms: u64, now_ms: u64) {
        if self
            .latest_ms(age_ms)
            .is_none_or(|expected| expected.abs_diff(now_ms) > DRIFT_MS_MAX)
        {
            self.0.push_back((age_ms, now_ms));
            if self.0.len() > LEADER_CHANGES_MAX {
                self.0.pop_front();
            }
        }
    }

    /// Returns the last time at which the cluster had this age. A new term begins then.
    pub(crate) fn latest_ms(&self, age_ms: u64) -> Option<u64> {
        let mark = self
            .0
            .iter()
            .rfind(|mark| mark.0 <= age_ms)
            .or(self.0.front())?;
        mark.1.saturating_add(age_ms).checked_sub(mark.0)
    }

    /// Returns when the cluster reached this age.
    pub(crate) fn earliest_ms(&self, age_ms: u64) -> Option<u64> {
        self.latest_ms(age_ms.saturating_sub(1))?.checked_add(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_moves_nothing_that_happened_before_it() {
        let mut clock = ClockMarks::default();
        for (age_ms, now_ms) in [(100, 5_100), (900, 5_903), (900, 125_900)] {
            clock.note(age_ms, now_ms);
        }
        assert_eq!(
            [50, 900, 1_000].map(|age| clock.earliest_ms(age)),
            [5_050, 5_900, 126_000].map(Some)
        );
        assert_eq!(clock.latest_ms(900), Some(125_900));
    }
}
