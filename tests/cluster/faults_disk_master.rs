//! Masters whose disk is full, fails or stalls for seconds, and panics in a master's
//! background threads (S1, S13).

use std::thread;
use std::time::{Duration, Instant};

use vivat_testkit::lossy_fs::{Cut, Fault};
use vivat_testkit::small_disk::SmallDisk;

use crate::disk_load::Load;
use crate::disk_mounts::{LossyDisk, on_disks, on_paths};
use crate::faults::{
    assert_ended_after, assert_sound, await_true, begin, leader_of, many_maps, others,
};
use crate::harness::{Cluster, Extras, Shape, assert_same_as_oracle};

/// The exit code of a master that cannot continue.
const EXIT_FATAL: i32 = 70;
/// How soon after a panic a master must exit.
const ENDS_WITHIN: Duration = Duration::from_secs(2);
/// Enough for a database and its snapshots, but not much more.
const SMALL_BYTES: u64 = 32 * 1024 * 1024;
/// For how long jobs are submitted while a disk stalls: several times a leader's lease.
const STALLS_FOR: Duration = Duration::from_secs(2);
const SHAPE: Shape = Shape {
    masters: 3,
    workers: 2,
    slots: 1,
};

/// Waits until the master ends by itself, and checks its exit code.
fn await_fatal(cluster: &mut Cluster, seat: usize) {
    let mut status = None;
    await_true("the master's end", || {
        status = cluster.master(seat).exit_status();
        status.is_some()
    });
    let code = status.and_then(|status| status.code());
    let log = cluster.master(seat).log_tail();
    assert_eq!(code, Some(EXIT_FATAL), "S13: {log}");
}

/// Checks that the other masters elect a leader and acknowledge submissions.
fn goes_on_without(cluster: &mut Cluster, load: &mut Load, seat: usize) {
    cluster.await_status("another leader", |status| {
        status.leader().is_some_and(|leader| leader != seat)
    });
    load.await_more(5);
    load.end();
}

fn takes_back(cluster: &mut Cluster, load: &Load, seat: usize) {
    cluster.restart_master(seat);
    cluster.await_status("all masters, caught up", |status| status.is_caught_up());
    load.assert_nothing_missing();
}

#[test]
fn a_leader_whose_disk_is_full_ends_and_returns_when_there_is_room() {
    let disks: std::io::Result<Vec<SmallDisk>> =
        (0..3).map(|_| SmallDisk::mount(SMALL_BYTES)).collect();
    let disks = match disks {
        Ok(disks) => disks,
        Err(error) => return vivat_testkit::skip(format!("no small disk can be mounted: {error}")),
    };
    let paths = disks.iter().map(|disk| Some(disk.path().to_owned()));
    let mut cluster = Cluster::start_with(SHAPE, &on_paths(paths.collect()));
    let mut load = Load::new(&cluster);
    load.submit(20);
    let (seat, _) = leader_of(&cluster);
    let filled = disks[seat].fill().expect("it can be filled");
    assert!(filled > 0, "the disk was full before");
    load.begin();
    await_fatal(&mut cluster, seat);
    let log = cluster.master(seat).log();
    assert!(log.contains("No space left on device"), "{log}");
    goes_on_without(&mut cluster, &mut load, seat);
    disks[seat].free().expect("it was filled");
    takes_back(&mut cluster, &load, seat);
    assert_sound(&cluster);
}

#[test]
fn a_master_whose_disk_fails_ends_and_returns_with_what_the_disk_kept() {
    let Some(disks) = LossyDisk::mount_some::<3>() else {
        return;
    };
    let mut cluster = Cluster::start_with(SHAPE, &on_disks(&disks));
    let mut load = Load::new(&cluster);
    load.submit(20);
    for fault in [Fault::SyncFails, Fault::WriteFails] {
        let (seat, _) = leader_of(&cluster);
        let before = disks[seat].fs.counters().faults;
        disks[seat].fs.set_fault(Some(fault));
        load.begin();
        await_fatal(&mut cluster, seat);
        assert!(disks[seat].fs.counters().faults > before, "{fault:?}");
        goes_on_without(&mut cluster, &mut load, seat);
        disks[seat].fs.set_fault(None);
        // A failed sync is never repeated, so the master hasn't acknowledged what the disk drops.
        disks[seat]
            .fs
            .power_cut(Cut::Drop)
            .expect("its power is on");
        disks[seat].fs.remount().expect("its power is off");
        takes_back(&mut cluster, &load, seat);
    }
    assert_sound(&cluster);
}

