//! Workloads over data: compares our cluster with a hand-written program and with peers. All run in
//! turn, on one machine, over the same files.
//!
//! A workload is a row of the table in `rows`. Before a time is printed, the outputs of all sides
//! are compared with that of the hand-written program. Our time is that of the command that a user
//! types, from its start to its exit, on a cluster that is already running. A peer times itself,
//! after its imports and with an open session, so that the start of an interpreter does not count.

mod check;
pub mod growth;
mod inputs;
pub mod large_sort;
mod phases;
mod report;
mod rows;
mod sides;

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use crate::attempts::LOG_FILTER;
use crate::harness::{Cluster, Extras, Shape};
use crate::limit;
use crate::memory;
use crate::options::Options;
use crate::pair::{Outcome, Pair};
pub use check::Check;
use check::assert_same;
use inputs::Inputs;
use phases::Phases;
use report::Line;
use rows::{Form, ROWS, Row};
pub use sides::MODULE;
use sides::Side;

/// Workers of a cluster, of one slot each: as many as the machine has cores.
const WORKERS: usize = 2;

/// Runs the named rows, or all.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    for name in names {
        let known = ROWS.iter().any(|row| row.name == *name);
        assert!(known, "no workload `{name}`: {}", row_names().join(", "));
    }
    let peers = sides::peers(options.python.as_deref());
    for row in ROWS {
        if !names.is_empty() && !names.contains(&row.name) {
            continue;
        }
        match missing(&row, &peers) {
            Some(missing) => {
                vivat_testkit::skip(format!("{}, because there is no {missing}", row.name))
            }
            None => Bench::start(row, options, &peers).run(options.runs()),
        }
    }
}

/// Returns a workload's times and the workers' memory with two binaries. Fails if their outputs
/// differ.
pub fn compare(pair: &Pair, name: &str, options: &Options) -> [Outcome; 2] {
    let row = row(name);
    assert!(
        !sides::needs_python(&row),
        "`compare` runs no Python; run `workloads {name}` with each binary as --new"
    );
    let mut clusters = pair.clusters();
    let inputs = Inputs::make(&clusters[0], &row, row.bytes(options));
    let mut first = None;
    let mut peaks_kib = [0; 2];
    let outcomes = pair.in_turn(|side, run| {
        let output = clusters[side].path(&format!("out-{run}"));
        let ran = sides::ours(&row, &clusters[side], &inputs.formed, &output);
        peaks_kib[side] = worker_peaks(&mut clusters[side]).iter().sum();
        let wrote = check::checksum(&output);
        assert_eq!(*first.get_or_insert(wrote), wrote, "{name}: outputs differ");
        remove(&output);
        ran.took.expect("our side always runs")
    });
    Outcome::with_peaks(outcomes, peaks_kib)
}

/// Runs the hand-written program of a workload. The words are its name, the output and the inputs.
pub fn run_limit(words: &[&str]) {
    let [name, output, inputs @ ..] = words else {
        panic!("limit NAME OUTPUT INPUT...");
    };
    let row = row(name);
    let task = limit::Task {
        inputs: inputs.iter().map(PathBuf::from).collect(),
        output: PathBuf::from(output),
    };
    (row.limit)(&task).unwrap_or_else(|error| panic!("{name}: {error}"));
}

/// Returns the names of all workloads.
pub fn row_names() -> Vec<&'static str> {
    ROWS.iter().map(|row| row.name).collect()
}

/// Returns what a row needs and is not there.
fn missing(row: &Row, peers: &[sides::Peer]) -> Option<String> {
    if sides::needs_python(row) && peers.is_empty() {
        return Some("Python with a peer (--python)".to_owned());
    }
    if let Form::Packed { by, .. } = row.input.form
        && !sides::has(by.name)
    {
        return Some(format!("command {}", by.name));
    }
    None
}

