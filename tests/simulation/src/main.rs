//! Runs seeds by hand.
//!
//! ```text
//! target/debug/vivat-simulation replay SEED [--only N,N,...]
//! target/debug/vivat-simulation shrink SEED
//! target/debug/vivat-simulation run --seeds A..B [--first]
//! ```
//!
//! `replay` prints everything that happened in one run. `shrink` prints the faults that a failure
//! needs, and the command that replays it with only these. `run` prints the seeds that failed, and
//! how often each event happened in all runs. With `--first`, it stops at the first failure. All
//! exit with 1 if a seed failed.

use std::io::{self, Write};
use std::ops::Range;
use std::process::ExitCode;

use vivat_simulation::{Evidence, Pairs, Run, describe, run, run_only, shrink};

const USAGE: &str = "usage: vivat-simulation replay SEED [--only N,N,...]\n       \
                     vivat-simulation shrink SEED\n       \
                     vivat-simulation run --seeds A..B [--first]";

fn main() -> io::Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["replay", seed] => match seed.parse() {
            Ok(seed) => print_trace(seed, &run(seed, true)),
            Err(_) => usage(),
        },
        ["replay", seed, "--only", numbers] => match (seed.parse(), parse_numbers(numbers)) {
            (Ok(seed), Some(numbers)) => print_trace(seed, &run_only(seed, &numbers, true)),
            (_, _) => usage(),
        },
        ["shrink", seed] => match seed.parse() {
            Ok(seed) => print_shrunk(seed),
            Err(_) => usage(),
        },
        ["run", "--seeds", range] => match parse_range(range) {
            Some(seeds) => run_all(seeds, usize::MAX),
            None => usage(),
        },
        ["run", "--seeds", range, "--first"] => match parse_range(range) {
            Some(seeds) => run_all(seeds, 1),
            None => usage(),
        },
        _ => usage(),
    }
}

fn usage() -> io::Result<ExitCode> {
    writeln!(io::stderr(), "{USAGE}")?;
    Ok(ExitCode::from(2))
}

fn parse_range(text: &str) -> Option<Range<u64>> {
    let (first, end) = text.split_once("..")?;
    Some(first.parse().ok()?..end.parse().ok()?)
}

fn parse_numbers(text: &str) -> Option<Vec<usize>> {
    let numbers = text.split_terminator(',');
    numbers.map(|number| number.parse().ok()).collect()
}

fn print_shrunk(seed: u64) -> io::Result<ExitCode> {
    let mut out = io::stdout().lock();
    let Some(first) = run(seed, false).violation else {
        writeln!(out, "seed {seed} passes")?;
        return Ok(ExitCode::SUCCESS);
    };
    let fails_alike = |run: &Run| {
        run.violation
            .as_ref()
            .is_some_and(|found| found.id == first.id)
    };
    let shrunk = shrink(seed, fails_alike);
    let violation = shrunk.violation.unwrap_or(first);
    let numbers = shrunk.strikes.numbers();
    let numbers: Vec<String> = numbers.iter().map(usize::to_string).collect();
    let (strikes, numbers) = (shrunk.strikes, numbers.join(","));
    writeln!(out, "{strikes}{}: {}", violation.id, violation.detail)?;
    writeln!(
        out,
        "  target/debug/vivat-simulation replay {seed} --only '{numbers}'"
    )?;
    Ok(ExitCode::FAILURE)
}

fn print_trace(seed: u64, run: &Run) -> io::Result<ExitCode> {
    let mut out = io::stdout().lock();
    out.write_all(run.trace.as_bytes())?;
    writeln!(out, "{} entries, {} ms", run.entries, run.took_ms)?;
    let Some(violation) = &run.violation else {
        return Ok(ExitCode::SUCCESS);
    };
    writeln!(out, "{}", describe(seed, violation))?;
    Ok(ExitCode::FAILURE)
}

fn run_all(seeds: Range<u64>, failures_max: usize) -> io::Result<ExitCode> {
    let mut out = io::stdout().lock();
    let (mut evidence, mut pairs) = (Evidence::default(), Pairs::default());
    let (mut failed, mut count, mut entries, mut took_ms) = (0, 0_u64, 0_u64, 0_u64);
    for seed in seeds {
        let run = run(seed, false);
        count += 1;
        entries += run.entries;
        took_ms += run.took_ms;
        evidence.add(&run.evidence);
        pairs.add(&run.strikes);
        if let Some(violation) = &run.violation {
            failed += 1;
            writeln!(out, "{}", describe(seed, violation))?;
            if failed == failures_max {
                break;
            }
        }
    }
    writeln!(
        out,
        "{count} seeds, {failed} failed; {entries} entries, {} virtual minutes",
        took_ms / 60_000
    )?;
    writeln!(out, "{evidence}\n{pairs}")?;
    Ok(if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
