//! A job, as it is shown. A new field of [`JobView`] gets a line in `Stored` for the JSON, and one
//! in [`Job::facts`] for `vivat job show`.

use std::borrow::Cow;
use std::fmt::Write as _;

use serde::Serialize;
use vivat_client::json::{self, timestamp};
use vivat_shared::cause::{FailureCause, InputRange};
use vivat_shared::details::{Generators, Restored, Schemas, Vacuumed, waiting_reduces};
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::identity::Name;
use vivat_shared::ids::AttemptId;
use vivat_shared::notify::NotifyState;
use vivat_shared::query;
use vivat_shared::sharing::SharedWith;
use vivat_shared::shown::shown;
use vivat_shared::submission::Submission;
use vivat_shared::view::{AttemptCounts, JobState, JobView, RoundView};

use crate::details::{self, Remark};
use crate::failed_inputs::{self, InputCounts};
use crate::failure::cause_code;
use crate::format::{self, quoted};
use crate::progress::{Position, Progress, Round, Tasks};
use crate::quantity::{ByteSize, TimeSpan};
use crate::reasons::{self, Kills, Replan};
use crate::receipts::{self, Receipt};
use crate::remarks::{self, InputRemark};
use crate::schedule::Origin;
use crate::stages::{self, Stage};
use crate::worker_names::{NamedWorker, WorkerNames, in_failure};

/// A job with the names of its workers, its remarks and the hint for its failure.
#[derive(Serialize)]
pub struct Job<'a> {
    #[serde(flatten, with = "Stored")]
    view: &'a JobView,
    #[serde(skip)]
    names: &'a WorkerNames,
    #[serde(flatten)]
    progress: Progress<'a>,
    /// Why it failed.
    pub failure: Option<JobError<'a>>,
    /// The records that it skipped or repaired, by reason.
    passed_over: Vec<InputRemark>,
    /// All that the user should know.
    pub remarks: Vec<Remark>,
    /// What it has loaded, committed and logged.
    pub receipts: Vec<Receipt>,
    /// Its discarded plans.
    pub replans: Vec<Replan>,
    /// Its killed attempts, by reason.
    pub kills: Vec<Kills>,
    counters_dropped: bool,
    schedule: Option<Origin>,
    /// The Python module reads these two.
    #[serde(skip_serializing_if = "Option::is_none")]
    schemas: Option<Schemas>,
    #[serde(skip_serializing_if = "Option::is_none")]
    generators: Option<Generators>,
    #[serde(skip_serializing_if = "Option::is_none")]
    vacuum: Option<Vacuumed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restore: Option<Restored>,
    /// What running attempts last reported.
    pub statuses: Vec<Status<'a>>,
    rounds: Vec<Round>,
    /// The stages of its queries.
    pub stages: Vec<Stage>,
    /// The first inputs that it has left out. Only workers have them, so the caller fetches them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_inputs: Vec<FailedInput>,
    /// The names of its secrets. Only the specification has them, so the caller sets them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
    skipped: Vec<Skipped<'a>>,
    notify: Option<Notification<'a>>,
}

/// The fields of the leader's answer that are printed as they are.
#[derive(Serialize)]
#[serde(remote = "JobView")]
struct Stored {
    key: String,
    name: String,
    owner: Option<Name>,
    #[serde(flatten, serialize_with = "json::sharing")]
    shared_with: Option<SharedWith>,
    programs: Vec<String>,
    #[serde(rename = "submitted_at", serialize_with = "json::time")]
    submitted_at_ms: u64,
    #[serde(rename = "started_at", serialize_with = "json::some_time")]
    started_at_ms: Option<u64>,
    #[serde(rename = "finished_at", serialize_with = "json::some_time")]
    finished_at_ms: Option<u64>,
    attempts: AttemptCounts,
    input_bytes: u64,
    output: String,
    output_path: String,
    priority: u8,
    retries: u32,
    tasks_kept: u32,
    tasks_reused: u32,
    input_changed: bool,
    reduce_resets: u32,
    short_blocks: u32,
    comment: String,
    source: String,
    statement: String,
    #[serde(flatten)]
    submission: Submission,
}

