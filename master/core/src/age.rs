//! The cluster's age: a clock that never goes back and never runs faster than real time.
//!
//! Wall clocks jump, so timeouts and waits are measured by the age. Each leader advances the age
//! with its monotonic clock, starting from the state's age at the beginning of its term. Between
//! two entries the age grows by at most the real time between them. It may stand still while there
//! is no leader, so a deadline is late at worst. A deposed leader may have counted time after its
//! last entry. That time is ignored: otherwise jobs that a later leader accepted would see the age
//! jump. So leaders write an entry periodically while anything depends on the age. The caller
//! passes the monotonic time, so this module needs no clock.

/// Counts the age on one master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AgeClock {
    term: u64,
    age_ms: u64,
    since_ms: u64,
}

impl AgeClock {
    /// Returns the current age for the leader of a term. Starts again from the state's age if the
    /// term is new, or if the state is ahead of the count.
    pub fn read(&mut self, term: u64, state_age_ms: u64, monotonic_ms: u64) -> u64 {
        let counted_ms = monotonic_ms.saturating_sub(self.since_ms);
        let age_ms = self.age_ms.saturating_add(counted_ms);
        if term == self.term && age_ms >= state_age_ms {
            return age_ms;
        }
        *self = Self {
            term,
            age_ms: state_age_ms,
            since_ms: monotonic_ms,
        };
        state_age_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_grows_with_the_monotonic_clock_within_a_term() {
        let mut clock = AgeClock::default();
        assert_eq!(clock.read(3, 5_000, 100), 5_000);
        assert_eq!(clock.read(3, 5_000, 350), 5_250);
        assert_eq!(clock.read(3, 5_200, 400), 5_300);
    }

    #[test]
    fn time_before_a_term_is_not_counted_in_it() {
        let mut clock = AgeClock::default();
        clock.read(3, 5_000, 100);
        assert_eq!(clock.read(5, 5_100, 90_000), 5_100);
        assert_eq!(clock.read(5, 5_100, 90_010), 5_110);
    }

    #[test]
    fn entries_of_an_older_leader_that_come_late_lift_the_age() {
        let mut clock = AgeClock::default();
        clock.read(3, 5_000, 100);
        assert_eq!(clock.read(3, 7_000, 110), 7_000);
        assert_eq!(clock.read(3, 7_000, 111), 7_001);
    }
}
