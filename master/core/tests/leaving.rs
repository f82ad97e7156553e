//! Workers that leave the list by themselves (S27).

use std::collections::BTreeMap;

use vivat_core::leaving::has_left;
use vivat_core::placement::{CopyBounds, DiskView, replication};
use vivat_core::state::Objection;
use vivat_shared::ids::WorkerId;

use crate::script::Runner;

/// Runs lines that are separated by `;`. None may be refused. Returns the workers' states.
fn run(runner: &mut Runner, lines: &str) -> String {
    for line in lines.split(';') {
        let output = runner.run(line.trim());
        assert!(!output.contains("rejected"), "{line}: {output}");
    }
    let states: Vec<String> = runner
        .state()
        .workers()
        .map(|worker| {
            let word = match runner.state().reliance().is_capacity(worker) {
                Err(Objection::Draining) => "drains",
                Err(Objection::Collecting) => "collects",
                Ok(()) | Err(_) => "works",
            };
            format!("{} {word}", worker.id.0)
        })
        .collect();
    states.join(", ")
}

fn started(lines: &str) -> Runner {
    let mut runner = Runner::default();
    run(&mut runner, "open 1; raise-level 5");
    run(&mut runner, lines);
    runner
}

/// Runs the steps in order, and compares the workers' states after each.
fn check(runner: &mut Runner, steps: &[(&str, &str)]) {
    for (lines, expected) in steps {
        assert_eq!(run(runner, lines), *expected, "after {lines}");
    }
}

const TWO_WITH_A_DATASET: &str = "register alpha; register beta; open-dataset k words";

#[test]
fn of_two_idle_workers_with_the_last_copies_one_leaves_and_the_other_takes_work() {
    let mut runner = started(TWO_WITH_A_DATASET);
    check(
        &mut runner,
        &[
            ("leave worker-1 idle upload", "1 works, 2 works"),
            (
                "append dataset-1 0 10:1,2; seal dataset-1 1 10",
                "1 works, 2 works",
            ),
            ("leave worker-1 idle; leave worker-2 idle drop", "2 works"),
            ("register alpha; leave worker-2 idle", "2 drains, 3 works"),
            ("restart; leave worker-2 stay", "2 works, 3 works"),
            ("leave worker-2 idle; leave worker-3 idle", "2 drains"),
            ("leave worker-2 idle", "2 works"),
            ("drain worker-2 on; leave worker-2 stay", "2 drains"),
        ],
    );
    assert!(has_left(runner.state(), WorkerId(1)));
    assert!(!has_left(runner.state(), WorkerId(4)));
}

#[test]
fn workers_whose_time_is_up_do_not_count_on_each_other() {
    let mut runner = started(TWO_WITH_A_DATASET);
    run(
        &mut runner,
        "append dataset-1 0 10:1,2; seal dataset-1 1 10",
    );
    check(
        &mut runner,
        &[
            (
                "drain worker-2 on; leave worker-1 final drop",
                "1 drains, 2 drains",
            ),
            ("leave worker-2 final drop", "1 drains, 2 drains"),
            ("drain worker-2 off; leave worker-1 final", "2 works"),
        ],
    );
}

#[test]
fn running_job_keeps_the_last_worker_and_the_logs_of_an_ended_one_do_not() {
    let mut runner = started("register alpha; submit job reducers=1");
    run(
        &mut runner,
        "assign worker-1 job-1.0.0.plan-0; chunk worker-1 job-1.0.0.plan-0.1 0 splits=1; \
         planned worker-1 job-1.0.0.plan-0.1; assign worker-1 job-1.0.0.map-0",
    );
    check(
        &mut runner,
        &[
            ("leave worker-1 idle drop", "1 works"),
            ("leave worker-1 final drop", "1 drains"),
            ("mapped worker-1 job-1.0.0.map-0.1 7 log=5:1", "1 drains"),
            ("leave worker-1 final drop", "1 drains"),
            ("cancel job-1; leave worker-1 final", "1 drains"),
            ("leave worker-1 final drop", ""),
        ],
    );
    assert_eq!(runner.state().directory().iter().count(), 0);
    run(&mut runner, "restart; retry again job-1");
}

