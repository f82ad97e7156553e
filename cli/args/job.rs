//! Arguments of the commands that run and inspect jobs.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use vivat_shared::ids::JobId;
use vivat_shared::job_query::{JobFilter, JobOrder, JobQuery};
use vivat_shared::view::JobState;
use vivat_view::parse::{parse_job, parse_state};
use vivat_view::quantity::{Moment, TimeSpan};

use super::data::ShareArgs;
use super::settings::{JobArgs, Param};

/// `vivat run`
#[derive(Debug, Args)]
#[command(
    long_about = "Run a job and print its result.\n\nWith no cluster given, one is started inside \
        this process: a master and a worker on loopback, a slot for each core, a temporary \
        directory. The job goes through it, the result is printed or written, everything else is \
        cleaned up.",
    after_help = "Examples:\n  vivat run word-count data/*.txt\n  \
        vivat run grep -p pattern='whale' -p line-numbers=true 'books/*.txt'\n  \
        vivat run word-count data/*.txt --output out/words --cluster 127.0.0.1:7070\n  \
        vivat run job.toml --reducers 8\n  \
        vivat run --wasm count.wasm data/*.txt"
)]
pub struct RunArgs {
    /// Program and inputs, or a job file.
    #[command(flatten)]
    pub what: ProgramArgs,
    /// Run the program's simple reference version: one thread, no cluster
    #[arg(long)]
    pub sequential: bool,
    /// Write a result that is a table in this format, as one file; --output names the file
    #[arg(long, value_name = "FORMAT", conflicts_with = "sequential")]
    pub output_format: Option<ResultFormat>,
    /// Show the job in a browser while it runs, and afterwards until Ctrl-C (`vivat ui`)
    #[arg(long, conflicts_with = "sequential")]
    pub ui: bool,
    /// How to run it.
    #[command(flatten)]
    pub job: JobArgs,
}

/// A format for results that are tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ResultFormat {
    /// Commas between fields, the columns' names first
    Csv,
    /// One JSON object per line
    Jsonl,
    /// Columns with types, compressed
    Parquet,
    /// CSV in which a cell like =1+1 stays text
    Spreadsheet,
}

/// `vivat submit`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    vivat submit word-count 'logs/*.txt' --output out/words\n  \
    vivat submit job.toml --key nightly-2026-11-20 --wait")]
pub struct SubmitArgs {
    /// Program and inputs, or a job file.
    #[command(flatten)]
    pub what: ProgramArgs,
    /// Wait until the job ends; the exit code gives its outcome
    #[arg(long)]
    pub wait: bool,
    /// How to run it.
    #[command(flatten)]
    pub job: JobArgs,
}

/// Program and inputs, or a job file.
#[derive(Debug, Clone, Args)]
pub struct ProgramArgs {
    /// A program (`vivat program list`), or a job file that ends in .toml
    #[arg(value_name = "PROGRAM|JOB.toml")]
    pub program: String,
    /// Run this WebAssembly module instead of PROGRAM (`vivat program show wasm`)
    #[arg(long, value_name = "FILE")]
    pub wasm: Option<String>,
    /// Local files, folders or quoted globs, `-`, or file:///PATH for a path that every worker has
    #[arg(value_name = "INPUT")]
    pub inputs: Vec<String>,
    /// The same as INPUT, as a flag: replaces the inputs of a job file
    #[arg(long = "input", value_name = "INPUT")]
    pub more_inputs: Vec<String>,
}

impl ProgramArgs {
    /// Returns the arguments unchanged, unless `--wasm` names a module. In that case the first word
    /// becomes an input, the program becomes `wasm`, and the module is returned as its parameter.
    #[must_use]
    pub fn with_module(mut self) -> (Self, Option<Param>) {
        let Some(value) = self.wasm.take() else {
            return (self, None);
        };
        let program = vivat_exec::MODULE_NAME.to_owned();
        let first = std::mem::replace(&mut self.program, program);
        self.inputs.insert(0, first);
        let key = vivat_exec::MODULE.to_owned();
        (self, Some(Param { key, value }))
    }
}

