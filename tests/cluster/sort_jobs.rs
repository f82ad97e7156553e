//! Jobs of several steps with a `close` attempt between them: a total-order sort, whose first
//! step samples the keys and passes cut points to the second (S2).
//!
//! Whichever process dies in whichever step, the parts in order are the sorted input.

use std::fs;

use serde_json::Value;
use vivat_testkit::failpoints::{Orders, once};

use crate::faults_points::{ACTIONS, ROUND_POINTS};
use crate::harness::{Cluster, JobView, Process, Shape, describe, output_bytes, vivat};
use crate::own_workers::Pair;

const REDUCERS: &str = "12";
const SPLIT_BYTES: &str = "32768";
/// Each of the two steps cuts the input into this many splits.
const MAPS: usize = 16;
/// The last split is a little smaller than the others, because the input ends with a whole line.
const INPUT_BYTES: usize = MAPS * 32 * 1024 - 1024;
/// How many maps of a step are done while the others are held.
const MAPS_DONE: usize = 3;

/// Masters, and two workers that follow failpoint orders.
struct Bench {
    cluster: Cluster,
    orders: Orders,
    pair: Pair,
}

impl Bench {
    fn start(masters: usize) -> Self {
        let cluster = Cluster::start(Shape {
            masters,
            workers: 0,
            slots: 1,
        });
        let orders = Orders::at(&cluster.path("orders"));
        let pair = Pair::start(&cluster, &orders);
        cluster.write_words("words.txt", INPUT_BYTES, 5);
        Self {
            cluster,
            orders,
            pair,
        }
    }

    fn submit(&self, reducers: &str) -> String {
        submit(&self.cluster, reducers)
    }

    /// Checks that the job succeeded and that its parts in order are the sorted input.
    fn assert_sorted(&self, job: &str) -> JobView {
        let view = self.cluster.await_success(job);
        assert_sorted(&self.cluster, &view);
        self.cluster.assert_serves_another_job();
        view
    }
}

fn submit(cluster: &Cluster, reducers: &str) -> String {
    let args = ["submit", "sort", "words.txt", "--output", "out"];
    let more = ["--reducers", reducers, "--split-size", SPLIT_BYTES];
    cluster.submit_line(&[&args[..], &more].concat())
}

fn assert_sorted(cluster: &Cluster, view: &JobView) {
    let oracle = vivat(
        cluster.dir(),
        None,
        &["run", "--sequential", "sort", "words.txt"],
    );
    assert!(oracle.status.success(), "{}", describe(&oracle));
    assert!(output_bytes(&cluster.path("out")) == oracle.stdout);
    let rounds = view.0["rounds"].as_array().expect("rounds are a list");
    let sampled = rounds.iter().filter(|round| round["step"] == 0);
    let sampled: Vec<&Value> = sampled.collect();
    assert_eq!(sampled.len(), 1, "{}", view.0);
    let keys = sampled[0]["metrics"]["sampled_keys"].as_f64();
    assert!(keys.is_some_and(|keys| keys >= 1_024.0), "{}", view.0);
}

fn is_in(step: u64, phase: &'static str) -> impl Fn(&JobView) -> bool {
    move |view| {
        view.0["step"] == step
            && view.phase() == phase
            && match phase {
                "map" => view.is_amid_maps(),
                "reduce" => view.is_amid_reduces(),
                _ => true,
            }
    }
}

/// Returns orders that hold the maps of a step once some of them are done. No worker can be killed
/// at this failpoint, because it would stay there until there is no order for it.
fn hold_maps_of(step: u64) -> Vec<String> {
    let earlier = match step {
        0 => 0,
        _ => MAPS,
    };
    let mut orders = vec![once("segment-create", "sleep=0"); earlier + MAPS_DONE];
    orders.push("segment-create wait".to_owned());
    orders
}

fn leader_dies_in(step: u64, phase: &'static str) {
    let mut bench = Bench::start(3);
    // The phase lasts until the leader is dead.
    match phase {
        "close" => bench.orders.give(&["close-done wait"]),
        // These let the only reduce of the first step pass, and two of the second.
        "reduce" => {
            let pass = "part-done sleep=0 once";
            bench.orders.give(&[pass, pass, pass, "part-done wait"]);
        }
        _ => bench.orders.give(&hold_maps_of(step)),
    }
    let id = bench.submit(REDUCERS);
    bench
        .cluster
        .await_job(&id, "the step's phase", is_in(step, phase));
    let kill = bench.cluster.kill_leader();
    bench.orders.withdraw();
    bench.cluster.await_other_leader(kill);
    let view = bench.assert_sorted(&id);
    assert!(view.finished_at() > kill.at, "{}", view.0);
    for field in ["reruns_of_completed", "lost", "failed"] {
        assert_eq!(view.attempts(field), 0, "{field}: {}", view.0);
    }
}

#[test]
#[ignore = "slow"]
fn leader_killed_while_a_sort_samples_disturbs_no_task() {
    leader_dies_in(0, "map");
}

#[test]
fn leader_killed_while_the_sample_is_closed_disturbs_no_task() {
    leader_dies_in(0, "close");
}

#[test]
#[ignore = "slow"]
fn leader_killed_while_a_sort_maps_disturbs_no_task() {
    leader_dies_in(1, "map");
}

