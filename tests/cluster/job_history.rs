//! The history of jobs: users can get the whole list, store it as a dataset, and query it.

use std::collections::BTreeMap;
use std::fs;

use futures_util::{StreamExt, stream};
use tokio::runtime::Runtime;
use vivat_shared::ids::JobId;
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};
use vivat_shared::limits::JOB_TEXT_BYTES_MAX;

use crate::datasets::refused;
use crate::harness::{Cluster, Extras, Shape, describe};

/// More jobs with long texts than one answer of a leader has room for.
const LONG_JOBS: usize = 600;

/// Asks stored jobs how many ended in each state, and how long they took.
fn mean_seconds(cluster: &Cluster, dataset: &str) -> String {
    let aggregate = "-paggregate=count, seconds = mean(epoch(finished_at) - epoch(submitted_at))";
    let line = [
        "run",
        "group-by",
        dataset,
        "--format=jsonl",
        "-pkey=state",
        aggregate,
    ];
    String::from_utf8(cluster.run(&line)).expect("it prints text")
}

/// Returns a line for each final state: how many jobs ended in it, and how many seconds they took
/// on average.
fn expected(cluster: &Cluster) -> Vec<String> {
    let mut times = BTreeMap::<String, Vec<u32>>::new();
    for id in cluster.jobs() {
        let view = cluster.show(&id).expect("the master is well");
        let submitted = view.0["submitted_at"].as_str().expect("it is text");
        let submitted: jiff::Timestamp = submitted.parse().expect("it is a time");
        let took_ms = view.finished_at().as_millisecond() - submitted.as_millisecond();
        let took_ms = u32::try_from(took_ms).expect("it took no weeks");
        let state = view.state().to_owned();
        times.entry(state).or_default().push(took_ms);
    }
    let rows = times.into_iter().map(|(state, times)| {
        let count = u32::try_from(times.len()).expect("they are few");
        let seconds = f64::from(times.iter().sum::<u32>()) / f64::from(count * 1_000);
        format!("{state},{count},{seconds}")
    });
    rows.collect()
}

#[test]
fn ended_jobs_are_stored_by_hand_and_queried() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("words.txt"), "one two two\n").expect("the test owns it");
    fs::write(cluster.path("bad.csv"), "team,points\nA,\"ma\nny\"\n").expect("the test owns it");
    for _ in 0..2 {
        cluster.run(&["submit", "word-count", "words.txt", "--wait"]);
    }
    let sum = [
        "group-by",
        "bad.csv",
        "-pkey=team",
        "-paggregate=sum(points)",
    ];
    refused(&cluster, 1, &[&["submit", "--wait"][..], &sum].concat());

    let list = cluster.run(&["job", "list", "--state=succeeded,failed", "-o=ndjson"]);
    fs::write(cluster.path("jobs.jsonl"), list).expect("the test owns it");
    cluster.run(&["data", "put", "jobs", "jobs.jsonl"]);
    let expected = expected(&cluster);
    assert_eq!(expected.len(), 2, "{expected:?}");
    let answer = mean_seconds(&cluster, "vivat://jobs");
    let mut found: Vec<&str> = answer.lines().collect();
    assert_eq!(found.remove(0), "state,count,seconds", "{answer}");
    found.sort_unstable();
    assert_eq!(found, expected);
}

/// Returns a job that the masters accept although there is no worker.
fn word_count() -> JobSpec {
    let input = InputPattern {
        path: "/dev/null".to_owned(),
        display: "/dev/null".to_owned(),
        visibility: Visibility::Everyone,
    };
    let steps = vec![StepSpec::once("word-count", 1)];
    let output = OutputLocation::Dataset { name: None };
    JobSpec::new(vec![input], steps, output)
}

