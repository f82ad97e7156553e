//! Makes sentences of a job's details: what it has guessed, dropped or left out.
//!
//! [`crate::remarks`] passes them to the command line, `job show`, JSON, the page and Python.

use serde::Serialize;
use vivat_shared::details::{
    AbsentColumn, DialectRemark, DroppedCounters, EmptyInput, LoadFiles, NewColumn, NewTable,
    OutdatedResults, OverruledWorker, RetypedColumn, UncheckedAbsence, UndeletedFiles,
    UnguardedOutput, WidenedColumn, WrittenFiles,
};
use vivat_shared::health::HealthCause;
use vivat_shared::ids::WorkerId;
use vivat_shared::shown::shown;
use vivat_shared::view::{JobState, JobView};

use crate::quantity::counted;
use crate::worker_names::{self, WorkerNames};

/// The only kind of remark that mentions workers.
const OVERRULED_WORKER: &str = "overruled-worker";

/// Something that the user should know about a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Remark {
    /// A word for scripts.
    pub kind: &'static str,
    /// One line for people.
    pub text: String,
}

impl Remark {
    pub(crate) fn new(kind: &'static str, text: impl Into<String>) -> Self {
        Self {
            kind,
            text: shown(&text.into()).into_owned(),
        }
    }

    /// Returns the text, with the names of the workers that it mentions.
    pub fn with_names(&self, names: &WorkerNames) -> String {
        if self.kind == OVERRULED_WORKER {
            worker_names::in_text(&self.text, names)
        } else {
            self.text.clone()
        }
    }
}

/// Returns the remarks that are not about records and columns of the input.
pub(crate) fn remarks(job: &JobView) -> Vec<Remark> {
    let mut remarks = input_remarks(job);
    remarks.extend(load_remarks(job));
    remarks.extend(widened_columns(job));
    remarks.extend(job.details.all().map(overruled_worker));
    if let Some(UncheckedAbsence { place }) = job.details.get() {
        let text = format!(
            "one worker found nothing at {place}, and the others could not look, because they are \
             lost, draining, unhealthy or outside their hours; if something is there, check that \
             worker's mounts"
        );
        remarks.push(Remark::new("unchecked-absence", text));
    }
    if job.state == JobState::Succeeded {
        remarks.extend(guessed_types(job));
        remarks.extend(result_remarks(job));
        for DialectRemark { text } in job.details.all() {
            remarks.push(Remark::new("dialect", text));
        }
    }
    for (kind, _) in job
        .details
        .groups()
        .filter(|(_, group)| group.has_overflowed)
    {
        let text = format!("there are more {} than are shown", kind.replace('-', " "));
        remarks.push(Remark::new("overflow", text));
    }
    remarks
}

fn input_remarks(job: &JobView) -> Vec<Remark> {
    let mut remarks = Vec::new();
    for EmptyInput { input } in job.details.all() {
        remarks.push(Remark::new(
            "empty-input",
            format!("{} is empty", shown(&input)),
        ));
    }
    remarks
}

/// Says what two workers have seen, and which of them the job has believed.
fn overruled_worker(overruled: OverruledWorker) -> Remark {
    let worker = WorkerId(overruled.worker);
    let witness = WorkerId(overruled.witness);
    // The report is only a text, like "input changed since it was planned: URL: ...".
    let is_on_web = overruled
        .saw
        .split(": ")
        .take(2)
        .any(|part| part.starts_with("http://") || part.starts_with("https://"));
    let hint = if is_on_web {
        "the server may answer each request differently; check that this worker reaches both the \
         server and the other workers"
    } else {
        HealthCause::Overruled.hint()
    };
    let text = format!(
        "{worker} reported \"{}\", but {witness} had no such problem with the same task. The job \
         went on without {worker}: {hint}",
        overruled.saw
    );
    Remark::new(OVERRULED_WORKER, text)
}

fn load_remarks(job: &JobView) -> Vec<Remark> {
    let mut remarks = Vec::new();
    for RetypedColumn { name } in job.details.all() {
        let text = format!(
            "`{name}` is text, as in the table: to compare or sort it as a number, cast it"
        );
        remarks.push(Remark::new("retyped-column", text));
    }
    for AbsentColumn { name } in job.details.all() {
        let text = format!("the query has no `{name}`, so the new rows have nulls there");
        remarks.push(Remark::new("absent-column", text));
    }
    remarks
}

/// Names the files that have changed a column's type. After a failure, they explain a value that
/// does not fit.
pub fn widened_columns(job: &JobView) -> Vec<Remark> {
    let mut remarks = Vec::new();
    for column in job.details.all() {
        let WidenedColumn {
            name,
            file,
            change,
            is_within,
        } = column;
        // A new field explains a failure. After a success, the receipt names it.
        if is_within && job.state == JobState::Succeeded {
            continue;
        }
        let text = format!("{file} changes column `{name}` {change}");
        remarks.push(Remark::new("widened-column", text));
    }
    remarks
}

/// Returns true if a load has created no table, because its files have no rows.
pub(crate) fn lacks_first_rows(job: &JobView) -> bool {
    job.state == JobState::Succeeded
        && job.details.get::<NewTable>().is_some()
        && job.details.get::<LoadFiles>().is_some()
        && job.details.sums::<WrittenFiles>().count == 0
}

/// Names the columns of a new table whose types are guesses.
fn guessed_types(job: &JobView) -> Option<Remark> {
    let table: NewTable = job.details.get()?;
    if table.columns == 0 || lacks_first_rows(job) {
        return None;
    }

    let mut columns: Vec<String> = job
        .details
        .all::<NewColumn>()
        .map(|column| column.definition)
        .collect();
    let more = table.columns.saturating_sub(columns.len() as u64);
    columns.extend((more > 0).then(|| format!("and {more} more")));
    let text = format!(
        "the new table has these guessed types, which later rows must fit: {}; for another type, \
         create it with: select * replace (cast(COLUMN as double) as COLUMN)",
        columns.join(", ")
    );
    Some(Remark::new("guessed-types", text))
}

fn result_remarks(job: &JobView) -> Vec<Remark> {
    let mut remarks = Vec::new();
    if job.short_blocks > 0 {
        let blocks = counted(job.short_blocks.into(), "block");
        let text = format!(
            "the result has {blocks} with too few copies; the cluster makes more when another \
             worker can take them"
        );
        remarks.push(Remark::new("short-blocks", text));
    }
    if let Some(OutdatedResults { count }) = job.details.get() {
        let results = counted(count, "result");
        let text = format!(
            "kept {results} that another command or other side files made; a run that names all \
             inputs makes them again"
        );
        remarks.push(Remark::new("outdated-results", text));
    }
    remarks.extend(job.details.get().map(undeleted_files));
    if job.details.get::<UnguardedOutput>().is_some() {
        let text = "the output's store has no conditional puts: two jobs that commit there at \
                    once may mix their results";
        remarks.push(Remark::new("unguarded-output", text));
    }
    remarks
}

/// Says what a commit has had to leave beside its result.
pub fn undeleted_files(
    UndeletedFiles {
        count,
        first,
        reason,
        ..
    }: UndeletedFiles,
) -> Remark {
    let files = counted(count, "earlier file");
    let text = format!("cannot delete {files} (`{first}`): {reason}; the next job tries again");
    Remark::new("undeleted-files", text)
}

/// Says so if the job lacks some of the user's counters. It is shown with the counters, because
/// they change nothing else.
pub fn dropped_counters(job: &JobView) -> Option<&'static str> {
    job.details.get().map(|DroppedCounters {}| {
        "the job has too many counters: some are missing, and others may be too low"
    })
}
