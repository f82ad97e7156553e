//! Two faults at once: what the masters may rely on while workers break and leave.

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::drain::{Departures, Holdings, LeaderKnowledge, logged_holdings};
use vivat_core::placement::{CopyBounds, CopyOrder, DiskView, replication};
use vivat_core::state::{Objection, Observed};
use vivat_core::{State, duties, may_need_rescues};
use vivat_shared::ids::WorkerId;

use crate::script::Runner;

const ALL: &str = "worker-1=9c worker-2=9c worker-3=9c";
/// The first two of three workers have a block.
const DATASET: &str = "register alpha; register beta; register gamma; open-dataset k words; \
    append dataset-1 0 10:1,2; seal dataset-1 1 10";
/// The first worker has planned the first job, with two maps.
const PLANNED: &str = "assign worker-1 job-1.0.0.plan-0; chunk worker-1 job-1.0.0.plan-0.1 0 \
    splits=2; planned worker-1 job-1.0.0.plan-0.1";
const MAPPED: &str = "assign worker-1 job-1.0.0.map-0 job-1.0.0.map-1; \
    mapped worker-1 job-1.0.0.map-0.1 10; mapped worker-1 job-1.0.0.map-1.1 10";

/// Runs lines that are separated by `;`. None may be refused. Returns the output of the last.
fn run(runner: &mut Runner, lines: &str) -> String {
    let mut output = String::new();
    for line in lines.split(';') {
        output = runner.run(line.trim());
        assert!(!output.contains("rejected"), "{line}: {output}");
    }
    output
}

fn started(parts: &[&str]) -> Runner {
    let mut runner = Runner::default();
    run(&mut runner, "open 1; raise-level 6");
    run(&mut runner, &parts.join(";"));
    runner
}

fn mark_disk(runner: &mut Runner, worker: &str) -> String {
    run(runner, &format!("beat {worker} disk=hangs; judge-health"))
}

/// Asks about the second worker at a time. `heard_ms` is when all workers last sent something.
fn ask(departures: &mut Departures, state: &State, now_ms: u64, heard_ms: u64) -> Holdings {
    let known = LeaderKnowledge {
        observed: &Observed::default(),
        now_ms,
        heard_ms: &|_| Some(heard_ms),
        uploads: &|_| 0,
    };
    departures.ask(state, &BTreeSet::from([WorkerId(2)]), known)[&WorkerId(2)]
}

fn disks(state: &State) -> DiskView {
    DiskView {
        free: state.workers().map(|worker| (worker.id, 1_000)).collect(),
        ..DiskView::default()
    }
}

fn copies(state: &State, view: &DiskView) -> Vec<CopyOrder> {
    let bounds = CopyBounds {
        copies_max: 10,
        weight_from_one_max: 10,
        weight_to_one_max: 10,
    };
    replication(state, view, &BTreeMap::new(), bounds)
}

fn ends(orders: &[CopyOrder]) -> Vec<(u32, u32)> {
    orders
        .iter()
        .map(|order| (order.from.0, order.to.0))
        .collect()
}

#[test]
fn copy_counts_only_after_its_holder_was_heard_from_again() {
    let runner = started(&[DATASET, "drain worker-2 on"]);
    let mut departures = Departures::default();
    for now_ms in [1_000, 2_000] {
        let holdings = ask(&mut departures, runner.state(), now_ms, 1_000);
        assert_eq!(holdings.blocks, 1);
        assert_eq!(
            holdings.reason(),
            "a copy on worker-1 does not count: it has not been heard from"
        );
    }
    assert!(ask(&mut departures, runner.state(), 2_000, 1_001).may_go(false));
    departures.ask_anew(WorkerId(2));
    assert!(!ask(&mut departures, runner.state(), 3_000, 1_001).may_go(false));
}

#[test]
fn first_request_of_a_drained_worker_waits_for_the_other_holder_once_more() {
    let runner = started(&[DATASET, "drain worker-2 on"]);
    let mut departures = Departures::default();
    ask(&mut departures, runner.state(), 1_000, 1_000);
    assert!(ask(&mut departures, runner.state(), 2_000, 1_500).may_go(false));
    for (now_ms, heard_ms, may_go) in [(3_000, 2_500, false), (4_000, 3_500, true)] {
        departures.note_request(WorkerId(2), now_ms);
        let holdings = ask(&mut departures, runner.state(), now_ms, heard_ms);
        assert_eq!(holdings.may_go(false), may_go);
    }
}

