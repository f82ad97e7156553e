//! The seeds of a test, and how to run many in parallel, one on each core.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

/// Returns the number in an environment variable, or `None` if it is not set.
///
/// # Panics
///
/// Panics if the variable holds anything but a number.
#[must_use]
pub fn number_from_environment(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Returns the seeds of a simulation: from `VIVAT_FIRST_SEED` on, as many as `VIVAT_SEEDS` says, or
/// else this many.
#[must_use]
pub fn of_simulation(count: u64) -> Range<u64> {
    let first = number_from_environment("VIVAT_FIRST_SEED").unwrap_or(0);
    first..first + number_from_environment("VIVAT_SEEDS").unwrap_or(count)
}

/// Returns the seeds of a test that cuts the power: the one in `POWER_CUT_SEED`, or as many
/// as `POWER_CUT_LIVES` says, or else this many.
#[must_use]
pub fn of_power_cuts(lives: u64) -> Range<u64> {
    match number_from_environment("POWER_CUT_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number_from_environment("POWER_CUT_LIVES").unwrap_or(lives),
    }
}

/// Calls `run` once for each seed, in order, until a call returns false. Calls that are
/// already running then still finish.
pub fn side_by_side(seeds: Range<u64>, run: impl Fn(u64) -> bool + Sync) {
    let next = AtomicU64::new(seeds.start);
    let goes_on = AtomicBool::new(true);
    let cores = thread::available_parallelism().map_or(2, usize::from);
    thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                while goes_on.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    if !run(seed) {
                        goes_on.store(false, Ordering::Relaxed);
                    }
                }
            });
        }
    });
}

/// Returns true if `VIVAT_ALL_CASES` is set, as it is for the slow tests.
#[must_use]
pub fn runs_all_cases() -> bool {
    std::env::var_os("VIVAT_ALL_CASES").is_some()
}

/// Returns every third case, from the one that `turn` chooses, or [all](runs_all_cases).
pub fn sample<T>(cases: impl IntoIterator<Item = T>, turn: usize) -> impl Iterator<Item = T> {
    let step = if runs_all_cases() { 1 } else { 3 };
    cases.into_iter().skip(turn % step).step_by(step)
}

/// Returns the one case that `turn` chooses, or [all](runs_all_cases).
pub fn one_in_turn<T, const N: usize>(cases: [T; N], turn: usize) -> impl Iterator<Item = T> {
    let (first, count) = if runs_all_cases() {
        (0, N)
    } else {
        (turn % N, 1)
    };
    cases.into_iter().skip(first).take(count)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn every_seed_has_one_run() {
        let runs = Mutex::new(Vec::new());
        side_by_side(3..40, |seed| {
            runs.lock().expect("nobody panics").push(seed);
            true
        });
        let mut runs = runs.into_inner().expect("nobody panics");
        runs.sort_unstable();
        assert_eq!(runs, (3..40).collect::<Vec<_>>());
    }

    #[test]
    fn none_begins_after_enough() {
        let runs = AtomicU64::new(0);
        side_by_side(0..1_000_000, |_| {
            runs.fetch_add(1, Ordering::Relaxed);
            false
        });
        let cores = thread::available_parallelism().map_or(2, usize::from);
        assert!(runs.into_inner() <= cores as u64);
    }
}
