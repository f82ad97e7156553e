//! Runs each query as it is planned for two slots and for 256. Two real slots run both plans: a
//! worker outside its hours takes no task, but plans count its slots.
//!
//! - **Cost** is the processor time of the wide plan, divided by that of the narrow one.
//! - **Speed-up** is the processor time of the narrow plan, divided by the longest tasks of the
//!   wide plan's stages, added up. It estimates what 256 slots could gain over one.

use std::fs;

use serde_json::Value;

use super::{Bench, Seconds, medians};
use crate::figures::ratio_goal;
use crate::harness::{Cluster, Extras, Shape};
use crate::memory::family_cpu_seconds;

const SLOTS: usize = 256;
const SPARK: &str = "pyspark-wide";

/// The runs of one plan's width.
struct Side {
    name: &'static str,
    cluster: Cluster,
    /// For each run, the processor time of each query.
    cpu: Vec<Seconds>,
    /// The same for the sum of its stages' longest tasks.
    path: Vec<Seconds>,
}

pub(super) fn run(bench: &Bench, runs: usize, has_spark: bool) {
    let mut sides =
        [("narrow", 2), ("wide", SLOTS)].map(|(name, slots)| Side::start(bench, name, slots));
    let mut spark = Vec::new();
    for run in 0..runs {
        for side in &mut sides {
            side.cpu.push(Seconds::new());
            side.path.push(Seconds::new());
        }
        for query in queries(bench) {
            let rows = sides
                .each_mut()
                .map(|side| side.ask(bench, &query, run == 0));
            assert_eq!(rows[0], rows[1], "the rows of {query}");
        }
        spark.extend(has_spark.then(|| bench.peer(SPARK)));
    }
    assert!(bench.is_right("wide", "narrow"));

    let [narrow, wide] = sides.each_ref().map(|side| medians(&side.cpu));
    println!("processor seconds of the narrow plans: {}", listed(&narrow));
    let (cost, highest) = print_ratios("cost", &wide, &narrow);
    ratio_goal("the mean cost", cost, 2.0);
    ratio_goal("each cost", highest, 4.0);

    let path = medians(&sides[1].path);
    let (speed_up, _) = print_ratios("speed-up", &narrow, &path);
    let lowest = narrow
        .iter()
        .map(|(query, cpu)| cpu / path[query])
        .fold(f64::MAX, f64::min);
    ratio_goal("16, divided by the mean speed-up", 16.0 / speed_up, 1.0);
    ratio_goal("8, divided by each speed-up", 8.0 / lowest, 1.0);

    if has_spark {
        let (ratio, _) = print_ratios("processor time beside Spark's", &wide, &medians(&spark));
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

impl Side {
    fn start(bench: &Bench, name: &'static str, slots: usize) -> Self {
        let extras = Extras {
            worker_args: vec!["--memory=2GiB".to_owned()],
            worker_log: Some("warn".to_owned()),
            binary: Some(bench.binary.clone()),
            client: Some(bench.binary.clone()),
            ..Extras::default()
        };
        let shape = Shape {
            workers: 2,
            slots: 1,
            ..Shape::default()
        };
        let mut cluster = Cluster::start_with(shape, &extras);
        if slots > 2 {
            cluster.add_absent_worker(slots - 2);
        }
        Self {
            name,
            cluster,
            cpu: Vec::new(),
            path: Vec::new(),
        }
    }

    fn cpu_seconds(&mut self) -> f64 {
        (0..2)
            .map(|index| family_cpu_seconds(self.cluster.worker(index).id().into()))
            .sum()
    }

    /// Returns the number of the result's rows.
    fn ask(&mut self, bench: &Bench, query: &str, prints_stages: bool) -> u64 {
        let before = self.cpu_seconds();
        let job = bench.ask(
            self.name,
            Some(&self.cluster),
            &bench.line(self.name, query),
        );
        // The kernel counts in hundredths, and no ratio may divide by 0.
        let cpu = (self.cpu_seconds() - before).max(0.01);
        // A result in parts is too large to be compared, and only its rows are counted.
        let _is_a_file = fs::remove_dir_all(
            bench
                .answers
                .path()
                .join(format!("{}/{query}.parquet", self.name)),
        );

        let stages = job.0["stages"].as_array().expect("a query has stages");
        let path_ms: u64 = stages
            .iter()
            .map(|stage| figure(stage, "longest_task_ms"))
            .sum();
        for (runs, seconds) in [
            (&mut self.cpu, cpu),
            (&mut self.path, path_ms.max(1) as f64 / 1e3),
        ] {
            runs.last_mut()
                .expect("a run has begun")
                .insert(query.to_owned(), seconds);
        }
        if prints_stages {
            println!("{query}, {}: {cpu:.2} s of processor time", self.name);
            stages.iter().for_each(print_stage);
        }
        stages.last().map_or(0, |stage| figure(stage, "rows"))
    }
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
         fetched {fetched:>7} KiB in {requests:>4} requests, wrote {written:>7} KiB; {}",
        stage["operators"][0].as_str().unwrap_or_default()
    );
}

/// Prints the ratio of each query. Returns their geometric mean, and the highest.
fn print_ratios(what: &str, own: &Seconds, other: &Seconds) -> (f64, f64) {
    let ratios: Seconds = own
        .iter()
        .filter_map(|(query, seconds)| Some((query.clone(), seconds / other.get(query)?)))
        .collect();
    let mean = (ratios.values().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
    println!("{what}, geometric mean {mean:.2}: {}", listed(&ratios));
    (mean, ratios.values().copied().fold(0.0, f64::max))
}

fn listed(figures: &Seconds) -> String {
    Vec::from_iter(
        figures
            .iter()
            .map(|(query, figure)| format!("{query} {figure:.2}")),
    )
    .join(", ")
}
