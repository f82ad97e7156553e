//! Measures what TLS costs: the same work on a cluster with TLS and on one without, in turn, so
//! that a slow minute of the machine hits both.

use std::time::{Duration, Instant};

use crate::figures::{Times, ms};
use crate::harness::{Cluster, Setup, Shape};
use crate::leader_kill::kill_and_wait;
use crate::options::Options;
use crate::scale::Scaled;
use crate::writer::Writer;

/// Kills of each cluster's leader.
const KILLS_DEFAULT: Scaled<usize> = Scaled::new(20, 1);
/// Goal: TLS adds at most this many percent to the job's time, and to the median of the stalls.
const PERCENT_MAX: f64 = 10.0;

/// Measures a sort, and the stalls when leaders die.
pub fn run(options: &Options) {
    let [secured, clear] = [false, true].map(|plain| Setup {
        shape: Shape::default(),
        plain,
        ..Setup::default()
    });
    shuffle(options, &secured, &clear);
    stalls(
        options.number().unwrap_or(KILLS_DEFAULT.get()),
        &secured,
        &clear,
    );
}

/// Measures a sort of records that nothing can compress. Half of them go to the other worker.
fn shuffle(options: &Options, secured: &Setup, clear: &Setup) {
    let clusters = [secured, clear].map(Cluster::start_as);
    let input = clusters[0].path("tera.bin");
    let input = input.to_str().expect("temporary paths are text");
    let size = options.size().to_string();
    clusters[0].run(&["gen", "tera", "--size", &size, "--seed", "1", input]);
    println!(
        "sort of {} MiB, 2 workers of 1 slot, {} runs of each in turn",
        options.size() >> 20,
        options.runs()
    );
    let mut times = [Vec::new(), Vec::new()];
    for run in 0..=options.runs() {
        for (cluster, times) in clusters.iter().zip(&mut times) {
            let output = format!("out-{run}");
            let began = Instant::now();
            cluster.run(&[
                "submit",
                "sort",
                input,
                "--format",
                "fixed:100",
                "-p",
                "key-bytes=10",
                "--output",
                &output,
                "--wait",
            ]);
            // The first run on each cluster is not counted, because it warms caches and
            // connections.
            if run > 0 {
                times.push(began.elapsed());
            }
            std::fs::remove_dir_all(cluster.path(&output)).expect("the job wrote it");
        }
    }
    compare("the job", times);
}

/// Measures the time from the last write that a killed leader acknowledged to the next leader's
/// first.
fn stalls(kills: usize, secured: &Setup, clear: &Setup) {
    println!("death of a leader, {kills} of each in turn, no other work");
    let mut clusters = [secured, clear].map(|setup| {
        let cluster = Cluster::start_as(&Setup {
            shape: Shape {
                workers: 0,
                ..setup.shape
            },
            ..setup.clone()
        });
        let writer = Writer::start(&cluster);
        (cluster, writer)
    });
    let mut times = [Vec::new(), Vec::new()];
    for number in 0..kills {
        for ((cluster, writer), times) in clusters.iter_mut().zip(&mut times) {
            times.push(kill_and_wait(cluster, writer, number).1);
        }
    }
    for (_, writer) in clusters {
        writer.finish();
    }
    compare("the stall", times);
}

fn compare(what: &str, times: [Vec<Duration>; 2]) {
    let [secured, clear] = times.map(Times::new);
    for (name, times) in [("TLS", &secured), ("clear", &clear)] {
        let [min, p50, p90, max] = [0, 50, 90, 100].map(|percent| ms(times.at(percent)));
        println!("  {name:<6} ms: min {min} p50 {p50} p90 {p90} max {max}");
    }
    let ratio = secured.at(50).as_secs_f64() / clear.at(50).as_secs_f64();
    let more = (ratio - 1.0) * 100.0;
    let verdict = if more <= PERCENT_MAX { "met" } else { "MISSED" };
    println!("  {what} takes {more:+.1} % with TLS; goal: at most {PERCENT_MAX} %: {verdict}");
}
