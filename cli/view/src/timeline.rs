//! Fetches the attempts of a job, and describes each in JSON or in words.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use vivat_client::{LeaderClient, NodeView, json};
use vivat_shared::activity::{AttemptRun, JobSummary, runs};
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind, WorkerId};
use vivat_shared::timeline::{AttemptEnd, AttemptSpan, KillReason, LeaderChange, Timeline};

use crate::failure::Failure;
use crate::worker_names::{WorkerNames, label};

/// The word for an attempt that has not ended yet.
const RUNNING: &str = "running";
/// The word for an attempt that still waits for a slot.
const WAITING: &str = "waiting";
/// The word for an accepted attempt whose output was lost or replaced.
pub(crate) const DISCARDED: &str = "discarded";

/// Maximum number of unfinished attempts to request.
const LIVE_MAX: u32 = 1_000;

/// What is printed or drawn.
#[derive(Debug, Default)]
pub struct Attempts {
    /// Sorted by worker.
    pub runs: Vec<AttemptRun>,
    /// Masters that became leader while the job ran.
    pub leaders: Vec<LeaderChange>,
    /// Milliseconds from the submission until now, or until the last attempt had ended.
    pub end_ms: u32,
    /// What tasks read, as far as that is known.
    pub inputs: BTreeMap<TaskId, String>,
    /// Accepted attempts whose work had to be done again. A summary does not tell.
    pub discarded: BTreeSet<AttemptId>,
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
            reason: span.kill_reason.map(KillReason::word),
            why: span.kill_reason.map(KillReason::text),
            discarded: self.discarded.contains(&span.attempt),
        }
    }

    /// Takes the slowest attempts of a summary, in their order.
    pub fn slowest(summary: &JobSummary) -> Self {
        Self {
            runs: summary.slowest.clone(),
            leaders: summary.leaders.clone(),
            end_ms: summary.end_ms,
            inputs: summary.inputs.clone(),
            discarded: BTreeSet::new(),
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
    let is_replanned = timeline
        .attempts
        .iter()
        .map(|span| span.attempt.task)
        .any(|task| task.kind == TaskKind::Plan && task.round.round > 0);
    let lasting = if is_replanned {
        crate::stages::lasting_rounds(&client.get_job(job).await?)
    } else {
        BTreeSet::new()
    };
    Ok(Attempts {
        runs: runs(&timeline.attempts, &slots(nodes)),
        discarded: discarded(&timeline, &lasting),
        leaders: timeline.leaders,
        inputs: timeline.inputs,
        end_ms,
    })
}

/// Returns the rounds that have maps. The reduces of all others are the tasks of stages.
pub(crate) fn shuffles<'s>(spans: impl Iterator<Item = &'s AttemptSpan>) -> BTreeSet<RoundId> {
    spans
        .map(|span| span.attempt.task)
        .filter(|task| task.kind == TaskKind::Map)
        .map(|task| task.round)
        .collect()
}

/// Finds the accepted maps and reduces that ran again, and the tasks of stages whose query was
/// planned again. The `lasting` steps and rounds have outlived the plans of later rounds.
fn discarded(timeline: &Timeline, lasting: &BTreeSet<(u16, u64)>) -> BTreeSet<AttemptId> {
    let spans = &timeline.attempts;
    let shuffles = shuffles(spans.iter());
    let plans: Vec<&AttemptSpan> = spans
        .iter()
        .filter(|span| span.attempt.task.kind == TaskKind::Plan)
        .collect();

    let mut discarded = BTreeSet::new();
    for attempts in spans.chunk_by(|one, next| one.attempt.task == next.attempt.task) {
        let task = attempts[0].attempt.task;
        let replaced = if task.kind.is_control() {
            0
        } else if shuffles.contains(&task.round) {
            // A rerun is killed if the lost output comes back.
            attempts
                .iter()
                .rposition(|span| matches!(span.end, None | Some(AttemptEnd::Accepted)))
                .unwrap_or(0)
        } else if timeline.inputs.contains_key(&task) {
            // A new plan of a step without a shuffle keeps the finished inputs.
            0
        } else {
            let is_lasting = lasting.contains(&(task.round.step, task.round.round.into()));
            let planned_ms = plans
                .iter()
                .filter(|plan| plan.attempt.task.round.step == task.round.step)
                .filter(|plan| !is_lasting || plan.attempt.task.round <= task.round)
                .map(|plan| plan.began_ms)
                .max();
            attempts.partition_point(|span| Some(span.began_ms) < planned_ms)
        };
        discarded.extend(
            attempts[..replaced]
                .iter()
                .filter(|span| span.end == Some(AttemptEnd::Accepted))
                .map(|span| span.attempt),
        );
    }
    discarded
}

/// Says when a master began to lead, and for how long none did before.
pub fn describe_change(change: &LeaderChange) -> String {
    let (at, seat, term) = (seconds(change.at_ms), change.seat.0, change.term);
    let led = format!("seat {seat} led from {at} on (term {term})");
    match change.outage_ms {
        0 => led,
        outage_ms => format!("{led}, after {} without a leader", seconds(outage_ms)),
    }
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
    discarded: bool,
    reason: Option<&'static str>,
    /// Why it was killed, for people.
    #[serde(skip)]
    pub why: Option<&'static str>,
}

impl Attempt {
    /// Returns the result for people. In JSON, a discarded attempt is still `accepted`.
    pub fn word(&self) -> &'static str {
        if self.discarded {
            DISCARDED
        } else {
            self.result
        }
    }

    /// Returns how long it ran. `~` marks an estimate.
    pub fn ran(&self) -> String {
        let mark = if self.measured { "" } else { "~" };
        format!("{mark}{}", seconds(self.ran_ms))
    }
}