#[test]
fn silent_holder_is_a_better_source_than_a_disk_that_fails() {
    for (broken, silent) in [(1, 2), (2, 1)] {
        let mut runner = started(&[DATASET]);
        mark_disk(&mut runner, &format!("worker-{broken}"));
        let view = DiskView {
            observed: Observed::default().with(Objection::Silent, [WorkerId(silent)].into()),
            ..disks(runner.state())
        };
        assert_eq!(ends(&copies(runner.state(), &view)), [(silent, 3)]);
    }
}

#[test]
fn copy_on_a_disk_that_fails_lets_nobody_go_and_is_no_source() {
    let mut runner = started(&[DATASET]);
    mark_disk(&mut runner, "worker-1");
    run(&mut runner, "drain worker-2 on");
    let mut departures = Departures::default();
    ask(&mut departures, runner.state(), 1_000, 1_000);
    let holdings = ask(&mut departures, runner.state(), 3_000, 2_000);
    assert!(!holdings.may_go(true));
    assert_eq!(
        holdings.other_holder,
        Some((WorkerId(1), Objection::BadDisk))
    );
    assert_eq!(
        ends(&copies(runner.state(), &disks(runner.state()))),
        [(2, 3)]
    );
}

#[test]
fn failed_copy_is_followed_by_one_with_other_ends_until_each_pair_was_tried() {
    let runner = started(&[DATASET, "register delta; drain worker-2 on"]);
    let mut view = disks(runner.state());
    let mut tried = BTreeSet::new();
    for _ in 0..4 {
        let order = copies(runner.state(), &view)[0];
        assert!(tried.insert((order.from, order.to)), "{tried:?}");
        view.failures.note(order.from, order.to, 0);
    }
}

#[test]
fn copy_is_given_up_when_an_end_falls_silent() {
    let runner = started(&[DATASET, "drain worker-2 on"]);
    let state = runner.state();
    let order = copies(state, &disks(state))[0];
    for (silent, is_futile) in [(1, false), (2, true), (3, true)] {
        let view = DiskView {
            observed: Observed::default().with(Objection::Silent, [WorkerId(silent)].into()),
            ..disks(state)
        };
        assert_eq!(order.is_futile(state, &view), is_futile, "{silent}");
    }
}

#[test]
fn disk_that_fails_sends_its_last_copies_one_at_a_time() {
    let blocks = "append dataset-1 0 10:1 10:1 10:1; seal dataset-1 3 30";
    let mut runner = started(&[
        "register alpha; register beta; open-dataset k words",
        blocks,
    ]);
    assert_eq!(copies(runner.state(), &disks(runner.state())).len(), 3);
    mark_disk(&mut runner, "worker-1");
    assert_eq!(copies(runner.state(), &disks(runner.state())).len(), 1);
}

#[test]
fn segments_are_not_handed_to_a_disk_that_fails() {
    let workers = "register alpha features=handover; register beta features=handover; \
        register gamma features=handover; submit job reducers=1";
    let mut runner = started(&[workers, PLANNED, MAPPED, "drain worker-1 on"]);
    mark_disk(&mut runner, "worker-2");
    for turn in 0..2 {
        let orders = run(&mut runner, &format!("handovers {turn}"));
        assert!(orders.starts_with("worker-1 to worker-3"), "{orders}");
    }
}

#[test]
fn maps_on_a_disk_that_fails_run_again_at_once_when_another_worker_can_run_them() {
    for is_other_first in [true, false] {
        let mut runner = started(&["register alpha; submit job reducers=1", PLANNED, MAPPED]);
        if is_other_first {
            run(&mut runner, "register beta");
        }
        let mut output = mark_disk(&mut runner, "worker-1");
        if !is_other_first {
            assert!(!output.contains("lost"), "{output}");
            output = run(&mut runner, "register beta");
        }
        assert_eq!(output.matches("lost").count(), 2, "{output}");
    }
}

