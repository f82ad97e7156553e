//! Skewed work: how long it takes, divided by the best possible time.
//!
//! - `key`: a sort in which half of all records have one key, with `spread`. The best time is
//!   that of the same sort without such a key.
//! - `split`: a task that takes ten times as long as each of the others, and is the last one in
//!   the input. The tasks sleep, so more slots than cores can work.
//! - `worker`: one of two workers at a tenth of its speed, because it is stopped for nine tenths
//!   of the time.

use std::fs;
use std::thread;
use std::time::Duration;

use crate::client::Client;
use crate::figures::Times;
use crate::harness::{Cluster, Shape};
use crate::options::Options;
use crate::scale::Scaled;

type Row = (&'static str, fn(&Options));

/// All rows.
pub const ROWS: [Row; 3] = [("key", key), ("split", split), ("worker", worker)];

const RECORD_BYTES: usize = 100;
/// The key of every second record. It is as long as a key, and lies amid the random ones.
const HOT_KEY: &[u8; 10] = b"HALF OF IT";

/// Slots for tasks that sleep.
const SLEEPERS: Shape = Shape {
    masters: 3,
    workers: 2,
    slots: 4,
};
/// Seconds that each task sleeps, as lines of eight bytes.
const SHORT: Scaled<&str> = Scaled::new("1.00000\n", "0.01000\n");
const LONG: Scaled<&str> = Scaled::new("10.0000\n", "0.10000\n");
const SHORT_TASKS: usize = 71;

/// Bytes of words for the slow worker: some seconds of work, because only attempts that are older
/// than five seconds get backups.
const WORDS_DEFAULT: u64 = 2 << 30;
/// In each period the slow worker runs for a tenth of the time.
const RUNS: Duration = Duration::from_millis(10);
const STOPS: Duration = Duration::from_millis(90);

/// Runs the named rows, or all.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    for name in names {
        let known = ROWS.iter().any(|(row, _)| row == name);
        assert!(known, "no row `{name}`: key, split or worker");
    }
    println!("skewed work, 3 masters, 2 workers");
    for (name, row) in ROWS {
        if names.is_empty() || names.contains(&name) {
            row(options);
        }
    }
    println!();
}

fn print(what: &str, took: Vec<Duration>, best: f64) {
    let took = Times::new(took).at(50).as_secs_f64();
    println!(
        "  {what}: {took:.2} s, best possible {best:.2} s: {:.2} times as long",
        took / best
    );
}

fn key(options: &Options) {
    let cluster = Cluster::start(Shape::default());
    generate(&cluster, "tera", options.size(), "even.bin");
    let mut records = fs::read(cluster.path("even.bin")).expect("it was generated");
    for record in records
        .as_chunks_mut::<RECORD_BYTES>()
        .0
        .iter_mut()
        .step_by(2)
    {
        record[..HOT_KEY.len()].copy_from_slice(HOT_KEY);
    }
    fs::write(cluster.path("skewed.bin"), records).expect("a file can be written");
    let sort = |input| {
        let args = ["sort", input, "--format", "fixed:100", "-p", "key-bytes=10"];
        finish(&cluster, &[&args[..], &["-p", "spread=true"]].concat())
    };
    // In turn, so that a slow minute of the machine hits both.
    let both = (0..options.runs()).map(|_| (sort("even.bin"), sort("skewed.bin")));
    let (even, skewed) = both.unzip();
    let best = Times::new(even).at(50).as_secs_f64();
    print("one key with half of all records", skewed, best);
}

fn split(options: &Options) {
    let cluster = Cluster::start(SLEEPERS);
    let lines = SHORT.get().repeat(SHORT_TASKS) + LONG.get();
    fs::write(cluster.path("seconds.txt"), lines).expect("a file can be written");
    let args = [
        "exec",
        "seconds.txt",
        "--split-size",
        "8B",
        "-p",
        "shell=true",
        "-p",
        "mapper=while read -r seconds; do sleep $seconds; done",
    ];
    let took = (0..options.runs()).map(|_| finish(&cluster, &args));
    let took = took.collect();
    let seconds = |line: &str| line.trim_end().parse::<f64>().expect("it is a number");
    let sum = seconds(SHORT.get()) * SHORT_TASKS as f64 + seconds(LONG.get());
    let slots = SLEEPERS.workers * SLEEPERS.slots;
    let best = seconds(LONG.get()).max(sum / slots as f64);
    print("one split ten times as slow", took, best);
}

fn worker(options: &Options) {
    let mut cluster = Cluster::start(Shape::default());
    let bytes = options.size_asked.unwrap_or(WORDS_DEFAULT);
    generate(&cluster, "words", bytes, "words.txt");
    let args = ["word-count", "words.txt"];
    let (mut even, mut skewed) = (Vec::new(), Vec::new());
    for _ in 0..options.runs() {
        even.push(finish(&cluster, &args));
        let mut client = submit(&cluster, &args);
        let slow = cluster.worker(1);
        let took = loop {
            slow.pause();
            thread::sleep(STOPS);
            slow.resume();
            if let Some(took) = client.ended() {
                break took;
            }
            thread::sleep(RUNS);
        };
        skewed.push(took);
        remove_output(&cluster);
    }
    let speed = RUNS.as_secs_f64() / (RUNS + STOPS).as_secs_f64();
    let best = Times::new(even).at(50).as_secs_f64() * 2.0 / (1.0 + speed);
    print("one of two workers at a tenth of its speed", skewed, best);
}

fn generate(cluster: &Cluster, kind: &str, bytes: u64, name: &str) {
    let args = [
        "gen",
        kind,
        "--size",
        &bytes.to_string(),
        "--seed",
        "1",
        name,
    ];
    cluster.run(&args);
}

fn submit(cluster: &Cluster, args: &[&str]) -> Client {
    Client::submit(cluster, &[args, &["--output", "out"]].concat())
}

/// Runs a job to its end, and removes the output.
fn finish(cluster: &Cluster, args: &[&str]) -> Duration {
    let took = submit(cluster, args).end();
    remove_output(cluster);
    took
}

fn remove_output(cluster: &Cluster) {
    fs::remove_dir_all(cluster.path("out")).expect("the job wrote it");
}
