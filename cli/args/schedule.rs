//! Arguments of `vivat schedule`.

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use vivat_shared::schedule::DUE_TIMES_MAX;
use vivat_view::quantity::TimeSpan;

/// `vivat schedule ...`
#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    #[command(about = "Create a schedule, or replace it")]
    Put(PutArgs),
    /// All schedules, with their next time and their last run
    #[command(after_help = "Example:\n  vivat schedule ls -o wide")]
    #[command(visible_alias = "list")]
    Ls,
    /// One schedule: its next times, its gaps, and its last runs with their jobs
    #[command(after_help = "Examples:\n  vivat schedule show load\n  \
        vivat schedule show load --from 2027-03-27 --next 48")]
    Show(ShowArgs),
    /// Start no more runs; a job that runs goes on
    #[command(after_help = "Example:\n  vivat schedule pause load")]
    Pause(ScheduleRef),
    /// End a pause; the times that have passed are listed, and do not run
    #[command(after_help = "Example:\n  vivat schedule resume load")]
    Resume(ScheduleRef),
    /// Run once now, or again for a past time
    #[command(after_help = "Examples:\n  vivat schedule run load --wait\n  \
        vivat schedule run load --due 2026-11-20T03:00\n  \
        vivat schedule run load --due 2026-11-20T03:00 --dismiss")]
    Run(RunArgs),
    /// Remove a schedule; its jobs and their results stay
    #[command(after_help = "Example:\n  vivat schedule rm load --yes")]
    Rm {
        /// Which one.
        #[command(flatten)]
        schedule: ScheduleRef,
        /// Do not ask
        #[arg(long)]
        yes: bool,
    },
}

/// The name of a schedule.
#[derive(Debug, Args)]
pub struct ScheduleRef {
    /// The schedule's name
    #[arg(value_name = "NAME")]
    pub name: String,
}

/// `vivat schedule put`
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("trigger").required(true).args(["cron", "after"]),
    long_about = "Create a schedule, or replace it.\n\nThe job follows `--`, as you would type it \
        after `vivat`. In its inputs, output, parameters and query, {due} is the due time and \
        {previous} the one before. Both take a format: {due:%Y-%m-%d}.",
    after_help = "Examples:\n  \
        vivat schedule put load --cron '0 * * * *' -- sql 'from raw' --table raw=s3://logs \\\n    \
        --only-new raw --output s3://lake/requests --parts-format delta --append\n  \
        vivat schedule put report --after load -- submit report.toml\n  \
        vivat schedule put tidy --cron '30 3 * * *' --zone Europe/Berlin \\\n    \
        -- sql \"optimize 's3://lake/requests'\""
)]
pub struct PutArgs {
    /// Which one.
    #[command(flatten)]
    pub schedule: ScheduleRef,
    /// When it runs: minute, hour, day, month and weekday; a first field of seconds is optional
    #[arg(long, value_name = "LINE")]
    pub cron: Option<String>,
    /// Run after each success of this schedule, with the same due time
    #[arg(long, value_name = "SCHEDULE")]
    pub after: Option<String>,
    /// Time zone of the cron line and the placeholders [default: UTC, or that of --after]
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<String>,
    /// Which times of the cron line run if several have passed
    #[arg(long, value_name = "WHICH", default_value = "last")]
    pub missed: MissedArg,
    /// The job: sql, each or submit, with its arguments
    #[arg(value_name = "JOB", last = true, required = true)]
    pub line: Vec<String>,
}

/// The value of `--missed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum MissedArg {
    /// Only the last one
    Last,
    /// Each, in order
    All,
}

/// `vivat schedule show`
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// Which one.
    #[command(flatten)]
    pub schedule: ScheduleRef,
    /// How many due times are listed
    #[arg(
        long,
        value_name = "N",
        default_value_t = 5,
        value_parser = clap::value_parser!(u32).range(..=i64::from(DUE_TIMES_MAX))
    )]
    pub next: u32,
    /// List the due times after this one [default: now]
    #[arg(long, value_name = "TIME")]
    pub from: Option<String>,
}

/// `vivat schedule run`
#[derive(Debug, Args)]
pub struct RunArgs {
    /// Which one.
    #[command(flatten)]
    pub schedule: ScheduleRef,
    /// The due time; without an offset it is in the schedule's zone [default: now]
    #[arg(long, value_name = "TIME")]
    pub due: Option<String>,
    /// Run nothing, but drop that gap, or let that time append again; without --due, drop all gaps
    #[arg(long, conflicts_with = "wait")]
    pub dismiss: bool,
    /// Wait until the job ends; the exit code gives its outcome
    #[arg(long)]
    pub wait: bool,
    /// Stop waiting after this time; the job keeps running
    #[arg(long, value_name = "TIME", requires = "wait")]
    pub timeout: Option<TimeSpan>,
}
