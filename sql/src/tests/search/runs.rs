//! Runs the query of a case in each of the ways that [`super::judge`] compares.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use vivat_shared::stage::ReplanReason;

use super::case::{Case, Settings};
use super::probe::Probe;
use super::tree::{Node, QUERY};
use crate::sink::preview::first_rows;
use crate::tests::Files;
use crate::tests::witness::{Answer, DuckDb, lines};

/// A case with a larger subquery is left out. The grammar's largest `limit` is above this.
const STORED_ROWS_MAX: usize = 400;
/// The same for a case whose judges need more work.
const JUDGES_WORK_MAX: u64 = 200_000;
/// Work is counted in rows, so only a query that hangs meets this deadline.
const DEADLINE: Duration = Duration::from_secs(120);
/// The last release never ends for some queries, and that must not take most of a search's time.
const RELEASE_TIMEOUT: &str = "5s";
/// Stands for the message of a run that has exceeded its bound of work or rows.
pub(super) const TOO_LARGE: &str = "it is too large";

pub(super) struct Run {
    pub(super) answer: Answer,
    /// The rows that all its operators have given.
    pub(super) work: u64,
    /// Each pass that has run, and whether it has changed the query.
    pub(super) passes: BTreeMap<String, bool>,
    pub(super) stages: usize,
}

/// Whether DuckDB optimizes a query.
#[derive(Clone, Copy)]
pub(super) enum Optimizer {
    On,
    Off,
}

/// Has the tables of one case as files.
pub(super) struct Runner<'c> {
    case: &'c Case,
    files: Files,
    /// Each table's name and path.
    paths: Vec<(&'static str, String)>,
    stored_tables: usize,
}

impl<'c> Runner<'c> {
    pub(super) fn new(case: &'c Case) -> Self {
        let mut files = Files::new(&[]);
        let mut paths = Vec::new();
        for table in case.used_tables() {
            let path = table.write(&files);
            files.catalog.add(table.name, &path);
            paths.push((table.name, path));
        }
        Self {
            case,
            files,
            paths,
            stored_tables: 0,
        }
    }

    /// Runs the query with all passes.
    pub(super) fn tested(&mut self, settings: &Settings, work_max: u64) -> Run {
        let probe = Probe {
            lowers_thresholds: settings.lowers_thresholds,
            work_max,
            ..Probe::default()
        };
        let text = self.case.statement.script().text();
        self.run(&text, settings, probe, "result")
    }

    /// Runs it with only the passes that it needs.
    pub(super) fn plain(&mut self) -> Run {
        self.run_plain(&self.case.statement.script().text(), "result")
    }

    fn run_plain(&mut self, text: &str, output: &str) -> Run {
        let probe = Probe {
            is_plain: true,
            work_max: JUDGES_WORK_MAX,
            ..Probe::default()
        };
        let settings = Settings {
            rules: "all=off".to_owned(),
            ..Settings::default()
        };
        self.run(text, &settings, probe, output)
    }

    /// Stores each subquery as a table first, from the innermost one on.
    pub(super) fn stored(&mut self) -> Run {
        let catalog = self.files.catalog.clone();
        let mut work = 0;
        let mut run = match self.store_subqueries(&self.case.statement, &mut work) {
            Ok(text) => self.run_plain(&text, "result"),
            Err(failed) => failed,
        };
        run.work += work;
        self.files.catalog = catalog;
        run
    }

    /// Returns the text of a node, in which each subquery only reads its table.
    fn store_subqueries(&mut self, node: &Node, work: &mut u64) -> Result<String, Run> {
        let mut children = Vec::new();
        for child in &node.children {
            let mut text = self.store_subqueries(child, work)?;
            if child.rule() == QUERY {
                self.stored_tables += 1;
                let path = format!("stored-{}.parquet", self.stored_tables);
                let mut run = self.run_plain(&text, &path);
                if (run.answer.as_ref()).is_ok_and(|rows| rows.len() > STORED_ROWS_MAX) {
                    run.answer = Err(TOO_LARGE.to_owned());
                }
                if run.answer.is_err() {
                    return Err(run);
                }
                *work += run.work;
                if let Some(name) = &node.name {
                    self.files.catalog.add(name, &path);
                }
                text = format!("select * from '{path}'");
            }
            children.push(text);
        }
        let (_view_that_is_a_table_now, text) = node.fill(&children);
        Ok(text)
    }

