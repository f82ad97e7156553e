//! Workers that leave in good order: by `--leave-within` when they are told to stop, by
//! `node drain`, or by themselves. No block is lost, and no finished task runs again.

use std::fs;
use std::time::Duration;

use crate::faults::{assert_none_failed, await_true, begin_reduces, many_reduces};
use crate::harness::{Cluster, DEADLINE, Extras, Shape, assert_same_as_oracle, describe, parse};

/// The failpoint before a worker copies the segments of a map.
pub const COPY_POINT: &str = "segment-copy";
/// The failpoint after the answer that a worker has left the list.
pub const ANSWER_POINT: &str = "leave-answered";
const LINES: usize = 20_000;

fn start(masters: usize, workers: usize, within: &str) -> Cluster {
    let shape = Shape {
        masters,
        workers,
        // Two long reduces must leave room for the others.
        slots: 3,
    };
    let extras = Extras {
        worker_args: vec!["--leave-within".to_owned(), within.to_owned()],
        // A command has a `/tmp` of its own, where it would never see the file `gate`.
        parent: Some("/var/tmp".into()),
        ..Extras::short_lease()
    };
    let cluster = Cluster::start_with(shape, &extras);
    let lines: String = (0..LINES).map(|line| format!("{line:05}\n")).collect();
    fs::write(cluster.path("numbers.txt"), lines).expect("the test owns it");
    cluster.run(&["data", "put", "numbers", "numbers.txt"]);
    cluster
}

/// Returns a worker's row of `node list`.
fn listed(cluster: &mut Cluster, worker: usize) -> serde_json::Value {
    let pid = cluster.worker(worker).id();
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let mut nodes = nodes.as_array().expect("a list").iter();
    let node = nodes.find(|node| node["pid"] == pid);
    node.expect("it is listed").clone()
}

/// Submits a job whose last two reduces wait until the file `gate` exists.
fn submit_long_reduces(cluster: &Cluster) -> String {
    let script = format!(
        "until [ $mapreduce_task_partition -lt 2 ] || [ -e {} ]; do sleep 0.1; done\nexec cat\n",
        cluster.path("gate").display()
    );
    fs::write(cluster.path("reduce.sh"), script).expect("the test owns it");
    let job = "submit exec vivat://numbers --split-size 8KiB --reducers 4 --speculation off \
        --output vivat://out -p mapper=cat -p";
    let args: Vec<&str> = job.split(' ').chain(["reducer=sh reduce.sh"]).collect();
    cluster.submit_line(&args)
}

#[test]
#[ignore = "slow"]
fn half_of_the_workers_leave_amid_long_reduces_and_nothing_is_lost_or_done_again() {
    // The first two workers have all blocks and segments, and the parts of two reduces.
    let mut cluster = start(3, 2, "20s");
    let id = submit_long_reduces(&cluster);
    cluster.await_job(&id, "two finished reduces", |it| {
        it.reduce("completed") == 2
    });
    let staying = [cluster.add_worker(), cluster.add_worker()];
    cluster.await_status("four workers", |status| status.workers_live() == 4);
    // The worker that the leader chooses first cannot take segments, so it must be passed over.
    let orders = staying.map(|index| cluster.worker_orders(index));
    for orders in &orders {
        orders.give(&[format!("{COPY_POINT} full")]);
    }

    for index in 0..2 {
        cluster.worker(index).terminate();
    }
    await_true("a failed copy", || {
        orders.iter().any(|orders| orders.is_struck(COPY_POINT))
    });
    let with_room = usize::from(orders[0].is_struck(COPY_POINT));
    orders[with_room].withdraw();
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    for index in 0..2 {
        let worker = cluster.worker(index);
        assert!(worker.await_end(DEADLINE).success(), "{}", worker.log());
        let log = worker.log();
        assert!(log.contains("everything is handed over"), "{log}");
    }
    let status = cluster.await_status("two workers stopped", |it| it.workers_stopped() == 2);
    assert_eq!(status.workers_lost(), 0);
    fs::write(cluster.path("gate"), "").expect("the test owns it");

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_eq!(view.attempts("lost"), 0, "{}", view.0);
    assert_none_failed(&view);
    let input = String::from_utf8(cluster.run(&["data", "cat", "numbers"])).expect("it is text");
    let output = String::from_utf8(cluster.run(&["data", "cat", "out"])).expect("it is text");
    let mut output: Vec<&str> = output.lines().map(str::trim_end).collect();
    output.sort_unstable();
    assert_eq!(output.len(), LINES);
    assert!(output == input.lines().collect::<Vec<_>>());
    cluster.assert_serves_another_job();
}

