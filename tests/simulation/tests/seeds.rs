//! Runs the seeds of a CI run in one test, in parallel on all cores. The test also
//! checks which faults occurred.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Mutex;

use serde::Deserialize;
use serde::de::value::{self, StrDeserializer};
use vivat_core::command::Command;
use vivat_simulation::{Evidence, Fact, Pairs, Run, describe, run, run_only, shrink};
use vivat_testkit::seeds::{of_simulation, side_by_side};

/// Number of seeds in a run. `VIVAT_SEEDS` sets another number, and `VIVAT_FIRST_SEED`
/// sets the first seed.
const SEEDS: u64 = 200;
/// This many seeds must cover every fact, and every pair of faults, at least once.
const WHOLE_SEEDS: u64 = 5_000;
/// One of this many seeds is run twice, up to a maximum.
const REPEATED_SHARE: usize = 10;
const REPEATED_MAX: usize = 100;
/// Stops the run after this many failures.
const FAILURES_MAX: usize = 5;

/// The commands that no seed generates, and why.
const NEVER_GENERATED: [(&str, &str); 1] = [(
    "Admission",
    "the simulated cluster has no identities; master/core/tests/model generates these",
)];

/// What many runs have found together.
#[derive(Default)]
struct Findings {
    evidence: Evidence,
    pairs: Pairs,
    commands: BTreeSet<String>,
    failures: Vec<String>,
}

/// Runs seeds in parallel.
fn run_all(seeds: Range<u64>) -> Findings {
    let findings = Mutex::new(Findings::default());
    side_by_side(seeds, |seed| {
        let run = run(seed, false);
        let mut findings = findings.lock().unwrap();
        findings.evidence.add(&run.evidence);
        findings.pairs.add(&run.strikes);
        findings.commands.extend(run.commands);
        let failure = run.violation.map(|violation| describe(seed, &violation));
        findings.failures.extend(failure);
        findings.failures.len() < FAILURES_MAX
    });
    findings.into_inner().unwrap()
}

/// Returns the names of all variants of [`Command`]. serde lists them when it refuses another.
fn all_commands() -> BTreeSet<String> {
    let refusal = Command::deserialize(StrDeserializer::<value::Error>::new("?")).unwrap_err();
    let refusal = refusal.to_string();
    let quoted = refusal.split('`').skip(1).step_by(2);
    quoted.skip(1).map(str::to_owned).collect()
}

#[test]
fn no_seed_breaks_an_invariant_or_leaves_a_job_without_an_end() {
    let seeds = of_simulation(SEEDS);
    let count = seeds.end - seeds.start;
    let Findings {
        evidence,
        pairs,
        commands,
        failures,
    } = run_all(seeds);
    println!("{evidence}\n{pairs}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    if count >= SEEDS {
        assert!(evidence.count(Fact::JobWaitedForOwnerLimit) > 0);
        let missing = &all_commands() - &commands;
        let excepted = NEVER_GENERATED.map(|(name, _reason)| name.to_owned());
        assert_eq!(
            missing,
            excepted.into(),
            "commands that no seed has generated"
        );
    }
    // A few seeds may miss a rare fault, many may not.
    if count >= WHOLE_SEEDS {
        let missing = evidence.missing();
        assert!(missing.is_empty(), "never happened: {missing:?}");
        let missing = pairs.missing();
        assert!(missing.is_empty(), "never met: {missing:?}");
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
fn run_shrinks_to_the_faults_that_matter_and_can_be_repeated() {
    let has_both = |run: &Run| {
        let facts = [Fact::DiskHung, Fact::MountLost];
        facts.iter().all(|fact| run.evidence.count(*fact) > 0)
    };
    let seed = (0..SEEDS).find(|seed| has_both(&run(*seed, false)));
    let seed = seed.unwrap();
    assert!(run(seed, false).strikes.numbers().len() > 2);

    let shrunk = shrink(seed, has_both);

    let numbers = shrunk.strikes.numbers();
    assert_eq!(numbers.len(), 2, "{}", shrunk.strikes);
    assert_eq!(run_only(seed, &numbers, false).evidence, shrunk.evidence);
    let mut pairs = Pairs::default();
    let all = pairs.missing().len();
    pairs.add(&shrunk.strikes);
    assert_eq!(pairs.missing().len(), all - 1);
}

#[test]
fn different_seeds_give_different_runs() {
    assert!(run(1, true).trace != run(2, true).trace);
}
