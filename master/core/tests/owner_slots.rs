//! The limit on an owner's slots (S26), and how limits are stored.

use std::assert_matches;

use vivat_core::command::{Command, Grant, Proposal, Rejection, Reply};
use vivat_core::limits::LIMITED_OWNERS_MAX;
use vivat_core::{LastTurns, SpareSlot};
use vivat_shared::identity::Name;
use vivat_shared::owner_limits::{Limit, LimitChange};

use crate::script::Runner;

const PULLS: &str = "worker-1=9 worker-2=9";

/// Runs lines, of which none may be refused.
fn run(runner: &mut Runner, lines: &str) {
    for line in lines.lines() {
        let output = runner.run(line.trim());
        assert!(!output.contains("refused"), "{line}: {output}");
    }
}

/// Returns two workers, and a planned job of this many maps for each owner with its options.
fn planned(splits: u32, jobs: &[&str]) -> Runner {
    let mut runner = Runner::default();
    run(
        &mut runner,
        "open 1
        raise-level 5
        register alpha slots=8 resources=cores=8 vivat=0.5.0 features=task.needs
        register beta slots=8 resources=cores=8 vivat=0.5.0 features=task.needs",
    );
    for (number, job) in (1..).zip(jobs) {
        let lines = format!(
            "submit key-{number} by=client/submit/{job}
            assign worker-1 job-{number}.0.0.plan-0
            chunk worker-1 job-{number}.0.0.plan-0.1 0 splits={splits}
            planned worker-1 job-{number}.0.0.plan-0.1"
        );
        run(&mut runner, &lines);
    }
    runner
}

/// Returns how many tasks the scheduler would grant to each of the first jobs.
fn scheduled<const JOBS: usize>(runner: &mut Runner) -> [usize; JOBS] {
    let grants = runner.run(&format!("schedule {PULLS}"));
    std::array::from_fn(|index| grants.matches(&format!("job-{}.", index + 1)).count())
}

fn assert_waits(runner: &mut Runner, job: &str, line: &str) {
    let why = runner.run(&format!("why {job} {PULLS}"));
    assert!(
        why.contains("WAITING_FOR_OWNER_LIMIT") && why.contains(line),
        "{why}"
    );
}

#[test]
fn jobs_of_one_owner_share_its_limit_also_within_an_entry_and_after_a_restart() {
    let mut runner = planned(20, &["ann", "ann", "bob"]);
    run(&mut runner, "limit default slots=4\nlimit ann slots=2");
    assert_eq!(scheduled(&mut runner), [1, 1, 4]);
    let reply = runner.run("assign worker-1 job-1.0.0.map-0 job-1.0.0.map-1 job-2.0.0.map-0");
    assert!(reply.contains("refused: task job-2.0.0.map-0"), "{reply}");

    run(&mut runner, "restart\nopen 2\nlimit ann disk=5");
    assert_eq!(scheduled(&mut runner), [0, 0, 4]);
    assert_waits(&mut runner, "job-2", "slots granted to ann: 2 of 2");

    run(
        &mut runner,
        "limit ann slots=1\nmapped worker-1 job-1.0.0.map-0.1 9,9",
    );
    assert_waits(&mut runner, "job-2", "1 of 1");
    run(&mut runner, "limit ann slots=default");
    assert_eq!(scheduled(&mut runner), [1, 2, 4]);
    run(&mut runner, "limit ann slots=none\nlimit default slots=0");
    let [first, second, of_bob] = scheduled(&mut runner);
    assert!(first + second > 4 && of_bob == 0);
}

#[test]
fn backups_and_spare_slots_count_against_the_limit() {
    let mut runner = planned(2, &["ann", "ann", "ann", "bob"]);
    run(
        &mut runner,
        "assign worker-1 job-1.0.0.map-0 job-1.0.0.map-1
        assign worker-2 job-4.0.0.map-0
        now 1000
        mapped worker-1 job-1.0.0.map-0.1 9,9
        now 60000",
    );
    for free in [0, 1] {
        run(&mut runner, &format!("limit ann slots={}", 1 + free));
        let state = runner.state();
        let slots = state.workers().map(|worker| SpareSlot {
            worker: worker.current(),
            takes_commands: true,
        });
        let grants: Vec<Grant> =
            vivat_core::fill_spare_slots(state, slots.collect(), &LastTurns::default(), 0);
        assert_eq!(grants.len(), free);
        assert_eq!(
            runner.run(&format!("backups {PULLS}")).lines().count(),
            free
        );
        let reply = runner.run("back-up worker-2 job-1.0.0.map-1");
        assert_eq!(reply.contains("refused"), free == 0, "{reply}");
    }
    assert_waits(&mut runner, "job-2", "2 of 2");
}

