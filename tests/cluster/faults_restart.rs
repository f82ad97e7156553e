//! Masters that restart with a log that was purged: snapshots every few dozen entries,
//! restarts under load, and a follower that only a snapshot can bring up to date (S1, S8,
//! S9).

use std::time::{Duration, Instant};

use crate::disk_load::Load;
use crate::faults::{
    SHAPE, assert_nothing_again, assert_sound, await_true, begin, leader_of, many_maps, others,
};
use crate::faults_points_master::pass_by;
use crate::harness::{Cluster, Extras, Job, assert_same_as_oracle};

/// So few entries that a few dozen submissions cause a snapshot.
const FLAGS: [&str; 6] = [
    "--snapshot-entries",
    "50",
    "--log-margin-entries",
    "32",
    "--in-flight",
    "16",
];
/// Each master restarts twice.
const RESTARTS: usize = 6;
/// Jobs that are submitted before and after each death, so that the log grows.
const SUBMISSIONS: usize = 30;
/// Time limit for a restarted master.
const CATCHES_UP_WITHIN: Duration = Duration::from_secs(30);
const INSTALLED: &str = "snapshot of another master installed";

pub fn start() -> Cluster {
    let master_args = FLAGS.map(str::to_owned).to_vec();
    let extras = Extras {
        master_args,
        ..Extras::default()
    };
    Cluster::start_with(SHAPE, &extras)
}

/// The names of a master's snapshots.
fn snapshots(cluster: &Cluster, seat: usize) -> Vec<String> {
    let dir = cluster.path(&format!("master-{seat}")).join("snapshots");
    let entries = std::fs::read_dir(dir).expect("a master has a directory of snapshots");
    entries
        .map(|entry| entry.expect("it can be listed").file_name())
        .map(|name| name.to_string_lossy().into_owned())
        .collect()
}

/// Checks that all masters soon reach the last index that was applied when this was called.
fn assert_catches_up(cluster: &Cluster) {
    let before = cluster.await_status("a leader", |status| status.leader().is_some());
    let goal = before.applied_max();
    let since = Instant::now();
    cluster.await_status("all masters at the index of the others", |status| {
        status.applied_min().is_some_and(|index| index >= goal)
    });
    let took = since.elapsed();
    assert!(took < CATCHES_UP_WITHIN, "catching up took {took:?}");
}

#[test]
#[ignore = "slow"]
fn masters_restarted_again_and_again_behind_short_logs_lose_nothing() {
    let mut cluster = start();
    let mut load = Load::new(&cluster);
    for (round, seat) in (0..SHAPE.masters).cycle().take(RESTARTS).enumerate() {
        let job = many_maps(&format!("out-{round}"));
        let (id, held) = begin(&cluster, &job, 81);
        await_true("a snapshot to restart from", || {
            load.submit(SUBMISSIONS);
            !snapshots(&cluster, seat).is_empty()
        });
        let killed_at = jiff::Timestamp::now();
        cluster.kill_master(seat);
        held.release_worker(0);
        let other = others(seat)[0];
        cluster.await_status_of(other, "a leader among the two", |status| {
            status.leader().is_some_and(|leader| leader != seat)
        });
        load.submit(SUBMISSIONS);
        cluster.restart_master(seat);
        assert_catches_up(&cluster);
        held.release();
        let view = cluster.await_success(&id);
        assert_nothing_again(&view, killed_at);
        assert_same_as_oracle(&cluster, &job);
    }
    load.assert_nothing_missing();
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_follower_far_behind_a_purged_log_is_helped_by_a_snapshot() {
    let mut cluster = start();
    let early = Job {
        key: Some("early".to_owned()),
        ..many_maps("early")
    };
    let (first, held) = begin(&cluster, &early, 82);

    let (leader, _) = leader_of(&cluster);
    let follower = others(leader)[0];
    cluster.kill_master(follower);
    held.release();
    cluster.await_success(&first);
    let job = many_maps("out");
    let id = cluster.submit(&job);
    cluster.await_success(&id);
    pass_by(&cluster, &mut Load::new(&cluster));
    assert!(!cluster.master(follower).log().contains(INSTALLED));
    cluster.restart_master(follower);
    assert_catches_up(&cluster);
    let log = cluster.master(follower).log();
    assert!(log.contains(INSTALLED), "no snapshot was installed: {log}");
    // Now a master leads that learned the keys only from the snapshot. It must know them, too.
    cluster.kill_leader();
    cluster.await_status("a leader among the two", |status| {
        status.leader().is_some_and(|seat| seat != leader)
    });
    assert_eq!(cluster.submit_without_backups(&early), first, "S5");
    cluster.restart_master(leader);
    assert_catches_up(&cluster);
    for output in [&early, &job] {
        assert_same_as_oracle(&cluster, output);
    }
    assert_sound(&cluster);
}
