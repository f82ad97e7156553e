//! A rate limiter: each caller may make a burst of calls, and then calls at an even rate.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// Once more callers than this are remembered, idle ones are forgotten.
const CALLERS_MAX: usize = 1_024;

/// For each caller, the time at which its past calls are paid off, at one call per interval.
#[derive(Debug)]
pub(super) struct RateLimiter<K> {
    interval: Duration,
    at_once_max: u32,
    done: BTreeMap<K, Instant>,
}

impl<K: Ord + Clone> RateLimiter<K> {
    pub(super) fn new(interval: Duration, at_once_max: u32) -> Self {
        Self {
            interval,
            at_once_max,
            done: BTreeMap::new(),
        }
    }

    /// Counts a call. Returns false, without counting it, if the caller is over its limit.
    pub(super) fn allows(&mut self, who: &K, now: Instant) -> bool {
        let done = self.done.get(who).copied().unwrap_or(now).max(now);
        if done.duration_since(now) >= self.interval * self.at_once_max {
            return false;
        }
        if self.done.len() >= CALLERS_MAX {
            self.done.retain(|_, done| *done > now);
        }
        self.done.insert(who.clone(), done + self.interval);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(2);

    #[test]
    fn whoever_comes_too_often_waits_and_others_do_not() {
        let (mut rate_limiter, now) = (RateLimiter::new(INTERVAL, 100), Instant::now());
        let allowed = (0..300).filter(|_| rate_limiter.allows(&"alice", now));
        assert_eq!(allowed.count(), 100);
        assert!(rate_limiter.allows(&"bob", now));
        let later = now + INTERVAL * 10;
        let allowed = (0..100).filter(|_| rate_limiter.allows(&"alice", later));
        assert_eq!(allowed.count(), 10);
    }

    #[test]
    fn whoever_was_quiet_is_forgotten() {
        let (mut rate_limiter, now) = (RateLimiter::new(INTERVAL, 1), Instant::now());
        for number in 0..10 * u32::try_from(CALLERS_MAX).unwrap() {
            assert!(rate_limiter.allows(&number, now + INTERVAL * number));
        }
        assert!(rate_limiter.done.len() <= CALLERS_MAX);
    }
}