/// The failure of a job.
#[derive(Serialize)]
pub struct JobError<'a> {
    code: &'static str,
    exit: u8,
    message: String,
    /// The message with the worker's name in it.
    #[serde(skip)]
    pub text: String,
    /// What to do next.
    pub hint: String,
    /// The end of the failed attempt's standard error.
    pub output_tail: &'a str,
    cause: &'a FailureCause,
    attempt: Option<String>,
    worker_id: Option<String>,
    worker_name: Option<&'a String>,
    input: Option<&'a InputRange>,
    failures: u32,
}

/// What a running attempt last reported.
#[derive(Serialize)]
pub struct Status<'a> {
    /// The attempt.
    #[serde(serialize_with = "json::text")]
    pub attempt: AttemptId,
    /// Where it runs.
    #[serde(flatten)]
    pub worker: NamedWorker,
    /// Its words.
    pub status: &'a str,
}

#[derive(Serialize)]
struct Skipped<'a> {
    input: &'a str,
    offset: u64,
    bytes: Cow<'a, str>,
    problem: &'a str,
}

#[derive(Serialize)]
struct Notification<'a> {
    state: &'static str,
    tries: u32,
    problem: &'a str,
}

impl<'a> Job<'a> {
    /// Prepares a job for printing. It reads local inputs for the line numbers in remarks.
    pub fn new(view: &'a JobView, names: &'a WorkerNames) -> Self {
        let failure = view.failure.as_ref().map(|failure| {
            let (code, exit) = cause_code(&view.cause_of(failure));
            let message = crate::failure::describe(view, failure);
            JobError {
                code,
                exit,
                text: in_failure(&message, failure.worker, names),
                message,
                hint: crate::hints::hint(view, failure),
                output_tail: &failure.output_tail,
                cause: &failure.cause,
                attempt: failure.attempt.map(|it| it.to_string()),
                worker_id: failure.worker.map(|it| it.to_string()),
                worker_name: failure.worker.and_then(|it| names.get(&it)),
                input: failure.input.as_ref(),
                failures: failure.failures,
            }
        });
        let statuses = view.statuses.iter().map(|it| Status {
            attempt: it.attempt,
            worker: NamedWorker::new(it.worker, names),
            status: &it.text,
        });
        let skipped = remarks::skipped(view).map(|it| Skipped {
            input: &it.display,
            offset: it.offset,
            bytes: String::from_utf8_lossy(&it.bytes),
            problem: &it.problem,
        });
        let notify = view.notify.as_ref().map(|it| {
            let (state, &tries, problem) = match it {
                NotifyState::Pending { tries, problem } => ("pending", tries, problem.as_str()),
                NotifyState::Delivered { tries } => ("delivered", tries, ""),
                NotifyState::GivenUp { tries, problem } => ("given-up", tries, problem.as_str()),
            };
            Notification {
                state,
                tries,
                problem,
            }
        });
        let passed_over = remarks::passed_over(view);
        Self {
            view,
            names,
            progress: Progress::new(view),
            failure,
            remarks: remarks::all(view, &passed_over),
            passed_over,
            receipts: receipts::all(view),
            replans: reasons::replans(view),
            kills: reasons::kills(view),
            counters_dropped: details::dropped_counters(view).is_some(),
            schedule: Origin::from_job(view),
            schemas: view.details.get(),
            generators: view.details.get(),
            vacuum: view.details.get(),
            restore: crate::restore::report(view),
            statuses: statuses.collect(),
            rounds: view.rounds.iter().map(Round::new).collect(),
            stages: stages::of_queries(view),
            failed_inputs: Vec::new(),
            secrets: Vec::new(),
            skipped: skipped.collect(),
            notify,
        }
    }

