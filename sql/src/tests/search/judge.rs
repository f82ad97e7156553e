//! Decides whether the runs of a case show a fault.
//!
//! | Run | Has | Must |
//! |---|---|---|
//! | DuckDB | | decides, unless the query has a released difference from it |
//! | stored | each subquery as a plain table | agree; it decides without DuckDB |
//! | plain | only the passes that the query needs | agree |
//! | tested | all passes, and the settings of the case | agree, with bounded work |
//! | released | the binary in `VIVAT_RELEASED` | not answer what the tested run refuses |
//!
//! An error for some value, like a division by zero, depends on the rows that reach it. It is a
//! fault only if the query answers with the rules of `choices/` off, or in the last release.

use std::path::PathBuf;
use std::sync::LazyLock;

use regex::Regex;

use super::case::{Case, Settings};
use super::runs::{Optimizer, Run, Runner, TOO_LARGE};
use crate::tests::ONE_TASK;
use crate::tests::witness::{Answer, DuckDb};

/// A query may do this many times the work of the dearer judge.
const WORK_FACTOR: u64 = 100;
/// A judge's work counts as at least this many rows.
const WORK_MIN: u64 = 100;

static VALUE_ERRORS: LazyLock<Regex> = LazyLock::new(|| {
    let errors = "(?i)divide by zero|overflow|cannot cast|can't cast|negative (substring|count)|\
        too large to store|out of range";
    Regex::new(errors).unwrap()
});
/// The refusals with advice that the manual describes.
static REFUSALS: LazyLock<Regex> = LazyLock::new(|| {
    let refusals = "needs more memory than a slot has|use of the outer row is not supported|\
        must list the columns that it compares";
    Regex::new(refusals).unwrap()
});
/// DuckDB's errors for its limits of time and memory.
static DUCKDB_LIMITS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("^(INTERRUPT|Out of Memory) Error").unwrap());
static INTERNAL_NAMES: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\b__[a-z]|vivat:|formula_|fence\(|Span\(|Some\(|[Ii]nternal error").unwrap()
});

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    Stored,
    Plain,
    Tested,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FaultKind {
    WrongRows,
    /// The text is the first words of the message, without numbers and names.
    Failure(String),
    /// Only our rules make it fail for a value, or the last release answers.
    NeedlessError,
    TooMuchWork,
}

#[derive(Debug, Clone)]
pub(super) struct Fault {
    pub(super) way: Way,
    pub(super) kind: FaultKind,
    pub(super) details: String,
}

/// What became of a case without a fault.
#[derive(Default)]
pub(super) struct Verdict {
    pub(super) events: Vec<&'static str>,
    /// The tested run, if a judge has confirmed its rows.
    pub(super) confirmed: Option<Run>,
    /// The wrong rows or the error of the last release.
    pub(super) release_fault: Option<String>,
}

impl Verdict {
    fn too_large() -> Self {
        Self {
            events: vec!["left out as too large"],
            ..Self::default()
        }
    }

    fn confirm(&mut self, tested: Run) {
        self.events.push("confirmed");
        if tested.answer.as_ref().is_ok_and(|rows| !rows.is_empty()) {
            self.events.push("has rows");
        }
        if tested.stages > 1 {
            self.events.push("has stages");
        }
        self.confirmed = Some(tested);
    }
}

pub(super) struct Judges {
    pub(super) duckdb: Option<DuckDb>,
    pub(super) released: Option<PathBuf>,
    /// If false, the stored run is left out where DuckDB confirms the two others. It costs more
    /// than they do together.
    pub(super) always_stores: bool,
}

impl Judges {
    pub(super) fn judge(&mut self, case: &Case) -> Result<Verdict, Fault> {
        let mut runner = Runner::new(case);
        let plain = runner.plain();
        if is_too_large(&plain) {
            return Ok(Verdict::too_large());
        }
        let mut decided = self.ask_duckdb(case, &runner, Optimizer::On);
        // DuckDB's optimizer has faults too: it drops a limit above a cube of one row.
        if let Some(Ok(expected)) = &decided
            && plain.answer.is_ok()
            && !has_rows(case, &plain, expected)
            && let second @ Some(Ok(_)) = self.ask_duckdb(case, &runner, Optimizer::Off)
        {
            decided = second;
        }
        let mut verdict = Verdict::default();
        verdict.events.push(duckdb_event(decided.as_ref()));

        let mut first_run = None;
        if !self.always_stores
            && let Some(Ok(expected)) = &decided
            && has_rows(case, &plain, expected)
        {
            let tested = runner.tested(&case.settings, work_max(case, &[&plain]));
            if has_rows(case, &tested, expected) {
                verdict.confirm(tested);
                return Ok(verdict);
            }
            // The stored run may allow more work. Any other fault might not occur again.
            first_run = Some(tested).filter(|run| !is_too_large(run));
        }

        let stored = runner.stored();
        if is_too_large(&stored) {
            return Ok(Verdict::too_large());
        }
        let answers = decided.iter().chain([&stored.answer, &plain.answer]);
        let expected = answers.flatten().next();

        let work_max = work_max(case, &[&stored, &plain]);
        let tested = first_run.unwrap_or_else(|| runner.tested(&case.settings, work_max));
        for (way, run) in [
            (Way::Tested, &tested),
            (Way::Plain, &plain),
            (Way::Stored, &stored),
        ] {
            check(case, way, &run.answer, expected)?;
        }
        if let Some(binary) = &self.released {
            let answer = runner.in_release(binary, &case.settings.rules);
            let (event, fault) = judge_release(case, answer, expected);
            verdict.events.push(event);
            verdict.release_fault = fault;

            let usual = Settings::default();
            if tested.answer.is_err()
                && let Err(message) = runner.tested(&usual, u64::MAX).answer
                && let (_, None) =
                    judge_release(case, runner.in_release(binary, &usual.rules), expected)
            {
                return Err(needless_error("the last release answers", &message));
            }
        }

        match (&tested.answer, expected) {
            (Err(message), _) if REFUSALS.is_match(message) => verdict.events.push("refused"),
            (Err(message), _) => {
                check_value_error(case, &mut runner, message)?;
                verdict.events.push("fails for a value");
            }
            (Ok(_), None) => verdict.events.push("no judge answers"),
            (Ok(_), Some(_)) => verdict.confirm(tested),
        }
        Ok(verdict)
    }

    /// Returns the fault of a case if it is of the same kind as a known one. It runs only what it
    /// needs for that.
    pub(super) fn repeat(&mut self, case: &Case, known: &Fault) -> Option<Fault> {
        let mut runner = Runner::new(case);
        let decided = self.ask_duckdb(case, &runner, Optimizer::On);
        let fault = match (&known.kind, &decided) {
            (FaultKind::WrongRows | FaultKind::Failure(_), Some(Ok(expected))) => {
                let run = match known.way {
                    Way::Stored => runner.stored(),
                    Way::Plain => runner.plain(),
                    Way::Tested => runner.tested(&case.settings, 1_000_000),
                };
                check(case, known.way, &run.answer, Some(expected)).err()
            }
            // The smaller query names a table or a column that it no longer has.
            (_, Some(Err(message))) if message.starts_with("Catalog Error") => None,
            _ => self.judge(case).err(),
        };
        fault.filter(|fault| fault.kind == known.kind && fault.way == known.way)
    }

    fn ask_duckdb(
        &mut self,
        case: &Case,
        runner: &Runner<'_>,
        optimizer: Optimizer,
    ) -> Option<Answer> {
        if case.statement.has_feature("differs") {
            return None;
        }
        Some(runner.in_duckdb(self.duckdb.as_mut()?, optimizer))
    }
}

fn duckdb_event(answer: Option<&Answer>) -> &'static str {
    match answer {
        Some(Ok(_)) => "DuckDB answers",
        Some(Err(message)) if DUCKDB_LIMITS.is_match(message) => "DuckDB exceeds a limit",
        Some(Err(_)) => "DuckDB fails",
        None => "DuckDB is not asked",
    }
}

