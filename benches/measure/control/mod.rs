//! The control plane: what a task, a job and a cluster cost when there is
//! nothing to compute.

mod embedded;
pub mod million;
mod one_record;
mod pages;
mod schedules;
mod shuffle;
pub mod tasks;
mod workers;

use std::fs;
use std::time::Duration;

use crate::harness::{Cluster, Shape};
use crate::options::Options;

/// A row's name, and what measures it.
type Row = (&'static str, fn(&Options));

/// All rows.
pub const ROWS: [Row; 8] = [
    ("tasks", tasks::run),
    ("one-record", one_record::run),
    ("embedded", embedded::run),
    ("million", million::run),
    ("pages", pages::run),
    ("schedules", schedules::run),
    ("workers", workers::run),
    ("shuffle", shuffle::run),
];

/// Runs the named rows, or all.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    for name in names {
        let known = ROWS.iter().any(|(row, _)| row == name);
        assert!(
            known,
            "no row `{name}`: {}",
            ROWS.map(|(row, _)| row).join(", ")
        );
    }
    for (name, row) in ROWS {
        if names.is_empty() || names.contains(&name) {
            row(options);
            println!();
        }
    }
}

/// Three masters, two workers of one slot.
fn cluster() -> Cluster {
    Cluster::start(Shape::default())
}

/// A line of the input for jobs that do nothing.
const LINE: &str = "nothing";

/// Writes a file with this many lines of eight bytes. Each line becomes a split.
fn write_lines(cluster: &Cluster, name: &str, lines: usize) {
    let text = format!("{LINE}\n").repeat(lines);
    fs::write(cluster.path(name), text).expect("a file can be written");
}

/// Submits a search in `lines.txt` that finds nothing, with one task for each line. Returns the
/// job's id.
fn submit_noops(cluster: &Cluster, output: &str, reducers: &str) -> String {
    submit(
        cluster,
        &[
            "grep",
            "lines.txt",
            "-p",
            "pattern=something",
            "--split-size",
            "8B",
            "--reducers",
            reducers,
            "--output",
            output,
        ],
    )
}

/// Submits a job and returns its id.
fn submit(cluster: &Cluster, words: &[&str]) -> String {
    cluster.submit_line(&[&["submit"], words].concat())
}

fn verdict(met: bool) -> &'static str {
    if met { "met" } else { "MISSED" }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Returns the processor time that a process has used so far.
fn processor_time(pid: u32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process runs");
    // The name of the program is in parentheses and may have spaces. The time in the program and
    // that in the kernel follow as the 12th and 13th field, in hundredths of a second.
    let (_, fields) = stat.rsplit_once(')').expect("the name is in parentheses");
    let times = fields.split_whitespace().skip(11).take(2);
    let ticks: u64 = times.map(|it| it.parse::<u64>().expect("a number")).sum();
    Duration::from_millis(ticks * 10)
}
