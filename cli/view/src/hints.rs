//! Hints for a file in which a program recognised nothing: says what the file seems to be.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::commands::{COMMAND_PROGRAM, EACH_PROGRAM};
use vivat_shared::compat::MAY_BE_VISIBLE;
use vivat_shared::details::{DeltaVersion, MemoryShortage};
use vivat_shared::job::is_url;
use vivat_shared::query::{RELOAD, RESTORE_VERSION, RETAIN_HOURS};
use vivat_shared::view::{JobState, JobView};

use crate::failure::{Failure, hint_of, hint_of_outage};
use crate::query;

/// How much of a file is read.
const FRONT_BYTES: u64 = 16 * 1024;

/// How many lines at the end of a command's log may tell why it failed.
const LAST_LINES: usize = 5;
/// The system's words for what the sandbox refuses, with the settings that allow it.
const DENIALS: [(&[&str], &str); 2] = [
    (
        &[
            "operation not permitted",
            "name resolution",
            "could not resolve",
            "network is unreachable",
        ],
        "the sandbox may have refused it: -p network=true gives a network, the worker's \
         --command-sockets on Unix sockets, and its --sandbox off everything",
    ),
    (
        &["permission denied", "read-only file system"],
        "the sandbox may have refused it: commands write to their own directory and $TMPDIR; \
         --side-file or the worker's --command-reads opens other files, and --sandbox off all",
    ),
];

const VACUUMED: &str = "a vacuum deletes the files of a Delta table's earlier versions: read a \
    later version, and set delta.deletedFileRetentionDuration to keep them longer";

const HIDDEN: &str = "the sandbox gives commands a /tmp of their own: --side-file or the worker's \
    --command-reads opens files of the machine's, and --sandbox off all";

/// Returns a hint for a failed job, usually based on the cause. If the program recognised nothing
/// in its input and the file is on this machine, the hint is based on the file's content.
/// The hint is empty if the message already says all that can help.
pub fn hint(job: &JobView, failure: &JobFailure) -> String {
    if job.reason.contains(MAY_BE_VISIBLE) {
        return format!(
            "{MAY_BE_VISIBLE}, so do not submit the job again: when the output can be reached, \
             `vivat job retry {}` finds its commit, or makes it",
            job.job_id
        );
    }
    if let Some(hint) = hint_of_outage(&job.details, &failure.cause) {
        return hint;
    }
    if crate::installation::error(&failure.cause).is_some() {
        return hint_of(&failure.cause);
    }
    let shortage = job.details.get::<MemoryShortage>();
    if shortage.is_some_and(|shortage| shortage.is_of_command) {
        return "give a worker more --command-memory: the task moves to it, unless its commands \
                have --max-attempts 1"
            .to_owned();
    }
    let of_sandbox = hint_of_sandbox(job, &failure.output_tail);
    if let Some(hint) = of_sandbox.or_else(|| hint_of_each(job, &failure.cause)) {
        return hint.to_owned();
    }
    let is_query = job.programs == [vivat_shared::query::PROGRAM];
    let path = match (&failure.cause, &failure.attempt) {
        (cause, _) if query::mistake(cause).is_some() => {
            return "correct the query, and run it again".to_owned();
        }
        (FailureCause::InvalidParameter { parameter, .. }, _)
            if is_query
                && [RELOAD, RESTORE_VERSION, RETAIN_HOURS].contains(&parameter.as_str()) =>
        {
            return "the table is as it was".to_owned();
        }
        (FailureCause::InputNotFound { path }, _) if may_be_vacuumed(job, path) => {
            return VACUUMED.to_owned();
        }
        // A query has no program to run alone.
        (FailureCause::Program { .. }, _) if is_query => return String::new(),
        (FailureCause::InvalidInput { path, .. }, None) if !is_query => path,
        (_, _) => return hint_of(&job.cause_of(failure)),
    };
    if let Some(seems) = front(path).as_deref().and_then(seems) {
        return seems.to_owned();
    }
    let program = job.programs.get(usize::from(job.step));
    let program = program.map_or("NAME", String::as_str);
    format!("`vivat program show {program}` tells what it reads")
}

/// Returns true if a missing file seems to be named by the log of a Delta table, not by the user.
fn may_be_vacuumed(job: &JobView, path: &str) -> bool {
    let file = Path::new(path);
    let is_data = file
        .extension()
        .is_some_and(|suffix| suffix == "parquet" || suffix == "bin");
    if !is_data || path.contains('*') || job.statement.contains(path) {
        return false;
    }
    let is_read = job
        .details
        .all::<DeltaVersion>()
        .any(|read| file.starts_with(read.table));
    // A version that the query names leaves no detail, and a store cannot be asked from here.
    let names_version = job.statement.to_lowercase().contains("version");
    is_read
        || names_version && is_url(path)
        || file
            .ancestors()
            .any(|folder| folder.join("_delta_log").is_dir())
}

