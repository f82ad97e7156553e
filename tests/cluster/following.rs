//! A master whose disk is replaced by an older copy explains this and exits. The cluster
//! reports that the voter doesn't follow, until it is replaced (S9).

use std::process::Command;

use crate::disk_load::Load;
use crate::faults::{assert_agree, await_true, leader_of, others};
use crate::harness::{Cluster, Shape, Status, describe};

const MASTERS: Shape = Shape {
    masters: 3,
    workers: 0,
    slots: 1,
};
const EXIT_FAILED: i32 = 1;

/// Why a master doesn't follow, from `cluster status`.
fn reason(status: &Status, seat: usize) -> Option<String> {
    let masters = status.0["masters"].as_array().expect("a list");
    let master = masters.iter().find(|master| master["id"] == seat)?;
    let reason = master["not_following"]["reason"].as_str()?;
    assert!(master["not_following"]["for_ms"].as_u64().is_some());
    Some(reason.to_owned())
}

#[test]
fn older_copy_of_a_disk_is_refused_and_its_master_reported_until_replaced() {
    let mut cluster = Cluster::start(MASTERS);
    let mut load = Load::new(&cluster);
    load.submit(5);
    let (leader, _) = leader_of(&cluster);
    let seat = others(leader)[0];
    cluster.kill_master(seat);
    let kept = cluster.path("kept");
    let copied = Command::new("cp")
        .arg("-a")
        .arg(cluster.master_dir(seat))
        .arg(&kept)
        .status();
    assert!(copied.expect("a shell has it").success());
    cluster.restart_master(seat);
    load.submit(60);
    cluster.await_status("all masters at one index", |status| {
        status.applied_min() == Some(status.applied_max())
    });
    cluster.kill_master(seat);
    cluster.give_disk(seat, &kept);
    cluster.restart_master(seat);
    let status = cluster.await_end(seat);
    let log = cluster.master(seat).log();
    assert_eq!(status.code(), Some(EXIT_FAILED), "{log}");
    assert!(log.contains("is an older copy"), "{log}");
    let hint = format!("`vivat cluster replace {seat}`");
    assert!(log.contains(&hint), "{log}");

    cluster.await_status("a report that the master does not follow", |status| {
        reason(status, seat).as_deref() == Some("unreachable")
    });
    let health = cluster.vivat(&["health", "--dir", &format!("master-{leader}")]);
    assert_eq!(health.status.code(), Some(0), "{}", describe(&health));
    assert_eq!(health.stdout, b"ok\n", "{}", describe(&health));
    let warning = format!("seat {seat} has not followed for");
    let check = cluster.vivat(&["cluster", "check"]);
    assert_eq!(check.status.code(), Some(1), "{}", describe(&check));
    for output in [health, check] {
        assert!(
            describe(&output).contains(&warning),
            "{}",
            describe(&output)
        );
    }
    // Each master checks this once a second.
    await_true("a warning in the leader's log", || {
        cluster.master(leader).log().contains("does not follow")
    });

    cluster.run(&["cluster", "replace", &seat.to_string()]);
    cluster.lose_disk(seat);
    cluster.restart_master(seat);
    cluster.await_status("a new master that follows", |status| {
        status.masters_reachable() == 3 && (0..3).all(|seat| reason(status, seat).is_none())
    });
    load.assert_nothing_missing();
    assert_agree(&cluster);
}
