//! How time and memory grow with the input, for three programs on our cluster alone.
//!
//! Each size has a cluster of its own, because the kernel only knows the peak memory of a process's
//! whole life. The figures go to a table beside the documents, where they replace those of the same
//! program and size, and a plot shows the whole table. So programs and sizes can be measured one at
//! a time.
//!
//! A large input may not stay in the cache. So each growth is printed beside that of a plain copy
//! with fsync.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::inputs::Inputs;
use super::rows::Row;
use super::{assert_room, cluster, remove, row, worker_peaks};
use crate::client::Client;
use crate::figures::{Times, ratio_goal};
use crate::harness::Cluster;
use crate::options::Options;
use crate::plot::{Panel, Points, svg};
use crate::scale::is_tiny;

const PROGRAMS: [&str; 3] = ["word-count", "group-by", "sort"];
/// Sizes of the input in bytes, if the command line names none.
const SIZES: [u64; 2] = [512 << 20, 5 << 30];
/// The larger job may take this many times as long as the smaller, or grow as much as a copy.
const GROWTH_MAX: f64 = 12.0;
const COPY_BUFFER_BYTES: usize = 1 << 20;
/// The share of the input's size that a sort needs on disk: for the input, the output, and the
/// segments, which are compressed to a fifth and of which half are fetched. The others need less.
const DISK_PERCENT: u64 = 235;
const TABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/growth.tsv");
const PLOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/growth.svg");
const HEADER: &str = "program\tMiB\tseconds\tpeak MiB of the workers";

/// Seconds and peak memory in MiB, by program and MiB of input.
type Table = BTreeMap<(String, u64), (f64, u64)>;

/// The figures of one program at one size. Times are medians.
struct Point {
    took: Duration,
    /// The time of a plain copy of the input.
    copy_took: Duration,
    /// The peak memory of both workers.
    peak_kib: u64,
}

/// Measures the named programs, or all, and updates table and plot.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    for name in names {
        let list = PROGRAMS.join(", ");
        assert!(PROGRAMS.contains(name), "`{name}`: {list}");
    }
    let sizes = options.size_asked.map_or(SIZES.to_vec(), |size| vec![size]);
    let mut table = read();
    println!("{HEADER}, {} runs", options.runs());
    for name in PROGRAMS {
        if !names.is_empty() && !names.contains(&name) {
            continue;
        }
        let mut points = Vec::new();
        for &bytes in &sizes {
            let point = measure(&row(name), bytes, options.runs());
            let figures = (point.took.as_secs_f64(), point.peak_kib / 1024);
            println!("{}", line(name, bytes >> 20, figures));
            table.insert((name.to_owned(), bytes >> 20), figures);
            points.push(point);
        }
        if let [small, large] = &points[..] {
            print_growth(small, large);
        }
    }
    let (text, plot) = render(&table);
    if !is_tiny() {
        fs::write(TABLE, text).expect("the table can be written");
        fs::write(PLOT, plot).expect("the plot can be written");
        println!("{TABLE} and {PLOT} have these figures now\n");
    }
}

fn print_growth(small: &Point, large: &Point) {
    let growth = large.took.div_duration_f64(small.took);
    println!("  ten times the input takes {growth:.1} times as long");
    let copy_growth = large.copy_took.div_duration_f64(small.copy_took);
    println!(
        "  a plain copy with fsync: {:.2?} and {:.2?}, {copy_growth:.1} times",
        small.copy_took, large.copy_took
    );
    let goal = GROWTH_MAX.max((copy_growth * 10.0).floor() / 10.0);
    ratio_goal("the growth", growth, goal);
}

