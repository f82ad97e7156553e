//! Jobs go on if a copy, a query process, a reply or their client is lost.

use std::fs;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::faults::SHAPE;
use crate::harness::{Cluster, Extras, Process, QueryProcesses, Shape, command, describe, parse};

const ALONE: Shape = Shape {
    masters: 1,
    workers: 1,
    slots: 2,
};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn printed(cluster: &Cluster, line: &str) -> String {
    String::from_utf8(cluster.run(&words(line))).expect("it is text")
}

/// Starts a cluster whose workers open none of the client's files, and writes `in/1` to `in/3`.
fn far_cluster(shape: Shape) -> Cluster {
    let extras = Extras {
        worker_args: vec![format!("--files={}/docs", env!("CARGO_MANIFEST_DIR"))],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(shape, &extras);
    cluster.await_status("the newest level", |status| {
        status.level() == crate::upgrade::LEVEL
    });
    for (name, text) in [("in/1", "boat\n"), ("in/2", "rope\n"), ("in/3", "sail\n")] {
        crate::each::write(cluster.dir(), name, text);
    }
    cluster
}

/// S22. The leader offers the dead worker until its lease ends.
#[test]
fn blocks_get_two_copies_although_the_chosen_worker_is_dead() {
    let mut cluster = Cluster::start(SHAPE);
    cluster.write_words("words.txt", 16 * 1024, 1);
    let kill = cluster.kill_leader();
    cluster.kill_worker(2);
    cluster.await_other_leader(kill);

    // Workers get blocks in turn, so a job may miss the dead one.
    let has_met_it = (1..=8).any(|n| {
        let line = format!("submit word-count words.txt --reducers {n} --output vivat://out-{n}");
        let job = cluster.submit_line(&words(&line));
        assert_eq!(cluster.await_success(&job).0["short_blocks"], 0);
        (0..2).any(|index| {
            cluster
                .worker(index)
                .log()
                .contains("block was not written")
        })
    });
    assert!(has_met_it, "no block was sent to the dead worker");
    let has_repaired = |seat| cluster.master(seat).log().contains(" copied ");
    assert!(!(0..3).any(has_repaired), "the leader had to make a copy");
}

#[test]
fn job_says_that_its_result_lacks_copies_until_a_worker_has_taken_them() {
    let mut cluster = far_cluster(ALONE);
    let line = words("run word-count in --reducers 1 --output vivat://out --overwrite");
    let lack = "the result has 1 block with too few copies";
    let alone = describe(&cluster.vivat(&line));
    assert!(!alone.contains(lack), "{alone}");

    cluster.add_worker();
    cluster.await_status("two workers", |status| status.0["workers"]["live"] == 2);
    cluster.run(&words("node drain worker-2"));
    let ran = describe(&cluster.vivat(&line));
    assert!(ran.contains(lack), "{ran}");
    assert!(printed(&cluster, "job show job-2").contains(lack));

    cluster.run(&words("node resume worker-2"));
    cluster.poll(
        "all copies",
        || cluster.show("job-2"),
        |job| job.0["short_blocks"] == 0,
    );
}

#[test]
fn query_process_that_dies_of_a_signal_costs_one_attempt_that_names_the_signal() {
    let mut cluster = Cluster::start(ALONE);
    fs::write(cluster.path("t.csv"), "a\n1\n3\n").expect("the test owns it");
    let query = "select sum(a) s from 't.csv'";
    cluster.run(&["sql", query]);
    let worker = cluster.worker(0).id();
    for (signal, name) in [
        (Signal::KILL, "SIGKILL"),
        (Signal::ABORT, "SIGABRT"),
        (Signal::TERM, "SIGTERM"),
    ] {
        let idle = QueryProcesses::find(worker);
        assert!(idle.exist());
        idle.pause();
        let job = cluster.submit_line(&["sql", "--detach", "--parts-format=csv", query]);
        cluster.poll(
            "an attempt in the process",
            || Some(QueryProcesses::is_awaited_by(worker)),
            |waits| *waits,
        );
        idle.signal(signal);
        idle.signal(Signal::CONT);

        let view = cluster.await_success(&job);
        assert_eq!(view.attempts("failed"), 1, "{}", view.0);
        assert_eq!(printed(&cluster, &format!("job output {job}")), "s\n4\n");
        let logs = describe(&cluster.vivat(&["job", "logs", &job]));
        assert!(logs.contains(name), "{logs}");
    }
}

/// Runs a command that loses the first reply to each of its calls.
fn lossy(cluster: &Cluster, line: &str) -> Output {
    let mut command = command(cluster.dir());
    command
        .args(words(line))
        .env("VIVAT_CLUSTER", cluster.addresses())
        .env("VIVAT_LOG", "warn")
        .env("VIVAT_LOST_REPLIES_PERCENT", "100");
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{line}: {}", describe(&output));
    assert!(describe(&output).contains("a reply was dropped"), "{line}");
    output
}

#[test]
fn commands_that_lose_every_first_reply_succeed_and_act_once() {
    let mut cluster = far_cluster(Shape::THREE_MASTERS);
    let counted = lossy(&cluster, "run word-count in --reducers 1");
    assert_eq!(counted.stdout, b"boat\t1\nrope\t1\nsail\t1\n");
    for line in [
        "submit word-count in --output out --wait",
        "data put kept in",
        "data rm kept --yes",
        "value put depth 3 --if-version 0",
        "value rm depth --yes",
        "submit exec in -p mapper=cat --needs gpu=1",
        "job cancel job-3 --yes",
        "job retry job-3",
        "node drain worker-1",
        "node resume worker-1",
    ] {
        lossy(&cluster, line);
    }
    assert_eq!(cluster.jobs().len(), 3);

    let before = cluster.await_status("a leader", |status| status.leader().is_some());
    lossy(&cluster, "cluster transfer-leader");
    let after = cluster.await_status("a new leader", |status| {
        status.leader().is_some() && status.term() > before.term()
    });
    assert_eq!(after.term(), before.term() + 1);

    let follower = before.leader().expect("awaited above");
    cluster.kill_master(follower);
    lossy(&cluster, &format!("cluster replace {follower}"));
    lossy(&cluster, &format!("cluster replace {follower} --cancel"));
    lossy(&cluster, &format!("cluster remove {follower}"));
}

#[test]
fn uploaded_inputs_stay_for_a_retry_and_go_with_its_success() {
    let mut cluster = far_cluster(ALONE);
    let job = cluster.submit_line(&words(
        "submit word-count in --reducers 1 --needs disks=1 --output vivat://out",
    ));
    printed(&cluster, &format!("job cancel {job} --yes"));
    assert!(printed(&cluster, "data ls -o name").starts_with("upload-"));

    cluster.add_worker_with(&["--resources=disks=1"]);
    let retried = describe(&cluster.vivat(&["job", "retry", &job, "--wait"]));
    assert!(retried.contains("as they were uploaded"), "{retried}");
    assert_eq!(
        printed(&cluster, "data cat out"),
        "boat\t1\nrope\t1\nsail\t1\n"
    );
    assert_eq!(printed(&cluster, "data ls -o name"), "out\n");
}

#[test]
#[ignore = "slow"]
fn upload_stays_while_its_client_lives_and_goes_after_it_is_killed() {
    const BEYOND_IDLE: Duration = Duration::from_secs(85);
    let cluster = far_cluster(ALONE);
    // The client uploads its input, and then waits for this side file.
    let fifo = std::process::Command::new("mkfifo")
        .arg(cluster.path("late"))
        .status();
    assert!(fifo.expect("it runs").success());
    let start = |name: &str| {
        let mut command = command(cluster.dir());
        command
            .args(words("run exec in -p mapper=cat --side-file late=late"))
            .env("VIVAT_CLUSTER", cluster.addresses())
            .stdin(Stdio::null());
        Process::spawn(name, command, &cluster.path(name))
    };
    let uploads = || printed(&cluster, "data ls -o name");
    let _alive = start("alive");
    let first = cluster.poll("an upload", || Some(uploads()), |names| !names.is_empty());
    let mut killed = start("killed");
    cluster.poll(
        "two uploads",
        || Some(uploads()),
        |names| names.lines().count() == 2,
    );
    killed.kill();

    let began = Instant::now();
    while uploads() != first {
        assert!(began.elapsed() < BEYOND_IDLE, "{}", uploads());
        std::thread::sleep(Duration::from_secs(1));
    }
}

#[test]
fn status_waits_for_a_master_that_starts_again() {
    let mut cluster = Cluster::start(ALONE);
    cluster.kill_worker(0);
    cluster.kill_master(0);
    let listener = std::net::TcpListener::bind(cluster.address_of(0)).expect("the port is free");
    let mut status = command(cluster.dir());
    status
        .args(words("cluster status -o json"))
        .env("VIVAT_CLUSTER", cluster.addresses());
    let status = status.stdout(Stdio::piped()).spawn().expect("it starts");
    // The command's first try fails.
    drop(listener.accept());
    drop(listener);

    cluster.restart_master(0);
    let output = status.wait_with_output().expect("it ends");
    assert_eq!(parse(&output)["masters"][0]["reachable"], true);
}
