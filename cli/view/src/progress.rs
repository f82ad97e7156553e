//! How far a job has come, as it is shown.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use vivat_client::JobChange;
use vivat_shared::attempt::counters::settled;
use vivat_shared::view::{JobState, JobView, RoundView, TaskCounts};

/// What changes while a job runs.
#[derive(Serialize)]
pub(crate) struct Progress<'a> {
    job_id: String,
    state: JobState,
    reason: &'a str,
    phase: &'a str,
    step: u16,
    round: u32,
    pub(crate) map: Tasks,
    pub(crate) reduce: Tasks,
    counters: BTreeMap<String, i128>,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(job: &'a JobView) -> Self {
        let tasks = |counts, waiting_on_workers| Tasks {
            counts,
            waiting_on_workers,
        };
        Self {
            job_id: job.job_id.to_string(),
            state: job.state,
            reason: &job.reason,
            phase: &job.phase,
            step: job.step,
            round: job.round,
            map: tasks(job.map, job.waiting_on_workers.maps),
            reduce: tasks(job.reduce, job.waiting_on_workers.reduces),
            counters: settled(&job.counters),
        }
    }
}

#[derive(Serialize, derive_more::Display)]
#[display(
    "{} of {} done, {} running, {waiting_on_workers} waiting on workers, {} not granted yet",
    counts.completed, counts.total, counts.running.saturating_sub(*waiting_on_workers), counts.idle
)]
pub(crate) struct Tasks {
    #[serde(flatten)]
    counts: TaskCounts,
    waiting_on_workers: u32,
}

/// One change of a job that is watched.
#[derive(Serialize)]
pub struct Change<'a> {
    at: String,
    #[serde(flatten)]
    progress: Progress<'a>,
    leader_id: u32,
    term: u64,
}

impl<'a> Change<'a> {
    /// Gives the change the present time.
    pub fn new(change: &'a JobChange) -> Self {
        Self {
            at: jiff::Timestamp::now().to_string(),
            progress: Progress::new(&change.job),
            leader_id: change.leader_seat,
            term: change.term,
        }
    }
}

/// A round that is over.
#[derive(Serialize)]
pub struct Round {
    step: u16,
    round: u32,
    seconds: f64,
    metrics: BTreeMap<String, f64>,
}

impl Round {
    /// Converts the time and the metrics to plain numbers.
    pub fn new(round: &RoundView) -> Self {
        let metrics = round.metrics.iter();
        Self {
            step: round.step,
            round: round.round,
            seconds: Duration::from_millis(round.elapsed_ms).as_secs_f64(),
            metrics: metrics.map(|it| (it.0.clone(), it.1.value())).collect(),
        }
    }
}
