//! Jobs that read and write datasets, with and without workers and leaders that die (S2, S6, S15).

use std::fs;

use serde_json::Value;

use crate::datasets::{await_agreement, copies, places, refused, three_workers};
use crate::faults::SHAPE;
use crate::harness::{Cluster, Extras, JobView, Shape, describe, output_bytes, parse, words};

/// Blocks of an input, enough for every worker to have some.
const BLOCKS: usize = 30;
const BYTES: usize = 2 * 1024 * 1024;
/// Enough input that the job still runs when the test interferes.
const MANY_BYTES: usize = 24 * 1024 * 1024;

/// Stores generated words as a dataset, and returns the expected word count.
fn put_words(cluster: &Cluster, name: &str, bytes: usize, seed: u64) -> Vec<u8> {
    let file = format!("{name}.txt");
    fs::write(cluster.path(&file), words::generate(bytes, seed))
        .expect("the test writes its input");
    let block_size = (bytes / BLOCKS).to_string();
    cluster.run(&["data", "put", name, &file, "--block-size", &block_size]);
    let oracle = ["run", "--sequential", "word-count", &file];
    cluster.run(&oracle)
}

fn submit(cluster: &Cluster, args: &[&str]) -> String {
    cluster.submit_line(&[&["submit"], args].concat())
}

/// The lines of a word count in an order that doesn't depend on the number of partitions.
pub fn sorted(bytes: &[u8]) -> Vec<&[u8]> {
    let mut lines: Vec<&[u8]> = bytes.split_inclusive(|byte| *byte == b'\n').collect();
    lines.sort_unstable();
    lines
}

fn assert_counts(cluster: &Cluster, job: &str, oracle: &[u8]) {
    let output = cluster.run(&["job", "output", job]);
    assert!(
        sorted(&output) == sorted(oracle),
        "{job} has other counts than the oracle"
    );
}

#[test]
fn result_is_a_dataset_and_the_next_jobs_input() {
    let cluster = Cluster::start(three_workers());
    let oracle = put_words(&cluster, "words", BYTES, 31);
    let job = submit(&cluster, &["word-count", "vivat://words"]);
    let view = cluster.await_success(&job);
    assert_eq!(view.0["output"], format!("vivat://{job}"));
    assert_counts(&cluster, &job, &oracle);
    // The counters cover every byte that the maps read, and most of it was local.
    let counters = parse(&cluster.vivat(&["job", "counters", &job, "-o", "json"]));
    let sum = |name: &str| counters[name].as_u64().unwrap_or(0);
    let (local, remote) = (sum("map.input.local.bytes"), sum("map.input.remote.bytes"));
    assert!(local + remote >= BYTES as u64, "{counters}");
    assert!(
        local > remote,
        "maps don't run where their blocks are: {counters}"
    );

    let next = submit(
        &cluster,
        &[
            "grep",
            &format!("vivat://{job}"),
            "-p",
            "pattern=.",
            "--output",
            "vivat://all",
        ],
    );
    cluster.await_success(&next);
    let printed = cluster.run(&["data", "cat", "all"]);
    let printed = String::from_utf8(printed).expect("words are UTF-8");
    let named = format!("vivat://{job}/part-");
    let counted = printed.lines().map(|line| {
        let (_part, rest) = line
            .strip_prefix(&named)
            .and_then(|rest| rest.split_once(':'))
            .unwrap_or_else(|| panic!("grep names the file: {line}"));
        format!("{rest}\n")
    });
    let mut counted: Vec<String> = counted.collect();
    counted.sort_unstable();
    let oracle: Vec<String> = sorted(&oracle)
        .iter()
        .map(|line| String::from_utf8_lossy(line).into_owned())
        .collect();
    assert!(counted == oracle, "the chain lost or changed a line");
    assert!(copies(&cluster, "all").iter().all(|&copies| copies == 2));
    await_agreement(&cluster);
}

#[test]
#[ignore = "slow"]
fn job_on_datasets_outlives_a_worker_and_the_leader() {
    let mut cluster = Cluster::start_with(SHAPE, &Extras::short_lease());
    let oracle = put_words(&cluster, "words", MANY_BYTES, 32);
    let args = ["word-count", "vivat://words", "--split-size", "16KiB"];
    let job = submit(&cluster, &args);
    cluster.await_job(&job, "maps under way", JobView::is_amid_maps);
    cluster.kill_worker(1);
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    cluster.await_success(&job);
    assert_counts(&cluster, &job, &oracle);
    cluster.await_status("the loss", |status| status.workers_lost() == 1);
    await_agreement(&cluster);
    for name in ["words", job.as_str()] {
        assert!(copies(&cluster, name).iter().all(|&copies| copies == 2));
    }
    cluster.assert_serves_another_job();
}

