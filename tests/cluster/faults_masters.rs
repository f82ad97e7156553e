//! Masters die: the leader in each phase of a job, the leader and its successor, a follower,
//! and all at once (S1, S2, S8, L1, L5).

use std::time::{Duration, Instant};

use crate::faults::{
    SHAPE, assert_accounted, assert_ended_after, assert_none_failed, assert_nothing_again,
    assert_sound, await_true, begin, begin_reduces, leader_of, many_maps, many_reduces, others,
};
use crate::harness::{Cluster, Extras, Job, LeaderKill, assert_same_as_oracle};
use crate::held_manifest::HeldManifest;

/// How many pairs of leaders are killed until both die within [`BOTH_WITHIN`].
const TRIES_MAX: u32 = 8;
/// Both leaders must die within this time. [`FAST`] makes a successor appear soon enough.
const BOTH_WITHIN: Duration = Duration::from_secs(1);
const FAST: [&str; 6] = [
    "--heartbeat-ms",
    "100",
    "--election-min-ms",
    "200",
    "--election-max-ms",
    "400",
];
/// The exit code of `submit` after 10 s without a leader.
const EXIT_TEMPORARY: i32 = 5;

/// Kills the leader while one attempt of the job waits for the manifest of the output that the job
/// replaces, and checks that the job succeeds without repeating a task.
fn kill_leader_in(phase: &str, cluster: &mut Cluster, job: &Job, id: &str, held: HeldManifest) {
    let attempt = held.await_attempt();
    let view = cluster.show(id).expect("the leader is well");
    assert_eq!(view.phase(), phase, "{}", view.0);
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    let view = cluster.show(id).expect("the next leader is well");
    assert_eq!(view.phase(), phase, "{}", view.0);
    attempt.let_go();
    let view = cluster.await_success(id);
    assert_nothing_again(&view, kill.at);
    assert_same_as_oracle(cluster, job);
    cluster.restart_master(kill.seat);
    cluster.await_status("all masters, caught up", |status| status.is_caught_up());
}

