//! The slots that a cluster wants.

use vivat_core::LivenessView;
use vivat_core::view::slot_demand;

use crate::script::Runner;

/// Plans four maps for the first job.
const PLAN: &str = "assign worker-1 job-1.0.0.plan-0
    chunk worker-1 job-1.0.0.plan-0.1 0 splits=4
    planned worker-1 job-1.0.0.plan-0.1 answered";

/// Runs a script. A line like `= 0/2, gpu=1 4/1` checks the wanted and live slots of each row.
fn check(script: &str) {
    let script = format!("open 1\nraise-level 5\n{}", script.replace("PLAN", PLAN));
    let mut runner = Runner::default();
    let mut age_ms = 0;
    let mut trace = Vec::new();
    let mut departed = Vec::new();
    for line in script.lines().map(str::trim) {
        if let Some(now) = line.strip_prefix("now ").and_then(|now| now.parse().ok()) {
            age_ms = now;
        }
        let Some(expected) = line.strip_prefix("= ") else {
            let mut workers: Vec<_> = runner.state().workers().cloned().collect();
            trace.push(format!("{line}\n{}", runner.run(line)));
            workers.retain(|worker| runner.state().worker(worker.id).is_none());
            departed.extend(workers);
            continue;
        };
        let rows: Vec<String> = slot_demand(
            runner.state(),
            &LivenessView::default(),
            age_ms,
            &[],
            &departed,
        )
        .iter()
        .map(|row| format!("{} {}/{}", row.needs, row.slots_wanted, row.slots_live))
        .collect();
        assert_eq!(rows.join(", ").trim(), expected, "{}", trace.concat());
    }
}

#[test]
fn job_wants_slots_from_its_plan_to_its_notification() {
    check(
        "= 0/0
        submit job reducers=1 notify=command
        = 1/0
        register alpha slots=2
        PLAN
        = 4/2
        assign worker-1 job-1.0.0.map-0 job-1.0.0.map-1 job-1.0.0.map-2 job-1.0.0.map-3
        = 4/2
        mapped worker-1 job-1.0.0.map-0.1 10
        mapped worker-1 job-1.0.0.map-1.1 10
        = 2/2
        mapped worker-1 job-1.0.0.map-2.1 10
        mapped worker-1 job-1.0.0.map-3.1 10
        = 1/2
        assign worker-1 job-1.0.0.reduce-0
        reduced worker-1 job-1.0.0.reduce-0.1
        = 1/2
        assign worker-1 job-1.0.0.commit-0
        committed worker-1 job-1.0.0.commit-0.1
        drain worker-1 on
        = 1/0",
    );
}

#[test]
fn job_with_needs_wants_no_plain_slot_and_obeys_its_own_limit() {
    check(
        "submit job needs=cores=2,gpu=1 running=3
        = 0/0, cores=2,gpu=1 1/0
        register alpha slots=8 resources=cores=8,gpu=1
        register beta slots=2
        PLAN
        = 0/10, cores=2,gpu=1 6/2
        cancel job-1
        = 0/10",
    );
}

#[test]
fn limit_of_an_owner_is_used_up_only_by_tasks_that_run() {
    check(
        "register alpha slots=2
        limit default slots=2
        submit plain
        submit learn needs=gpu=1
        submit wide needs=cores=3
        PLAN
        = 2/2, cores=3 0/0, gpu=1 1/0
        assign worker-1 job-1.0.0.map-0 job-1.0.0.map-1
        = 2/2, cores=3 0/0, gpu=1 0/0",
    );
}

#[test]
fn jobs_that_lack_a_secret_or_a_machine_want_one_slot_only_without_workers() {
    check(
        "submit first secrets=lake
        submit second secrets=lake
        submit local host=laptop
        = 1/0
        register alpha slots=2 features=task.secrets
        = 0/2
        announce worker-1 1 lake=all
        = 2/2",
    );
}

#[test]
fn job_that_waits_for_a_store_wants_one_slot_when_a_try_is_due() {
    check(
        "register alpha slots=2
        submit lake
        PLAN
        assign worker-1 job-1.0.0.map-0
        failed worker-1 job-1.0.0.map-0.1 out-of-reach away=certain
        expire worker-1
        = 0/0
        now 60000
        = 1/0",
    );
}

#[test]
fn maps_without_their_input_want_one_slot_when_the_wait_for_it_is_over() {
    check(
        "register alpha slots=2
        open-dataset k words
        append dataset-1 0 10:1 10:1 10:1
        seal dataset-1 3 30
        submit job inputs=vivat://words
        assign worker-1 job-1.0.0.plan-0
        chunk worker-1 job-1.0.0.plan-0.1 0 of=dataset-1 splits=3
        planned worker-1 job-1.0.0.plan-0.1
        = 3/2
        expire worker-1
        = 0/0
        now 60000
        = 1/0",
    );
}

#[test]
fn job_that_new_workers_cannot_serve_starts_only_one() {
    check(
        "submit typo secrets=lkae
        submit local host=laptop
        register alpha slots=2 features=task.secrets
        announce worker-1 1 lake=all
        leave worker-1 idle
        = 0/0
        now 1000
        submit later secrets=pond
        = 1/0
        register beta slots=2 features=task.secrets
        announce worker-2 1 pond=all
        leave worker-2 final
        = 1/0
        cancel job-3
        = 0/0",
    );
}