#[test]
fn worker_does_not_count_on_a_holder_that_has_just_died() {
    let mut cluster = start(1, 2, "20s");
    cluster.add_worker();
    cluster.await_status("three workers", |status| status.workers_live() == 3);
    cluster.kill_worker(0);
    let worker = cluster.worker(1);
    worker.terminate();
    assert!(worker.await_end(DEADLINE).success(), "{}", worker.log());
    let numbers = String::from_utf8(cluster.run(&["data", "cat", "numbers"])).expect("it is text");
    assert_eq!(numbers.lines().count(), LINES);
}

#[test]
fn sigterm_that_a_script_repeats_does_not_cut_the_handover_short() {
    let mut cluster = start(1, 1, "60s");
    let worker = cluster.worker(0);
    worker.terminate();
    await_true("the first signal", || worker.log().contains("ending"));
    worker.terminate();

    cluster.add_worker();
    let worker = cluster.worker(0);
    assert!(worker.await_end(DEADLINE).success(), "{}", worker.log());
    let numbers = String::from_utf8(cluster.run(&["data", "cat", "numbers"])).expect("it is text");
    assert_eq!(numbers.lines().count(), LINES);
}

#[test]
fn worker_that_was_drained_earlier_does_not_count_on_it_either() {
    let mut cluster = start(1, 2, "20s");
    let node = listed(&mut cluster, 1);
    let drained = node["worker_id"].as_str().expect("ids are text");
    cluster.run(&["node", "drain", drained, "--wait", "--deadline", "1s"]);

    cluster.kill_worker(0);
    cluster.worker(1).terminate();
    cluster.add_worker();

    let worker = cluster.worker(1);
    assert!(worker.await_end(DEADLINE).success(), "{}", worker.log());
    let numbers = String::from_utf8(cluster.run(&["data", "cat", "numbers"])).expect("it is text");
    assert_eq!(numbers.lines().count(), LINES);
}

#[test]
fn command_that_must_not_be_repeated_fails_its_job_if_its_worker_must_end() {
    let mut cluster = start(1, 1, "4s");
    let mapper = "mapper=sh -c 'echo reporter:status:begun >&2; sleep 600'";
    let job = "submit exec vivat://numbers --max-attempts 1 --speculation off --reducers 1 \
        --output vivat://out -p reducer=cat -p";
    let args: Vec<&str> = job.split(' ').chain([mapper]).collect();
    let id = cluster.submit_line(&args);
    cluster.await_job(&id, "its command", |job| {
        job.0.to_string().contains("\"begun")
    });
    cluster.add_worker();
    cluster.worker(0).terminate();

    let ended = cluster.vivat(&["job", "wait", &id]);
    let text = describe(&ended);
    assert_eq!(ended.status.code(), Some(1), "{text}");
    assert!(
        text.contains("--max-attempts 1 forbids a second run"),
        "{text}"
    );
}

#[test]
fn worker_whose_blocks_nobody_can_take_exits_at_its_deadline_and_says_what_is_left() {
    let mut cluster = start(1, 1, "2s");
    let worker = cluster.worker(0);
    worker.terminate();
    // Far less than a wait without a deadline, and enough for a busy machine.
    let status = worker.await_end(Duration::from_secs(30));
    let log = worker.log();
    assert!(status.success(), "{log}");
    assert!(log.contains("the time is over before everything"), "{log}");
    assert!(log.contains("blocks=1"), "{log}");
}