#[test]
fn list_of_jobs_is_whole_although_one_answer_has_no_room_for_it() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    });
    let spec = JobSpec {
        comment: "c".repeat(JOB_TEXT_BYTES_MAX),
        source: "s".repeat(JOB_TEXT_BYTES_MAX),
        ..word_count()
    };
    let runtime = Runtime::new().expect("a runtime");
    let (mut ids, answered) = runtime.block_on(async {
        let client = cluster.client();
        let (client, spec) = (&client, &spec);
        // Several at once, because each waits for a disk.
        let submitted = stream::iter(0..LONG_JOBS)
            .map(|number| async move { client.submit_job(&format!("long-{number}"), spec).await })
            .buffer_unordered(16)
            .map(|submitted| submitted.expect("the cluster takes it").job);
        let mut ids: Vec<JobId> = submitted.collect().await;
        ids.sort_unstable();
        let answer = client.list_jobs(10_000).await;
        let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
        (ids, answer.expect("the leader answers").len())
    });
    assert!(answered < LONG_JOBS, "one answer has room for all");
    ids.reverse();
    for (flags, expected) in [
        (["--from=0", "--limit=10000"], &ids[..]),
        (["--from=10", "--limit=580"], &ids[10..590]),
    ] {
        let printed = cluster.run(&[&["job", "list", "-oname"][..], &flags].concat());
        let printed = String::from_utf8(printed).expect("ids are text");
        let found: Vec<&str> = printed.lines().collect();
        assert_eq!(found, expected, "{flags:?}");
    }
}

/// Starts a cluster whose list has room for two ended jobs. The others move to datasets.
fn with_a_short_list(shape: Shape) -> Cluster {
    let args = [
        "--finished-jobs=2",
        "--finished-into=old",
        "--finished-every=1s",
    ];
    let extras = Extras {
        master_args: args.map(str::to_owned).to_vec(),
        ..Extras::default()
    };
    Cluster::start_with(shape, &extras)
}

/// Returns the ids of the jobs in all datasets that the masters made, sorted.
fn stored(cluster: &Cluster) -> Vec<String> {
    let names = cluster.run(&["data", "ls", "-oname"]);
    let names = String::from_utf8(names).expect("names are text");
    let mut ids = Vec::new();
    for name in names.lines().filter(|name| name.starts_with("old-")) {
        let lines = cluster.run(&["data", "cat", name]);
        for line in String::from_utf8(lines).expect("JSON is text").lines() {
            let job: serde_json::Value = serde_json::from_str(line).expect("a line of JSON");
            ids.push(job["job_id"].as_str().expect("it has an id").to_owned());
        }
    }
    ids.sort();
    ids
}

#[test]
fn old_jobs_move_to_datasets_and_each_is_there_once_although_a_leader_died() {
    let mut cluster = with_a_short_list(Shape::THREE_MASTERS);
    fs::write(cluster.path("words.txt"), "one two two\n").expect("the test owns it");
    let mut submitted = Vec::new();
    for number in 0..9 {
        let job = cluster.run(&["submit", "word-count", "words.txt", "--wait"]);
        submitted.push(String::from_utf8(job).expect("an id").trim().to_owned());
        if number == 4 {
            let killed = cluster.kill_leader();
            cluster.restart_master(killed.seat);
        }
    }
    submitted.sort();
    let listed = cluster.poll(
        "a list with room for two jobs",
        || Some(cluster.jobs()),
        |listed| listed.len() == 2,
    );
    let mut all = stored(&cluster);
    assert_eq!(all.len(), 7, "{all:?}");
    all.extend(listed);
    all.sort();
    assert_eq!(all, submitted);
}

#[test]
fn old_jobs_stay_and_are_named_while_no_worker_takes_them() {
    let cluster = with_a_short_list(Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    });
    let runtime = Runtime::new().expect("a runtime");
    let submit = |key: &str| {
        let submitted = runtime.block_on(async {
            let client = cluster.client();
            client.submit_job(key, &word_count()).await
        });
        submitted.expect("there is room for new jobs").job
    };
    for key in ["a", "b", "c", "d", "e"] {
        let job = submit(key).to_string();
        cluster.run(&["job", "cancel", &job]);
    }
    let told = cluster.poll(
        "the jobs that wait",
        || Some(describe(&cluster.vivat(&["cluster", "status"]))),
        |told| told.contains("3 ended jobs could not be stored yet, job-1 to job-3"),
    );
    assert!(told.contains("no worker is connected"), "{told}");
    assert_eq!(cluster.jobs().len(), 5);
    assert_eq!(cluster.metric(0, "jobs_unstored"), Some(3));
    submit("f");
}