#[test]
fn result_on_an_unreadable_worker_is_no_failure_of_its_task() {
    let job = "register alpha; register beta; submit job reducers=1 attempts=1 dataset=out";
    let mut runner = started(&[job, PLANNED, MAPPED, "assign worker-2 job-1.0.0.reduce-0"]);
    mark_disk(&mut runner, "worker-2");
    run(
        &mut runner,
        "reduced worker-2 job-1.0.0.reduce-0.1 blocks=10:2",
    );
    let job = runner.state().jobs().next().unwrap();
    assert!(job.active().is_some());
    assert_eq!((job.counts.failed, job.counts.killed), (0, 1));
}

#[test]
fn download_keeps_its_worker_until_the_job_ends() {
    let planned = format!("{PLANNED} downloaded=5");
    let mut runner = started(&["register alpha; register beta; submit job", &planned]);
    run(&mut runner, "leave worker-1 idle");
    let reason = logged_holdings(runner.state(), WorkerId(1)).reason();
    assert_eq!(reason, "job-1 needs the web files that it has downloaded");
    run(&mut runner, "cancel job-1; leave worker-1 idle drop");
    assert!(runner.state().worker(WorkerId(1)).is_none());
}

#[test]
fn download_does_not_keep_a_worker_whose_time_is_up_if_nobody_could_read_it() {
    let planned = format!("{PLANNED} downloaded=5");
    let mut runner = started(&["register alpha; register beta; submit job", &planned]);
    run(&mut runner, "leave worker-1 final; leave worker-1 final");
    assert!(runner.state().worker(WorkerId(1)).is_some());
    run(&mut runner, "leave worker-2 final; leave worker-1 final");
    assert!(runner.state().worker(WorkerId(1)).is_none());
}

#[test]
fn download_does_not_keep_it_for_a_worker_that_cannot_run_the_job() {
    let workers = "register alpha features=task.secrets; register beta";
    let job = "announce worker-1 1 lake=all; submit job secrets=lake";
    let mut runner = started(&[workers, job, &format!("{PLANNED} downloaded=5")]);
    assert!(logged_holdings(runner.state(), WorkerId(1)).is_needed());
    run(&mut runner, "leave worker-1 final; leave worker-1 final");
    assert!(runner.state().worker(WorkerId(1)).is_none());
}

#[test]
fn maps_on_a_disk_that_fails_count_while_the_scheduler_finds_no_other_worker() {
    let mut runner = started(&[
        "register alpha; register beta; submit job reducers=1",
        PLANNED,
    ]);
    mark_disk(&mut runner, "worker-1");
    let mapped = run(&mut runner, MAPPED);
    assert!(!mapped.contains("lost"), "{mapped}");
    let granted = run(&mut runner, "assign worker-2 job-1.0.0.reduce-0");
    assert_eq!(granted.matches("lost").count(), 2, "{granted}");
}

#[test]
fn late_heartbeat_causes_copies_only_of_blocks_that_a_draining_worker_has() {
    for (draining, orders) in [("worker-4", 0), ("worker-2", 1)] {
        let drain = format!("register delta; drain {draining} on");
        let runner = started(&[DATASET, &drain]);
        let view = DiskView {
            observed: Observed::default().with(Objection::Silent, [WorkerId(1)].into()),
            ..disks(runner.state())
        };
        assert_eq!(copies(runner.state(), &view).len(), orders, "{draining}");
    }
}

#[test]
fn plan_that_nobody_has_checked_gets_the_remark() {
    let mut runner = started(&[
        "register alpha; register beta; submit job; assign worker-1 job-1.0.0.plan-0",
        "handed-back worker-1 job-1.0.0.plan-0.1 absent=table",
    ]);
    let grants = run(&mut runner, "schedule worker-1=9c worker-2=rests");
    assert!(grants.contains("worker-1"), "{grants}");
    let terms = run(
        &mut runner,
        "assign worker-1 job-1.0.0.plan-0; terms job-1.0.0.plan-0.2",
    );
    assert!(terms.contains("lacks_witness: true"), "{terms}");
}

