//! Fetches the attempts of a job, and describes each in JSON or in words.

use std::collections::BTreeMap;

use serde::Serialize;
use vivat_client::{LeaderClient, NodeView, json};
use vivat_shared::activity::{AttemptRun, JobSummary, runs};
use vivat_shared::ids::{AttemptId, JobId, TaskId, WorkerId};
use vivat_shared::timeline::{AttemptEnd, LeaderChange};

use crate::failure::Failure;
use crate::worker_names::{WorkerNames, label};

/// The word for an attempt that has not ended yet.
const RUNNING: &str = "running";
/// The word for an attempt that still waits for a slot.
const WAITING: &str = "waiting";

/// Maximum number of unfinished attempts to request.
const LIVE_MAX: u32 = 1_000;

/// What is printed or drawn.
pub struct Attempts {
    /// Sorted by worker.
    pub runs: Vec<AttemptRun>,
    /// Masters that became leader while the job ran.
    pub leaders: Vec<LeaderChange>,
    /// Milliseconds from the submission until now, or until the last attempt had ended.
    pub end_ms: u32,
    /// What tasks read, as far as that is known.
    pub inputs: BTreeMap<TaskId, String>,
}

impl Attempts {
    /// Prepares one of the attempts for printing.
    pub fn row(&self, run: &AttemptRun, names: &WorkerNames) -> Attempt {
        let (span, task) = (&run.span, run.span.attempt.task);
        Attempt {
            id: span.attempt,
            task: task.to_string(),
            attempt: span.attempt.number,
            kind: task.kind.word(),
            step: task.round.step,
            round: task.round.round,
            worker: span.worker,
            worker_name: names.get(&span.worker).cloned(),
            worker_label: label(span.worker, names),
            start_ms: span.began_ms,
            waited_ms: run.waited_ms(self.end_ms),
            ran_from_ms: run.ran_from_ms,
            end_ms: span.ended_ms,
            ran_ms: run.ran_ms(self.end_ms),
            measured: span.time.is_measured(),
            input: self.inputs.get(&task).cloned(),
            slot: run.slot,
            result: result(run),
        }
    }

    /// Takes the slowest attempts of a summary, in their order.
    pub fn slowest(summary: &JobSummary) -> Self {
        Self {
            runs: summary.slowest.clone(),
            leaders: summary.leaders.clone(),
            end_ms: summary.end_ms,
            inputs: summary.inputs.clone(),
        }
    }
}

/// Returns all known attempts of a job.
pub async fn all_runs(
    client: &LeaderClient,
    job: JobId,
    nodes: &[NodeView],
) -> Result<Attempts, Failure> {
    let timeline = client.timeline(job).await?;
    let known = timeline.attempts.iter();
    let known = known.map(|span| span.ended_ms.unwrap_or(span.began_ms));
    let mut end_ms = known.max().unwrap_or(0);
    if timeline.attempts.iter().any(|span| span.ended_ms.is_none()) {
        // Running attempts extend to the current time, which only the leader knows.
        end_ms = end_ms.max(client.summarize_job(job, 1, 1).await?.end_ms);
    }
    Ok(Attempts {
        runs: runs(&timeline.attempts, &slots(nodes)),
        leaders: timeline.leaders,
        inputs: timeline.inputs,
        end_ms,
    })
}

/// Returns a job's unfinished attempts. In large jobs some are left out.
pub async fn live_runs(
    client: &LeaderClient,
    job: JobId,
    nodes: &[NodeView],
) -> Result<Vec<AttemptRun>, Failure> {
    // Asking for the latest possible time returns the attempts that have not ended.
    let (mut spans, _) = client.attempts_at(job, u32::MAX, LIVE_MAX).await?;
    // A leader of release 0.1.0 also returns ended attempts.
    spans.retain(|span| span.end.is_none());
    Ok(runs(&spans, &slots(nodes)))
}

fn slots(nodes: &[NodeView]) -> BTreeMap<WorkerId, u32> {
    let workers = nodes.iter().map(|node| &node.worker);
    let slots = workers.map(|worker| (worker.worker_id, worker.slots));
    slots.collect()
}

/// Returns how an attempt ended, or whether it is running or waiting.
pub fn result(run: &AttemptRun) -> &'static str {
    match (run.span.end, run.ran_from_ms) {
        (Some(end), _) => AttemptEnd::word(end),
        (None, Some(_)) => RUNNING,
        (None, None) => WAITING,
    }
}

/// Formats milliseconds as seconds, like `1.250 s`.
pub fn seconds(ms: u32) -> String {
    format!("{}.{:03} s", ms / 1_000, ms % 1_000)
}

/// One row of a timeline. Its times count from the job's submission.
#[derive(Serialize)]
pub struct Attempt {
    /// The attempt.
    #[serde(skip)]
    pub id: AttemptId,
    task: String,
    attempt: u16,
    kind: &'static str,
    step: u16,
    round: u32,
    /// Where it ran.
    #[serde(serialize_with = "json::text")]
    pub worker: WorkerId,
    worker_name: Option<String>,
    /// The worker's name and id.
    #[serde(skip)]
    pub worker_label: String,
    /// When it was granted.
    pub start_ms: u32,
    /// How long it waited for a slot.
    #[serde(skip)]
    pub waited_ms: u32,
    ran_from_ms: Option<u32>,
    /// When it ended.
    pub end_ms: Option<u32>,
    /// How long it ran.
    pub ran_ms: u32,
    measured: bool,
    /// What it read.
    pub input: Option<String>,
    slot: Option<u32>,
    /// How it ended, or what it does.
    pub result: &'static str,
}

impl Attempt {
    /// Returns how long it ran. `~` marks an estimate.
    pub fn ran(&self) -> String {
        let mark = if self.measured { "" } else { "~" };
        format!("{mark}{}", seconds(self.ran_ms))
    }
}