fn front(path: &str) -> Option<String> {
    // Opening a pipe would block until it has a writer.
    if !fs::metadata(path).ok()?.is_file() {
        return None;
    }
    let mut bytes = Vec::new();
    let mut file = File::open(path).ok()?.take(FRONT_BYTES);
    file.read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Guesses the format of a text, and says which programs read that format.
fn seems(text: &str) -> Option<&'static str> {
    let text = text.trim_start_matches('\u{feff}').trim_start();
    if text.starts_with(['{', '[']) && text.contains('"') {
        return Some(
            "it looks like JSON: programs over tables, like group-by, read it with --format jsonl",
        );
    }
    if text.starts_with('<') {
        return Some("it looks like HTML or XML, and this program reads access logs");
    }
    let mut lines = text.lines().filter(|line| !line.is_empty());
    let (head, row) = (lines.next()?, lines.next()?);
    // Many logs have one comma in each line's timestamp.
    let is_table = [(',', 2), (';', 1), ('\t', 1)]
        .into_iter()
        .any(|(sign, least)| {
            let signs = head.matches(sign).count();
            signs >= least && signs == row.matches(sign).count()
        });
    is_table.then_some("it looks like a table: programs like group-by read it with --format csv")
}

/// Returns an error unless the job succeeded.
///
/// # Errors
///
/// The job's failure, by its typed cause, or that it was cancelled.
pub fn check_success(job: &JobView) -> Result<(), Failure> {
    match job.state {
        JobState::Succeeded => Ok(()),
        JobState::Cancelled => Err(Failure::cancelled(job.job_id)),
        JobState::Failed => {
            let failure = Failure::job(job);
            Err(match &job.failure {
                Some(cause) if query::mistake(&cause.cause).is_none() => {
                    failure.hint(hint(job, cause))
                }
                Some(_) | None => failure,
            })
        }
        JobState::Queued | JobState::Running => Err(Failure::failed(format!(
            "{} is still {}",
            job.job_id,
            job.state.word()
        ))),
    }
}

/// Returns what to do if a command's log ends like a denial by the sandbox.
fn hint_of_sandbox(job: &JobView, log: &str) -> Option<&'static str> {
    let program = job.programs.get(usize::from(job.step))?;
    if ![COMMAND_PROGRAM, EACH_PROGRAM].contains(&program.as_str()) {
        return None;
    }
    let log = log.trim_end().to_lowercase();
    log.lines().rev().take(LAST_LINES).find_map(|line| {
        let is_said = |words: &[&str]| words.iter().any(|word| line.contains(word));
        if line.contains("/tmp/") && is_said(&["no such file", "nonexistent"]) {
            return Some(HIDDEN);
        }
        DENIALS
            .iter()
            .find(|(words, _)| is_said(words))
            .map(|(_, hint)| *hint)
    })
}

/// Returns what to do about an input of `each`, for which no --format helps.
fn hint_of_each(job: &JobView, cause: &FailureCause) -> Option<&'static str> {
    let is_input =
        job.programs == [EACH_PROGRAM] && matches!(cause, FailureCause::InvalidInput { .. });
    is_input.then_some(if job.reduce.completed < job.reduce.total {
        "--keep-going leaves failed inputs out"
    } else {
        "results need distinct names: use {name}, and name the folder above the inputs"
    })
}

#[cfg(test)]
mod tests {
    use vivat_proto::v1;

    use super::*;

    #[test]
    fn missing_input_of_a_failed_job_suggests_the_file_beside() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("server.log"), "").unwrap();
        let job = v1::Job {
            state: v1::JobState::Failed.into(),
            map: Some(v1::TaskCounts::default()),
            reduce: Some(v1::TaskCounts::default()),
            attempts: Some(v1::AttemptCounts::default()),
            ..v1::Job::default()
        };
        let path = format!("{}/sever.log", directory.path().display());
        let failure = JobFailure {
            cause: FailureCause::InputNotFound { path },
            attempt: None,
            worker: None,
            input: None,
            failures: 1,
            output_tail: String::new(),
        };
        let told = hint(&job.try_into().unwrap(), &failure);
        assert!(told.contains("/server.log`?"), "{told}");
    }

    #[test]
    fn text_is_known_by_how_it_begins() {
        for (text, word) in [
            ("{\"level\": \"info\"}\n{\"level\"", "JSON"),
            ("\u{feff}[{\"a\": 1}]", "JSON"),
            ("<!DOCTYPE html>", "HTML"),
            ("name;qty\nbolt;1", "table"),
            ("a\tb\n\n1\t2\n", "table"),
            ("a,b,c\n1,2,3\n", "table"),
        ] {
            let told = seems(text).unwrap_or_default();
            assert!(told.contains(word), "{text}: {told}");
        }
        for text in [
            "",
            "one line, alone",
            "[2026-12-20] started\nended",
            "a, b\nc",
        ] {
            assert_eq!(seems(text), None, "{text}");
        }
    }
}
