//! What a shuffle costs as maps and reducers become more. Two real workers show requests and open
//! files; simulated ones show what the leader does for shuffles that are too large for one machine.

use std::fs;
use std::thread;
use std::time::Duration;

use tokio::runtime::Builder;

use super::workers;
use crate::client::Client;
use crate::harness::{Cluster, Extras, Shape};
use crate::options::Options;
use crate::scale::Scaled;

/// Numbers of maps and reducers for real workers, and for simulated ones.
const REAL: Scaled<&[(usize, usize)]> =
    Scaled::new(&[(1_000, 100), (4_000, 100), (4_000, 400)], &[(20, 4)]);
const SIMULATED: Scaled<&[(u32, u32)]> = Scaled::new(
    &[(1_000, 100), (10_000, 100), (10_000, 1_000)],
    &[(100, 10)],
);
const SIMULATED_WORKERS: usize = 1_000;
/// Words in each split for each reducer, so that nearly every map has a segment for every reduce.
const WORDS: usize = 4;
const LOG_FILTER: &str = "warn,vivat_worker::shuffle=debug";
/// What a worker logs when it closes its stream to another worker, ten seconds after the last
/// request.
const CLOSED: &str = "stream closed";
const CLOSED_AFTER: Scaled<Duration> = Scaled::new(Duration::from_secs(12), Duration::ZERO);
const LOOK: Duration = Duration::from_millis(10);

/// Measures all sizes.
pub fn run(options: &Options) {
    println!("shuffles of M maps x R reducers\n  2 real workers of 1 slot");
    for &(maps, reducers) in REAL.get() {
        real(maps, reducers);
    }
    let workers = options.workers.unwrap_or(SIMULATED_WORKERS);
    println!("  the leader of {workers} simulated workers of 1 slot");
    for &(maps, reducers) in SIMULATED.get() {
        let runtime = Builder::new_multi_thread().enable_all().build();
        let runtime = runtime.expect("a runtime can be made");
        runtime.block_on(workers::shuffle::run(workers, maps, reducers));
    }
}

fn real(maps: usize, reducers: usize) {
    let extras = Extras {
        worker_log: Some(LOG_FILTER.to_owned()),
        ..Extras::default()
    };
    let mut cluster = Cluster::start_with(Shape::default(), &extras);
    let words = (0..WORDS * reducers).map(|number| format!("{number:05}"));
    let line = words.collect::<Vec<_>>().join(" ") + "\n";
    fs::write(cluster.path("lines.txt"), line.repeat(maps)).expect("a file can be written");
    let pids = [0, 1].map(|worker| cluster.worker(worker).id());
    let mut client = Client::submit(
        &cluster,
        &[
            "word-count",
            "lines.txt",
            "-p",
            "words=whitespace",
            "--split-size",
            &format!("{}B", line.len()),
            "--reducers",
            &reducers.to_string(),
            "--output",
            "out",
        ],
    );
    let mut open = 0;
    let took = loop {
        if let Some(took) = client.ended() {
            break took;
        }
        open = pids.into_iter().map(open_files).fold(open, usize::max);
        thread::sleep(LOOK);
    };
    thread::sleep(CLOSED_AFTER.get());
    let logs = [0, 1].map(|worker| cluster.worker(worker).log());
    let sum = |field: &str| -> u64 {
        let lines = logs.iter().flat_map(|log| log.lines());
        let lines = lines.filter(|line| line.contains(CLOSED));
        lines.filter_map(|line| number(line, field)).sum()
    };
    println!(
        "    {maps:>6} x {reducers:>5}: {} segments from the other worker in {} requests; {open} \
         open files in a worker; {:.1} s",
        sum("segments"),
        sum("orders"),
        took.as_secs_f64()
    );
}

/// Returns the number of files and connections that a process has open.
fn open_files(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

/// Returns the value of a field of a log line.
fn number(line: &str, field: &str) -> Option<u64> {
    let mut fields = line.split_whitespace().filter_map(|it| it.split_once('='));
    fields.find(|(name, _)| *name == field)?.1.parse().ok()
}