/// Returns what has become of the last release's run, and its fault.
fn judge_release(
    case: &Case,
    answer: Answer,
    expected: Option<&Vec<String>>,
) -> (&'static str, Option<String>) {
    let rows = match answer {
        Ok(rows) => rows,
        Err(message) => return ("the release fails", Some(message)),
    };
    match expected.and_then(|expected| first_difference(case, &rows, expected)) {
        Some(difference) => ("the release has wrong rows", Some(difference)),
        None => ("the release agrees", None),
    }
}

fn has_rows(case: &Case, run: &Run, expected: &[String]) -> bool {
    let answer = run.answer.as_ref();
    answer.is_ok_and(|rows| first_difference(case, rows, expected).is_none())
}

fn is_too_large(run: &Run) -> bool {
    run.answer.as_ref().is_err_and(|error| error == TOO_LARGE)
}

fn work_max(case: &Case, judges: &[&Run]) -> u64 {
    // A judge that has failed has not done all of its work.
    if judges.iter().any(|judge| judge.answer.is_err()) {
        return u64::MAX;
    }
    // Each task may repeat the work on a broadcast.
    let tasks = match case.settings.split_bytes {
        ONE_TASK => 1,
        _ => u64::from(case.settings.slots),
    };
    let work = judges.iter().map(|judge| judge.work);
    WORK_FACTOR * tasks * work.fold(WORK_MIN, u64::max)
}

