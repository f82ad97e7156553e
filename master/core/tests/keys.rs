//! Keys that outlive their jobs (S5).

use vivat_core::limits::OWNER_KEPT_KEYS_MAX;
use vivat_core::state::{KeptKeys, KeyHash};
use vivat_core::temporary::surplus_results;
use vivat_shared::caller::Caller;
use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;
use vivat_shared::keys::KEPT_FOR_MS;

use crate::script::Runner;

#[test]
fn request_that_has_succeeded_never_runs_again_and_all_others_do() {
    let mut runner = Runner::with_worker();
    runner.check("request k first by=client/submit/ann", "job-1, created");
    runner.check(
        "request k first priority=1 by=client/submit/ann",
        "job-1, known",
    );
    runner.check(
        "request k second priority=1 by=client/submit/ann",
        "another specification",
    );
    runner.succeed("job-1", 1);
    runner.check("forget job-1", "done");
    runner.check("request k first by=client/submit/ann", "job-1, known");
    runner.check("request k first by=client/submit/bob", "job-2, created");

    runner.check("request k second by=client/submit/ann", "job-3, created");
    runner.check("request k first by=client/submit/ann", "job-1, known");
    runner.check("cancel job-3", "ended");
    runner.check("forget job-3", "done");
    runner.check("request k second by=client/submit/ann", "job-4, created");
}

#[test]
fn oldest_results_of_forgotten_jobs_go_at_the_bound_of_their_owner() {
    let mut runner = Runner::with_worker();
    for (number, owner) in (1..).zip(["bob", "ann", "ann", "ann"]) {
        let job = JobId(number);
        runner.run(&format!(
            "request {job} same dataset=- reducers=1 by=client/submit/{owner}"
        ));
        runner.check(&format!("mark-result {job} temporary"), "done");
        runner.run(&format!("assign worker-1 {job}.0.0.plan-0"));
        runner.run(&format!("planned worker-1 {job}.0.0.plan-0.1"));
        runner.run(&format!("assign worker-1 {job}.0.0.reduce-0"));
        runner.check(
            &format!("reduced worker-1 {job}.0.0.reduce-0.1 blocks=10:1"),
            "ended",
        );
    }
    for job in ["job-1", "job-3", "job-4"] {
        runner.check(&format!("forget {job}"), "done");
    }
    let surplus = surplus_results(runner.state(), 1);
    let names: Vec<&str> = surplus
        .iter()
        .map(|result| result.spec.name.as_str())
        .collect();
    assert_eq!(names, ["job-3"]);
}

#[test]
fn key_goes_after_90_days_or_at_the_bound_of_its_owner_which_is_then_shown() {
    let hash = |number: u64| KeyHash::new("k", &number.to_le_bytes());
    let ann: Name = "ann".parse().unwrap();
    let mut keys = KeptKeys::default();
    keys.insert(Some(ann.clone()), hash(0), 0, JobId(0), 0);
    for number in 0..=OWNER_KEPT_KEYS_MAX as u64 {
        keys.insert(None, hash(number), 0, JobId(number), 0);
    }
    assert_eq!(keys.find(None, hash(0), 0), None);
    assert_eq!(keys.find(None, hash(1), 0).unwrap().job, JobId(1));
    let usage = keys.usage(&Caller::Local, 0);
    assert!(usage[0].is_cut_short && !usage[1].is_cut_short, "{usage:?}");
    let caller = Caller::Known("client/read/ann".parse().unwrap());
    assert_eq!(keys.usage(&caller, 0), usage[1..]);

    assert!(keys.find(Some(&ann), hash(0), KEPT_FOR_MS - 1).is_some());
    assert_eq!(keys.find(Some(&ann), hash(0), KEPT_FOR_MS), None);
    keys.insert(None, hash(1), 0, JobId(1), KEPT_FOR_MS);
    let usage = keys.usage(&Caller::Local, KEPT_FOR_MS);
    assert_eq!(
        (usage.len(), usage[0].keys, usage[0].is_cut_short),
        (1, 1, false)
    );
}