    /// Returns the labels and texts of `vivat job show`. An empty text has no line.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let job = self.view;
        let mut lines = vec![
            ("job", job.job_id.to_string()),
            ("name", job.name.clone()),
            ("program", job.programs.join(" + ")),
        ];
        lines.extend(job.owner.as_ref().map(|it| ("owner", it.to_string())));
        let shared = job.shared_with.as_ref();
        lines.extend(shared.map(|it| ("shared", format!("with {it}"))));
        if let Some(Origin { name, due }) = &self.schedule {
            lines.push(("schedule", format!("{name}, due {due}")));
        }
        lines.extend(typed(job));
        lines.push(("secrets", self.secrets.join(", ")));
        lines.push(("state", state(job)));
        if job.failure.is_none() {
            lines.push(("reason", job.reason.clone()));
        }
        lines.push(("submitted", submitted(job)));
        if let (Some(at), Some(took)) = (job.finished_at_ms, format::took(job)) {
            let finished = format!("{}, after {}", timestamp(at), TimeSpan(took));
            lines.push(("finished", finished));
        }
        lines.push(("input", ByteSize(job.input_bytes).to_string()));
        lines.extend(self.work());
        lines.push(("attempts", attempts(&job.attempts)));
        lines.extend(
            self.kills
                .iter()
                .map(|kills| ("killed", kills.text.clone())),
        );
        if job.reduce_resets > 0 {
            let resets = format!("{}: {}", job.reduce_resets, format::WHY_RESET);
            lines.push(("resets", resets));
        }
        if job.retries > 0 {
            let start = format::retry_start(job).map(|start| format!("; the last one {start}"));
            let retries = format!("{}{}", job.retries, start.unwrap_or_default());
            lines.push(("retries", retries));
        }
        if job.tasks_kept > 0 {
            let tasks = format::finished_tasks(job.tasks_kept);
            lines.push(("kept", format!("{tasks}, for `vivat job retry`")));
        }
        lines.extend(job.notify.as_ref().map(|it| ("notify", it.to_string())));
        lines.push(("output", job.output.clone()));
        for it in &self.statuses {
            let status = format!("{} on {}: {}", it.attempt, it.worker, it.status);
            lines.push(("status", status));
        }
        lines.extend(
            self.remarks
                .iter()
                .map(|remark| ("remark", remark.with_names(self.names))),
        );
        lines.extend(details::dropped_counters(job).map(|text| ("counters", text.to_owned())));
        for it in &self.skipped {
            let (place, bytes) = (it.offset, it.bytes.trim_end());
            let record = format!("{} at byte {place}: {}: {bytes}", it.input, it.problem);
            lines.push(("skipped", record));
        }
        lines.extend(self.left_out().into_iter().map(|input| ("failed", input)));
        lines
    }

    /// Returns the lines about its tasks, rounds and stages.
    fn work(&self) -> Vec<(&'static str, String)> {
        let job = self.view;
        let mut lines =
            Vec::from_iter(Position::new(job).map(|position| ("progress", position.text)));
        if stages::is_staged(job) {
            let tasks = Tasks {
                counts: stages::tasks(job),
                waiting_on_workers: waiting_reduces(job),
            };
            let (done, all) = (tasks.counts.completed, tasks.counts.total);
            let text = if job.state.is_final() {
                format!("{done} of {all} done")
            } else {
                tasks.to_string()
            };
            lines.push(("tasks", text));
        } else {
            lines.push(("map", self.progress.map.to_string()));
            lines.push(("reduce", self.progress.reduce.to_string()));
        }
        let others = stages::other_rounds(job);
        lines.extend(
            others
                .last()
                .map(|last| ("rounds", rounds(others.len(), last))),
        );
        for stage in &self.stages {
            let figures: Vec<String> = stage
                .figures()
                .iter()
                .map(|(label, figure)| format!("{label} {figure}"))
                .collect();
            lines.push(("stage", stage_heading(job, stage)));
            lines.push(("", figures.join(", ")));
        }
        lines.extend(
            self.replans
                .iter()
                .map(|plan| ("replanned", plan.text.clone())),
        );
        for receipt in &self.receipts {
            lines.push((receipt.kind, receipt.text.clone()));
        }
        if let Some(vacuumed) = job.details.get() {
            lines.push(("vacuum", crate::vacuum::summary(&vacuumed)));
        }
        lines.extend(format::cpu_time(job).map(|time| ("processor", time.to_string())));
        lines
    }

    /// Names the first failed inputs, and says where all are listed.
    fn left_out(&self) -> Vec<String> {
        let mut lines: Vec<String> = self
            .failed_inputs
            .iter()
            .map(|failed| format!("{}: {}", failed.input, failed.cause))
            .collect();
        let failed = InputCounts::new(self.view).failed;
        if failed > lines.len() as u64 {
            lines.push(format!(
                "{failed} in all; `vivat job failures {}` lists those of finished tasks",
                self.view.job_id
            ));
        }
        lines
    }
}

