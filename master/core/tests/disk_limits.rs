//! Owners' limits on stored bytes. Every dataset here counts with two copies.

use vivat_core::{snapshot, stored};

use crate::script::Runner;

const ALICE: &str = "by=client/submit/alice";
const BOB: &str = "by=client/submit/bob";
const REFUSED: &str = "within the disk limit of alice";
const MIB: u64 = 1024 * 1024;

/// Returns a cluster in which alice's `words` takes 60 of her 100 bytes.
fn cluster() -> Runner {
    let mut runner = Runner::with_worker();
    runner.check("limit alice disk=100", "done");
    runner.check(&format!("open-dataset a words {ALICE}"), "dataset-1, open");
    runner.check("append dataset-1 0 30:1", "1 blocks");
    runner.check("seal dataset-1 1 30", "sealed");
    runner
}

/// Returns alice's bytes, and checks that a master which starts from a snapshot has the same sums.
fn used(runner: &Runner) -> u64 {
    let alice = Some("alice".parse().expect("it is a name"));
    let sums = stored::bytes_by_owner(runner.state());
    let restored = snapshot::decode(&snapshot::encode(runner.state())).expect("it decodes");
    assert_eq!(stored::bytes_by_owner(&restored), sums);
    sums.get(&alice).copied().unwrap_or(0)
}

/// Submits a job of alice, and lets its first reduce write a part. Returns the last output.
fn write_part(runner: &mut Runner, job: u64, options: &str, bytes: u64) -> String {
    let (plan, reduce) = (
        format!("job-{job}.0.0.plan-0"),
        format!("job-{job}.0.0.reduce-0"),
    );
    runner.check(&format!("submit k{job} {options} {ALICE}"), "created");
    runner.check(&format!("assign worker-1 {plan}"), "granted");
    runner.check(&format!("planned worker-1 {plan}.1"), "accepted");
    runner.check(&format!("assign worker-1 {reduce}"), "granted");
    runner.run(&format!(
        "reduced worker-1 {reduce}.1 bytes={bytes} blocks={bytes}:1"
    ))
}

#[test]
fn two_puts_do_not_pass_the_limit_together() {
    let mut runner = cluster();
    runner.run(&format!("open-dataset b one {ALICE}"));
    runner.run(&format!("open-dataset c two {ALICE}"));
    runner.check("append dataset-2 0 15:1", "1 blocks");
    runner.check(
        "append dataset-3 0 6:1",
        "take 90B of 100B, and it needs at least 12B",
    );
    runner.check("append dataset-3 0 5:1", "1 blocks");
    assert_eq!(used(&runner), 100);

    runner.run("limit alice disk=1");
    runner.check("append dataset-3 0 5:1", "1 blocks");
    runner.check("abandon dataset-2", "done");
    runner.check("remove-dataset words", "done");
    assert_eq!(used(&runner), 10);
}

#[test]
fn replacement_counts_against_its_future_owner_in_the_place_of_the_old_dataset() {
    let mut runner = cluster();
    runner.run("limit bob disk=0");
    runner.check("share-dataset words may-change=bob", "done");
    runner.check(
        &format!("open-dataset b words overwrite {BOB}"),
        "dataset-2",
    );
    runner.check("append dataset-2 0 51:1", REFUSED);
    runner.check("append dataset-2 0 50:1", "1 blocks");

    runner.run("share-dataset words");
    runner.check("seal dataset-2 1 50 overwrite", "the disk limit of bob");
    runner.run("share-dataset words may-change=bob");
    runner.check("seal dataset-2 1 50 overwrite", "sealed");
    assert_eq!(used(&runner), 100);
}

#[test]
fn replacing_the_dataset_of_another_owner_makes_no_room() {
    let mut runner = cluster();
    runner.check(&format!("open-dataset b other {BOB}"), "dataset-2");
    runner.check("append dataset-2 0 30:1", "1 blocks");
    runner.check("seal dataset-2 1 30", "sealed");
    runner.check(
        "open-dataset c other overwrite by=client/admin/alice",
        "dataset-3",
    );
    runner.check("append dataset-3 0 21:1", "take 60B of 100B");
}

#[test]
fn job_beyond_the_limit_fails_and_keeps_nothing() {
    let mut runner = cluster();
    let output = write_part(&mut runner, 1, "dataset=words overwrite=yes reducers=1", 51);
    assert!(output.contains("job-1 ended"), "{output}");
    let output = write_part(&mut runner, 2, "dataset=out reducers=2", MIB);
    assert!(output.contains("job-2 ended"), "{output}");
    assert_eq!(used(&runner), 60);

    // The output of a first step is no result.
    let output = write_part(&mut runner, 3, "dataset=out reducers=1 steps=2", MIB);
    assert!(!output.contains("ended"), "{output}");
    write_part(&mut runner, 4, "dataset=half reducers=2", 20);
    assert_eq!(used(&runner), 100);
    runner.check(&format!("submit late dataset=late {ALICE}"), REFUSED);
    runner.check("retry again job-2", REFUSED);
    runner.run("cancel job-4");
    assert_eq!(used(&runner), 60);
}

#[test]
fn only_small_printed_results_pass_the_limit_and_not_without_end() {
    let mut runner = cluster();
    write_part(&mut runner, 1, "dataset=- reducers=1", MIB + 1);
    assert_eq!(used(&runner), 60);
    for job in 2..34 {
        write_part(&mut runner, job, "dataset=- reducers=1", MIB);
    }
    assert_eq!(used(&runner), 60 + 64 * MIB);
    runner.check(&format!("submit more dataset=- {ALICE}"), REFUSED);
    runner.check(&format!("submit folder {ALICE}"), "created");
}

#[test]
fn default_limit_spares_the_history_of_jobs() {
    let mut runner = Runner::with_worker();
    runner.run("limit default disk=0");
    runner.run("open-dataset a jobs by=client/admin/vivat-jobs");
    runner.check("append dataset-1 0 1:1", "1 blocks");
    runner.run("open-dataset b words");
    runner.check("append dataset-2 0 1:1", "cluster limit --default --disk");
}
