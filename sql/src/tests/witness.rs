//! Asks DuckDB for the right answer. DataFusion is no witness, because we share its faults.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use parking_lot::Mutex;

use super::Files;

/// Each row as a line of sqllogictest, or an error.
pub(super) type Answer = Result<Vec<String>, String>;

pub(super) struct DuckDb {
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl DuckDb {
    /// Returns `None`, and reports the test as skipped, if it cannot be installed.
    pub(super) fn start(directory: &Path) -> Option<Self> {
        let mut process = Command::new(python_with_duckdb()?)
            .args(["-c", include_str!("witness.py")])
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap());
        Some(Self { process, answers })
    }

    /// Makes a query fail if it needs over 2 GB. A random one could fill the machine's memory.
    pub(super) fn with_bounded_memory(mut self) -> Self {
        let limits = "set memory_limit = '2GB'; set temp_directory = ''";
        self.run(limits).unwrap();
        self
    }

    pub(super) fn run(&mut self, statement: &str) -> Answer {
        writeln!(
            self.process.stdin.as_mut().unwrap(),
            "{}",
            serde_json::json!(statement)
        )
        .unwrap();
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        serde_json::from_str::<Result<_, String>>(&line)
            .unwrap()
            .map(lines)
    }
}

/// Finds the Python once for all tests, because that check starts it and imports DuckDB.
///
/// A failure is not remembered, so that each test reports that it was skipped.
fn python_with_duckdb() -> Option<PathBuf> {
    static FOUND: Mutex<Option<PathBuf>> = Mutex::new(None);
    let mut found = FOUND.lock();
    if found.is_none() {
        *found = vivat_testkit::python::with_modules("duckdb==2.0.1", "duckdb");
    }
    found.clone()
}

impl Drop for DuckDb {
    fn drop(&mut self) {
        // This closes its input, which ends it.
        self.process.wait().unwrap();
    }
}

/// Tables that DuckDB has made, and has written as files.
pub(super) struct Witnessed {
    pub(super) files: Files,
    duckdb: DuckDb,
    /// Gives the files the names of DuckDB's tables.
    views: &'static str,
}

impl Witnessed {
    pub(super) fn new(tables: &str, views: &'static str) -> Option<Self> {
        let files = Files::new(&[]);
        let mut duckdb = DuckDb::start(files.dir.path())?;
        duckdb.run(tables).unwrap();
        Some(Self {
            files,
            duckdb,
            views,
        })
    }

    #[track_caller]
    pub(super) fn agrees(&mut self, split_bytes: u64, query: &str) {
        let expected = self.duckdb.run(query).unwrap();
        let found = self
            .files
            .rows(split_bytes, &format!("{} {query}", self.views));
        let found = found.unwrap_or_else(|error| panic!("{query}: {error}"));
        let difference = found
            .iter()
            .zip(&expected)
            .find(|(own, other)| own != other);
        assert_eq!((difference, found.len()), (None, expected.len()), "{query}");
    }

    pub(super) fn plan(&self, split_bytes: u64, query: &str) -> String {
        self.files
            .answer(split_bytes, &format!("{} explain {query}", self.views))
    }
}

impl Files {
    pub(super) fn rows(&self, split_bytes: u64, query: &str) -> Answer {
        // Only Parquet tells null from an empty text and from NaN.
        let result = self
            .run_in(split_bytes, query, "parquet")
            .map_err(|error| error.to_string())?;
        self.put("stages/result", result);
        let file = File::open(self.dir.path().join("stages/result")).unwrap();
        Ok(lines(
            crate::sink::preview::first_rows(file, usize::MAX)
                .unwrap()
                .rows,
        ))
    }
}

pub(super) fn lines(rows: Vec<Vec<Option<String>>>) -> Vec<String> {
    let line = |row: Vec<_>| row.into_iter().map(canonical).collect::<Vec<_>>().join(" ");
    rows.into_iter().map(line).collect()
}

/// Removes what differs only in print: the form of times, and digits beyond the ninth place.
fn canonical(value: Option<String>) -> String {
    let Some(text) = value else {
        return "NULL".to_owned();
    };
    if text.is_empty() {
        return "(empty)".to_owned();
    }
    if let Ok(time) = text.replacen(' ', "T", 1).parse::<chrono::NaiveDateTime>() {
        return format!("{time:?}");
    }
    match text.parse::<f64>() {
        Ok(number) if text.parse::<i128>().is_err() => {
            (format!("{number:.9}").parse::<f64>().unwrap() + 0.0).to_string()
        }
        Err(_) if text.starts_with('[') => text.replace("null", "NULL"),
        Ok(_) | Err(_) => text,
    }
}
