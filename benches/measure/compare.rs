//! Compares two binaries: each has a cluster of its own, and they do the same work in turn.
//!
//! This is the check that a change is no slower than a release.

use std::path::PathBuf;
use std::time::Duration;

use crate::figures::{Times, ms};
use crate::harness::{Cluster, Extras, Shape};
use crate::options::Options;
use crate::{control, hand_over, leader_kill, workloads};

/// The new binary may take this many times as long as the old one.
const GOAL: f64 = 1.05;
const RUNS_DEFAULT: usize = 9;
/// What is compared if nothing is named. Every other workload can be named, too.
const ROWS: [&str; 10] = [
    "word-count",
    "grep",
    "url-count",
    "group-by",
    "inverted-index",
    "sort",
    "tasks",
    "million",
    "leader-kill",
    "hand-over",
];

/// The old binary and the new one, and how often each runs.
pub struct Pair {
    binaries: [PathBuf; 2],
    runs: usize,
}

impl Pair {
    /// Starts the cluster of one side, which is also called with that side's binary.
    pub fn cluster(&self, side: usize) -> Cluster {
        let extras = Extras {
            binary: Some(self.binaries[side].clone()),
            client: Some(self.binaries[side].clone()),
            ..Extras::default()
        };
        Cluster::start_with(Shape::default(), &extras)
    }

    /// Starts the clusters of both sides.
    pub fn clusters(&self) -> [Cluster; 2] {
        [0, 1].map(|side| self.cluster(side))
    }

    /// Calls `measure` with the side and the number of the run. The sides take turns in going
    /// first, because the second one finds the first one's files still being written back.
    pub fn in_turn(&self, mut measure: impl FnMut(usize, usize) -> Duration) -> [Times; 2] {
        let mut times = [Vec::new(), Vec::new()];
        for run in 0..self.runs {
            for side in [run % 2, (run + 1) % 2] {
                times[side].push(measure(side, run));
            }
        }
        times.map(Times::new)
    }
}

/// Compares the rows of these names, or the usual ones.
pub fn run(options: &Options, names: &[&str]) {
    let old = options.old.clone().expect("compare needs --old BINARY");
    let new = options.new.clone();
    let new = new.unwrap_or_else(|| env!("CARGO_BIN_EXE_vivat").into());
    let pair = Pair {
        // The processes start in other directories.
        binaries: [old, new].map(|path| {
            let whole = path.canonicalize();
            whole.unwrap_or_else(|error| panic!("{}: {error}", path.display()))
        }),
        runs: options.runs_asked.unwrap_or(RUNS_DEFAULT),
    };
    let runs = pair.runs;
    println!("medians of {runs} in ms, with the least and the most; goal: new <= {GOAL} x old");
    for name in if names.is_empty() { &ROWS[..] } else { names } {
        let [old, new] = match *name {
            "tasks" => control::tasks::compare(&pair),
            "million" => control::million::compare(&pair),
            "leader-kill" => leader_kill::compare(&pair),
            "hand-over" => hand_over::compare(&pair),
            workload => workloads::compare(&pair, workload, options),
        };
        let ratio = new.at(50).div_duration_f64(old.at(50));
        let verdict = if ratio <= GOAL { "met" } else { "MISSED" };
        let [old, new] = [old, new].map(|times| {
            let [median, least, most] = [50, 0, 100].map(|percent| ms(times.at(percent)));
            format!("{median} ({least} to {most})")
        });
        println!("{name:<16} old {old:<24} new {new:<24} {ratio:.3} {verdict}");
    }
}