#[test]
fn failed_task_does_not_wait_for_the_hours_of_another_worker() {
    let mut runner = started(&[
        "register alpha; register beta; submit job reducers=1",
        PLANNED,
    ]);
    run(
        &mut runner,
        "assign worker-1 job-1.0.0.map-0; failed worker-1 job-1.0.0.map-0.1 program",
    );
    for (other, is_granted) in [("0", false), ("rests", true)] {
        let grants = run(
            &mut runner,
            &format!("schedule worker-1=9c worker-2={other}"),
        );
        assert_eq!(grants.contains("map-0"), is_granted, "{grants}");
    }
}

#[test]
fn deadline_of_a_drain_spares_only_commands_that_must_not_be_repeated() {
    for (attempts_max, revoked) in [(1, 0), (2, 1)] {
        let job = format!("submit job program=exec attempts={attempts_max} speculation=off");
        let drained = "assign worker-1 job-1.0.0.map-0; drain worker-1 on deadline=0";
        let runner = started(&["register alpha programs=exec", &job, PLANNED, drained]);
        assert_eq!(duties::due(runner.state(), 1).revoke.len(), revoked);
    }
}

#[test]
fn worker_that_holds_up_a_task_is_no_capacity_unless_the_task_cannot_move() {
    let job = "register alpha slots=2; submit job; assign worker-1 job-1.0.0.plan-0";
    for (stillness, live) in [
        ("29000", 2),
        ("31000", 0),
        ("31000:store", 2),
        ("31000:past", 2),
    ] {
        let beat = format!("beat worker-1 job-1.0.0.plan-0.1={stillness}; judge-health");
        let demand = run(&mut started(&[job, &beat]), "demand worker-1=9c");
        assert_eq!(demand, format!("1 wanted, {live} live\n"), "{stillness}");
    }
}

#[test]
fn worker_on_which_a_task_has_stalled_before_is_no_capacity_while_it_stalls_again() {
    let mut runner = started(&[
        "register alpha; register beta; submit job; assign worker-2 job-1.0.0.plan-0",
        "killed worker-2 job-1.0.0.plan-0.1 stalled; assign worker-1 job-1.0.0.plan-0",
        "beat worker-1 job-1.0.0.plan-0.2=31000; judge-health",
    ]);
    let demand = run(&mut runner, "demand worker-1=9c worker-2=9c");
    assert_eq!(demand, "1 wanted, 0 live\n");
}

#[test]
fn stalled_task_moves_to_a_worker_on_which_it_has_failed() {
    let mut runner = started(&[
        "register alpha; register beta; submit job reducers=1",
        PLANNED,
    ]);
    run(
        &mut runner,
        "assign worker-2 job-1.0.0.map-0; failed worker-2 job-1.0.0.map-0.1 program; \
         assign worker-1 job-1.0.0.map-0; beat worker-1 job-1.0.0.map-0.2=31000; judge-health",
    );
    let rescues = run(&mut runner, "rescues worker-1=9c worker-2=9c");
    assert!(rescues.contains("worker-2"), "{rescues}");
}

#[test]
fn backup_that_waits_behind_its_stalled_attempt_makes_room_for_another() {
    let mut runner = started(&[
        "register alpha; submit job reducers=1",
        PLANNED,
        "assign worker-1 job-1.0.0.map-0; back-up worker-1 job-1.0.0.map-0",
        "beat worker-1 job-1.0.0.map-0.1=31000; judge-health; register beta; register gamma",
    ]);
    let rescues = run(&mut runner, &format!("rescues {ALL}"));
    assert!(
        rescues.contains("worker-1 abandons job-1.0.0.map-0.2"),
        "{rescues}"
    );
}

#[test]
fn stalled_task_prefers_a_worker_on_which_it_has_failed_to_one_on_which_it_has_stalled() {
    let mut runner = started(&[
        "register alpha; register beta; register gamma; submit job reducers=1",
        PLANNED,
        "assign worker-2 job-1.0.0.map-0; killed worker-2 job-1.0.0.map-0.1 stalled",
        "assign worker-3 job-1.0.0.map-0; failed worker-3 job-1.0.0.map-0.2 program",
        "assign worker-1 job-1.0.0.map-0; beat worker-1 job-1.0.0.map-0.3=31000; judge-health",
    ]);
    let rescues = run(&mut runner, &format!("rescues {ALL}"));
    assert!(rescues.contains("worker-3"), "{rescues}");
}