/// Returns when the job was submitted, and by whom if that is known.
fn submitted(job: &JobView) -> String {
    let at_ms = job.submitted_at_ms;
    let text = format!("{} ({} ago)", timestamp(at_ms), format::age(at_ms));
    match job.submission.submitted_by.as_str() {
        "" => text,
        by => format!("{text} by {}", shown(by)),
    }
}

/// Returns what the user typed: parameters of each step, inputs, and remarks for people.
fn typed(job: &JobView) -> Vec<(&'static str, String)> {
    let typed = &job.submission;
    let labels = std::iter::once("statement").chain(std::iter::repeat(""));
    let statement = job
        .statement
        .trim()
        .lines()
        .map(|line| line.replace('\t', "    "));
    let mut lines: Vec<_> = labels.zip(statement).collect();
    for step in &typed.steps {
        let mut parameters = step.parameters.clone();
        if step.program == query::PROGRAM && !job.statement.is_empty() {
            parameters.remove(query::QUERY);
        }
        let values = parameters.iter();
        let mut text = values.fold(String::new(), |text, (name, value)| {
            format!("{text} {}", quoted(&format!("{name}={value}")))
        });
        if typed.steps.len() > 1 {
            text = format!("{}:{text}", step.program);
        }
        if !parameters.is_empty() {
            lines.push(("params", shown(text.trim_start()).into_owned()));
        }
    }
    let inputs: Vec<String> = typed.inputs.iter().map(|input| quoted(input)).collect();
    let mut inputs = shown(&inputs.join(" ")).into_owned();
    if typed.more_inputs > 0 {
        let _infallible = write!(inputs, " and {} more", typed.more_inputs);
    }
    lines.push(("inputs", inputs));
    lines.push(("comment", job.comment.clone()));
    lines.push(("source", job.source.clone()));
    lines
}

fn attempts(counts: &AttemptCounts) -> String {
    format!(
        "{} started, {} succeeded, {} failed, {} lost, {} killed, {} done again",
        counts.started,
        counts.succeeded,
        counts.failed,
        counts.lost,
        counts.killed,
        counts.reruns_of_completed
    )
}

fn stage_heading(job: &JobView, stage: &Stage) -> String {
    let mut text = if stage.is_survey {
        "survey".to_owned()
    } else {
        stage.number.to_string()
    };
    if job.programs.len() > 1 {
        text += &format!(" of step {}", stage.step + 1);
    }
    text += &format!(" {}", stage.state);
    if stage.is_skewed() {
        text += ", skewed";
    }
    let reads = stage.reads.iter().map(|read| format!("read stage {read}"));
    let work: Vec<String> = reads.chain(stage.operators.iter().cloned()).collect();
    if !work.is_empty() {
        text += &format!(": {}", work.join("; "));
    }
    text
}

/// Says how many rounds are over, and the metrics of the last one.
fn rounds(over: usize, last: &RoundView) -> String {
    let took = TimeSpan::from_ms(last.elapsed_ms);
    let mut text = format!(
        "{over} over; step {}, round {} took {took}",
        last.step + 1,
        last.round + 1
    );
    for (name, metric) in &last.metrics {
        let _infallible = write!(text, ", {} {}", shown(name), metric.value());
    }
    text
}

fn state(job: &JobView) -> String {
    match job.state {
        JobState::Succeeded if let Some(failed) = failed_inputs::summary(job) => {
            format!("succeeded, but {failed}")
        }
        JobState::Running if stages::is_staged(job) => format!(
            "running: {} (step {} of {})",
            format::phase(job),
            job.step + 1,
            job.programs.len()
        ),
        JobState::Running if !job.phase.is_empty() => {
            format!(
                "running: {} (step {} of {}, round {})",
                job.phase,
                job.step + 1,
                job.programs.len(),
                job.round + 1
            )
        }
        JobState::Queued
        | JobState::Running
        | JobState::Succeeded
        | JobState::Failed
        | JobState::Cancelled => job.state.word().to_owned(),
    }
}