fn measure(row: &Row, bytes: u64, runs: usize) -> Point {
    let mut cluster = cluster(&[]);
    assert_room(&cluster, bytes / 100 * DISK_PERCENT);
    let inputs = Inputs::make(&cluster, row, bytes);
    // Otherwise the kernel would write the input to the disk during the first run.
    for input in &inputs.formed {
        let synced = File::open(input).and_then(|file| file.sync_all());
        synced.expect("the input can be synced");
    }

    // In turn, so that a slow minute of the disk hits both.
    let (mut times, mut copy_times) = (Vec::new(), Vec::new());
    for _ in 0..runs {
        times.push(run_once(row, &cluster, &inputs));
        let output = cluster.path("copy");
        copy_times.push(copy(&inputs.formed, &output).expect("the input can be copied"));
        remove(&output);
    }
    Point {
        took: Times::new(times).at(50),
        copy_took: Times::new(copy_times).at(50),
        peak_kib: worker_peaks(&mut cluster).iter().sum(),
    }
}

/// Returns how long it takes to copy files into one and to sync that. It does not use `io::copy`,
/// with which some file systems share the blocks and write nothing.
fn copy(inputs: &[PathBuf], output: &Path) -> io::Result<Duration> {
    let began = Instant::now();
    let mut output = File::create(output)?;
    let mut buffer = vec![0; COPY_BUFFER_BYTES];
    for input in inputs {
        let mut input = File::open(input)?;
        while let bytes @ 1.. = input.read(&mut buffer)? {
            output.write_all(&buffer[..bytes])?;
        }
    }
    output.sync_all()?;
    Ok(began.elapsed())
}

/// Runs the row's program on a cluster, and removes the output.
fn run_once(row: &Row, cluster: &Cluster, inputs: &Inputs) -> Duration {
    let output = cluster.path("out");
    let took = submit(row, cluster, inputs).end();
    remove(&output);
    took
}

/// Submits a job that writes to `out` in the cluster's directory.
pub fn submit(row: &Row, cluster: &Cluster, inputs: &Inputs) -> Client {
    let inputs = inputs.formed.iter();
    let inputs = inputs.map(|input| input.to_str().expect("paths of benchmarks are text"));
    let mut args = vec![row.program];
    args.extend(inputs);
    args.extend(row.args);
    args.extend(["--output", "out"]);
    Client::submit(cluster, &args)
}

fn line(name: &str, mib: u64, (seconds, peak_mib): (f64, u64)) -> String {
    format!("{name}\t{mib}\t{seconds:.2}\t{peak_mib}")
}

/// Reads the table. It is empty if there is no file yet.
fn read() -> Table {
    let text = fs::read_to_string(TABLE).unwrap_or_default();
    let rows = text.lines().skip(1).map(|line| {
        let fields: Vec<&str> = line.split('\t').collect();
        let [name, mib, seconds, peak_mib] = fields[..] else {
            panic!("{TABLE}: `{line}` has other fields than {HEADER}");
        };
        let number = |text: &str| text.parse::<u64>().expect("sizes are whole numbers");
        let seconds = seconds.parse::<f64>().expect("times are numbers");
        ((name.to_owned(), number(mib)), (seconds, number(peak_mib)))
    });
    rows.collect()
}

/// Returns the table as text, and its plot.
fn render(table: &Table) -> (String, String) {
    let lines = table
        .iter()
        .map(|((name, mib), figures)| line(name, *mib, *figures));
    let lines: Vec<String> = std::iter::once(HEADER.to_owned()).chain(lines).collect();
    let panel = |title, figure: fn(&(f64, u64)) -> f64| {
        let points = |name: &str| {
            let rows = table.iter().filter(|((program, _), _)| program == name);
            rows.map(|((_, mib), figures)| (*mib as f64 / 1024.0, figure(figures)))
                .collect::<Points>()
        };
        let lines = PROGRAMS.map(|name| (name, points(name)));
        Panel {
            title,
            lines: lines.into(),
        }
    };
    let panels = [
        panel("seconds, by GiB of input", |figures| figures.0),
        panel("peak MiB of the workers, by GiB of input", |figures| {
            figures.1 as f64
        }),
    ];
    (lines.join("\n") + "\n", svg(&panels))
}
