//! Three workers run plans for 4 and for 64 slots. The tests count bytes, requests and threads.

use std::fmt::Write;
use std::fs;

use serde_json::Value;

use crate::harness::{Cluster, Extras, QueryProcesses, Shape};

const ROWS: u64 = 60_000;
const PAIRS: &str = "select count(*) n from (select distinct a, b from 'pairs.csv')";

fn start(slots: usize) -> Cluster {
    let shape = Shape {
        masters: 1,
        workers: 3,
        slots: 1,
    };
    let mut cluster = Cluster::start_with(shape, &Extras::short_lease());
    cluster.add_absent_worker(slots - 3);
    let mut text = "a,b\n".to_owned();
    for row in 0..ROWS {
        let scattered = row.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 1;
        writeln!(text, "{scattered},{row}").expect("memory takes it");
    }
    fs::write(cluster.path("pairs.csv"), text).expect("the test owns it");
    cluster
}

fn submit(cluster: &Cluster, query: &str) -> String {
    let flags = "--split-size=64KiB --detach --speculation=off --output=out --parts-format=csv";
    cluster.submit_line(&Vec::from_iter(
        ["sql", query].into_iter().chain(flags.split(' ')),
    ))
}

fn result(cluster: &Cluster) -> String {
    fs::read_to_string(cluster.path("out/part-00000.csv")).expect("the job has written it")
}

fn figure(stage: &Value, name: &str) -> u64 {
    stage[name]
        .as_u64()
        .unwrap_or_else(|| panic!("no {name} in {stage}"))
}

#[test]
#[ignore = "slow"]
fn exchange_asks_each_holder_a_few_times_however_many_parts_it_has() {
    for slots in [4, 64] {
        let cluster = start(slots);
        let view = cluster.await_success(&submit(&cluster, PAIRS));
        assert_eq!(result(&cluster), format!("n\n{ROWS}\n"));

        let (scan, grouping) = (&view.0["stages"][0], &view.0["stages"][1]);
        let tasks = figure(grouping, "tasks");
        assert!(
            figure(scan, "tasks").min(tasks) >= slots as u64,
            "{}",
            view.0
        );
        let (fetched, written) = (figure(grouping, "fetched_bytes"), figure(scan, "bytes"));
        assert!(
            (written * 9 / 10..=written * 3 / 2).contains(&fetched),
            "{}",
            view.0
        );
        // Sizes, entries and runs, from two other workers. Entries may take two steps.
        assert!(
            (1..=10 * tasks).contains(&figure(grouping, "requests")),
            "{}",
            view.0
        );
    }
}

#[test]
fn task_that_merges_many_parts_has_few_threads() {
    let mut cluster = start(64);
    let job = submit(&cluster, "select b from 'pairs.csv' order by b desc");
    let workers = [0, 1, 2].map(|index| cluster.worker(index).id());
    let mut threads = 0;
    let view = cluster.await_job_end_while(&job, || {
        threads = workers
            .map(|worker| QueryProcesses::find(worker).threads())
            .into_iter()
            .fold(threads, usize::max);
    });
    let falling: String = (0..ROWS).rev().map(|row| format!("{row}\n")).collect();
    assert_eq!(figure(&view.0["stages"][0], "tasks"), 64, "{}", view.0);
    assert!(result(&cluster) == format!("b\n{falling}"));
    assert!((1..=32).contains(&threads), "{threads}");
}

#[test]
fn readers_turn_to_the_second_copies_when_a_holder_dies() {
    let mut cluster = start(64);
    let orders = cluster.worker_orders(0);
    orders.give(&["block-serve wait 2".to_owned()]);
    let job = submit(&cluster, PAIRS);
    crate::faults::await_true("a held request", || !orders.struck().is_empty());
    cluster.kill_worker(0);

    let view = cluster.await_success(&job);
    assert_eq!(result(&cluster), format!("n\n{ROWS}\n"));
    assert_eq!(
        (
            view.attempts("failed"),
            view.attempts("reruns_of_completed")
        ),
        (0, 0),
        "{}",
        view.0
    );
}
