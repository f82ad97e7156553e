//! `vivat run` over 1 KiB: a whole cluster starts, works and ends.

use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::figures::Times;
use crate::harness::{command, describe, vivat, words};
use crate::memory;
use crate::options::Options;
use crate::scale::Scaled;

const TIMES: Scaled<usize> = Scaled::new(20, 1);
const INPUT_BYTES: usize = 1024;
const ARGS: [&str; 3] = ["run", "word-count", "words.txt"];
const GOAL: Duration = Duration::from_millis(50);
const GOAL_MIB: u64 = 40;
const BIN: Duration = Duration::from_millis(2);

/// Measures the time from the process's start to its exit, and its memory.
pub fn run(_options: &Options) {
    println!("vivat run word-count over {INPUT_BYTES} bytes, start to exit");
    let dir = tempfile::tempdir().expect("a directory can be made");
    let input = words::generate(INPUT_BYTES, 1);
    std::fs::write(dir.path().join("words.txt"), input).expect("a file can be written");
    let times = (0..TIMES.get()).map(|_| {
        let began = Instant::now();
        let ran = vivat(dir.path(), None, &ARGS);
        let took = began.elapsed();
        assert!(ran.status.success(), "{}", describe(&ran));
        took
    });
    let times = Times::new(times.collect());
    times.print("embedded", BIN);
    times.goal(50, GOAL);
    // Measured apart, because looking at a process costs it time.
    let mut measured = command(dir.path());
    measured
        .args(ARGS)
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let peak_mib = memory::run(&mut measured).peak_kib.div_ceil(1024);
    println!("  peak memory {peak_mib} MiB, goal {GOAL_MIB} MiB");
}
