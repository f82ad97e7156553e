//! Backs up the masters amid loads, lets those commit, and restores the backup.

use serde_json::Value;

use crate::WORKERS;
use crate::harness::{describe, parse};
use crate::home::{Home, poll};
use crate::jobs::Kind;
use crate::lanes::{Lane, Work};
use crate::nightly::Nightly;
use crate::place::Processes;

const BACKUP: &str = "state.vivat";
const LANES: usize = 3;

/// The loads of the backup run again. Each must succeed, and add no row (S21). No other job may
/// run, because the masters would forget it while its client waits.
pub fn run(place: &mut Processes, home: &Home, nightly: &mut Nightly) {
    let start = |_| Lane::start(home, vec![Work::Submitted(Kind::Load)]);
    let lanes: Vec<Lane> = (0..LANES).map(start).collect();
    home.await_jobs();
    // Without slots, the loads cannot end before the backup is made.
    limit_slots(home, "0");
    let held = || Some(held_jobs(home));
    let held = poll("a load of each lane", held, |held| held.len() == LANES);
    home.insist(&["cluster", "snapshot", "save", BACKUP]);
    limit_slots(home, "none");
    let tables: Vec<Home> = lanes.iter().map(|lane| lane.home.clone()).collect();
    Lane::finish_all(lanes);

    place.restore(&home.path(BACKUP));

    home.await_steady(WORKERS);
    let is_held = |now: &Vec<String>| *now == held;
    poll("the loads of the backup", || Some(held_jobs(home)), is_held);
    limit_slots(home, "none");
    for id in &held {
        let ended = home.vivat(&["job", "wait", id, "--quiet"]);
        assert!(ended.status.success(), "{id}: {}", describe(&ended));
    }
    let lake = home.lake.as_ref().expect("processes share a folder");
    for table in &tables {
        assert!(lake.is_loaded(table), "{} has other rows", table.lane);
    }
    nightly.resume(home);
    home.insist(&["data", "prune", "--yes"]);
    home.assert_inputs_kept();
}

/// Limits all owners but the schedule's, who has a limit of its own.
fn limit_slots(home: &Home, slots: &str) {
    home.insist(&["cluster", "limit", "--default", "--slots", slots]);
}

/// Returns the jobs of the lanes that wait for their owner's limit.
fn held_jobs(home: &Home) -> Vec<String> {
    let jobs = parse(&home.insist(&["job", "list", "-o", "json"]));
    let is_held =
        |job: &&Value| job["reason"] == "WAITING_FOR_OWNER_LIMIT" && job["schedule"].is_null();
    let jobs = jobs.as_array().expect("a list of jobs").iter();
    jobs.filter(is_held)
        .map(|job| job["job_id"].as_str().expect("ids are text").to_owned())
        .collect()
}