#[test]
fn lost_maps_run_in_the_slots_of_their_waiting_reduces_even_under_a_lowered_limit() {
    let mut runner = planned(2, &["ann", "ann", "ann"]);
    run(&mut runner, "limit ann slots=4");
    for job in ["job-1", "job-2"] {
        let lines = format!(
            "assign worker-2 {job}.0.0.map-0 {job}.0.0.map-1
            mapped worker-2 {job}.0.0.map-0.1 9,9
            mapped worker-2 {job}.0.0.map-1.1 9,9
            assign worker-1 {job}.0.0.reduce-0 {job}.0.0.reduce-1"
        );
        run(&mut runner, &lines);
    }
    run(
        &mut runner,
        "expire worker-2\nnow 120000\nlimit ann slots=0",
    );
    assert_eq!(scheduled(&mut runner), [0, 0, 0]);
    run(&mut runner, "limit ann slots=1");
    assert_eq!(scheduled(&mut runner), [1, 1, 0]);
    run(
        &mut runner,
        "assign worker-1 job-1.0.0.map-0 job-2.0.0.map-0",
    );
    assert_eq!(scheduled(&mut runner), [0, 0, 0]);
    run(
        &mut runner,
        "limit ann slots=4\nassign worker-1 job-1.0.0.map-1 job-2.0.0.map-1",
    );
    assert_waits(&mut runner, "job-3", "4 of 4");
}

#[test]
fn task_of_several_slots_is_not_starved_and_holds_nobody_up_if_it_never_fits() {
    let mut runner = planned(20, &["ann needs=cores=3", "ann"]);
    run(&mut runner, "limit ann slots=2");
    assert_eq!(scheduled(&mut runner), [0, 2]);
    assert_waits(&mut runner, "job-1", "no task fits");

    run(
        &mut runner,
        "assign worker-1 job-2.0.0.map-0\nlimit ann slots=3",
    );
    assert_eq!(scheduled(&mut runner), [0, 0]);
    assert_waits(&mut runner, "job-2", "kept for another job");
    run(&mut runner, "mapped worker-1 job-2.0.0.map-0.1 9,9");
    assert_eq!(scheduled(&mut runner), [1, 0]);
    run(&mut runner, "assign worker-1 job-1.0.0.map-0");
    assert_waits(&mut runner, "job-2", "3 of 3");
}

#[test]
fn limits_need_their_level_and_an_admin_and_have_a_bound() {
    let mut runner = Runner::default();
    run(&mut runner, "open 1\nraise-level 4");
    assert!(runner.run("limit ann slots=1").contains("0.6.0"));
    run(&mut runner, "raise-level 5");
    assert!(
        runner
            .run("limit ann slots=none by=client/submit/ann")
            .contains("only an admin")
    );

    let changes = (0..=LIMITED_OWNERS_MAX)
        .map(|number| (number, Limit::Max(1)))
        .chain([(0, Limit::Default), (LIMITED_OWNERS_MAX, Limit::Max(1))]);
    let commands = changes.map(|(number, slots)| {
        Command::SetLimits(LimitChange {
            owner: Some(format!("user-{number}").parse::<Name>().unwrap()),
            slots: Some(slots),
            disk: None,
        })
    });
    let proposal = Proposal {
        proposed_at_ms: 0,
        term: 1,
        age_ms: 0,
        commands: commands.collect(),
        callers: [].into(),
    };
    let applied = vivat_core::apply(&mut runner.state().clone(), 100, &proposal);
    assert_matches!(
        applied.replies[LIMITED_OWNERS_MAX - 1..],
        [
            Reply::Done,
            Reply::Rejected(Rejection::Limit { .. }),
            Reply::Done,
            Reply::Done
        ]
    );
}

/// The released autoscaler would add workers for them, and it never removes any.
#[test]
fn tasks_beyond_the_limit_do_not_count_as_waiting_for_slots() {
    let mut runner = planned(20, &["ann", "ann", "bob"]);
    run(&mut runner, "limit ann slots=2");
    assert_eq!(vivat_core::view::tasks_waiting(runner.state()), 22);
}