/// `vivat job ...`
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    /// All jobs, newest first
    #[command(
        after_help = "Examples:\n  vivat job list\n  vivat job list --limit 5 -o json\n  \
            vivat job list --state failed --since 24h --sort duration"
    )]
    #[command(visible_alias = "ls")]
    List(Box<ListArgs>),
    /// Show a job's splits, bytes, parts and suitable workers, without running it
    #[command(
        after_help = "Examples:\n  vivat job plan word-count 'logs/*.txt' --output out/words\n  \
            vivat job plan job.toml -o json"
    )]
    Plan(Box<PlanArgs>),
    /// One job in full
    #[command(after_help = "Examples:\n  vivat job show job-17 -o json\n  \
            vivat job show job-17 -o toml > again.toml && vivat run again.toml")]
    Show(JobRef),
    /// Follow a job until it ends; Ctrl-C leaves the job running
    #[command(
        after_help = "Example:\n  vivat job watch job-17\n  vivat job watch job-17 -o ndjson"
    )]
    Watch(JobWait),
    /// Wait until a job ends; the exit code gives its outcome
    #[command(after_help = "Example:\n  vivat job wait job-17 --timeout 10m")]
    Wait(JobWait),
    /// The job that has a key and a fingerprint, or null; for the Python module
    #[command(
        hide = true,
        after_help = "Example:\n  vivat job find-key monday 3f2a9c0b"
    )]
    FindKey {
        /// The value of --key
        key: String,
        /// The value of --fingerprint
        fingerprint: String,
    },
    /// Why a job is waiting, for each constraint
    #[command(after_help = "Example:\n  vivat job why job-17")]
    Why(JobRef),
    /// Cancel a job
    #[command(after_help = "Example:\n  vivat job cancel job-17")]
    Cancel {
        /// Which one.
        #[command(flatten)]
        job: JobRef,
        /// Ignored, for scripts that always pass it: cancelling never asks
        #[arg(short, long)]
        yes: bool,
    },
    /// Let others see a job, its logs and its result, or stop sharing it
    #[command(
        after_help = "Examples:\n  vivat job share job-17 --with alice,bob\n  \
            vivat job share job-17 --with all --may-change bob\n  \
            vivat job share job-17 --stop\n\n\
            They can read its result if that is a dataset. Only --may-change clients can also \
            cancel and retry the job. It stays yours."
    )]
    Share {
        /// Which one.
        #[command(flatten)]
        job: JobRef,
        /// With whom.
        #[command(flatten)]
        share: ShareArgs,
    },
    /// Continue a failed or cancelled job with the tasks that did not finish
    #[command(after_help = "Example:\n  vivat job retry job-17 --wait\n\n\
            Finished tasks are kept for a day. If an input or a side file has changed, the job \
            begins anew. A query keeps whole stages. Uploaded files are read as they were \
            then.")]
    Retry(RetryArgs),
    /// Which worker ran which attempt, when
    #[command(after_help = "Example:\n  vivat job timeline job-17\n  \
            vivat job timeline job-17 --svg job-17.svg")]
    Timeline {
        /// Which one.
        #[command(flatten)]
        job: JobRef,
        /// Draw an SVG file: attempts by slot over time
        #[arg(long, value_name = "FILE")]
        svg: Option<PathBuf>,
        /// Only the attempts that ran longest, the longest first
        #[arg(long, value_name = "N", conflicts_with = "svg")]
        slowest: Option<u32>,
    },
    /// The metrics of each round of a job: errors, losses, distances
    #[command(after_help = "Example:\n  vivat job curve job-17\n  \
            vivat job curve job-17 --svg loss.svg")]
    Curve {
        /// Which one.
        #[command(flatten)]
        job: JobRef,
        /// Draw an SVG file: a line for each metric over the rounds
        #[arg(long, value_name = "FILE")]
        svg: Option<PathBuf>,
    },
    /// What attempts wrote to standard error, even on workers that are gone
    #[command(after_help = "Examples:\n  vivat job logs job-17\n  \
            vivat job logs job-17 --task map-3 --attempt 2 --tail")]
    Logs(LogsArgs),
    /// A job's counters, summed over its attempts
    #[command(after_help = "Example:\n  vivat job counters job-17")]
    Counters(JobRef),
    /// The inputs that --keep-going has left out, with their causes
    #[command(after_help = "Example:\n  vivat job failures job-17")]
    Failures(JobRef),
    /// One file with everything about a job, for example for a ticket
    Report(ReportArgs),
    /// The result: its parts, in order
    #[command(
        long_about = "Print the result of a job: its parts, in order.\n\nA terminal gets the \
            result of a query as `vivat sql` shows it. A pipe gets it as it is stored, usually as \
            Parquet, unless --output-format names a format.",
        after_help = "Examples:\n  vivat job output job-17 | sort -t'\t' -k2 -nr | head\n  \
            vivat job output job-17 --output-format parquet > regions.parquet"
    )]
    Output(OutputArgs),
}