#[test]
#[ignore = "slow"]
fn leader_killed_while_a_sort_reduces_disturbs_no_task() {
    leader_dies_in(1, "reduce");
}

fn worker_dies_at(point: &'static str, step: u64, phase: &'static str) {
    let mut bench = Bench::start(1);
    match step {
        0 => bench.orders.add_once(point, "kill"),
        _ => bench.orders.give(&hold_maps_of(step)),
    }
    let id = bench.submit(REDUCERS);
    if step > 0 {
        bench
            .cluster
            .await_job(&id, "the step's phase", is_in(step, phase));
        bench.orders.give(&[once(point, "kill")]);
    }
    let view = bench.assert_sorted(&id);
    assert!(bench.orders.is_struck(point), "no worker died at {point}");
    let dead = bench.pair.workers.iter_mut();
    let dead = dead.filter_map(Process::exit_status).count();
    assert_eq!(dead, 1, "{}", view.0);
    assert_eq!(view.attempts("failed"), 0, "{}", view.0);
}

#[test]
#[ignore = "slow"]
fn worker_killed_while_a_sort_samples_costs_nothing_of_the_result() {
    worker_dies_at("map-done", 0, "map");
}

#[test]
#[ignore = "slow"]
fn worker_killed_in_the_close_of_the_sample_costs_nothing_of_the_result() {
    worker_dies_at("close-done", 0, "close");
}

#[test]
fn worker_killed_in_the_second_step_costs_nothing_of_the_result() {
    worker_dies_at("map-done", 1, "map");
}

#[test]
#[ignore = "slow"]
fn worker_killed_while_a_sort_reduces_costs_nothing_of_the_result() {
    // When the second step maps, the reduce of the first step has finished and written its part.
    worker_dies_at("part-done", 1, "map");
}

/// The cut points between such long lines are too large for the log and are stored as blocks. The
/// failpoint at which a worker stores its copy of them proves that.
#[test]
fn an_error_a_panic_a_death_and_a_pause_at_the_ends_of_rounds_cost_nothing_of_the_result() {
    let mut bench = Bench::start(1);
    let words = bench.cluster.path("words.txt");
    let text = fs::read_to_string(&words).expect("the test wrote it");
    let lines: Vec<&str> = text.lines().collect();
    let long = lines.chunks(10).map(|ten| ten.join(" ") + "\n");
    fs::write(words, long.collect::<String>()).expect("the test owns it");
    let orders = ROUND_POINTS.map(|point| ACTIONS.map(|action| once(point, action)));
    let mut orders = orders.concat();
    bench.orders.give(&orders);
    let id = bench.submit("100");
    bench.cluster.await_job_end_while(&id, || {
        bench.pair.restart_the_dead(&bench.cluster);
    });
    let view = bench.assert_sorted(&id);
    assert_eq!(view.reduce("total"), 100, "{}", view.0);
    let mut struck = bench.orders.struck();
    orders.sort();
    struck.sort();
    assert_eq!(struck, orders, "{}", view.0);
}

#[test]
fn sort_runs_on_the_cluster_inside_the_command() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    });
    fs::write(cluster.path("numbers.txt"), "10\n9\nx\n-3\n").expect("the test owns it");
    let args = ["run", "sort", "numbers.txt", "-p", "numeric=true"];
    let output = vivat(cluster.dir(), None, &args);
    assert!(output.status.success(), "{}", describe(&output));
    assert_eq!(output.stdout, b"x\n-3\n9\n10\n");

    let made = vivat(
        cluster.dir(),
        None,
        &["gen", "tera", "--size", "100000", "data.bin"],
    );
    assert!(made.status.success(), "{}", describe(&made));
    let format = ["--format", "fixed:100", "-p", "key-bytes=10"];
    let sorted = [
        &["run", "sort", "data.bin", "--output", "sorted"],
        &format[..],
    ]
    .concat();
    let sorted = vivat(cluster.dir(), None, &sorted);
    assert!(sorted.status.success(), "{}", describe(&sorted));
    for mode in [&[][..], &["--sequential"]] {
        let args = [&["run", "validate-sort", "data.bin"], &format[..], mode].concat();
        let output = vivat(cluster.dir(), None, &args);
        assert_eq!(output.status.code(), Some(1), "{}", describe(&output));
        assert!(
            describe(&output).contains("out of order"),
            "{}",
            describe(&output)
        );
    }
    let report = |input: &str, flags: &[&str]| {
        let args = [&["run", "validate-sort", input], &format[..], flags].concat();
        let output = vivat(cluster.dir(), None, &args);
        assert!(output.status.success(), "{}", describe(&output));
        let text = String::from_utf8(output.stdout).expect("a report is text");
        let lines = text.lines().filter_map(|line| line.split_once('\t'));
        let lines = lines.map(|(name, value)| (name.to_owned(), value.to_owned()));
        lines.collect::<std::collections::BTreeMap<_, _>>()
    };
    let before = report("data.bin", &["-p", "must-be-sorted=false"]);
    let after = report("sorted/part-*", &[]);
    assert_eq!(before["checksum"], after["checksum"]);
    assert_eq!(after["records"], "1000");
    assert_eq!(after["out-of-order"], "0");
    assert_ne!(before["out-of-order"], "0");
}
