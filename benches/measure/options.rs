//! Command-line options of the benchmarks.

use std::path::PathBuf;

use crate::scale::{TINY, is_tiny};

/// Size of a workload's input, in bytes.
const SIZE_DEFAULT: u64 = 256 << 20;
/// Size of every input in a tiny run, in bytes.
const SIZE_TINY: u64 = 1 << 20;
/// Simulated workers in a tiny run.
const WORKERS_TINY: usize = 20;
/// How often each side of a workload runs.
const RUNS_DEFAULT: usize = 3;
/// The variable that names the peers' interpreter, if `--python` does not.
const PYTHON: &str = "VIVAT_BENCH_PYTHON";

/// Options, and the words between them.
#[derive(Debug)]
pub struct Options {
    /// Names and numbers, in order.
    pub words: Vec<String>,
    /// Bytes of input, if the command line names them.
    pub size_asked: Option<u64>,
    /// Runs of each side, if the command line names them.
    pub runs_asked: Option<usize>,
    /// Number of simulated workers; `None` for several numbers, one after another.
    pub workers: Option<usize>,
    /// A Python that has the peers.
    pub python: Option<PathBuf>,
    /// The binary to compare with.
    pub old: Option<PathBuf>,
    /// The binary that is measured, if it is not the one of this build.
    pub new: Option<PathBuf>,
    /// A folder with a file for each table.
    pub tables: Option<PathBuf>,
    /// A folder with a file for each query.
    pub queries: Option<PathBuf>,
    /// The tables are those for which that folder has official answers.
    pub is_official: bool,
}

impl Options {
    /// Reads the command line, and ignores cargo's own `--bench`. `--tiny` implies small values for
    /// `--size`, `--runs` and `--workers`.
    pub fn read(args: impl Iterator<Item = String>) -> Self {
        let mut options = Self {
            words: Vec::new(),
            size_asked: is_tiny().then_some(SIZE_TINY),
            runs_asked: is_tiny().then_some(1),
            workers: is_tiny().then_some(WORKERS_TINY),
            python: std::env::var_os(PYTHON).map(PathBuf::from),
            old: None,
            new: None,
            tables: None,
            queries: None,
            is_official: false,
        };
        let mut args = args.filter(|arg| arg != "--bench" && arg != TINY);
        while let Some(arg) = args.next() {
            let mut value = || args.next().unwrap_or_else(|| panic!("{arg} needs a value"));
            match arg.as_str() {
                "--size" => options.size_asked = Some(bytes(&value())),
                "--runs" => options.runs_asked = Some(value().parse().expect("--runs is a number")),
                "--workers" => {
                    options.workers = Some(value().parse().expect("--workers is a number"));
                }
                "--python" => options.python = Some(value().into()),
                "--old" => options.old = Some(absolute(&value())),
                "--new" => options.new = Some(absolute(&value())),
                "--tables" => options.tables = Some(value().into()),
                "--queries" => options.queries = Some(value().into()),
                "--official" => options.is_official = true,
                _ => options.words.push(arg),
            }
        }
        assert!(options.runs() > 0, "--runs 0 measures nothing");
        options
    }

    /// Returns the bytes of input of a workload.
    pub fn size(&self) -> u64 {
        self.size_asked.unwrap_or(SIZE_DEFAULT)
    }

    /// Returns how often each side runs.
    pub fn runs(&self) -> usize {
        self.runs_asked.unwrap_or(RUNS_DEFAULT)
    }

    /// Returns the number after the name of the benchmark.
    pub fn number(&self) -> Option<usize> {
        self.words.get(1).and_then(|word| word.parse().ok())
    }

    /// Returns the words from a position on.
    pub fn words_from(&self, from: usize) -> Vec<&str> {
        self.words.iter().skip(from).map(String::as_str).collect()
    }
}

/// The processes start in other directories.
fn absolute(path: &str) -> PathBuf {
    std::fs::canonicalize(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn bytes(text: &str) -> u64 {
    let units = [("KiB", 10), ("MiB", 20), ("GiB", 30)];
    let unit = units.iter().find(|(unit, _)| text.ends_with(unit));
    let (unit, shift) = unit.copied().unwrap_or(("", 0));
    let number = text.trim_end_matches(unit).parse::<u64>();
    number.expect("a size is like 64KiB, 256MiB or 1GiB") << shift
}
