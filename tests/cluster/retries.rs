//! `job retry`: finished steps and tasks don't run again, unless an input or a side file has
//! changed.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::faults::await_true;
use crate::harness::{
    Cluster, Extras, Job, JobView, Shape, assert_same_as_oracle, describe, output_bytes, parse,
};

/// One slot, so that tasks end in a known order.
const ONE_SLOT: Shape = Shape {
    masters: 1,
    workers: 1,
    slots: 1,
};

/// A command has a `/tmp` of its own, where it would never see the file `gate`.
fn start_outside_tmp(shape: Shape) -> Cluster {
    let extras = Extras {
        parent: Some("/var/tmp".into()),
        ..Extras::default()
    };
    Cluster::start_with(shape, &extras)
}

/// Submits a job with two steps: the first counts words, and the second copies the counts.
/// The second fails until the file `gate` exists.
fn submit(cluster: &Cluster) -> String {
    cluster.write_words("words.txt", 512 * 1024, 5);
    let gate = cluster.path("gate");
    let job = format!(
        r#"
            name = "two-steps"
            input = "words.txt"
            output = "out"
            split-size = 65536
            reducers = 2
            max-attempts = 2

            [[step]]
            program = "word-count"

            [[step]]
            program = "exec"
            [step.params]
            mapper = ["/bin/sh", "-c", "test -e {gate} && exec cat"]
        "#,
        gate = gate.display()
    );
    fs::write(cluster.path("job.toml"), job).expect("the test owns it");
    cluster.submit_line(&["submit", "job.toml"])
}

fn await_failure(cluster: &Cluster, id: &str) -> JobView {
    cluster.await_job(id, "failure", |view| view.state() == "failed")
}

fn assert_mended(cluster: &Cluster, id: &str, failed: &JobView) {
    let view = cluster.await_success(id);
    let maps_before = failed.0["counters"]["map.input.records"].clone();
    assert!(!maps_before.is_null(), "{}", failed.0);
    // No map of the first step ran again.
    let spans = cluster.vivat(&["job", "timeline", id, "-o", "json"]);
    assert!(spans.status.success(), "{}", describe(&spans));
    let spans = parse(&spans);
    let spans = spans.as_array().expect("a list");
    let is_map = |span: &&Value| span["step"] == 0 && span["kind"] == "map";
    let maps: Vec<&Value> = spans.iter().filter(is_map).collect();
    let tasks: BTreeSet<&str> = maps.iter().filter_map(|map| map["task"].as_str()).collect();
    let accepted = maps.iter().filter(|map| map["result"] == "accepted");
    assert!(tasks.len() >= 8, "{spans:?}");
    assert_eq!(accepted.count(), tasks.len(), "{spans:?}");
    assert_eq!(view.0["retries"], 1, "{}", view.0);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);

    let reference = cluster.vivat(&[
        "run",
        "word-count",
        "words.txt",
        "--reducers",
        "2",
        "--output",
        "reference",
    ]);
    assert!(reference.status.success(), "{}", describe(&reference));
    let lines = |dir: &str| {
        let bytes = output_bytes(&cluster.path(dir));
        let text = String::from_utf8(bytes).expect("words are text");
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(lines("out"), lines("reference"));
}

#[test]
fn a_retried_job_goes_on_with_the_step_that_failed() {
    let cluster = start_outside_tmp(Shape::ONE_MASTER);
    let id = submit(&cluster);
    let failed = await_failure(&cluster, &id);
    assert_eq!(failed.0["step"], 1, "{}", failed.0);

    let early = cluster.vivat(&["job", "retry", "job-999"]);
    assert_eq!(early.status.code(), Some(3), "{}", describe(&early));

    fs::write(cluster.path("gate"), "").expect("the test owns it");
    cluster.run(&["job", "retry", &id, "--wait"]);
    assert_mended(&cluster, &id, &failed);

    let again = cluster.vivat(&["job", "retry", &id]);
    assert_eq!(again.status.code(), Some(4), "{}", describe(&again));
    let message = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(message.contains("it succeeded"), "{message}");
}

#[test]
fn a_retry_outlives_the_leader_and_counts_once_under_its_key() {
    let mut cluster = start_outside_tmp(Shape::THREE_MASTERS);
    let id = submit(&cluster);
    let failed = await_failure(&cluster, &id);
    fs::write(cluster.path("gate"), "").expect("the test owns it");

    cluster.run(&["job", "retry", &id, "--key", "once"]);
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    cluster.run(&["job", "retry", &id, "--key", "once"]);
    assert_mended(&cluster, &id, &failed);
    cluster.assert_serves_another_job();
}

/// Runs a word count of this many maps and four reduces, until `order` makes it fail.
fn fail_by(cluster: &Cluster, maps: usize, order: &str) -> (Job, String, JobView) {
    const LINE: &str = "a few words, on a line of their own, in a map of their own ....\n";
    fs::write(cluster.path("words.txt"), LINE.repeat(maps)).expect("the test owns it");
    let job = Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: LINE.len(),
        reducers: 4,
        key: None,
    };
    cluster.worker_orders(0).give(&[order]);
    let id = cluster.submit_with(&job, &["--max-attempts=1", "--speculation=off"]);
    let failed = await_failure(cluster, &id);
    cluster.worker_orders(0).withdraw();
    assert_eq!(failed.map("total"), maps as u64, "{}", failed.0);
    (job, id, failed)
}

/// Retries a job until it succeeds. Returns what the command said, and how many attempts succeeded.
fn retry(cluster: &Cluster, id: &str, failed: &JobView) -> (String, u64) {
    let retried = cluster.vivat(&["job", "retry", id, "--wait"]);
    assert!(retried.status.success(), "{}", describe(&retried));
    let succeeded = cluster.await_success(id).attempts("succeeded") - failed.attempts("succeeded");
    let said = String::from_utf8_lossy(&retried.stderr).into_owned();
    (said, succeeded)
}

