//! A cluster is upgraded from the last release to this one, process by process, while it
//! works. It can be downgraded until its level has risen.
//!
//! `VIVAT_RELEASED` names that release's binary. Without it, these tests are skipped.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::harness::{Cluster, Extras, JobView, Setup, Status, command_of, describe};

/// Time limit for a process that was asked to end.
const ENDS_WITHIN: Duration = Duration::from_secs(10);

/// The level of the tested binary.
pub const LEVEL: u64 = 7;
/// The last release, and the highest level that it reads.
const RELEASE: &str = "0.7.0";
const RELEASE_LEVEL: u64 = 6;

/// Returns the binary of the last release, or reports the test as skipped.
fn released() -> Option<PathBuf> {
    let Some(binary) = std::env::var_os("VIVAT_RELEASED").map(PathBuf::from) else {
        vivat_testkit::skip("VIVAT_RELEASED names no binary of the last release");
        return None;
    };
    let output = command_of(&binary, Path::new("."))
        .arg("--version")
        .output()
        .expect("VIVAT_RELEASED names a program");
    let version = String::from_utf8_lossy(&output.stdout);
    assert_eq!(
        version.split_whitespace().nth(1),
        Some(RELEASE),
        "VIVAT_RELEASED must name the last release"
    );
    Some(binary)
}

fn start(binary: PathBuf) -> Cluster {
    Cluster::start_as(&Setup {
        extras: Extras {
            binary: Some(binary),
            ..Extras::default()
        },
        ..Setup::default()
    })
}

/// Writes a value that must exist from now on.
fn write(cluster: &Cluster, written: &mut Vec<String>) {
    let name = format!("value-{}", written.len());
    cluster.run(&["value", "put", &name, &name]);
    written.push(name);
}

fn assert_written(cluster: &Cluster, written: &[String]) {
    for name in written {
        let output = cluster.vivat(&["value", "get", name]);
        let found = String::from_utf8_lossy(&output.stdout);
        assert_eq!(found.trim(), name, "{}", describe(&output));
    }
}

fn replace_master(cluster: &mut Cluster, seat: usize, binary: Option<PathBuf>) {
    cluster.master(seat).terminate();
    cluster.master(seat).await_end(ENDS_WITHIN);
    start_master(cluster, seat, binary);
}

/// Like [`replace_master`], but the old process is killed.
fn replace_killed_master(cluster: &mut Cluster, seat: usize, binary: Option<PathBuf>) {
    cluster.kill_master(seat);
    start_master(cluster, seat, binary);
}

fn start_master(cluster: &mut Cluster, seat: usize, binary: Option<PathBuf>) {
    cluster.run_with(binary);
    cluster.restart_master(seat);
    cluster.await_status("all masters, caught up", Status::is_caught_up);
}

#[test]
fn cluster_of_a_former_release_is_upgraded_while_it_works() {
    let Some(binary) = released() else { return };
    let mut cluster = start(binary.clone());
    cluster.write_words("words.txt", 400 * 1024, 31);
    let mapper = "mapper=sh -c 'cat; sleep 1'";
    let args = [
        "submit",
        "exec",
        "words.txt",
        "--split-size",
        "16KiB",
        "-p",
        mapper,
        "-p",
        "reducer=wc -l",
        "--reducers",
        "1",
        "--output",
        "counted",
    ];
    let id = cluster.submit_line(&args);
    cluster.await_job(&id, "some maps done, some not", JobView::is_amid_maps);

    let mut written = Vec::new();
    let leader = cluster.await_status("a leader", |status| status.leader().is_some());
    let leader = leader.leader().expect("awaited just now");
    let followers: Vec<usize> = (0..3).filter(|seat| *seat != leader).collect();
    for seat in followers.iter().copied() {
        write(&cluster, &mut written);
        replace_master(&mut cluster, seat, None);
        let status = cluster.await_status("a leader", |status| status.leader().is_some());
        assert!(
            status.level() <= RELEASE_LEVEL,
            "the level rose although one master cannot read the next one"
        );
    }
    // One master is downgraded and upgraded again.
    replace_killed_master(&mut cluster, followers[0], Some(binary));
    write(&cluster, &mut written);
    replace_killed_master(&mut cluster, followers[0], None);
    replace_master(&mut cluster, leader, None);
    cluster.await_status("the newest level", |status| status.level() == LEVEL);
    write(&cluster, &mut written);
    for index in 0..2 {
        cluster.worker(index).terminate();
        cluster.worker(index).await_end(ENDS_WITHIN);
        cluster.restart_worker(index);
        cluster.await_status("both workers", |status| status.workers_live() == 2);
    }

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("failed"), 0, "{}", view.0);
    assert_written(&cluster, &written);
    cluster.run(&["cluster", "check"]);
    cluster.assert_serves_another_job();
}

