//! Notices a free slot whose thread does not come for the next attempt.
//!
//! Between two attempts a thread closes and deletes files, and may hang there. The attempts that
//! wait for it are not running, so nothing else would show that they stand still.

use std::time::{Duration, Instant};

use vivat_shared::ids::AttemptId;

/// A thread that does not take a ready attempt within this time gets another one beside it.
const UNSERVED_TIME_MAX: Duration = Duration::from_secs(5);

/// Watches the slots of one kind.
#[derive(Debug)]
pub(super) struct Unserved {
    /// The attempt that could start, and since when.
    waiting: Option<(AttemptId, Instant)>,
    /// How many more threads may be added. They stay until the worker ends.
    threads_left: u32,
}

impl Unserved {
    pub(super) fn new(threads_max: u32) -> Self {
        Self {
            waiting: None,
            threads_left: threads_max,
        }
    }

    /// Returns true if another thread must start. A free slot would now take `next`.
    pub(super) fn needs_thread(&mut self, next: Option<AttemptId>, now: Instant) -> bool {
        let Some((_, since)) = self.waiting.filter(|(attempt, _)| Some(*attempt) == next) else {
            self.waiting = next.map(|attempt| (attempt, now));
            return false;
        };
        if now.saturating_duration_since(since) < UNSERVED_TIME_MAX || self.threads_left == 0 {
            return false;
        }
        self.waiting = None;
        self.threads_left -= 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_is_added_only_if_the_same_attempt_waits_and_only_up_to_a_limit() {
        let (mut unserved, mut now) = (Unserved::new(1), Instant::now());
        let needed = [0, 1, 1, 1, 1].map(|index| {
            now += UNSERVED_TIME_MAX;
            let attempt = format!("job-1.0.0.map-{index}.1").parse().unwrap();
            unserved.needs_thread(Some(attempt), now)
        });
        assert_eq!(needed, [false, false, true, false, false]);
    }
}