#[test]
fn drain_with_a_deadline_ends_while_the_job_still_needs_the_segments() {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    let job = many_reduces("out");
    let (id, held) = begin_reduces(&cluster, &job, 17);
    let node = listed(&mut cluster, 0);
    assert!(node["segments_needed"].as_u64() > Some(0), "{node}");
    let worker = node["worker_id"].as_str().expect("ids are text");

    // The other worker holds its reduce, so the job cannot end before the drain does.
    let wait = ["--wait", "--deadline", "1s", "--timeout", "200s"];
    cluster.run(&[&["node", "drain", worker], &wait[..]].concat());
    cluster.kill_worker(0);
    held.release();

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_same_as_oracle(&cluster, &job);
    let segments = cluster.path("worker-1/segments").join(&id);
    await_true("the copies deleted with their job", || !segments.exists());
    cluster.assert_serves_another_job();
}

fn start_leaving(masters: usize, flag: &str) -> Cluster {
    let shape = Shape {
        masters,
        workers: 1,
        slots: 1,
    };
    let extras = Extras {
        worker_args: vec![flag.to_owned(), "--leave-within=5m".to_owned()],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(shape, &extras);
    fs::write(cluster.path("a.txt"), "one\n").expect("the test owns it");
    cluster.run(&["data", "put", "a", "a.txt"]);
    cluster
}

fn count_listed(cluster: &Cluster) -> usize {
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    nodes.as_array().expect("a list").len()
}

fn await_leaving(cluster: &mut Cluster, index: usize) {
    let worker = cluster.worker(index);
    assert!(worker.await_end(DEADLINE).success(), "{}", worker.log());
    assert!(
        worker.log().contains("has left the cluster"),
        "{}",
        worker.log()
    );
}

/// Sends SIGTERM to the first worker, which hands its dataset to a new one with this flag.
fn replace_first(cluster: &mut Cluster, flag: &str) -> usize {
    cluster.worker(0).terminate();
    let next = cluster.add_worker_with(&[flag]);
    await_true("the new worker stays for the dataset", || {
        // On a busy machine, the new one may leave before it gets the dataset.
        if cluster.worker(next).exit_status().is_some() {
            cluster.restart_worker(next);
        }
        cluster
            .worker(next)
            .log()
            .contains("no other worker has taken over")
    });
    next
}

#[test]
fn idle_worker_with_the_last_copy_works_on_and_leaves_once_only_logs_are_left() {
    let mut cluster = start_leaving(1, "--leave-after=24h");
    let idle = replace_first(&mut cluster, "--leave-when-idle=2s");
    await_leaving(&mut cluster, 0);
    let command = [
        "each",
        "vivat://a",
        "--",
        "sh",
        "-c",
        "echo log >&2; echo ran",
    ];
    assert_eq!(cluster.run(&command), b"ran\n");

    let orders = cluster.worker_orders(idle);
    orders.give(&[format!("{ANSWER_POINT} error once")]);
    cluster.run(&["data", "rm", "a", "--yes"]);
    await_leaving(&mut cluster, idle);
    assert!(!orders.struck().is_empty(), "no answer was lost");
    assert_eq!(count_listed(&cluster), 0);
    let logs = cluster.run(&["job", "logs", "job-1"]);
    let logs = String::from_utf8_lossy(&logs);
    assert!(logs.contains("none kept: a worker left"), "{logs}");
    let log = cluster.master(0).log();
    assert!(log.contains("worker leaves"), "{log}");
    assert!(log.contains("worker has left"), "{log}");

    cluster.restart_worker(0);
    cluster.await_status("a worker in the old folder", |status| {
        status.workers_live() == 1
    });
    cluster.assert_serves_another_job();
}

#[test]
fn worker_past_its_time_waits_for_a_new_one_although_the_leader_dies() {
    let mut cluster = start_leaving(3, "--leave-when-idle=24h");
    let late = replace_first(&mut cluster, "--leave-after=4s");
    let node = listed(&mut cluster, late);
    let worker = node["worker_id"].as_str().expect("ids are text");
    let said = describe(&cluster.vivat(&["node", "resume", worker]));
    let rule = "due to leave (when idle for 1d00h, or 4.0s after its start)";
    assert!(said.contains(rule), "{said}");

    let kill = cluster.kill_leader();
    cluster.add_worker();
    cluster.await_other_leader(kill);
    await_leaving(&mut cluster, 0);
    await_leaving(&mut cluster, late);
    assert_eq!(count_listed(&cluster), 1);
    assert_eq!(cluster.run(&["data", "cat", "a"]), b"one\n");
    cluster.assert_serves_another_job();
}