#[test]
fn dataset_that_a_job_reads_stays_until_the_job_ends() {
    let mut cluster = Cluster::start(three_workers());
    let oracle = put_words(&cluster, "words", BYTES, 33);
    // The workers are stopped, so that the job cannot run before the test looks at it.
    for worker in 0..3 {
        cluster.kill_worker(worker);
    }
    let job = submit(
        &cluster,
        &["word-count", "vivat://words", "--output", "vivat://counts"],
    );
    let message = refused(&cluster, 4, &["data", "rm", "words", "--yes"]);
    assert!(message.contains(&job), "{message}");
    for worker in 0..3 {
        cluster.restart_worker(worker);
    }
    cluster.await_success(&job);
    cluster.run(&["data", "rm", "words", "--yes"]);
    assert_counts(&cluster, &job, &oracle);
    await_agreement(&cluster);
}

#[test]
fn name_of_a_result_is_taken_once_unless_it_may_be_replaced() {
    let cluster = Cluster::start(three_workers());
    put_words(&cluster, "words", BYTES, 34);
    let second = put_words(&cluster, "other", BYTES, 35);
    let count = |input: &str, more: &[&str]| {
        let args = [
            "submit",
            "word-count",
            input,
            "--output",
            "vivat://counts",
            "--wait",
        ];
        cluster.vivat(&[&args[..], more].concat())
    };
    let first = count("vivat://words", &[]);
    assert!(first.status.success(), "{}", describe(&first));
    let refused = count("vivat://other", &[]);
    assert_eq!(refused.status.code(), Some(4), "{}", describe(&refused));
    let replaced = count("vivat://other", &["--overwrite"]);
    assert!(replaced.status.success(), "{}", describe(&replaced));
    let counts = cluster.run(&["data", "cat", "counts"]);
    assert!(sorted(&counts) == sorted(&second), "not the later result");
    // The blocks of the replaced dataset are deleted, too.
    await_agreement(&cluster);
}

#[test]
fn cancelled_job_leaves_no_block_behind() {
    let mut cluster = Cluster::start(SHAPE);
    put_words(&cluster, "words", BYTES, 36);
    let held = cluster.hold_maps();
    let job = submit(
        &cluster,
        &["word-count", "vivat://words", "--split-size", "64KiB"],
    );
    held.await_each(&cluster);
    cluster.await_job(&job, "maps under way", JobView::is_amid_maps);
    cluster.run(&["job", "cancel", &job, "--yes"]);
    held.release();
    let ended = cluster.await_job_end(&job);
    assert_eq!(ended.state(), "cancelled");
    refused(&cluster, 3, &["data", "cat", &job]);
    await_agreement(&cluster);
    // A new leader finds nothing left to do either.
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    await_agreement(&cluster);
}

#[test]
#[ignore = "slow"]
fn drained_worker_can_go_and_nothing_is_missed() {
    let mut cluster = Cluster::start_with(three_workers(), &Extras::short_lease());
    let oracle = put_words(&cluster, "words", MANY_BYTES, 37);
    let job = submit(
        &cluster,
        &["word-count", "vivat://words", "--split-size", "64KiB"],
    );
    cluster.await_job(&job, "maps under way", JobView::is_amid_maps);
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let node = nodes[0]["worker_id"].as_str().expect("an id").to_owned();
    let pid = nodes[0]["pid"].as_u64();
    cluster.run(&["node", "drain", &node, "--wait", "--timeout", "300s"]);
    let index = (0..3)
        .find(|index| Some(u64::from(cluster.worker(*index).id())) == pid)
        .expect("one of ours");
    cluster.kill_worker(index);
    cluster.await_success(&job);
    assert_counts(&cluster, &job, &oracle);
    let words = cluster.run(&["data", "cat", "words"]);
    assert!(words == fs::read(cluster.path("words.txt")).unwrap());
    cluster.await_status("its end", |status| status.workers_stopped() == 1);
    await_agreement(&cluster);
}

#[test]
fn lines_are_numbered_through_splits_that_end_with_blocks() {
    let cluster = Cluster::start(three_workers());
    put_words(&cluster, "words", BYTES, 38);
    let grep = ["-p", "pattern=[Tt]he", "-p", "line-numbers=true"];
    let file = ["run", "--sequential", "grep", "words.txt"];
    let oracle = cluster.run(&[&file[..], &grep].concat());
    // Blocks have 68 KiB and a few bytes, so every other split is short.
    let dataset = ["grep", "vivat://words", "--split-size", "60KiB"];
    let job = submit(&cluster, &[&dataset[..], &grep].concat());
    cluster.await_success(&job);
    let found = cluster.run(&["job", "output", &job]);
    let found = String::from_utf8(found).expect("words are UTF-8");
    let expected = String::from_utf8(oracle).expect("words are UTF-8");
    assert!(!expected.is_empty());
    assert!(found.replace("vivat://words:", "") == expected.replace("words.txt:", ""));
}