    fn run(&mut self, text: &str, settings: &Settings, probe: Probe, output: &str) -> Run {
        let probe = Arc::new(probe);
        let files = &mut self.files;
        files.slots = settings.slots;
        files.memory_bytes = settings.memory_bytes;
        files.reasons = vec![ReplanReason::OutOfMemory; settings.shortages];
        files.cancel = probe.cancel.clone();
        let text = text.replacen(' ', &format!(" /* rules: {} */ ", settings.rules), 1);

        let (is_running, end) = mpsc::channel::<()>();
        let result = thread::scope(|scope| {
            let (cancel, text) = (&probe.cancel, &text);
            scope.spawn(move || {
                let goes_on = || end.recv_timeout(DEADLINE) == Err(mpsc::RecvTimeoutError::Timeout);
                if goes_on() {
                    cancel.cancel();
                }
                // Planning does not look at the flag, and a thread cannot be ended alone.
                if goes_on() {
                    writeln!(std::io::stderr(), "this query never ends: {text}").unwrap();
                    std::process::abort();
                }
            });
            let run = || files.run_in(settings.split_bytes, text, "parquet");
            let result = probe.around(|| catch_unwind(AssertUnwindSafe(run)));
            drop(is_running);
            result
        });

        let work = probe.work.load(Ordering::Relaxed);
        let answer = match result {
            _ if work > probe.work_max => Err(TOO_LARGE.to_owned()),
            Ok(Ok(bytes)) => {
                files.put(output, bytes);
                Ok(read_rows(&files.dir.path().join(output)))
            }
            Ok(Err(error)) => Err(error.to_string()),
            Err(_panic) => Err("it panics".to_owned()),
        };
        Run {
            answer,
            work,
            passes: probe.passes.lock().clone(),
            stages: files.ran.borrow().tasks.len(),
        }
    }

    pub(super) fn in_duckdb(&self, duckdb: &mut DuckDb, optimizer: Optimizer) -> Answer {
        let tables = self.case.used_tables().into_iter();
        let tables: String = tables.map(|table| table.statements()).collect();
        let query = self.case.statement.script().text();
        let query = query.replace("create view", "create or replace view");
        let switch = match optimizer {
            Optimizer::On => "enable",
            Optimizer::Off => "disable",
        };
        duckdb.run(&format!("pragma {switch}_optimizer; {tables} {query}"))
    }

    pub(super) fn in_release(&self, binary: &Path, rules: &str) -> Answer {
        let output = self.files.dir.path().join("released.parquet");
        let mut command = Command::new(binary);
        command
            .current_dir(self.files.dir.path())
            .env_remove("VIVAT_CLUSTER")
            .env("VIVAT_PLAN_RULES", rules)
            .args(["sql", "-q", &self.case.statement.script().text()])
            .args(["--timeout", RELEASE_TIMEOUT])
            .args(["--output-format", "parquet", "--output"])
            .arg(&output);
        for (name, path) in &self.paths {
            command.args(["--table", &format!("{name}={path}")]);
        }
        let ended = command.output().expect("VIVAT_RELEASED names a program");
        if !ended.status.success() {
            return Err(String::from_utf8_lossy(&ended.stderr).into_owned());
        }
        Ok(read_rows(&output))
    }
}

fn read_rows(path: &Path) -> Vec<String> {
    let preview = first_rows(File::open(path).unwrap(), usize::MAX);
    lines(preview.unwrap().rows)
}