#[test]
fn after_one_failure_among_twenty_maps_a_retry_runs_one_map() {
    assert_retry_runs_the_last_map_alone(20);
}

#[test]
#[ignore = "slow"]
fn after_one_failure_among_a_thousand_maps_a_retry_runs_one_map() {
    assert_retry_runs_the_last_map_alone(1_000);
}

fn assert_retry_runs_the_last_map_alone(maps: usize) {
    let kept = maps - 1;
    let mut cluster = Cluster::start(Shape {
        masters: 3,
        ..ONE_SLOT
    });
    let (job, id, failed) = fail_by(&cluster, maps, &format!("map-done error {kept}"));
    assert_eq!(failed.0["tasks_kept"], kept, "{}", failed.0);
    // The cause is often mended by a restart. The leader's death must not matter either.
    cluster.kill_worker(0);
    cluster.restart_worker(0);
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    await_true("its segments given back", || {
        let log = cluster.worker(0).log();
        log.contains("segments on the disk reported again")
    });

    let (said, succeeded) = retry(&cluster, &id, &failed);
    let went_on = format!("went on with {kept} finished tasks");
    assert!(said.contains(&went_on), "{said}");
    assert_eq!(succeeded, 1 + 1 + 4 + 1, "plan, map, reduces and commit");
    let view = cluster.await_success(&id);
    assert_eq!(view.0["counters"]["map.input.records"], maps, "{}", view.0);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn retry_keeps_finished_reduces_unless_their_parts_were_deleted() {
    for (deletes, reduces) in [(false, 1), (true, 4)] {
        let cluster = Cluster::start(ONE_SLOT);
        let (job, id, failed) = fail_by(&cluster, 8, "part-done error 3");
        for staging in staging_directories(&cluster).iter().filter(|_| deletes) {
            fs::remove_dir_all(staging).expect("the test owns it");
        }
        assert_eq!(retry(&cluster, &id, &failed).1, 1 + reduces + 1);
        assert_same_as_oracle(&cluster, &job);
    }
}

#[test]
fn blocks_of_kept_reduces_are_no_difference_between_directory_and_disks() {
    let cluster = Cluster::start(ONE_SLOT);
    fs::write(
        cluster.path("words.txt"),
        "a b c d e f g h i j k l m n o p\n",
    )
    .expect("it is ours");
    let job = "submit exec words.txt --reducers 4 --max-attempts 1 -p mapper=fold -p";
    let reducer = "reducer=sh -c 'cat; echo x; [ $mapreduce_task_partition -lt 3 ]'";
    let id = cluster.submit_line(&job.split(' ').chain([reducer]).collect::<Vec<_>>());
    let failed = await_failure(&cluster, &id);
    assert!(failed.reduce("completed") > 0, "{}", failed.0);
    cluster.run(&["data", "check"]);
}

fn staging_directories(cluster: &Cluster) -> Vec<PathBuf> {
    let files = fs::read_dir(cluster.dir()).expect("the test owns it");
    let paths = files.map(|file| file.expect("it can be listed").path());
    let is_staging = |path: &PathBuf| path.extension().is_some_and(|it| it == "staging");
    paths.filter(is_staging).collect()
}

#[test]
fn retry_begins_anew_and_says_so_if_the_input_has_changed() {
    let cluster = Cluster::start(ONE_SLOT);
    let (job, id, failed) = fail_by(&cluster, 8, "map-done error 7");
    // The size stays the same.
    let text = fs::read_to_string(cluster.path("words.txt")).expect("the test wrote it");
    fs::write(cluster.path("words.txt"), text.replace("few", "new")).expect("the test owns it");

    let (said, succeeded) = retry(&cluster, &id, &failed);
    assert!(said.contains("began anew, because an input"), "{said}");
    assert_eq!(succeeded, 1 + 8 + 4 + 1);
    assert_same_as_oracle(&cluster, &job);
}

#[test]
fn retry_goes_back_to_the_first_step_if_a_script_has_changed() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let write = |name: &str, text: &str| fs::write(cluster.path(name), text).expect("it owns it");
    write("in.txt", "a\n");
    write("step.sh", "sed s/$/-old/ | grep -v old-old\n");
    let step = "[[step]]\nprogram = \"exec\"\nparams = { mapper = \"sh step.sh\" }\n";
    let head = "input = \"in.txt\"\noutput = \"out\"\nreducers = 1\nmax-attempts = 1\n";
    write("job.toml", &[head, step, step].concat());
    let id = cluster.submit_line(&["submit", "job.toml"]);
    let failed = await_failure(&cluster, &id);
    assert_eq!(failed.0["step"], 1, "{}", failed.0);

    write("step.sh", "sed s/$/-new/\n");
    retry(&cluster, &id, &failed);
    assert_eq!(cluster.await_success(&id).0["input_changed"], true);
    assert_eq!(output_bytes(&cluster.path("out")), b"a-new-new\n");
}

#[test]
fn kept_segments_and_parts_are_deleted_after_their_time() {
    let extras = Extras {
        settings: vec![("VIVAT_KEPT_TASKS_MS", 1_000)],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(ONE_SLOT, &extras);
    let (job, id, failed) = fail_by(&cluster, 8, "part-done error 3");
    let segments = cluster.path("worker-0/segments").join(&id);
    await_true("the job's files deleted", || {
        !segments.exists() && staging_directories(&cluster).is_empty()
    });
    assert_eq!(retry(&cluster, &id, &failed).1, 1 + 8 + 4 + 1);
    assert_same_as_oracle(&cluster, &job);
}
