//! Fetches the attempts of a job, and describes each in JSON or in words.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use vivat_client::{LeaderClient, NodeView};
use vivat_shared::activity::{AttemptRun, JobSummary, runs};
use vivat_shared::ids::{JobId, TaskId, WorkerId};
use vivat_shared::timeline::{AttemptEnd, LeaderChange};

use crate::failure::Failure;
use crate::worker_names::WorkerNames;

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
    /// Takes the slowest attempts of a summary, in their order.
    pub fn slowest(summary: &JobSummary) -> Self {
        Self {
            runs: summary.slowest.clone(),
            leaders: summary.leaders.clone(),
            end_ms: summary.end_ms,
            inputs: summary.inputs.clone(),
        }
    }

    /// Says what an attempt read; empty if that is not known.
    pub fn input(&self, run: &AttemptRun) -> &str {
        self.inputs
            .get(&run.span.attempt.task)
            .map_or("", String::as_str)
    }

    /// Says for how long an attempt ran. A tilde marks an estimate.
    pub fn ran(&self, run: &AttemptRun) -> String {
        let mark = if run.span.time.is_measured() { "" } else { "~" };
        format!("{mark}{}", seconds(run.ran_ms(self.end_ms)))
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

/// Returns an attempt as JSON.
pub fn row(run: &AttemptRun, shown: &Attempts, names: &WorkerNames) -> Value {
    let span = &run.span;
    json!({
        "task": span.attempt.task.to_string(),
        "attempt": span.attempt.number,
        "kind": span.attempt.task.kind.word(),
        "step": span.attempt.task.round.step,
        "round": span.attempt.task.round.round,
        "worker": span.worker.to_string(),
        "worker_name": names.get(&span.worker),
        "start_ms": span.began_ms,
        "ran_from_ms": run.ran_from_ms,
        "end_ms": span.ended_ms,
        "ran_ms": run.ran_ms(shown.end_ms),
        "measured": span.time.is_measured(),
        "input": shown.inputs.get(&span.attempt.task),
        "slot": run.slot,
        "result": result(run),
    })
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
