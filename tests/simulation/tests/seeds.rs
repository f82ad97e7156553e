//! Runs the seeds of a CI run in one test, in parallel on all cores. The test also
//! checks which faults occurred.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::ops::Range;
use std::sync::Mutex;

use vivat_simulation::{Evidence, Fact, describe, run};
use vivat_testkit::seeds::{of_simulation, side_by_side};

/// Number of seeds in a run. `VIVAT_SEEDS` sets another number, and `VIVAT_FIRST_SEED`
/// sets the first seed.
const SEEDS: u64 = 60;
/// This many seeds must cover every fault at least once.
const WHOLE_SEEDS: u64 = 5_000;
/// One of this many seeds is run twice, up to a maximum.
const REPEATED_SHARE: usize = 10;
const REPEATED_MAX: usize = 100;
/// Stops the run after this many failures.
const FAILURES_MAX: usize = 5;

/// Seeds that once found a bug, and what they found.
const REGRESSIONS: [(u64, &str); 0] = [];

/// Runs seeds in parallel. Returns counts of what happened, and the failures.
fn run_all(seeds: Range<u64>) -> (Evidence, Vec<String>) {
    let results = Mutex::new((Evidence::default(), Vec::new()));
    side_by_side(seeds, |seed| {
        let run = run(seed, false);
        let mut results = results.lock().unwrap();
        results.0.add(&run.evidence);
        let failure = run.violation.map(|violation| describe(seed, &violation));
        results.1.extend(failure);
        results.1.len() < FAILURES_MAX
    });
    results.into_inner().unwrap()
}

#[test]
fn no_seed_breaks_an_invariant_or_leaves_a_job_without_an_end() {
    let seeds = of_simulation(SEEDS);
    let count = seeds.end - seeds.start;
    let (evidence, failures) = run_all(seeds);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(count < SEEDS || evidence.count(Fact::JobWaitedForOwnerLimit) > 0);
    // A few seeds may miss a rare fault, many may not.
    if count >= WHOLE_SEEDS {
        let missing = evidence.missing();
        assert!(missing.is_empty(), "never happened: {missing:?}");
    }
}

#[test]
fn same_seed_gives_the_same_run_to_the_byte() {
    for seed in of_simulation(SEEDS)
        .step_by(REPEATED_SHARE)
        .take(REPEATED_MAX)
    {
        let (once, again) = (run(seed, true), run(seed, true));
        assert!(!once.trace.is_empty());
        assert!(once.trace == again.trace, "seed={seed} differs from itself");
        assert_eq!(once.evidence, again.evidence, "seed={seed}");
    }
}

#[test]
fn different_seeds_give_different_runs() {
    assert!(run(1, true).trace != run(2, true).trace);
}

#[test]
fn seeds_that_found_something_once_find_it_no_more() {
    for (seed, what) in REGRESSIONS {
        let run = run(seed, false);
        if let Some(violation) = &run.violation {
            panic!("{what}\n{}", describe(seed, violation));
        }
    }
}