#[test]
fn a_leader_killed_amid_a_plan_or_a_commit_costs_no_task() {
    let mut cluster = Cluster::start(SHAPE);
    let job = many_maps("out");
    cluster.write_words(&job.input, 64 * 1024, 46);
    let former = cluster.submit(&job);
    cluster.await_success(&former);

    let held = HeldManifest::prepare(&cluster.path(&job.output));
    let id = cluster.submit_with(&job, &["--overwrite"]);
    kill_leader_in("plan", &mut cluster, &job, &id, held);

    let maps = cluster.hold_maps();
    let id = cluster.submit_with(&job, &["--overwrite"]);
    // The plan has then read the manifest.
    cluster.await_job(&id, "maps", |view| view.map("total") > 0);
    let held = HeldManifest::prepare(&cluster.path(&job.output));
    maps.release();
    kill_leader_in("commit", &mut cluster, &job, &id, held);
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_leader_killed_amid_reduces_costs_no_task() {
    let mut cluster = Cluster::start(SHAPE);
    let job = many_reduces("out");
    let (id, held) = begin_reduces(&cluster, &job, 41);
    let kill = cluster.kill_leader();
    held.release_worker(0);
    cluster.await_other_leader(kill);
    held.release();
    let view = cluster.await_success(&id);
    assert_nothing_again(&view, kill.at);
    assert_same_as_oracle(&cluster, &job);
    cluster.restart_master(kill.seat);
    assert_sound(&cluster);
}

/// Kills the leader, and its successor within a second, with SIGKILL. If it took longer,
/// starts both again and repeats with the next leader.
fn kill_two_leaders(cluster: &mut Cluster) -> (LeaderKill, LeaderKill) {
    for _ in 0..TRIES_MAX {
        cluster.await_status("all masters, caught up", |status| status.is_caught_up());
        let first = cluster.kill_leader();
        let killed_at = Instant::now();
        let mut second = None;
        await_true("a successor", || {
            second = others(first.seat)
                .into_iter()
                .find(|seat| cluster.metric(*seat, "leads") == Some(1));
            second.is_some()
        });
        let seat = second.expect("awaited just now");
        let second = LeaderKill {
            seat,
            term: cluster.metric(seat, "term").expect("it leads"),
            at: jiff::Timestamp::now(),
        };
        cluster.kill_master(second.seat);
        if killed_at.elapsed() < BOTH_WITHIN {
            return (first, second);
        }
        cluster.restart_master(first.seat);
        cluster.restart_master(second.seat);
    }
    panic!("no two leaders died within {BOTH_WITHIN:?} in {TRIES_MAX} tries");
}

#[test]
#[ignore = "slow"]
fn a_leader_and_its_successor_killed_leave_no_quorum_and_lose_nothing() {
    // Successors appear fast.
    let mut cluster = Cluster::start_with(
        SHAPE,
        &Extras {
            master_args: FAST.map(str::to_owned).to_vec(),
            ..Extras::default()
        },
    );
    let job = Job {
        split_bytes: 1024,
        ..many_maps("out")
    };
    let (id, held) = begin(&cluster, &job, 42);

    let (first, second) = kill_two_leaders(&mut cluster);
    held.release_worker(0);
    assert_ne!(first.seat, second.seat, "the same master led again");
    cluster.await_status("one master without a leader", |status| {
        status.leader().is_none() && status.masters_reachable() == 1
    });
    let late = Job {
        input: "words.txt".to_owned(),
        key: Some("late".to_owned()),
        ..many_reduces("late")
    };
    let args = late.submit_args();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let refused = cluster.vivat(&args);
    assert_eq!(refused.status.code(), Some(EXIT_TEMPORARY), "{refused:?}");

    cluster.restart_master(first.seat);
    cluster.await_status("a leader in a later term", |status| {
        status.leader().is_some() && status.term() > second.term
    });
    held.release();
    let view = cluster.await_success(&id);
    assert_nothing_again(&view, second.at);
    assert_same_as_oracle(&cluster, &job);
    // S5: a submission with an unknown outcome can be repeated with its key, and gives one job.
    let once = cluster.submit(&late);
    assert_eq!(cluster.submit(&late), once);
    cluster.await_success(&once);
    assert_same_as_oracle(&cluster, &late);
    cluster.restart_master(second.seat);
    assert_sound(&cluster);
}

#[test]
fn a_killed_follower_is_noticed_by_no_job_and_changes_no_leader() {
    let mut cluster = Cluster::start(SHAPE);
    let job = many_maps("out");
    let (id, held) = begin(&cluster, &job, 43);

    let before = leader_of(&cluster);
    let follower = others(before.0)[0];
    let killed_at = jiff::Timestamp::now();
    cluster.kill_master(follower);
    held.release_worker(0);
    cluster.await_status("two masters", |status| status.masters_reachable() == 2);
    held.release();
    let view = cluster.await_success(&id);
    assert_eq!(
        leader_of(&cluster),
        before,
        "the leader or its term changed"
    );
    assert_nothing_again(&view, killed_at);
    assert_same_as_oracle(&cluster, &job);
    cluster.restart_master(follower);
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn all_masters_killed_amid_reduces_come_back_to_the_same_job() {
    let mut cluster = Cluster::start(SHAPE);
    let job = many_reduces("out");
    let (id, held) = begin_reduces(&cluster, &job, 44);
    let before = cluster.show(&id).expect("the masters are well");
    let (_, term) = leader_of(&cluster);

    let killed_at = jiff::Timestamp::now();
    for seat in 0..SHAPE.masters {
        cluster.kill_master(seat);
    }
    assert!(
        cluster.status().is_none(),
        "the cluster answered although all masters are dead"
    );
    held.release_worker(0);
    for seat in 0..SHAPE.masters {
        cluster.restart_master(seat);
    }
    cluster.await_status("a leader in a later term", |status| {
        status.leader().is_some() && status.term() > term
    });
    held.release();
    let view = cluster.await_success(&id);
    assert!(
        view.reduce("completed") >= before.reduce("completed"),
        "{}",
        view.0
    );
    assert_nothing_again(&view, killed_at);
    assert_same_as_oracle(&cluster, &job);
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_leader_and_a_worker_killed_together_cost_that_workers_tasks_alone() {
    let mut cluster = Cluster::start_with(SHAPE, &Extras::short_lease());
    let job = many_reduces("out");
    let (id, held) = begin_reduces(&cluster, &job, 45);

    cluster.kill_worker(0);
    let kill = cluster.kill_leader();
    held.release();
    cluster.await_other_leader(kill);
    let status = cluster.await_status("one worker lost", |status| status.workers_lost() == 1);
    assert_eq!(status.workers_live(), 2, "L5: {}", status.0);
    let view = cluster.await_success(&id);
    assert_ended_after(&view, kill.at);
    assert_accounted(&view);
    let reruns = view.attempts("reruns_of_completed");
    assert!(
        reruns < view.map("total"),
        "maps of other workers ran again: {}",
        view.0
    );
    assert_none_failed(&view);
    assert_same_as_oracle(&cluster, &job);
    cluster.restart_master(kill.seat);
    assert_sound(&cluster);
}
