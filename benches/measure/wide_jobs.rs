//! Runs MapReduce jobs with the default tasks, and with 256 splits and 256 reducers.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::harness::{binary, command, command_of, describe, parse};
use crate::options::Options;
use crate::scale::Scaled;
use crate::width::{self, SLOTS, Side};
use crate::workloads::{Check, MODULE};

const GOALS: width::Goals = width::Goals {
    mean_cost: 2.0,
    worst_cost: 4.0,
    mean_speed_up: 16.0,
    worst_speed_up: 8.0,
};
const FLOW: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/peers/vivat_group.py");
const FLOW_JOB: &str = "python-group";
const JOBS: [&str; 4] = ["word-count", "sort", "join", FLOW_JOB];
/// A line of the tables that are joined has this size.
const LINE_BYTES: u64 = 100;
/// Each reducer of the flow starts an interpreter, however small the input is.
const WIDE_REDUCERS: Scaled<usize> = Scaled::new(SLOTS, 16);

struct Bench {
    python: Option<PathBuf>,
    folder: tempfile::TempDir,
    input_bytes: u64,
}

/// Runs the named jobs, or all.
pub fn run(options: &Options) {
    let names = options.words_from(1);
    let bench = Bench {
        python: options.python.clone(),
        folder: tempfile::tempdir().expect("a temporary directory"),
        input_bytes: options.size(),
    };
    let mut sides = width::start(options.runs());
    for job in JOBS {
        if !names.is_empty() && !names.contains(&job) {
            continue;
        }
        if job == FLOW_JOB && bench.python.is_none() {
            vivat_testkit::skip(format!("{job}, which needs --python"));
            continue;
        }
        let arguments = bench.prepare(job);
        for run in 0..options.runs() {
            let [narrow, wide] = sides.each_mut().map(|side| {
                let view = side.measure(run, job, |side| bench.submit(side, job, &arguments));
                side.note_path(run, job, longest_tasks_ms(side, &view));
                take_records(job, &side.cluster.path("out"))
            });
            assert!(!narrow.is_empty(), "{job} wrote nothing");
            assert!(narrow == wide, "the two plans of {job} wrote other records");
        }
    }
    width::report(&sides, &GOALS);
}

/// Reads an output in a form that does not depend on the number of reducers, and deletes it.
fn take_records(job: &str, output: &Path) -> Vec<u8> {
    let check = if job == "sort" {
        Check::Bytes
    } else {
        Check::Lines
    };
    let records = check.read(output);
    fs::remove_dir_all(output).expect("the job has written it");
    records
}

/// Returns the milliseconds of the longest map and the longest reduce of each round, added up.
fn longest_tasks_ms(side: &Side, job: &Value) -> u64 {
    let id = job["job_id"].as_str().expect("a job has an id");
    let timeline = parse(&side.cluster.vivat(&["job", "timeline", id, "-o", "json"]));
    let mut longest = BTreeMap::new();
    for attempt in timeline.as_array().expect("a timeline is a list") {
        if attempt["kind"] == "map" || attempt["kind"] == "reduce" {
            let phase = ["step", "round", "kind"].map(|field| attempt[field].to_string());
            let ms: &mut u64 = longest.entry(phase).or_default();
            *ms = attempt["ran_ms"].as_u64().unwrap_or(0).max(*ms);
        }
    }
    longest.into_values().sum()
}

fn succeed(command: &mut Command) -> std::process::Output {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{}", describe(&output));
    output
}

impl Bench {
    /// Writes the input of a job, and returns the arguments that name it.
    fn prepare(&self, job: &str) -> Vec<String> {
        let (kind, parameters) = match job {
            "word-count" => ("words", ""),
            "sort" => ("tera", "--format=fixed:100 --param=key-bytes=10"),
            "join" => return self.prepare_join(),
            _ => ("access-log", ""),
        };
        let input = self.folder.path().join(kind).display().to_string();
        let size = self.input_bytes.to_string();
        succeed(command(self.folder.path()).args(["gen", kind, "--size", &size, &input]));
        let parameters = parameters.split_whitespace().map(str::to_owned);
        [input].into_iter().chain(parameters).collect()
    }

    /// Writes two tables with the same keys in different orders.
    fn prepare_join(&self) -> Vec<String> {
        let lines = self.input_bytes / LINE_BYTES / 2;
        let mut arguments = Vec::new();
        // Both strides are primes, so each key almost always occurs once in each table.
        for (name, stride) in [("left", 7_919), ("right", 104_729)] {
            let path = self.folder.path().join(name);
            let mut file = BufWriter::new(File::create(&path).expect("the benchmark owns it"));
            for line in 0..lines {
                let key = line * stride % lines;
                writeln!(file, "{key:012}\t{line:086}").expect("the disk has room");
            }
            file.flush().expect("the disk has room");
            arguments.extend([
                path.display().to_string(),
                format!("--param={name}=*{name}"),
            ]);
        }
        arguments
    }

    /// Runs a job, and returns its JSON.
    fn submit(&self, side: &Side, job: &str, arguments: &[String]) -> Value {
        let python = self.python.as_deref().filter(|_| job == FLOW_JOB);
        let mut command = command_of(python.unwrap_or(binary()), side.cluster.dir());
        command.env("VIVAT_CLUSTER", side.cluster.addresses());
        if python.is_some() {
            command
                .env("PYTHONPATH", MODULE)
                .env("VIVAT_BINARY", binary());
            command.arg(FLOW);
        } else {
            command.args(["submit", job, "--wait", "-o", "json"]);
        }
        command.args(arguments).arg("--output=out");
        if side.slots == SLOTS {
            let split_bytes = self.input_bytes.div_ceil(SLOTS as u64).max(64 << 10);
            command.args([
                format!("--split-size={split_bytes}"),
                format!("--reducers={}", WIDE_REDUCERS.get()),
            ]);
        }
        parse(&succeed(&mut command))
    }
}