#[test]
fn files_of_another_machine_are_brought_over_and_the_result_comes_back() {
    let cluster = Cluster::start(three_workers());
    fs::create_dir(cluster.path("in")).unwrap();
    for (name, seed) in [("in/a.txt", 41), ("in/b.txt", 42)] {
        fs::write(cluster.path(name), words::generate(100_000, seed)).unwrap();
    }
    let grep = ["grep", "in/*.txt", "-p", "pattern=[Tt]he"];
    let oracle = cluster.run(&[&["run", "--sequential"], &grep[..]].concat());
    assert!(!oracle.is_empty());
    let Some(printed) = cluster.vivat_elsewhere(&[&["run"], &grep[..]].concat()) else {
        return;
    };
    let elsewhere = |args: &[&str]| {
        let output = cluster.vivat_elsewhere(args);
        output.expect("it could be done before")
    };
    assert!(printed.status.success(), "{}", describe(&printed));
    assert!(
        printed.stdout == oracle,
        "names or lines differ from those of a local run"
    );
    let waits = ["--output", "out", "--wait"];
    let fetched = elsewhere(&[&["submit"], &grep[..], &waits].concat());
    assert!(fetched.status.success(), "{}", describe(&fetched));
    assert!(output_bytes(&cluster.path("out")) == oracle);
    let nobody = elsewhere(&[&["submit"], &grep[..], &waits[..2]].concat());
    assert_eq!(nobody.status.code(), Some(2), "{}", describe(&nobody));
    let missing = elsewhere(&["run", "word-count", "nothing.txt"]);
    assert_eq!(missing.status.code(), Some(3), "{}", describe(&missing));
    // No temporary dataset is left behind.
    assert_eq!(cluster.run(&["data", "ls", "-o", "name"]), b"");
    await_agreement(&cluster);
}

/// Returns the first holder of each block of a dataset.
fn holders(cluster: &Cluster, dataset: &str) -> Vec<Value> {
    let places = places(cluster, dataset).into_iter();
    places.map(|place| place["workers"][0].clone()).collect()
}

/// Returns the number that the test gave a worker.
fn index_of(cluster: &mut Cluster, worker: &Value) -> usize {
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let nodes = nodes.as_array().expect("a list");
    let node = nodes.iter().find(|node| node["worker_id"] == *worker);
    let pid = node.and_then(|node| node["pid"].as_u64());
    let pid = pid.expect("the worker is there");
    let index = (0..nodes.len()).find(|index| u64::from(cluster.worker(*index).id()) == pid);
    index.expect("the test started the worker")
}

#[test]
fn job_waits_for_the_only_worker_that_has_its_input() {
    let mut cluster = Cluster::start_with(Shape::ONE_MASTER, &Extras::short_lease());
    fs::write(cluster.path("words.txt"), words::generate(200_000, 7)).unwrap();
    let put = ["data", "put", "words", "words.txt", "--replicas", "1"];
    cluster.run(&[&put[..], &["--block-size", "20KiB"]].concat());
    let holders = holders(&cluster, "words");
    let index = index_of(&mut cluster, &holders[0]);
    cluster.kill_worker(index);

    // The worker isn't known to be lost yet. Its data cannot be read, but no attempt fails.
    let job = submit(&cluster, &["word-count", "vivat://words"]);
    let waits = |view: &JobView| view.0["reason"] == "WAITING_FOR_INPUT";
    cluster.await_job(&job, "the job waits for its input", waits);
    cluster.restart_worker(index);
    cluster.await_success(&job);
    let oracle = cluster.run(&["run", "--sequential", "word-count", "words.txt"]);
    assert_counts(&cluster, &job, &oracle);
    cluster.assert_serves_another_job();
}

/// The last line of a map's input may end in the next block. If only a dead worker had that block,
/// the map failed again and again, until the job failed.
#[test]
fn map_waits_for_the_worker_that_has_the_block_behind_its_own() {
    let mut cluster = Cluster::start_with(three_workers(), &Extras::short_lease());
    fs::write(cluster.path("words.txt"), words::generate(200_000, 9)).unwrap();
    let put = ["data", "put", "words", "words.txt", "--replicas", "1"];
    cluster.run(&[&put[..], &["--block-size", "20KiB"]].concat());
    let holders = holders(&cluster, "words");
    // The plan reads the first block. Without it, the whole file is one map.
    let other = holders.iter().find(|holder| **holder != holders[0]);
    let other = other.expect("the blocks are on several workers");
    let index = index_of(&mut cluster, other);
    cluster.kill_worker(index);

    let job = submit(&cluster, &["word-count", "vivat://words"]);
    let waits = |view: &JobView| {
        view.0["reason"] == "WAITING_FOR_INPUT"
            && view.map("completed") > 0
            && view.map("running") == 0
    };
    cluster.await_job(&job, "all maps but those without input are done", waits);
    let why = String::from_utf8(cluster.run(&["job", "why", &job])).unwrap();
    let lost = other.as_str().expect("ids are text");
    assert!(why.contains("vivat://words") && why.contains(lost), "{why}");
    cluster.restart_worker(index);
    cluster.await_success(&job);
    let oracle = ["run", "--sequential", "word-count", "words.txt"];
    let oracle = cluster.run(&oracle);
    assert_counts(&cluster, &job, &oracle);
    cluster.assert_serves_another_job();
}