#[test]
fn a_disk_that_stalls_under_the_leader_stalls_nobody_and_under_a_follower_nothing() {
    let cluster = Cluster::start(SHAPE);
    let job = many_maps("out");
    let (id, held) = begin(&cluster, &job, 61);
    let mut load = Load::new(&cluster);

    let (leader, _) = leader_of(&cluster);
    let stalled_at = jiff::Timestamp::now();
    stall(&cluster, leader);
    held.release_worker(0);
    serve_through_the_stall(&cluster, leader, &mut load);

    let before = leader_of(&cluster);
    let follower = others(before.0)[0];
    stall(&cluster, follower);
    serve_through_the_stall(&cluster, follower, &mut load);
    assert_eq!(
        leader_of(&cluster),
        before,
        "a follower's slow disk caused an election"
    );
    held.release();

    let view = cluster.await_success(&id);
    assert_ended_after(&view, stalled_at);
    assert_same_as_oracle(&cluster, &job);
    load.assert_nothing_missing();
    assert_sound(&cluster);
}

/// Lets the log of a master wait for its disk from the next write on.
fn stall(cluster: &Cluster, seat: usize) {
    let orders = cluster.orders(seat);
    orders.clear();
    orders.give(&["sync-begin wait"]);
}

/// Checks that jobs are acknowledged all the time while the disk stalls. Then ends the stall.
fn serve_through_the_stall(cluster: &Cluster, seat: usize, load: &mut Load) {
    let orders = cluster.orders(seat);
    load.submit(3);
    await_true("the stall", || orders.is_struck("sync-begin"));
    let began = Instant::now();
    while began.elapsed() < STALLS_FOR {
        load.submit(3);
        // Only a pause, because masters forget jobs if there are too many.
        thread::sleep(Duration::from_millis(200));
    }
    // This order has no effect, but is listed once it was carried out.
    orders.give(&["sync-done sleep=0"]);
    await_true("the end of the stall", || orders.is_struck("sync-done"));
    orders.withdraw();
}

#[test]
fn slow_syncs_elect_nobody_with_a_single_thread_and_a_blocked_one_does() {
    let shape = Shape {
        workers: 0,
        ..SHAPE
    };
    let extras = Extras {
        settings: vec![("VIVAT_RAFT_THREADS", 1)],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(shape, &extras);
    let mut load = Load::new(&cluster);
    load.submit(3);
    let before = leader_of(&cluster);
    for seat in 0..3 {
        cluster.orders(seat).give(&["sync-begin sleep=300"]);
    }
    load.submit(12);
    for seat in 0..3 {
        assert!(!cluster.orders(seat).struck().is_empty(), "no sync slept");
        cluster.orders(seat).withdraw();
    }
    assert_eq!(leader_of(&cluster), before, "slow syncs caused an election");

    // This shows that the test would notice an election: the same kind of delay in `apply`,
    // which does block Raft, causes one.
    let (leader, term) = before;
    cluster.orders(leader).give(&["apply-begin sleep=2500"]);
    load.begin();
    cluster.await_status("another leader", |status| status.term() > term);
    load.end();
    assert!(!cluster.orders(leader).struck().is_empty());
    cluster.orders(leader).withdraw();
}

#[test]
#[ignore = "timed"]
fn a_panic_in_the_log_or_in_apply_ends_an_idle_process_within_two_seconds() {
    let mut cluster = Cluster::start(SHAPE);
    let mut load = Load::new(&cluster);
    load.submit(5);
    let orders_of_all = [
        "acknowledge-done panic",
        "apply-begin panic",
        "apply-begin error",
    ];
    for order in orders_of_all {
        for of_leader in [false, true] {
            let (leader, _) = leader_of(&cluster);
            let seat = match of_leader {
                true => leader,
                false => others(leader)[0],
            };
            let orders = cluster.orders(seat);
            orders.take_struck();
            orders.give(&[order]);
            load.begin();
            await_true(order, || !orders.struck().is_empty());
            let began = Instant::now();
            // No more writes, so the master must notice the panic without them.
            load.end();
            await_fatal(&mut cluster, seat);
            let ended = began.elapsed();
            eprintln!("{order}, leader {of_leader}: ended after {ended:?}");
            assert!(
                ended < ENDS_WITHIN,
                "{order}: the master exited only after {ended:?}"
            );
            orders.withdraw();
            takes_back(&mut cluster, &load, seat);
        }
    }
    assert_sound(&cluster);
}
