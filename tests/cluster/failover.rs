//! The leader dies in the middle of a job.
//!
//! Every time, another leader must follow in a later term. No completed task runs again, no
//! running attempt is started again, no worker is declared lost, and no submission is lost or
//! duplicated.

use crate::faults::many_maps;
use crate::harness::{
    Cluster, HeldTasks, Job, JobView, LeaderKill, Shape, assert_same_as_oracle, parse,
};

const INPUT_BYTES: usize = 64 * 1024;

/// Has so many partitions that some are left when the next leader takes over.
fn many_reduces(output: &str) -> Job {
    Job {
        split_bytes: 8 * 1024,
        reducers: 32,
        ..many_maps(output)
    }
}

/// Checks that a leader's death had no effect on a job.
fn assert_undisturbed(cluster: &Cluster, view: &JobView, kill: LeaderKill) {
    assert!(
        view.finished_at() > kill.at,
        "the job had ended before the kill: {}",
        view.0
    );
    for field in ["reruns_of_completed", "lost", "failed"] {
        assert_eq!(view.attempts(field), 0, "{field}: {}", view.0);
    }
    // The plan, each map, each reduce and the commit succeeded once. Other attempts are only
    // those that were taken back from one worker before they began, because the other was
    // idle.
    let tasks = 2 + view.map("total") + view.reduce("total");
    assert_eq!(view.attempts("succeeded"), tasks, "{}", view.0);
    assert_eq!(
        view.attempts("started"),
        tasks + view.attempts("killed"),
        "{}",
        view.0
    );
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    assert_eq!(status.workers_lost(), 0, "{}", status.0);
    assert_eq!(status.workers_live(), 2, "{}", status.0);
}

/// Kills the leader while tasks of the job run, and checks that this had no effect on the job.
fn assert_outlives_the_leader(mut cluster: Cluster, job: &Job, id: &str, held: HeldTasks) {
    let kill = cluster.kill_leader();
    // One worker finishes tasks while there is no leader, and the other one still runs its task
    // when the next leader takes over.
    held.release_worker(0);
    cluster.await_other_leader(kill);
    held.release();

    let view = cluster.await_success(id);
    assert_undisturbed(&cluster, &view, kill);
    assert_same_as_oracle(&cluster, job);
    cluster.assert_serves_another_job();
}

#[test]
fn leader_killed_while_maps_run_disturbs_no_task() {
    let cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", INPUT_BYTES, 1);
    let job = many_maps("out");
    let (id, held) = cluster.submit_amid_maps(&job);
    assert_outlives_the_leader(cluster, &job, &id, held);
}

#[test]
fn leader_killed_while_reduces_run_disturbs_no_task() {
    let cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", INPUT_BYTES, 2);
    let job = many_reduces("out");
    let (id, held) = cluster.submit_amid_reduces(&job);
    assert_outlives_the_leader(cluster, &job, &id, held);
}

/// Returns how long the oldest running attempt of a job has run, in milliseconds; `None` while no
/// master can answer.
fn longest_run_ms(cluster: &Cluster, id: &str) -> Option<u64> {
    let output = cluster.vivat(&["job", "timeline", id, "-o", "json"]);
    if !output.status.success() {
        return None;
    }
    let rows = parse(&output);
    let rows = rows.as_array().expect("a list of attempts").iter();
    let running = rows.filter(|row| row["result"] == "running");
    running.filter_map(|row| row["ran_ms"].as_u64()).max()
}

#[test]
fn time_before_a_leaders_death_still_counts_for_attempts_that_run() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", INPUT_BYTES, 5);
    let job = many_maps("out");
    let (id, held) = cluster.submit_amid_maps(&job);
    let look = |cluster: &Cluster| longest_run_ms(cluster, &id);
    let before_ms = cluster.poll(
        "a long attempt",
        || look(&cluster),
        |ran_ms| *ran_ms >= 2_000,
    );
    // Nothing is decided meanwhile, so the leader writes entries only for the time. The first of
    // these may have been proposed earlier.
    let index = cluster
        .await_status("the last entry", |_| true)
        .applied_max();
    cluster.await_status("entries with the time", |status| {
        status.applied_max() >= index + 2
    });
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    let ran_ms = cluster.poll("the timeline", || look(&cluster), |_| true);
    assert!(ran_ms >= before_ms, "of {before_ms} ms, {ran_ms} are left");
    held.release();
    cluster.await_success(&id);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn the_same_key_on_both_sides_of_a_failover_is_one_job() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", INPUT_BYTES, 3);
    let job = Job {
        key: Some("nightly-2026-01-31".to_owned()),
        ..many_maps("out")
    };
    let (first, held) = cluster.submit_amid_maps(&job);

    let kill = cluster.kill_leader();
    held.release_worker(0);
    // No wait here: the client finds the next leader by itself.
    let second = cluster.submit_without_backups(&job);
    assert_eq!(first, second);
    cluster.await_other_leader(kill);
    held.release();

    let view = cluster.await_success(&first);
    assert_undisturbed(&cluster, &view, kill);
    assert_eq!(
        cluster.submit_without_backups(&job),
        first,
        "the key gives another job after the end"
    );
    assert_eq!(cluster.jobs(), [first], "there is more than one job");
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn a_key_with_another_specification_is_a_conflict() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.write_words("words.txt", 16 * 1024, 4);
    let job = Job {
        key: Some("mine".to_owned()),
        ..many_maps("out")
    };
    let id = cluster.submit(&job);
    cluster.await_success(&id);
    let other = Job { reducers: 5, ..job };
    let args = other.submit_args();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let output = cluster.vivat(&args);
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    assert_eq!(cluster.jobs(), [id]);
}
