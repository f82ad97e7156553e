//! A worker dies after it has finished some maps.
//!
//! All of those maps run again, and no others. The output equals the oracle's byte for byte,
//! and the cluster continues with the remaining workers. If the worker returns in time, none of
//! them runs again.

use std::fs;
use std::path::Path;

use crate::datasets::three_workers;
use crate::faults::{assert_none_failed, await_true, begin_reduces, many_reduces};
use crate::harness::{Cluster, Extras, Job, Shape, assert_same_as_oracle};

/// How many segment files of finished maps are on a worker's disk.
fn segments_of(worker_dir: &Path, job: &str) -> u64 {
    let dir = worker_dir.join("segments").join(job);
    let Ok(entries) = fs::read_dir(&dir) else {
        return 0;
    };
    let names = entries.map(|entry| entry.expect("it can be listed").file_name());
    let count = names
        .filter(|name| name.to_string_lossy().ends_with(".seg"))
        .count();
    u64::try_from(count).expect("few")
}

#[test]
fn worker_killed_with_finished_maps_costs_exactly_those_maps() {
    let mut cluster = Cluster::start_with(Shape::ONE_MASTER, &Extras::short_lease());
    cluster.write_words("words.txt", 128 * 1024 - 2 * 1024, 11);
    let job = Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: 8 * 1024,
        reducers: 32,
        key: None,
    };
    let (id, held) = cluster.submit_amid_reduces(&job);
    // All maps are done, so every segment on the disks belongs to an accepted map.
    let before = cluster.show(&id).expect("the leader is well");
    let lost = segments_of(&cluster.path("worker-0"), &id);
    let kept = segments_of(&cluster.path("worker-1"), &id);
    assert_eq!(lost + kept, before.map("total"), "{}", before.0);
    assert!(lost > 0 && kept > 0, "{lost} on one, {kept} on the other");
    let killed_at = jiff::Timestamp::now();
    cluster.kill_worker(0);
    held.release();

    let view = cluster.await_success(&id);
    assert!(
        view.finished_at() > killed_at,
        "ended before the kill: {}",
        view.0
    );
    assert_eq!(view.attempts("reruns_of_completed"), lost, "{}", view.0);
    assert_none_failed(&view);
    // Every attempt was either accepted once, lost with the worker, or killed.
    let tasks = 2 + view.map("total") + view.reduce("total");
    let (succeeded, gone) = (view.attempts("succeeded"), view.attempts("lost"));
    assert_eq!(succeeded, tasks + lost, "{}", view.0);
    let started = view.attempts("started");
    assert_eq!(
        started,
        succeeded + gone + view.attempts("killed"),
        "{}",
        view.0
    );
    let status = cluster.await_status("one worker lost", |status| status.workers_lost() == 1);
    assert_eq!(status.workers_live(), 1, "{}", status.0);

    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn workers_that_restart_in_turn_repeat_no_finished_map() {
    // A busy machine must not make a restart outlast the lease.
    let extras = Extras {
        settings: vec![("VIVAT_LEASE_MS", 120_000)],
        ..Extras::default()
    };
    let mut cluster = Cluster::start_with(three_workers(), &extras);
    let job = many_reduces("out");
    let (id, held) = begin_reduces(&cluster, &job, 13);
    for index in 0..three_workers().workers {
        cluster.kill_worker(index);
        if index == 0 {
            // The next reduces of worker 1 miss segments, and the leader probes in vain.
            held.release_worker(1);
            await_true("a probe without an answer", || {
                cluster.master(0).log().contains("holder does not answer")
            });
        }
        held.release_worker(index);
        cluster.restart_worker(index);
        // Worker 2 holds its reduce until its turn, so the job cannot end before.
        await_true("its segments given back", || {
            let log = cluster.worker(index).log();
            log.contains("segments on the disk reported again")
        });
    }

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_none_failed(&view);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn a_job_without_workers_waits_visibly_and_runs_when_one_comes() {
    let mut cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    });
    cluster.write_words("words.txt", 64 * 1024, 12);
    let job = Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: 16 * 1024,
        reducers: 3,
        key: None,
    };
    let id = cluster.submit(&job);
    let view = cluster.await_job(&id, "a reason", |view| {
        view.0["reason"]
            .as_str()
            .is_some_and(|reason| reason.contains("WAITING_FOR_WORKERS"))
    });
    assert_eq!(view.state(), "queued", "{}", view.0);
    let why = cluster.vivat(&["job", "why", &id]);
    let why = String::from_utf8_lossy(&why.stdout).into_owned();
    assert!(why.contains("WAITING_FOR_WORKERS"), "{why}");

    cluster.add_worker();
    cluster.await_success(&id);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}