/// Hands leadership over to a seat, and returns the term in which it leads.
fn hand_over(cluster: &Cluster, seat: usize) -> u64 {
    // If the seat is late, another may win the election.
    let (to, wanted) = (seat.to_string(), format!("seat {seat} leads now"));
    cluster.poll(
        "the seat takes over",
        || Some(cluster.vivat(&["cluster", "transfer-leader", "--to", &to])),
        |output| String::from_utf8_lossy(&output.stdout).contains(&wanted),
    );
    let leads = |status: &Status| status.leader() == Some(seat) && status.is_serving();
    cluster
        .await_status_of(seat, "the asked leader", leads)
        .term()
}

#[test]
fn masters_of_two_releases_hand_over_to_each_other_and_elect_each_other() {
    let Some(binary) = released() else { return };
    let mut cluster = start(binary.clone());
    let mut written = Vec::new();
    let binaries = [None, Some(binary.clone()), Some(binary)];
    replace_master(&mut cluster, 0, None);
    // Seat 2 is away, so every majority has a master of each release.
    let mut term = hand_over(&cluster, 1);
    cluster.kill_master(2);
    for seat in [0, 1] {
        term += 1;
        assert_eq!(hand_over(&cluster, seat), term, "the first election failed");
        write(&cluster, &mut written);
    }
    start_master(&mut cluster, 2, binaries[2].clone());
    // The voter misses an entry, so only the candidate can win when seat 2 dies.
    for (candidate, voter) in [(0, 1), (1, 0)] {
        let term = hand_over(&cluster, 2);
        cluster.kill_master(voter);
        write(&cluster, &mut written);
        cluster.kill_master(2);
        cluster.run_with(binaries[voter].clone());
        cluster.restart_master(voter);
        let is_elected = |it: &Status| it.leader() == Some(candidate) && it.term() > term;
        cluster.await_status("the candidate as leader", is_elected);
        write(&cluster, &mut written);
        start_master(&mut cluster, 2, binaries[2].clone());
    }
    assert_written(&cluster, &written);
    cluster.run(&["cluster", "check"]);
    cluster.assert_serves_another_job();
}

#[test]
fn master_of_a_former_release_refuses_the_directory_of_a_cluster_whose_level_has_risen() {
    let Some(binary) = released() else { return };
    if RELEASE_LEVEL == LEVEL {
        return vivat_testkit::skip("the release in VIVAT_RELEASED reads the newest level");
    }
    let mut cluster = Cluster::start(crate::harness::Shape::default());
    cluster.await_status("the newest level", |status| status.level() == LEVEL);
    let identity = cluster.master_dir(1).join("identity");
    cluster.poll(
        "an identity that former releases refuse",
        || std::fs::read_to_string(&identity).ok(),
        |text| text.contains(&format!("level {LEVEL}")),
    );
    cluster.master(1).terminate();
    cluster.master(1).await_end(ENDS_WITHIN);
    cluster.run_with(Some(binary));
    cluster.restart_master(1);
    let status = cluster.await_end(1);
    assert!(!status.success(), "{status}");
    let log = cluster.master(1).log();
    assert!(log.contains("identity"), "{log}");
    cluster.run_with(None);
    cluster.restart_master(1);
    cluster.await_status("all masters, caught up", Status::is_caught_up);
    cluster.assert_serves_another_job();
}

#[test]
fn leadership_is_handed_over_between_releases_in_both_directions() {
    let Some(binary) = released() else { return };
    let mut cluster = start(binary);
    // The third master votes once as the former release, and once as this one.
    for upgraded in [0, 2] {
        replace_master(&mut cluster, upgraded, None);
        for seat in [1, 0, 1, 0] {
            let before = cluster.await_status("all masters, caught up", Status::is_caught_up);
            cluster.run(&["cluster", "transfer-leader", "--to", &seat.to_string()]);
            let after = cluster.await_status("that leader", |status| status.leader() == Some(seat));
            assert!(after.term() <= before.term() + 1, "an election followed");
        }
    }
}