/// `vivat job list`. The page with the list of jobs has the same fields.
#[derive(Debug, Clone, Default, Args)]
pub struct ListArgs {
    /// Maximum number of jobs
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub limit: u32,
    /// Number of jobs to leave out at the start
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub from: u32,
    /// Only jobs in these states: queued, running, succeeded, failed, cancelled
    #[arg(long, value_name = "STATE", value_delimiter = ',', value_parser = parse_state)]
    pub state: Vec<JobState>,
    /// Only jobs of this owner, or of this user if jobs have no owner
    #[arg(long, value_name = "NAME")]
    pub owner: Option<String>,
    /// Only jobs with this program
    #[arg(long, value_name = "PROGRAM")]
    pub program: Option<String>,
    /// Only jobs with this text in their id, name, query, command, comment, source or output
    #[arg(long, value_name = "TEXT")]
    pub text: Option<String>,
    /// Only jobs submitted since then: a date, a time, or how long ago, like 24h
    #[arg(long, value_name = "WHEN")]
    pub since: Option<Moment>,
    /// Only jobs submitted before then
    #[arg(long, value_name = "WHEN")]
    pub until: Option<Moment>,
    /// Sort by submitted, name, state, owner, program, duration, maps, reduces or granted
    #[arg(long, value_name = "COLUMN", default_value_t = JobOrder::Submitted)]
    pub sort: JobOrder,
    /// The smallest or oldest first
    #[arg(long)]
    pub ascending: bool,
}

impl ListArgs {
    /// Returns the query that the flags describe.
    #[must_use]
    pub fn query(self) -> JobQuery {
        JobQuery {
            filter: JobFilter {
                states: self.state,
                owner: self.owner.unwrap_or_default(),
                program: self.program.unwrap_or_default(),
                text: self.text.unwrap_or_default(),
                since_ms: self.since.map(|Moment(at_ms)| at_ms),
                until_ms: self.until.map(|Moment(at_ms)| at_ms),
            },
            order: self.sort,
            ascending: self.ascending,
            from: self.from,
            limit: self.limit,
        }
    }
}

/// `vivat job report`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Example:\n  vivat job report job-17 --html job-17.html")]
pub struct ReportArgs {
    /// Which one.
    #[command(flatten)]
    pub job: JobRef,
    /// File to write; an existing one is replaced
    #[arg(long, value_name = "FILE")]
    pub html: PathBuf,
}

/// `vivat job plan`
#[derive(Debug, Args)]
pub struct PlanArgs {
    /// As for `vivat each`, whose command follows `--`
    #[arg(long, value_name = "NAME")]
    pub stdout: Option<String>,
    /// Program and inputs, or a job file.
    #[command(flatten)]
    pub what: ProgramArgs,
    /// How it would run.
    #[command(flatten)]
    pub job: JobArgs,
}

/// Names a job.
#[derive(Debug, Clone, Copy, Args)]
pub struct JobRef {
    /// A job id like job-17
    #[arg(value_name = "JOB", value_parser = parse_job)]
    pub job: JobId,
}

/// `vivat job logs`
#[derive(Debug, Clone, Args)]
pub struct LogsArgs {
    /// Which one.
    #[command(flatten)]
    pub job: JobRef,
    /// Only what this task wrote: its id, or the end of the id, like map-3
    #[arg(long, value_name = "TASK")]
    pub task: Option<String>,
    /// Only the logs of attempts with this number
    #[arg(long, value_name = "N")]
    pub attempt: Option<u16>,
    /// Only the last few KiB of each attempt
    #[arg(long)]
    pub tail: bool,
}

/// `vivat job output`
#[derive(Debug, Clone, Copy, Args)]
pub struct OutputArgs {
    /// Which one.
    #[command(flatten)]
    pub job: JobRef,
    /// Print the result in this format; only for tables
    #[arg(long, value_name = "FORMAT")]
    pub output_format: Option<ResultFormat>,
}

/// `vivat job retry`
#[derive(Debug, Clone, Args)]
pub struct RetryArgs {
    /// Which one.
    #[command(flatten)]
    pub job: JobRef,
    /// Wait until the job ends; the exit code gives its outcome
    #[arg(long)]
    pub wait: bool,
    /// Retry only once, however often the command is repeated with this key
    #[arg(long, value_name = "KEY")]
    pub key: Option<String>,
    /// Stop waiting after this time; the job keeps running
    #[arg(long, value_name = "TIME")]
    pub timeout: Option<TimeSpan>,
}

/// A job, and how long to wait for it.
#[derive(Debug, Clone, Copy, Args)]
pub struct JobWait {
    /// Which one.
    #[command(flatten)]
    pub job: JobRef,
    /// Stop waiting after this time; the job keeps running
    #[arg(long, value_name = "TIME")]
    pub timeout: Option<TimeSpan>,
}

/// Returns the job file's path if the first word of `run` or `submit` names a job file.
pub fn job_file(program: &str) -> Option<PathBuf> {
    program.ends_with(".toml").then(|| PathBuf::from(program))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_is_named_by_its_id_or_its_number() {
        assert_eq!(parse_job("job-17"), Ok(JobId(17)));
        assert_eq!(parse_job("17"), Ok(JobId(17)));
        assert!(parse_job("nightly").is_err());
    }
}
