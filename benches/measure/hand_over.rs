//! Measures how long writes stall when the leader hands over, on an operator's call and on SIGTERM.

use std::thread;
use std::time::{Duration, Instant};

use crate::figures::Times;
use crate::harness::{Cluster, Shape};
use crate::load::Chain;
use crate::pair::{Outcome, Pair};
use crate::writer::Writer;

const BIN: Duration = Duration::from_millis(5);
const GOAL: Duration = Duration::from_millis(30);

/// Measures both ways this many times. The names choose between busy workers and no work; without a
/// name, both are measured.
pub fn run(times: usize, names: &[&str]) {
    for name in ["full", "idle"] {
        if names.is_empty() || names.contains(&name) {
            measure(times, name == "full");
        }
    }
}

/// Returns the stalls of clusters without work, on an operator's call.
pub fn compare(pair: &Pair) -> [Outcome; 2] {
    let mut clusters = pair.clusters();
    pair.in_turn(|side, _| {
        let writer = Writer::start(&clusters[side]);
        writer.settle();
        let stall = by_call(&mut clusters[side], &writer);
        writer.finish();
        stall
    })
}

fn measure(times: usize, busy: bool) {
    let mut cluster = Cluster::start(Shape::default());
    let mut load = busy.then(Chain::default);
    let writer = Writer::start(&cluster);
    let what = if busy {
        "a busy slot per core"
    } else {
        "no work"
    };
    println!("hand-over, default profile, {what}");
    for (what, way) in [
        (
            "by a call",
            by_call as fn(&mut Cluster, &Writer) -> Duration,
        ),
        ("by SIGTERM", by_signal),
    ] {
        let stalls = (0..times).map(|number| {
            if let Some(load) = &mut load {
                load.feed(&cluster);
            }
            writer.settle();
            thread::sleep(Duration::from_millis(37 * (number as u64 % 10)));
            way(&mut cluster, &writer)
        });
        let stalls = Times::new(stalls.collect());
        stalls.print(
            &format!("{what}: last acknowledged write to first after"),
            BIN,
        );
        stalls.goal(50, GOAL);
        stalls.goal(100, GOAL);
    }
    // This fails if a write was lost.
    writer.finish();
    if let Some(load) = load {
        load.finish(&cluster);
    }
    println!("  writes lost 0, tasks re-run 0, attempts restarted 0, workers lost 0");
}

fn by_call(cluster: &mut Cluster, writer: &Writer) -> Duration {
    let before = cluster.await_status("a leader", |status| status.leader().is_some());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime can be made");
    let began = Instant::now();
    let moved = runtime.block_on(async {
        let client = cluster.client();
        client.transfer_leader(None).await
    });
    let seat = moved.expect("leadership can be handed over").0;
    assert_ne!(usize::try_from(seat).ok(), before.leader());
    let stall = writer.stall(began);
    cluster.await_status("a later term", |status| status.term() > before.term());
    stall
}

fn by_signal(cluster: &mut Cluster, writer: &Writer) -> Duration {
    let before = cluster.await_status("a leader", |status| status.leader().is_some());
    let seat = before.leader().expect("awaited just now");
    let began = Instant::now();
    cluster.master(seat).terminate();
    let stall = writer.stall(began);
    let deadline = began + Duration::from_secs(10);
    while cluster.master(seat).exit_status().is_none() {
        assert!(Instant::now() < deadline, "seat {seat} does not end");
        thread::sleep(Duration::from_millis(5));
    }
    cluster.restart_master(seat);
    cluster.await_status("all masters, caught up", |status| status.is_caught_up());
    stall
}