#[test]
fn second_opinion_is_not_awaited_for_ever_from_a_worker_whose_attempts_stall() {
    let mut runner = started(&[
        "register alpha; register beta; submit job reducers=1",
        PLANNED,
        "assign worker-2 job-1.0.0.map-0 job-1.0.0.map-1",
        "failed worker-2 job-1.0.0.map-0.1 not-found; failed worker-2 job-1.0.0.map-1.1 not-found",
        "assign worker-1 job-1.0.0.map-0; beat worker-1 job-1.0.0.map-0.2=31000; judge-health",
    ]);
    for (now_ms, is_over) in [(1_000, false), (40_000, true)] {
        run(&mut runner, &format!("now {now_ms}; drain worker-1 off"));
        let grants = run(&mut runner, "schedule worker-1=0 worker-2=9c");
        assert_eq!(grants.contains("map-1"), is_over, "{grants}");
        let rescues = run(&mut runner, "rescues worker-1=0 worker-2=9c");
        assert_eq!(rescues.contains("worker-2"), is_over, "{rescues}");
    }
}

#[test]
fn reduce_that_must_not_be_repeated_is_asked_to_move_and_not_revoked() {
    let mut runner = started(&[
        "register alpha programs=exec; register beta programs=exec features=absences",
        "submit job program=exec attempts=1 speculation=off reducers=1",
        PLANNED,
        MAPPED,
        "assign worker-2 job-1.0.0.reduce-0",
        "unreachable worker-2 job-1.0.0.reduce-0.1 job-1.0.0.map-1.1 worker-1 gone",
        "judge worker-1 job-1.0.0.map-1.1 healthy",
    ]);
    assert!(!may_need_rescues(runner.state()));
    let judged = run(&mut runner, "judge worker-1 job-1.0.0.map-1.1 healthy");
    assert!(!judged.contains("revoked"), "{judged}");
    assert!(may_need_rescues(runner.state()));
    let rescues = run(&mut runner, "rescues worker-1=9c worker-2=9c");
    let expected = "worker-2 abandons job-1.0.0.reduce-0.1";
    assert!(rescues.contains(expected), "{rescues}");

    run(&mut runner, "handed-back worker-2 job-1.0.0.reduce-0.1");
    let grants = run(&mut runner, "schedule worker-1=0 worker-2=9c");
    assert!(!grants.contains("reduce-0"), "{grants}");
    let grants = run(&mut runner, "schedule worker-1=9c worker-2=9c");
    assert!(grants.contains("reduce-0"), "{grants}");
}

#[test]
fn second_opinion_that_keeps_stalling_on_two_workers_returns_to_the_first_one() {
    let mut runner = started(&[
        "register alpha; register beta; register gamma; submit job reducers=1",
        PLANNED,
        "assign worker-3 job-1.0.0.map-0; failed worker-3 job-1.0.0.map-0.1 not-found",
    ]);
    for (number, worker) in (2..).zip(["worker-1", "worker-2", "worker-1", "worker-2"]) {
        let grants = run(&mut runner, "schedule worker-1=0 worker-2=0 worker-3=9c");
        assert!(!grants.contains("map-0"), "{grants}");
        let killed = format!("killed {worker} job-1.0.0.map-0.{number} stalled");
        run(
            &mut runner,
            &format!("assign {worker} job-1.0.0.map-0; {killed}"),
        );
    }
    let grants = run(&mut runner, "schedule worker-1=0 worker-2=0 worker-3=9c");
    assert!(grants.contains("map-0"), "{grants}");
}

