//! The benchmarks of real processes; BENCHMARKS.md has method and figures.
//!
//! `cargo bench --bench measure -- leader-kill [KILLS [full|fast|idle ...]]`
//! `cargo bench --bench measure -- hand-over [TIMES [full|idle ...]]`
//! `cargo bench --bench measure -- long-job [SECONDS]`
//! `cargo bench --bench measure -- put [MEBIBYTES]`
//! `cargo bench --bench measure -- workloads [NAME ...] [--size 256MiB] [--runs 3] [--python P]`
//! `cargo bench --bench measure -- growth [NAME ...] [--size 25GiB] [--runs 3]`
//! `cargo bench --bench measure -- large-sort [--size 8GiB] [--python P]`
//! `cargo bench --bench measure -- skew [key|split|worker ...] [--runs 3]`
//! `cargo bench --bench measure -- security [KILLS] [--size 256MiB] [--runs 3]`
//! `cargo bench --bench measure -- control [ROW ...] [--runs 3]`
//! `cargo bench --bench measure -- control workers [--workers 10000]`
//! `cargo bench --bench measure -- control shuffle [--workers 1000]`
//! `cargo bench --bench measure -- sql [ROW ...] --tables DIR --queries DIR [--official]`
//! `cargo bench --bench measure -- sql wide [pyspark] --tables DIR --queries DIR`
//! `cargo bench --bench measure -- wide-jobs [JOB ...] [--size 256MiB] [--python P]`
//! `cargo bench --bench measure -- programs [QUESTION ...] --tables DIR [--size 256MiB]`
//! `cargo bench --bench measure -- compare [ROW ...] --old BINARY [--runs 9]`
//!
//! With `--new BINARY`, each measures that binary instead of the one of this build.
//!
//! They are run by hand, on a machine with nothing else to do. No test measures times. A benchmark
//! fails if something happens that must not happen, but a missed goal is only printed. Without a
//! name, everything but `sql`, `programs` and `compare` runs.
//!
//! `list` prints the benchmarks and their rows. `benches/check` runs each of these with `--tiny`,
//! which shrinks all sizes and waits.

#![expect(clippy::print_stdout, reason = "its output is what it is for")]

mod attempts;
mod client;
mod compare;
mod control;
mod figures;
mod hand_over;
#[path = "../../tests/cluster/harness/mod.rs"]
#[expect(
    dead_code,
    unused_imports,
    reason = "shared with the tests, which use the rest of it"
)]
mod harness;
mod leader_kill;
#[path = "../limit/mod.rs"]
mod limit;
mod load;
mod long_job;
mod memory;
mod options;
mod pair;
mod plot;
mod programs;
mod put;
mod scale;
mod security;
mod skew;
mod sql;
mod wide_jobs;
mod width;
mod workloads;
mod writer;

use options::Options;
use scale::Scaled;

/// The hand-written programs have the same allocator as the product.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KILLS_DEFAULT: Scaled<usize> = Scaled::new(60, 1);
const HAND_OVERS_DEFAULT: Scaled<usize> = Scaled::new(20, 1);
const SECONDS_DEFAULT: Scaled<usize> = Scaled::new(60, 1);
const PUT_MEBIBYTES_DEFAULT: Scaled<usize> = Scaled::new(1024, 1);

/// A benchmark's name, and what runs it.
type Benchmark = (&'static str, fn(&Options));

const BENCHMARKS: [Benchmark; 14] = [
    ("leader-kill", |options| {
        let kills = options.number().unwrap_or(KILLS_DEFAULT.get());
        leader_kill::run(kills, &options.words_from(2));
    }),
    ("hand-over", |options| {
        let times = options.number().unwrap_or(HAND_OVERS_DEFAULT.get());
        hand_over::run(times, &options.words_from(2));
    }),
    ("long-job", |options| {
        long_job::run(options.number().unwrap_or(SECONDS_DEFAULT.get()));
    }),
    ("put", |options| {
        put::run(options.number().unwrap_or(PUT_MEBIBYTES_DEFAULT.get()));
    }),
    ("security", security::run),
    ("workloads", workloads::run),
    ("growth", workloads::growth::run),
    ("large-sort", workloads::large_sort::run),
    ("skew", skew::run),
    ("control", control::run),
    ("sql", sql::run),
    ("wide-jobs", wide_jobs::run),
    ("programs", programs::run),
    ("compare", compare::run),
];
/// These need options, so they run only if they are named.
const ONLY_BY_NAME: [&str; 3] = ["sql", "programs", "compare"];

fn main() {
    let options = Options::read(std::env::args().skip(1));
    if let Some(new) = options.new.clone() {
        harness::commands::BINARY.set(new).expect("nothing has run");
    }
    match options.words.first().map(String::as_str) {
        Some("list") => list(),
        // A side of a workload, in a process of its own.
        Some("limit") => workloads::run_limit(&options.words_from(1)),
        Some(asked) => {
            let Some((_, run)) = BENCHMARKS.into_iter().find(|(name, _)| *name == asked) else {
                let names = BENCHMARKS.map(|(name, _)| name).join(", ");
                panic!("no benchmark `{asked}`: {names}");
            };
            run(&options);
        }
        None => {
            for (name, run) in BENCHMARKS {
                if !ONLY_BY_NAME.contains(&name) {
                    run(&options);
                }
            }
        }
    }
}

/// Prints the arguments that run each benchmark. Rows that have little in common get a line each.
fn list() {
    for (name, _) in BENCHMARKS {
        let rows = match name {
            "workloads" => workloads::row_names(),
            "skew" => skew::ROWS.map(|(row, _)| row).into(),
            "control" => control::ROWS.map(|(row, _)| row).into(),
            "sql" => [
                &sql::ROWS[..],
                &sql::STRESS_ROWS,
                &sql::OLD_ROWS,
                &sql::DISTANCE_ROWS,
                &[sql::WIDE_ROW],
                &sql::OTHER_PEERS,
            ]
            .concat(),
            _ => {
                println!("{name}");
                continue;
            }
        };
        for row in rows {
            println!("{name} {row}");
        }
    }
}
