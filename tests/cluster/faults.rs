//! What the fault tests share: the shape of the cluster, the jobs, and what must be true
//! after every fault.
//!
//! [`assert_sound`] checks the cluster as a whole: all masters answer, they have the same
//! hash of their state at the same index (S8), and another job runs.

use std::thread;
use std::time::{Duration, Instant};

use crate::harness::{Cluster, DEADLINE, HeldTasks, Job, JobView, Shape, describe, parse};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const INPUT_BYTES: usize = 64 * 1024;
const LARGE_INPUT_BYTES: usize = 2 * 1024 * 1024;
/// The error of `cluster check` if the masters' states differ.
const STATES_DIFFER: &str = "states-differ";

/// Three masters and three workers, so that one of each may fail.
pub const SHAPE: Shape = Shape {
    masters: 3,
    workers: 3,
    slots: 1,
};

/// Has more maps than the workers of [`begin`] hold, so that the job needs a leader until its end.
pub fn many_maps(output: &str) -> Job {
    Job {
        input: "words.txt".to_owned(),
        output: output.to_owned(),
        split_bytes: 2 * 1024,
        reducers: 4,
        key: None,
    }
}

/// Has more reduces than the workers of [`begin_reduces`] hold.
pub fn many_reduces(output: &str) -> Job {
    Job {
        split_bytes: 4 * 1024,
        reducers: 32,
        ..many_maps(output)
    }
}

/// Like [`await_true`], with longer pauses, for a `look` that starts the binary.
pub fn poll_until(cluster: &Cluster, what: &str, look: impl Fn() -> bool) {
    cluster.poll(what, || Some(look()), |is_true| *is_true);
}

/// Polls until `look` returns true, and fails at the deadline.
pub fn await_true(what: &str, mut look: impl FnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !look() {
        assert!(
            Instant::now() < deadline,
            "{what}: did not happen within {DEADLINE:?}"
        );
        // Only a pause between two polls.
        thread::sleep(POLL_INTERVAL);
    }
}

/// The leader's seat and its term.
pub fn leader_of(cluster: &Cluster) -> (usize, u64) {
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    (status.leader().expect("awaited just now"), status.term())
}

/// Writes the input, submits the job, and waits until each worker has finished a map. The job
/// does not end until the test releases the maps that the workers hold.
pub fn begin(cluster: &Cluster, job: &Job, seed: u64) -> (String, HeldTasks) {
    cluster.write_words(&job.input, INPUT_BYTES, seed);
    cluster.submit_amid_maps(job)
}

/// Like [`begin`], but each worker has finished a reduce and holds another one.
pub fn begin_reduces(cluster: &Cluster, job: &Job, seed: u64) -> (String, HeldTasks) {
    cluster.write_words(&job.input, INPUT_BYTES, seed);
    cluster.submit_amid_reduces(job)
}

/// Begins a job of a thousand maps or more that no worker holds, for a test that needs many
/// requests. Waits until some of the maps are done.
pub fn begin_large(cluster: &Cluster, job: &Job, seed: u64) -> String {
    cluster.write_words(&job.input, LARGE_INPUT_BYTES, seed);
    let id = cluster.submit(job);
    cluster.await_job(&id, "some maps done, some not", JobView::is_amid_maps);
    id
}

/// The seats of the other masters.
pub fn others(seat: usize) -> Vec<usize> {
    (0..SHAPE.masters).filter(|other| *other != seat).collect()
}

/// Checks that no completed task ran again, that no attempt was lost or failed, and that the
/// job was still running when the fault came.
pub fn assert_nothing_again(view: &JobView, fault_at: jiff::Timestamp) {
    assert_ended_after(view, fault_at);
    for field in ["reruns_of_completed", "lost", "failed"] {
        assert_eq!(view.attempts(field), 0, "{field}: {}", view.0);
    }
    assert_accounted(view);
}

/// Checks that the job was still running when the fault came. Otherwise the test would prove
/// nothing.
pub fn assert_ended_after(view: &JobView, fault_at: jiff::Timestamp) {
    assert!(
        view.finished_at() > fault_at,
        "the job had ended before the fault: {}",
        view.0
    );
}

/// Checks that no lost attempt was counted as failed.
pub fn assert_none_failed(view: &JobView) {
    assert_eq!(view.attempts("failed"), 0, "{}", view.0);
}

/// Checks that every attempt ended in exactly one way. Every task was accepted once, and once
/// more each time its output was lost (S2, S4).
pub fn assert_accounted(view: &JobView) {
    let of = |field| view.attempts(field);
    let tasks = 2 + view.map("total") + view.reduce("total");
    let wanted = tasks + of("reruns_of_completed");
    // When a job ends, it stops repeated tasks whose output nobody needs any more.
    let stopped = wanted.checked_sub(of("succeeded"));
    assert!(
        stopped.is_some_and(|stopped| stopped <= of("killed")),
        "{}",
        view.0
    );
    let ended = of("succeeded") + of("failed") + of("lost") + of("killed");
    assert_eq!(of("started"), ended, "{}", view.0);
}

/// Checks that all masters answer and agree, and that the cluster still runs jobs.
pub fn assert_sound(cluster: &Cluster) {
    assert_agree(cluster);
    cluster.assert_serves_another_job();
}

/// Checks that all masters answer and that the same log gave them the same state (S8).
pub fn assert_agree(cluster: &Cluster) {
    poll_until(cluster, "all masters compared by `cluster check`", || {
        let output = cluster.vivat(&["cluster", "check", "-o", "json"]);
        let described = describe(&output);
        assert!(!described.contains(STATES_DIFFER), "S8: {described}");
        if !output.status.success() {
            return false;
        }
        let report = parse(&output);
        assert_eq!(report["equal"], true, "{report}");
        let masters = report["masters"].as_array().expect("a list");
        // At index 0 there would be nothing to compare.
        report["hash_index"].as_u64().is_some_and(|index| index > 0)
            && masters.iter().all(|master| master["reachable"] == true)
    });
}
