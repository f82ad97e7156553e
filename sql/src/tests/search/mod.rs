//! Searches for queries whose answer depends on their plan. docs/development/query-search.md has
//! the method.
//!
//! A seed makes one [`Case`]. `grammar` and `draw` make its query, `runs` answers it in several
//! ways, and `judge` compares them. A fault is shrunk, and printed with the line that repeats it.

mod case;
mod counts;
mod draw;
mod grammar;
mod judge;
pub(crate) mod probe;
mod runs;
mod shrink;
mod tables;
mod tree;

use std::collections::BTreeMap;

use vivat_testkit::seeds::of_simulation;

use self::case::Case;
use self::counts::Counts;
use self::judge::{FaultKind, Judges};
use self::shrink::Shrinker;
use super::witness::DuckDb;
use crate::choices::Rule;

/// `VIVAT_SEEDS` sets another number, and `VIVAT_FIRST_SEED` the first.
const SEEDS: u64 = 30;
/// The gate adds these, in which the rarer rules apply. After a change of the grammar, a run of 300
/// seeds prints others.
const SEEDS_OF_RULES: [u64; 5] = [900_511, 900_554, 900_574, 900_594, 900_715];
/// From so many seeds on, every rule must apply.
const COUNTED_SEEDS_MIN: u64 = 80;
/// From so many seeds on, every form of the grammar must occur in a confirmed query.
const LONG_RUN_SEEDS: u64 = 20_000;
/// So many failures with the same first words are shrunk.
const SHRUNK_FAILURES_MAX: usize = 1;
const SHRUNK_OTHERS_MAX: usize = 20;

#[test]
fn no_plan_changes_the_answer_of_a_random_query() {
    let released = std::env::var_os("VIVAT_RELEASED");
    let seeds = of_simulation(SEEDS);
    let all = seeds.end - seeds.start;
    let is_gate = seeds == (0..SEEDS);
    let mut judges = Judges {
        always_stores: all <= SEEDS || released.is_some(),
        duckdb: DuckDb::start(&std::env::temp_dir()).map(DuckDb::with_bounded_memory),
        released: released.map(|path| std::path::absolute(path).unwrap()),
    };
    let mut counts = Counts::default();
    let mut faults = BTreeMap::<FaultKind, Vec<u64>>::new();
    let added_seeds: &[u64] = if is_gate { &SEEDS_OF_RULES } else { &[] };
    for seed in seeds.chain(added_seeds.iter().copied()) {
        let case = Case::draw(seed);
        let fault = match judges.judge(&case) {
            Ok(verdict) => {
                if verdict.confirmed.is_some()
                    && let Some(fault) = &verdict.release_fault
                {
                    let query = case.statement.script().text();
                    println!(
                        "seed={seed}: mended since the release: {}\n  {query}",
                        fault.trim()
                    );
                }
                counts.add(seed, &case, verdict);
                continue;
            }
            Err(fault) => fault,
        };
        let shrunk_max = match fault.kind {
            FaultKind::Failure(_) => SHRUNK_FAILURES_MAX,
            FaultKind::WrongRows | FaultKind::NeedlessError | FaultKind::TooMuchWork => {
                SHRUNK_OTHERS_MAX
            }
        };
        let same_kind = faults.entry(fault.kind.clone()).or_default();
        same_kind.push(seed);
        if same_kind.len() <= shrunk_max {
            let (case, fault) = Shrinker::shrink(&mut judges, case, fault);
            println!(
                "seed={seed}: {:?} run, {:?}: {}\n{case}\n  again: VIVAT_FIRST_SEED={seed} \
                 VIVAT_SEEDS=1 cargo test-crate vivat-table search::\n",
                fault.way, fault.kind, fault.details
            );
        }
    }
    println!("{counts}");
    assert!(faults.is_empty(), "the seeds of each fault: {faults:?}");

    if is_gate || all >= COUNTED_SEEDS_MIN {
        let count = |event| counts.events.get(event).copied().unwrap_or_default();
        assert!(count("has rows") * 2 > all, "most answers must have rows");
        assert!(count("has stages") * 4 > all, "too few plans have stages");
        let rules = Rule::ALL.map(|rule| rule.to_string());
        for rule in rules.into_iter().chain(["flat_scan".to_owned()]) {
            assert!(counts.passes.contains_key(&rule), "{rule} never applies");
        }
    }
    if all >= LONG_RUN_SEEDS {
        assert_eq!(counts.missing_forms(), [""; 0]);
    }
}

#[test]
fn every_form_is_drawn_and_every_kind_of_query_stands_in_every_other() {
    let mut counts = Counts::default();
    for seed in 0..10_000 {
        counts.add_forms(&Case::draw(seed).statement, None);
    }
    assert_eq!(counts.missing_forms(), [""; 0]);
}
