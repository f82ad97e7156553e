//! Measures how long an attempt took, and how much CPU time it used.

use std::time::{Duration, Instant};

use vivat_engine::cpu;
use vivat_ground::Threads;
use vivat_shared::attempt::Counters;

/// Started with an attempt, on its thread.
#[derive(Debug)]
pub(crate) struct Times {
    started: Instant,
    /// `None` if attempts have no threads of their own. Then there is nothing to measure.
    cpu_before: Option<Duration>,
}

impl Times {
    pub(crate) fn start(threads: Threads) -> Self {
        Self {
            started: Instant::now(),
            cpu_before: match threads {
                Threads::Own => Some(cpu::used()),
                Threads::Callers(_) => None,
            },
        }
    }

    /// Adds both times in microseconds.
    pub(crate) fn count(self, sums: &mut Counters, elapsed_name: &str, cpu_name: &str) {
        if self.cpu_before.is_some() {
            sums.insert(elapsed_name.to_owned(), micros(self.started.elapsed()));
        }
        self.count_cpu(sums, cpu_name);
    }

    /// Adds the CPU time in microseconds.
    pub(crate) fn count_cpu(self, sums: &mut Counters, name: &str) {
        if let Some(before) = self.cpu_before {
            sums.insert(name.to_owned(), micros(cpu::used().saturating_sub(before)));
        }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thread_that_works_has_run_for_a_while_and_one_that_waits_has_not() {
        let before = cpu::used();
        let mut sum = 0_u64;
        while cpu::used() < before + Duration::from_millis(2) {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        let times = Times::start(Threads::Own);
        std::thread::sleep(Duration::from_millis(50));
        let mut sums = Counters::new();
        times.count(&mut sums, "elapsed", "cpu");
        assert!(sums["elapsed"] >= 50_000, "{sums:?}");
        assert!(sums["cpu"] < sums["elapsed"], "{sums:?}");
    }
}