/// Starts a cluster whose workers get extra arguments.
fn cluster(worker_args: &[&str]) -> Cluster {
    let shape = Shape {
        workers: WORKERS,
        ..Shape::default()
    };
    let extras = Extras {
        worker_log: Some(LOG_FILTER.to_owned()),
        worker_args: worker_args.iter().map(|&arg| arg.to_owned()).collect(),
        ..Extras::default()
    };
    Cluster::start_with(shape, &extras)
}

/// Returns the peak memory of each worker with its query processes, in KiB. Call it soon after a
/// job, because idle query processes end.
fn worker_peaks(cluster: &mut Cluster) -> Vec<u64> {
    let workers = (0..WORKERS).map(|worker| cluster.worker(worker).id());
    workers
        .map(|pid| memory::family_peak_kib(pid.into()))
        .collect()
}

/// A row with its cluster, its input and its sides.
struct Bench {
    row: Row,
    cluster: Cluster,
    inputs: Inputs,
    sides: Vec<Side>,
}

impl Bench {
    fn start(row: Row, options: &Options, peers: &[sides::Peer]) -> Self {
        let cluster = cluster(&[]);
        let bytes = row.bytes(options);
        println!(
            "{}: {:.1} MiB of {} in {} file(s), {} runs of each side in turn",
            row.name,
            bytes as f64 / f64::from(1 << 20),
            row.input.kind,
            row.input.files,
            options.runs()
        );
        let inputs = Inputs::make(&cluster, &row, bytes);
        let sides = sides::of(&row, peers);
        Self {
            row,
            cluster,
            inputs,
            sides,
        }
    }

    fn run(mut self, runs: usize) {
        let mut lines: Vec<Line> = self.sides.iter().map(Line::of).collect();
        let (mut phases, mut peaks) = (None, Vec::new());
        // In turn, so that a slow minute of the machine hits all.
        for turn in 0..runs {
            self.warm();
            let mut limits = Vec::new();
            for (side, line) in self.sides.iter().zip(&mut lines) {
                let output = self.cluster.path(&format!("out-{}-{turn}", side.name));
                let ran = side.run(&self.row, &self.cluster, &self.inputs, &output);
                line.add(&ran);
                if side.is_ours() {
                    peaks = worker_peaks(&mut self.cluster);
                }
                if ran.took.is_none() {
                    continue;
                }
                let wrote = self.row.check.read(&output);
                match side.is_limit() {
                    true => limits = wrote,
                    false => assert_same(&side.name, &wrote, &limits),
                }
                phases = phases.or(ran.job);
                remove(&output);
            }
        }
        report::print(&self.row, &lines, &peaks);
        if let Some(job) = phases {
            Phases::read(&mut self.cluster, WORKERS, &job).print();
        }
        println!();
    }

    /// Reads all of the input, so that it is in the page cache.
    fn warm(&self) {
        for input in self.inputs.generated.iter().chain(&self.inputs.formed) {
            let mut file = File::open(input).expect("the input is there");
            io::copy(&mut file, &mut io::sink()).expect("the input can be read");
        }
    }
}

fn row(name: &str) -> Row {
    let row = ROWS.into_iter().find(|row| row.name == name);
    row.unwrap_or_else(|| panic!("no workload `{name}`"))
}

/// Fails if the disk of a cluster has no room for this many bytes.
fn assert_room(cluster: &Cluster, bytes: u64) {
    let disk = rustix::fs::statvfs(cluster.dir()).expect("the directory exists");
    let free = disk.f_bavail * disk.f_frsize;
    assert!(
        free >= bytes,
        "{} MiB are needed, {} has {} free: set TMPDIR to a larger disk, or ask for less",
        bytes >> 20,
        cluster.dir().display(),
        free >> 20
    );
}

fn remove(output: &std::path::Path) {
    let removed = match output.is_dir() {
        true => fs::remove_dir_all(output),
        false => fs::remove_file(output),
    };
    removed.unwrap_or_else(|error| panic!("{}: {error}", output.display()));
}
