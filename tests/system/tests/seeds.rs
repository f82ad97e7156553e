//! Runs the seeds of a test run in parallel on all cores, each in its own process. The
//! test also checks which faults occurred.

use std::io::Read;
use std::ops::Range;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use vivat_system_simulation::{Evidence, Fact, Report, Violation, describe, parse};
use vivat_testkit::seeds::{of_simulation, side_by_side};

/// Number of seeds in a run. `VIVAT_SEEDS` sets another number, and `VIVAT_FIRST_SEED`
/// sets the first seed.
const SEEDS: u64 = 2;
/// This many seeds must cover every fault at least once.
const WHOLE_SEEDS: u64 = 300;
/// One of this many seeds is run twice, up to a maximum.
const REPEATED_SHARE: usize = 6;
const REPEATED_MAX: usize = 4;
/// Within this many seeds, the simulation must notice that disks lie.
const LYING_SEEDS_MAX: u64 = 20;
/// Stops the run after this many failures.
const FAILURES_MAX: usize = 5;
/// Real time limit for one seed. A run that takes longer is stuck.
const TIMEOUT: Duration = Duration::from_secs(300);
const LOOK: Duration = Duration::from_millis(20);

/// Seeds that once found a bug, and what they found.
const REGRESSIONS: [(u64, &str); 1] = [(
    80,
    "a follower was sent entries that had been purged meanwhile",
)];

/// Runs a seed in another process.
fn run(seed: u64) -> Report {
    run_with(&["one", &seed.to_string()])
}

fn run_with(arguments: &[&str]) -> Report {
    let mut child = Command::new(env!("CARGO_BIN_EXE_simulate"))
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut out, mut errors) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
    let reading = thread::spawn(move || {
        let mut text = String::new();
        errors.read_to_string(&mut text).unwrap();
        text
    });
    let watching = thread::spawn(move || end_in_time(&mut child));
    let mut text = String::new();
    out.read_to_string(&mut text).unwrap();
    let in_time = watching.join().unwrap();
    let mut report = parse(&text, &reading.join().unwrap());
    if !in_time {
        report.violation = Some(Violation {
            id: "stuck".to_owned(),
            detail: format!("not done within {TIMEOUT:?}"),
        });
    }
    report
}

/// Waits for a process. Returns false if it had to be killed.
fn end_in_time(child: &mut Child) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if child.try_wait().unwrap().is_some() {
            return true;
        }
        if Instant::now() > deadline {
            child.kill().unwrap();
            child.wait().unwrap();
            return false;
        }
        thread::sleep(LOOK);
    }
}

/// Runs seeds in parallel. Returns counts of what happened, and the failures.
fn run_all(seeds: Range<u64>) -> (Evidence, Vec<String>) {
    let results = Mutex::new((Evidence::default(), Vec::new()));
    side_by_side(seeds, |seed| {
        let report = run(seed);
        let mut results = results.lock().unwrap();
        results.0.add(&report.evidence);
        let failure = report.violation.map(|violation| describe(seed, &violation));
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
    println!("{evidence}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    // A few seeds may miss a rare fault, many may not.
    if count >= WHOLE_SEEDS {
        let missing = evidence.missing();
        assert!(missing.is_empty(), "never happened: {missing:?}");
    }
}

#[test]
fn same_seed_gives_the_same_run() {
    for seed in of_simulation(SEEDS)
        .step_by(REPEATED_SHARE)
        .take(REPEATED_MAX)
    {
        let (once, again) = (run(seed), run(seed));
        assert!(!once.trace.is_empty(), "seed={seed}");
        assert_eq!(once.trace, again.trace, "seed={seed} differs from itself");
        assert_eq!(once.evidence, again.evidence, "seed={seed}");
    }
}

#[test]
fn jobs_end_beside_a_worker_whose_disk_hangs_for_good() {
    let (evidence, failures) = run_all(5..6);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(evidence.count(Fact::WorkerDiskHungForGood), 1);
    assert_eq!(evidence.count(Fact::WorkerLeftOut), 1);
}

/// The simulation must find disks that acknowledge a write before it is durable.
#[test]
fn disks_that_report_a_sync_too_early_are_found() {
    let lying = |seed: u64| run_with(&["one", &seed.to_string(), "lying-disks"]);
    let found = (0..LYING_SEEDS_MAX).any(|seed| lying(seed).violation.is_some());
    assert!(found, "not within {LYING_SEEDS_MAX} seeds");
}

#[test]
fn seeds_that_found_something_once_find_it_no_more() {
    for (seed, what) in REGRESSIONS {
        if let Some(violation) = run(seed).violation {
            panic!("{what}\n{}", describe(seed, &violation));
        }
    }
}
