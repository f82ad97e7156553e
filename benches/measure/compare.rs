//! Compares the times and the memory of two binaries, to check that a change is no worse than a
//! release.

use crate::figures::ms;
use crate::harness::binary;
use crate::options::Options;
use crate::pair::Pair;
use crate::{control, hand_over, leader_kill, workloads};

/// The new binary may need this many times the time or the memory of the old one.
const GOAL: f64 = 1.05;
const RUNS_DEFAULT: usize = 9;
/// What is compared if nothing is named. Other workloads can be named, except those in Python.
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

/// Compares the named rows, or the usual ones.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    let old = options.old.clone().expect("compare needs --old BINARY");
    let runs = options.runs_asked.unwrap_or(RUNS_DEFAULT);
    let pair = Pair::new([old, binary().to_owned()], runs);
    println!("medians of {runs} in ms, with the least and the most; goal: new <= {GOAL} x old");
    for name in if names.is_empty() { &ROWS[..] } else { names } {
        let [old, new] = match *name {
            "tasks" => control::tasks::compare(&pair),
            "million" => control::million::compare(&pair),
            "leader-kill" => leader_kill::compare(&pair),
            "hand-over" => hand_over::compare(&pair),
            workload => workloads::compare(&pair, workload, options),
        };
        let texts = [&old, &new].map(|outcome| {
            let [median, least, most] = [50, 0, 100].map(|percent| ms(outcome.times.at(percent)));
            format!("{median} ({least} to {most})")
        });
        print_line(
            name,
            texts,
            new.times.at(50).div_duration_f64(old.times.at(50)),
        );

        if let Some((old_kib, new_kib)) = old.peak_kib.zip(new.peak_kib) {
            let texts = [old_kib, new_kib].map(|kib| format!("{} MiB", kib >> 10));
            print_line("  peak memory", texts, new_kib as f64 / old_kib as f64);
        }
    }
}

fn print_line(name: &str, [old, new]: [String; 2], ratio: f64) {
    let verdict = if ratio <= GOAL { "met" } else { "MISSED" };
    println!("{name:<16} old {old:<24} new {new:<24} {ratio:.3} {verdict}");
}
