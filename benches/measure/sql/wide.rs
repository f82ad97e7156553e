//! Runs each query as it is planned for two slots and for 256, and beside Spark.

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use super::Bench;
use crate::figures::{medians, print_ratios, ratio_goal};
use crate::width::{self, Side};

const GOALS: width::Goals = width::Goals {
    mean_cost: 1.3,
    worst_cost: 3.0,
    mean_speed_up: 40.0,
    worst_speed_up: 15.0,
};
const SPARK: &str = "pyspark-wide";
/// The outline of a stage that writes sets of keys.
const COLLECTS_KEYS: &str = "collect the keys of a join";

pub(super) fn run(bench: &Bench, runs: usize, has_spark: bool) {
    let mut sides = width::start(runs);
    let mut spark = Vec::new();
    for run in 0..runs {
        for query in queries(bench) {
            let rows = sides.each_mut().map(|side| ask(bench, side, run, &query));
            assert_eq!(rows[0], rows[1], "the rows of {query}");
        }
        spark.extend(has_spark.then(|| bench.peer(SPARK).processor));
    }
    assert!(bench.is_right("wide", "narrow"));

    width::report(&sides, &GOALS);
    if has_spark {
        let what = "processor time beside Spark's";
        let (ratio, _) = print_ratios(what, &sides[1].cpu(), &medians(&spark));
        ratio_goal("the mean", ratio, 0.5);
    }
}

fn queries(bench: &Bench) -> Vec<String> {
    let files = fs::read_dir(&bench.queries)
        .expect("it is a folder")
        .flatten();
    let mut names: Vec<String> = files
        .filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".sql")?.to_owned()))
        .collect();
    names.sort();
    names
}

/// Returns the number of the result's rows. The first run prints the stages.
fn ask(bench: &Bench, side: &mut Side, run: usize, query: &str) -> u64 {
    let line = bench.line(side.name, query);
    let job = side.measure(run, query, |side| {
        bench.ask(side.name, Some(&side.cluster), &line)
    });
    let stages = job.0["stages"].as_array().expect("a query has stages");
    side.note_path(run, query, path_ms(stages));
    // A result in parts is too large to be compared, and only its rows are counted.
    let result = format!("{}/{query}.parquet", side.name);
    let _is_a_file = fs::remove_dir_all(bench.answers.path().join(result));

    if run == 0 {
        println!("{query}, {}:", side.name);
        stages.iter().for_each(print_stage);
        let cold_kib = cold_key_bytes(stages) >> 10;
        println!("  with a cold cache, the tasks would read {cold_kib} KiB of stored keys");
    }
    stages.last().map_or(0, |stage| figure(stage, "rows"))
}

/// Returns the longest chain of stages that read each other. A stage that reads none follows all
/// surveys and earlier plans.
fn path_ms(stages: &[Value]) -> u64 {
    let plans = stages.chunk_by(|one, next| figure(one, "number") < figure(next, "number"));
    let of_plan = |plan: &[Value]| {
        let mut ends_ms = BTreeMap::new();
        for stage in plan {
            let reads = stage["reads"].as_array().into_iter().flatten();
            let inputs_ms = reads.filter_map(|read| ends_ms.get(&read.as_u64()?).copied());
            let end_ms = inputs_ms.max().unwrap_or(0) + figure(stage, "longest_task_ms");
            ends_ms.insert(figure(stage, "number"), end_ms);
        }
        ends_ms.into_values().max().unwrap_or(0)
    };
    plans.map(of_plan).sum()
}

/// Returns how much of the stored sets of keys the tasks would read, if each had a new process.
fn cold_key_bytes(stages: &[Value]) -> u64 {
    let mut bytes = 0;
    for sets in stages
        .iter()
        .filter(|stage| stage["operators"][0] == COLLECTS_KEYS)
    {
        for reader in stages {
            if reader["reads"]
                .as_array()
                .is_some_and(|reads| reads.contains(&sets["number"]))
            {
                bytes += figure(reader, "tasks") * figure(sets, "bytes");
            }
        }
    }
    bytes
}

fn figure(stage: &Value, name: &str) -> u64 {
    stage[name].as_u64().unwrap_or(0)
}

fn print_stage(stage: &Value) {
    let [tasks, cpu_ms, median_ms, longest_ms, requests] = [
        "tasks",
        "cpu_ms",
        "median_task_ms",
        "longest_task_ms",
        "requests",
    ]
    .map(|name| figure(stage, name));
    let [fetched, written] = ["fetched_bytes", "bytes"].map(|name| figure(stage, name) >> 10);
    println!(
        "  {tasks:>4} tasks {cpu_ms:>6} ms, median {median_ms:>5}, longest {longest_ms:>5}; \
         fetched {fetched:>7} KiB in {requests:>4} requests, wrote {written:>7} KiB; \
         after {}: {}",
        stage["reads"],
        stage["operators"][0].as_str().unwrap_or_default()
    );
}