fn check(
    case: &Case,
    way: Way,
    answer: &Answer,
    expected: Option<&Vec<String>>,
) -> Result<(), Fault> {
    let fault = |kind, details| Err(Fault { way, kind, details });
    match (answer, expected) {
        (Err(message), _) if message == TOO_LARGE => fault(FaultKind::TooMuchWork, String::new()),
        (Err(message), _) => {
            let is_expected = VALUE_ERRORS.is_match(message) || REFUSALS.is_match(message);
            if is_expected && !INTERNAL_NAMES.is_match(message) {
                return Ok(());
            }
            fault(FaultKind::Failure(first_words(message)), message.clone())
        }
        (Ok(rows), Some(expected)) => match first_difference(case, rows, expected) {
            Some(difference) => fault(FaultKind::WrongRows, difference),
            None => Ok(()),
        },
        (Ok(_), None) => Ok(()),
    }
}

fn check_value_error(case: &Case, runner: &mut Runner<'_>, message: &str) -> Result<(), Fault> {
    let without_rules = Settings {
        rules: "all=off".to_owned(),
        ..case.settings.clone()
    };
    match runner.tested(&without_rules, u64::MAX).answer {
        // A join does not read its second side if the first has no rows.
        Ok(rows) if has_values(&rows) => Err(needless_error("it answers with all=off", message)),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns false for no rows, and for what aggregates make of none.
fn has_values(rows: &[String]) -> bool {
    let mut values = rows.iter().flat_map(|row| row.split(' '));
    values.any(|value| !["NULL", "0"].contains(&value))
}

fn needless_error(reason: &str, message: &str) -> Fault {
    Fault {
        way: Way::Tested,
        kind: FaultKind::NeedlessError,
        details: format!("{reason}, but: {message}"),
    }
}

fn first_words(message: &str) -> String {
    let words = message.split_whitespace();
    let words = words.filter(|word| word.len() > 2 && word.chars().all(char::is_alphabetic));
    let words = words.filter(|word| !["line", "column", "select", "from"].contains(word));
    Vec::from_iter(words.take(4)).join(" ")
}

fn first_difference(case: &Case, found: &[String], expected: &[String]) -> Option<String> {
    let (mut found, mut expected) = (found.to_vec(), expected.to_vec());
    if !case.is_ordered() {
        found.sort();
        expected.sort();
    }
    let rows = found.len().max(expected.len());
    let row = (0..rows).find(|row| found.get(*row) != expected.get(*row))?;
    Some(format!(
        "row {row} of {} is {:?}; the judge has {:?} of {}",
        found.len(),
        found.get(row),
        expected.get(row),
        expected.len()
    ))
}
