//! Every record is in the result exactly once, even if maps that run again write other records
//! (S16). Maps that write the same records cost no reduce.

use std::fs;

use vivat_testkit::failpoints::Orders;

use crate::faults::{SHAPE, assert_ended_after, assert_none_failed, assert_sound, await_true};
use crate::harness::{Cluster, Extras, JobView, output_bytes};

const RECORDS: u32 = 20_000;
/// Gives each line a key that no other attempt draws.
const RANDOM_KEYS: &str =
    r#"awk -v seed="$(date +%N)" 'BEGIN { srand(seed) } { print rand() "\t" $0 }'"#;
/// Gives each line the same key in every attempt.
const FIXED_KEYS: &str = r#"awk '{ print $0 "\t" $0 }'"#;

fn start(mapper: &str) -> Cluster {
    let cluster = Cluster::start_with(SHAPE, &Extras::short_lease());
    let lines: String = (0..RECORDS).map(|number| format!("{number}\n")).collect();
    fs::write(cluster.path("numbers.txt"), lines).expect("the test owns it");
    fs::write(cluster.path("keys.sh"), mapper).expect("the test owns it");
    cluster
}

fn submit(cluster: &Cluster, speculation: &str) -> String {
    let job = "submit exec numbers.txt --split-size 4KiB --reducers 24 --output out";
    let commands = ["-p", "mapper=sh keys.sh", "-p", "reducer=cut -f 2"];
    let args: Vec<&str> = job.split(' ').chain(commands).collect();
    cluster.submit_line(&[&args[..], &["--speculation", speculation]].concat())
}

/// Waits for the job, and checks its result and its counters.
fn assert_each_once(cluster: &Cluster, id: &str, fault_at: jiff::Timestamp) -> JobView {
    let view = cluster.await_success(id);
    assert_ended_after(&view, fault_at);
    assert_none_failed(&view);
    let output = String::from_utf8(output_bytes(&cluster.path("out"))).expect("it is text");
    let mut times = vec![0; RECORDS as usize];
    for line in output.lines() {
        times[line.parse::<usize>().expect("it is a number")] += 1;
    }
    let lost = times.iter().filter(|times| **times == 0).count();
    let doubled = times.iter().filter(|times| **times > 1).count();
    assert_eq!((lost, doubled), (0, 0), "{}", view.0);
    let counted = &view.0["counters"]["reduce.input.records"];
    assert_eq!(*counted, RECORDS, "{}", view.0);
    view
}

#[test]
#[ignore = "slow"]
fn random_keys_lose_and_double_nothing_when_worker_and_leader_die_amid_reduces() {
    let mut cluster = start(RANDOM_KEYS);
    let (id, held) = cluster.amid_reduces(|| submit(&cluster, "off"));
    cluster.kill_worker(0);
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    cluster.restart_master(kill.seat);
    held.release();

    let view = assert_each_once(&cluster, &id, kill.at);
    assert_eq!(view.0["reduce_resets"], 1, "{}", view.0);
    let shown = String::from_utf8(cluster.run(&["job", "show", &id])).expect("it is text");
    assert!(shown.contains("1: all reduces began again"), "{shown}");
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn random_keys_lose_and_double_nothing_when_a_worker_dies_amid_maps_with_backups() {
    let mut cluster = start(RANDOM_KEYS);
    let held = cluster.hold_maps();
    let id = submit(&cluster, "on");
    held.await_each(&cluster);
    cluster.await_job(&id, "a map of each worker", |it| it.map("completed") >= 3);
    // Worker 1 goes on holding its map, so only a backup attempt can finish that.
    held.release_worker(2);
    let killed_at = jiff::Timestamp::now();
    cluster.kill_worker(0);
    cluster.await_job(&id, "all maps", |it| {
        it.attempts("reruns_of_completed") > 0 && it.map("completed") == it.map("total")
    });
    held.release();

    let view = assert_each_once(&cluster, &id, killed_at);
    assert!(view.attempts("killed") > 0, "{}", view.0);
    assert_sound(&cluster);
}

#[test]
#[ignore = "slow"]
fn random_keys_lose_and_double_nothing_when_workers_die_in_the_plan_and_in_the_commit() {
    let mut cluster = start(RANDOM_KEYS);
    let began_at = jiff::Timestamp::now();
    let orders: Vec<_> = (0..SHAPE.workers)
        .map(|it| cluster.worker_orders(it))
        .collect();
    let give = |order: &str| orders.iter().for_each(|it| it.give(&[order]));
    // Kills the worker that has come to the point, and lets the others wait at the next one.
    let kill_at = |cluster: &mut Cluster, order: &str, next: &str| {
        let has_come = |it: &Orders| it.struck().iter().any(|line| line == order);
        await_true(order, || orders.iter().any(has_come));
        cluster.kill_worker(orders.iter().position(has_come).expect("awaited just now"));
        give(next);
    };
    give("plan-done wait");
    let id = submit(&cluster, "off");
    kill_at(&mut cluster, "plan-done wait", "files-linked wait");
    kill_at(&mut cluster, "files-linked wait", "");

    let view = assert_each_once(&cluster, &id, began_at);
    assert_eq!(view.attempts("lost"), 2, "{}", view.0);
    assert_sound(&cluster);
}

#[test]
fn command_that_writes_the_same_records_again_costs_no_finished_reduce() {
    let mut cluster = start(FIXED_KEYS);
    let (id, held) = cluster.amid_reduces(|| submit(&cluster, "off"));
    let killed_at = jiff::Timestamp::now();
    cluster.kill_worker(0);
    held.release();

    let view = assert_each_once(&cluster, &id, killed_at);
    assert!(view.attempts("reruns_of_completed") > 0, "{}", view.0);
    assert_eq!(view.0["reduce_resets"], 0, "{}", view.0);
    assert_sound(&cluster);
}