#[test]
fn overruled_worker_gets_a_task_only_when_that_has_stalled_three_times() {
    let mut runner = started(&[
        "register alpha; register beta; submit job reducers=1",
        PLANNED,
        "assign worker-2 job-1.0.0.map-0; failed worker-2 job-1.0.0.map-0.1 not-found",
        "assign worker-1 job-1.0.0.map-0; mapped worker-1 job-1.0.0.map-0.2 10",
        "assign worker-1 job-1.0.0.map-1; beat worker-1 job-1.0.0.map-1.1=31000; judge-health",
        "now 40000; drain worker-1 off",
    ]);
    let grants = run(&mut runner, "schedule worker-1=0 worker-2=9c");
    assert!(!grants.contains("reduce-0"), "{grants}");
    let grants = run(&mut runner, "schedule worker-1=9c worker-2=9c");
    assert!(grants.contains("reduce-0"), "{grants}");

    for number in 1..=3 {
        let killed = format!("killed worker-1 job-1.0.0.map-1.{number} stalled");
        run(&mut runner, &killed);
        let grants = run(&mut runner, "schedule worker-1=0 worker-2=9c");
        assert_eq!(grants.contains("map-1"), number == 3, "{grants}");
        if number < 3 {
            run(&mut runner, "assign worker-1 job-1.0.0.map-1");
        }
    }
    run(
        &mut runner,
        "assign worker-2 job-1.0.0.map-1; mapped worker-2 job-1.0.0.map-1.4 10",
    );
    let grants = run(&mut runner, "schedule worker-1=0 worker-2=9c");
    assert!(grants.contains("reduce-0"), "{grants}");
}

#[test]
fn task_waits_longer_for_its_fourth_move_and_then_goes_where_it_was_least_often() {
    let workers = "register alpha; register beta; register gamma";
    let mut runner = started(&[workers, "submit job speculation=off reducers=1", PLANNED]);
    let map = "job-1.0.0.map-0";
    for (number, worker) in [(1, "worker-2"), (2, "worker-2"), (3, "worker-3")] {
        let killed = format!("killed {worker} {map}.{number} stalled");
        run(&mut runner, &format!("assign {worker} {map}; {killed}"));
    }
    run(&mut runner, &format!("assign worker-1 {map}"));
    for (still_ms, moves) in [(31_000, false), (61_000, true)] {
        let beat = format!("beat worker-1 {map}.4={still_ms}; judge-health");
        let rescues = run(&mut runner, &format!("{beat}; rescues {ALL}"));
        assert_eq!(rescues.contains("worker-1 abandons"), moves, "{rescues}");
    }
    let killed = format!("killed worker-1 {map}.4 stalled");
    let grants = run(
        &mut runner,
        &format!("{killed}; schedule worker-2=9 worker-3=1"),
    );
    assert!(grants.contains("map-0 to worker-3"), "{grants}");
}

#[test]
fn failed_copy_is_not_repeated_because_other_ends_have_failed_more_often_before() {
    let runner = started(&[DATASET, "drain worker-2 on"]);
    let mut view = disks(runner.state());
    for source in [1, 1, 1, 2] {
        view.failures.note(WorkerId(source), WorkerId(3), 0);
    }
    assert_eq!(ends(&copies(runner.state(), &view)), [(1, 3)]);
}

#[test]
fn failed_copy_is_not_repeated_because_another_block_has_failed_between_the_other_ends() {
    let runner = started(&[DATASET, "drain worker-2 on"]);
    let mut view = disks(runner.state());
    let block = copies(runner.state(), &view)[0].block.id;
    view.failures.note_copy(block, WorkerId(1), WorkerId(3), 0);
    view.failures.note(WorkerId(2), WorkerId(3), 0);
    assert_eq!(ends(&copies(runner.state(), &view)), [(2, 3)]);
}

#[test]
fn silent_command_is_given_up_once_the_disk_of_its_worker_has_failed() {
    let mut runner = started(&[
        "register alpha; register beta; submit job reducers=1",
        PLANNED,
        "assign worker-1 job-1.0.0.map-0",
    ]);
    let rescues = "rescues worker-1=9c worker-2=9c job-1.0.0.map-0.1=0:0:0:0";
    for (disk, is_given_up) in [("", false), ("disk=hangs ", true)] {
        let beat = format!("beat worker-1 {disk}job-1.0.0.map-0.1=25000:command");
        let orders = run(&mut runner, &format!("{beat}; judge-health; {rescues}"));
        let abandons = orders.contains("worker-1 abandons job-1.0.0.map-0.1");
        assert_eq!(abandons, is_given_up, "{orders}");
    }
}
