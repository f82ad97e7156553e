//! Masters are replaced, added and removed, and their state is saved and restored (S1, S5, S8, S9).
//!
//! The commands are those of `docs/upgrade.md`.

use std::fs;
use std::process::Output;

use crate::datasets::await_agreement;
use crate::disk_load::Load;
use crate::faults::{
    SHAPE, assert_agree, assert_nothing_again, assert_sound, await_true, begin, leader_of,
    many_maps, others,
};
use crate::harness::{Cluster, Job, Shape, assert_same_as_oracle, describe, parse};

const MASTERS: Shape = Shape {
    masters: 3,
    workers: 0,
    slots: 1,
};
const EXIT_FAILED: i32 = 1;
const EXIT_NOT_FOUND: i32 = 3;
const EXIT_CONFLICT: i32 = 4;
/// Makes each write of the log slow, so that the leader can be killed while it waits for one.
const SLOW_LOG: &str = "append-begin sleep=1500";

/// Checks that a command succeeded, and returns what it printed.
fn done(output: &Output) -> String {
    assert!(output.status.success(), "{}", describe(output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn node_of(cluster: &Cluster, seat: usize) -> u64 {
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    let masters = status.0["masters"].as_array().expect("a list");
    let master = masters.iter().find(|master| master["id"] == seat);
    master.expect("a member")["node_id"]
        .as_u64()
        .expect("an id")
}

/// Checks that a master with an outdated disk explains this and exits.
fn assert_retires(cluster: &mut Cluster, seat: usize) {
    let status = cluster.await_end(seat);
    let log = cluster.master(seat).log();
    assert_eq!(status.code(), Some(EXIT_FAILED), "{log}");
    assert!(
        log.contains("no longer one of the cluster's masters"),
        "{log}"
    );
}

/// Starts a master with an empty disk, and checks that it exits because nobody let it join.
fn assert_stays_out(cluster: &mut Cluster, seat: usize) {
    cluster.restart_master(seat);
    let status = cluster.await_end(seat);
    let log = cluster.master(seat).log();
    assert_eq!(status.code(), Some(EXIT_FAILED), "{log}");
    let hint = format!("`vivat cluster replace {seat}`");
    assert!(log.contains(&hint), "{log}");
}

#[test]
fn a_lost_master_is_replaced_under_load_though_the_leader_dies_meanwhile() {
    let mut cluster = Cluster::start(MASTERS);
    let mut load = Load::new(&cluster);
    load.begin();
    load.await_more(50);
    let (leader, _) = leader_of(&cluster);
    let lost = others(leader)[0];
    let former = node_of(&cluster, lost);

    // The master still runs, so replacing it by mistake must fail.
    let seat = lost.to_string();
    let refused = cluster.vivat(&["cluster", "replace", &seat]);
    assert_eq!(
        refused.status.code(),
        Some(EXIT_CONFLICT),
        "{}",
        describe(&refused)
    );
    cluster.kill_master(lost);
    let former_disk = cluster.lose_disk(lost);
    assert_stays_out(&mut cluster, lost);

    cluster.orders(lost).give(&[SLOW_LOG]);
    done(&cluster.vivat(&["cluster", "replace", &seat]));
    cluster.restart_master(lost);
    cluster.await_status("a learner", |status| {
        let masters = status.0["masters"].as_array().expect("a list");
        let mut of_seat = masters.iter().filter(|master| master["id"] == lost);
        of_seat.any(|master| master["votes"] == false && master["reachable"] == true)
    });
    // It gets a vote only when it has the log.
    await_true("a slow log", || !cluster.orders(lost).struck().is_empty());
    let kill = cluster.kill_leader();
    cluster.restart_master(kill.seat);
    cluster.orders(lost).withdraw();
    cluster.await_voters(&[0, 1, 2]);
    assert_ne!(node_of(&cluster, lost), former, "a node id was used again");
    load.await_more(50);
    load.end();
    load.assert_nothing_missing();
    assert_agree(&cluster);

    // The old disk comes back: its master has no vote and must exit.
    cluster.kill_master(lost);
    let disk = cluster.give_disk(lost, &former_disk);
    cluster.restart_master(lost);
    assert_retires(&mut cluster, lost);
    cluster.give_disk(lost, &disk);
    cluster.restart_master(lost);
    cluster.await_voters(&[0, 1, 2]);
    // The new master's vote counts: without it, there would be no leader now.
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    load.submit(20);
    cluster.restart_master(kill.seat);
    cluster.await_voters(&[0, 1, 2]);
    load.assert_nothing_missing();
    assert_agree(&cluster);
}

#[test]
fn cancelled_replacement_leaves_the_seat_to_the_old_master() {
    let mut cluster = Cluster::start(MASTERS);
    let (leader, _) = leader_of(&cluster);
    let lost = others(leader)[0];
    let former = node_of(&cluster, lost);
    let seat = lost.to_string();
    let cancel = ["cluster", "replace", &seat, "--cancel"];
    let refused = cluster.vivat(&cancel);
    assert_eq!(
        refused.status.code(),
        Some(EXIT_CONFLICT),
        "{}",
        describe(&refused)
    );

    // No new master has come yet.
    cluster.kill_master(lost);
    done(&cluster.vivat(&["cluster", "replace", &seat]));
    let status = cluster.vivat(&["cluster", "status"]);
    let notes = String::from_utf8_lossy(&status.stderr).into_owned();
    assert!(
        notes.contains(&format!("`vivat cluster replace {seat} --cancel`")),
        "{notes}"
    );
    done(&cluster.vivat(&cancel));
    cluster.restart_master(lost);
    cluster.await_voters(&[0, 1, 2]);
    assert_eq!(node_of(&cluster, lost), former);

    // The new master is there, but still catching up.
    cluster.kill_master(lost);
    let former_disk = cluster.lose_disk(lost);
    cluster.orders(lost).give(&["append-begin wait"]);
    done(&cluster.vivat(&["cluster", "replace", &seat]));
    cluster.restart_master(lost);
    await_true("a log that waits", || {
        !cluster.orders(lost).struck().is_empty()
    });
    done(&cluster.vivat(&cancel));
    cluster.master(lost).kill();
    cluster.orders(lost).withdraw();
    cluster.give_disk(lost, &former_disk);
    cluster.restart_master(lost);
    cluster.await_voters(&[0, 1, 2]);
    assert_eq!(node_of(&cluster, lost), former);
    assert_agree(&cluster);
}

#[test]
#[ignore = "slow"]
fn masters_are_added_and_removed_the_leader_too_while_jobs_run() {
    let mut cluster = Cluster::start(SHAPE);
    let job = many_maps("out");
    let (id, held) = begin(&cluster, &job, 51);
    held.release_worker(0);
    let begun_at = jiff::Timestamp::now();
    for known in [0, 2] {
        let new = cluster.free_seat();
        let place = format!("{}={}", known / 2 + 3, new.raft);
        done(&cluster.vivat(&["cluster", "add", &place]));
        let seat = cluster.add_master(new, &[known]);
        let voters: Vec<usize> = (0..=seat).collect();
        cluster.await_voters(&voters);
    }
    held.release();
    let view = cluster.await_success(&id);
    assert_nothing_again(&view, begun_at);
    assert_same_as_oracle(&cluster, &job);

    // One of the first masters restarts, and knows the masters that its `--peers` don't list.
    cluster.kill_master(1);
    cluster.restart_master(1);
    cluster.await_voters(&[0, 1, 2, 3, 4]);
    let log = cluster.master(1).log();
    assert!(log.contains("masters differ from --peers"), "{log}");

    // Workers follow a leader that their `--cluster` doesn't list, also when that leader is
    // removed.
    done(&cluster.vivat(&["cluster", "transfer-leader", "--to", "4"]));
    cluster.assert_serves_another_job();
    for (gone, left) in [(0, vec![1, 2, 3, 4]), (4, vec![1, 2, 3])] {
        done(&cluster.vivat(&["cluster", "remove", &gone.to_string()]));
        cluster.await_voters(&left);
        assert_retires(&mut cluster, gone);
    }
    let unknown = cluster.vivat(&["cluster", "remove", "4"]);
    assert_eq!(
        unknown.status.code(),
        Some(EXIT_NOT_FOUND),
        "{}",
        describe(&unknown)
    );

    // One of the remaining masters is dead, so another one cannot be removed.
    let (leader, _) = leader_of(&cluster);
    let left = [1, 2, 3].into_iter().filter(|seat| *seat != leader);
    let left: Vec<usize> = left.collect();
    cluster.kill_master(left[0]);
    let refused = cluster.vivat(&["cluster", "remove", &left[1].to_string()]);
    assert_eq!(
        refused.status.code(),
        Some(EXIT_CONFLICT),
        "{}",
        describe(&refused)
    );
    cluster.restart_master(left[0]);
    cluster.await_voters(&[1, 2, 3]);
    fs::remove_dir_all(cluster.path("another-out")).expect("the test wrote it");
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_cluster_restored_from_a_backup_has_its_jobs_and_datasets() {
    let mut cluster = Cluster::start(SHAPE);
    let job = Job {
        key: Some("once".to_owned()),
        ..many_maps("out")
    };
    cluster.write_words(&job.input, 64 * 1024, 61);
    let id = cluster.submit(&job);
    let before = cluster.await_success(&id);
    done(&cluster.vivat(&["data", "put", "words", "words.txt"]));
    let running = Job {
        input: "more.txt".to_owned(),
        ..many_maps("more-out")
    };
    let (running_id, held) = begin(&cluster, &running, 62);
    let saved = cluster.vivat(&["cluster", "snapshot", "save", "state.vivat", "-o", "json"]);
    assert!(saved.status.success(), "{}", describe(&saved));
    assert!(
        parse(&saved)["index"].as_u64() > Some(0),
        "{}",
        describe(&saved)
    );
    let late = cluster.vivat(&["value", "put", "late", "1"]);
    assert!(late.status.success(), "{}", describe(&late));

    for seat in 0..SHAPE.masters {
        cluster.kill_master(seat);
    }
    held.release();
    let former_disks: Vec<_> = (0..SHAPE.masters)
        .map(|seat| cluster.lose_disk(seat))
        .collect();
    cluster.restore("state.vivat", 0);

    let after = cluster.show(&id).expect("the leader is well");
    assert_eq!(after.state(), "succeeded", "{}", after.0);
    assert_eq!(
        after.attempts("started"),
        before.attempts("started"),
        "the job ran again"
    );
    assert_eq!(cluster.submit(&job), id, "S5");
    cluster.await_success(&running_id);
    assert_same_as_oracle(&cluster, &running);
    done(&cluster.vivat(&["data", "get", "words", "again.txt"]));
    let (put, got) = (cluster.path("words.txt"), cluster.path("again.txt"));
    assert_eq!(fs::read(put).expect("put"), fs::read(got).expect("got"));
    let gone = cluster.vivat(&["value", "get", "late"]);
    assert_eq!(
        gone.status.code(),
        Some(EXIT_NOT_FOUND),
        "{}",
        describe(&gone)
    );
    assert_sound(&cluster);

    // A master of the old cluster has no vote in the restored one, although its log is longer.
    let term = leader_of(&cluster).1;
    cluster.kill_master(2);
    let disk = cluster.give_disk(2, &former_disks[2]);
    cluster.restart_master(2);
    assert_retires(&mut cluster, 2);
    assert_eq!(
        leader_of(&cluster).1,
        term,
        "the old master caused an election"
    );
    cluster.give_disk(2, &disk);
    cluster.restart_master(2);
    cluster.await_voters(&[0, 1, 2]);
    assert_agree(&cluster);
}

#[test]
fn blocks_that_are_newer_than_the_restored_backup_are_found_and_removed() {
    const BYTES: usize = 64 * 1024;
    let mut cluster = Cluster::start(SHAPE);
    cluster.await_status("the newest level", |status| status.level() > 0);
    cluster.write_words("words.txt", BYTES, 71);
    done(&cluster.vivat(&["data", "put", "early", "words.txt"]));
    done(&cluster.vivat(&["cluster", "snapshot", "save", "state.vivat"]));
    done(&cluster.vivat(&["data", "put", "late", "words.txt"]));
    for seat in 0..SHAPE.masters {
        cluster.kill_master(seat);
    }
    for seat in 0..SHAPE.masters {
        cluster.lose_disk(seat);
    }
    cluster.restore("state.vivat", 0);
    cluster.await_status("the workers", |status| {
        status.workers_live() == SHAPE.workers as u64
    });

    let check = cluster.vivat(&["data", "check", "-o", "json"]);
    assert_eq!(
        check.status.code(),
        Some(EXIT_FAILED),
        "{}",
        describe(&check)
    );
    let found = parse(&check);
    let held = found["forgotten"].as_array().expect("a list");
    let bytes: u64 = held.iter().filter_map(|held| held["bytes"].as_u64()).sum();
    assert!(bytes >= BYTES as u64, "{found}");
    // It doesn't remove anything without a confirmation.
    let refused = cluster.vivat(&["data", "prune"]);
    assert_eq!(refused.status.code(), Some(2), "{}", describe(&refused));
    done(&cluster.vivat(&["data", "prune", "--yes"]));
    await_agreement(&cluster);
    done(&cluster.vivat(&["data", "get", "early", "again.txt"]));
    let (put, got) = (cluster.path("words.txt"), cluster.path("again.txt"));
    assert_eq!(fs::read(put).expect("put"), fs::read(got).expect("got"));
}

#[test]
fn two_lost_disks_of_three_are_made_good_from_the_third() {
    let mut cluster = Cluster::start(MASTERS);
    let mut load = Load::new(&cluster);
    load.submit(100);
    // Everything that the remaining master lacks would be lost, so wait until it has everything.
    cluster.await_status("all masters at one index", |status| {
        status.applied_min() == Some(status.applied_max())
    });
    for seat in [0, 1] {
        cluster.kill_master(seat);
        cluster.lose_disk(seat);
    }
    let dir = cluster.master_dir(2);
    let dir = dir.to_str().expect("test paths are text");
    let args = ["cluster", "snapshot", "save", "state.vivat", "--dir", dir];
    let refused = cluster.vivat(&args);
    assert_eq!(
        refused.status.code(),
        Some(EXIT_CONFLICT),
        "{}",
        describe(&refused)
    );
    cluster.master(2).terminate();
    cluster.await_end(2);
    done(&cluster.vivat(&args));
    cluster.lose_disk(2);
    cluster.restore("state.vivat", 2);
    load.assert_nothing_missing();
    load.submit(20);
    load.assert_nothing_missing();
    assert_agree(&cluster);
}