#[test]
fn name_of_a_worker_that_has_left_is_free_and_keeps_its_credit() {
    let mut runner = started(
        "party; join-party worker/attic old; now 1000; register alpha by=worker/attic; \
         submit job reducers=1; assign worker-1 job-1.0.0.plan-0; now 2000; \
         planned worker-1 job-1.0.0.plan-0.1",
    );
    let credits = runner.run("credits");
    assert!(!credits.contains("attic: 0 ms"), "{credits}");
    assert_eq!(run(&mut runner, "leave worker-1 idle; restart"), "");
    run(&mut runner, "join-party worker/attic new");
    assert_eq!(runner.run("credits"), credits);
    assert!(
        runner
            .run("join-party worker/attic third")
            .contains("rejected")
    );
}

#[test]
fn worker_cannot_leave_below_the_level_or_in_an_old_epoch() {
    let mut runner = Runner::default();
    run(&mut runner, "open 1; raise-level 4; register alpha");
    assert!(runner.run("leave worker-1 final").contains("rejected"));
    run(&mut runner, "raise-level 5; register alpha");
    assert!(runner.run("leave worker-1@3 final").contains("rejected"));
}

/// A loop that allows two workers starts no third, so the job would wait for ever.
#[test]
fn workers_past_their_time_make_room_for_a_new_one_if_a_job_waits() {
    let mut runner = started(TWO_WITH_A_DATASET);
    run(
        &mut runner,
        "append dataset-1 0 10:1 10:2; seal dataset-1 2 20",
    );
    let both = "leave worker-1 final; leave worker-2 final";
    check(
        &mut runner,
        &[
            (both, "1 drains, 2 drains"),
            (both, "1 drains, 2 drains"),
            ("submit job", "1 drains, 2 drains"),
            (both, "1 drains, 2 collects"),
            ("restart; leave worker-2 final", "1 drains, 2 collects"),
        ],
    );
    let liveness = vivat_core::LivenessView::default();
    let demand = vivat_core::view::slot_demand(runner.state(), &liveness, 0, &[], &[]);
    assert_eq!((demand[0].slots_wanted, demand[0].slots_live), (1, 0));
    run(&mut runner, "add worker-2 dataset-1.block-0");
    assert_eq!(run(&mut runner, both), "2 drains");
}

#[test]
fn worker_that_has_handed_all_over_deletes_no_logs_while_another_is_away() {
    let mut runner =
        started("register alpha; register beta; register gamma; submit job reducers=1");
    let states = run(
        &mut runner,
        "assign worker-1 job-1.0.0.plan-0; chunk worker-1 job-1.0.0.plan-0.1 0 splits=2; \
         planned worker-1 job-1.0.0.plan-0.1; \
         assign worker-1 job-1.0.0.map-0; mapped worker-1 job-1.0.0.map-0.1 7 log=5:1,2; \
         assign worker-3 job-1.0.0.map-1; mapped worker-3 job-1.0.0.map-1.1 7 log=5:3; \
         cancel job-1; expire worker-3; leave worker-1 idle",
    );
    assert!(has_left(runner.state(), WorkerId(1)), "{states}");
    assert_eq!(runner.state().directory().iter().count(), 1);
}

#[test]
fn finished_parts_of_a_cancelled_job_are_handed_over() {
    let mut runner = started("register alpha release=newest; register beta release=newest");
    let states = run(
        &mut runner,
        "submit job reducers=2 dataset=out; assign worker-1 job-1.0.0.plan-0; \
         planned worker-1 job-1.0.0.plan-0.1 fingerprint=7; assign worker-1 job-1.0.0.reduce-0; \
         reduced worker-1 job-1.0.0.reduce-0.1 bytes=10 blocks=10:1; \
         cancel job-1; leave worker-1 idle",
    );
    assert_eq!(states, "1 drains, 2 works");

    let disks = DiskView {
        free: [(WorkerId(2), 100)].into(),
        ..DiskView::default()
    };
    let bounds = CopyBounds {
        copies_max: 1,
        weight_from_one_max: 1,
        weight_to_one_max: 1,
    };
    let orders = replication(runner.state(), &disks, &BTreeMap::new(), bounds);
    assert_eq!(orders.len(), 1);
    assert_eq!(run(&mut runner, "leave worker-1 idle drop"), "2 works");
}
