//! Converts the answers to read requests.

use std::collections::BTreeSet;

use vivat_shared::compat;
use vivat_shared::identity::Name;
use vivat_shared::ids::{Epoch, JobId, WorkerId};
use vivat_shared::sharing::SharedWith;
use vivat_shared::view::{
    AttemptCounts, AttemptStatus, JobState, JobView, RoundView, RunningCounts, TaskCounts,
    WaitingOnWorkers, WorkerState, WorkerView,
};

use super::details::{details_from_wire, details_to_wire};
use super::outcome::{metrics_from_wire, metrics_to_wire};
use crate::error::{WireError, collect, narrow, required};
use crate::v1;

impl From<JobState> for v1::JobState {
    fn from(state: JobState) -> Self {
        match state {
            JobState::Queued => Self::Queued,
            JobState::Running => Self::Running,
            JobState::Succeeded => Self::Succeeded,
            JobState::Failed => Self::Failed,
            JobState::Cancelled => Self::Cancelled,
        }
    }
}

pub(super) fn job_state(value: i32) -> Result<JobState, WireError> {
    match v1::JobState::try_from(value) {
        Ok(v1::JobState::Queued) => Ok(JobState::Queued),
        Ok(v1::JobState::Running) => Ok(JobState::Running),
        Ok(v1::JobState::Succeeded) => Ok(JobState::Succeeded),
        Ok(v1::JobState::Failed) => Ok(JobState::Failed),
        Ok(v1::JobState::Cancelled) => Ok(JobState::Cancelled),
        Ok(v1::JobState::Unspecified) | Err(_) => Err(WireError::UnknownValue {
            field: "state",
            value,
        }),
    }
}

impl From<TaskCounts> for v1::TaskCounts {
    fn from(counts: TaskCounts) -> Self {
        Self {
            total: counts.total,
            idle: counts.idle,
            running: counts.running,
            completed: counts.completed,
        }
    }
}

impl From<v1::TaskCounts> for TaskCounts {
    fn from(counts: v1::TaskCounts) -> Self {
        Self {
            total: counts.total,
            idle: counts.idle,
            running: counts.running,
            completed: counts.completed,
        }
    }
}

impl From<AttemptCounts> for v1::AttemptCounts {
    fn from(counts: AttemptCounts) -> Self {
        Self {
            started: counts.started,
            succeeded: counts.succeeded,
            failed: counts.failed,
            lost: counts.lost,
            killed: counts.killed,
            reruns_of_completed: counts.reruns_of_completed,
        }
    }
}

impl From<v1::AttemptCounts> for AttemptCounts {
    fn from(counts: v1::AttemptCounts) -> Self {
        Self {
            started: counts.started,
            succeeded: counts.succeeded,
            failed: counts.failed,
            lost: counts.lost,
            killed: counts.killed,
            reruns_of_completed: counts.reruns_of_completed,
        }
    }
}

impl From<RoundView> for v1::RoundSummary {
    fn from(round: RoundView) -> Self {
        Self {
            step: u32::from(round.step),
            round: round.round,
            elapsed_ms: round.elapsed_ms,
            metrics: metrics_to_wire(round.metrics),
        }
    }
}

impl TryFrom<v1::RoundSummary> for RoundView {
    type Error = WireError;

    fn try_from(round: v1::RoundSummary) -> Result<Self, WireError> {
        Ok(Self {
            step: narrow(round.step, "step")?,
            round: round.round,
            elapsed_ms: round.elapsed_ms,
            metrics: metrics_from_wire(round.metrics),
        })
    }
}

impl From<AttemptStatus> for v1::AttemptStatus {
    fn from(status: AttemptStatus) -> Self {
        Self {
            attempt: Some(status.attempt.into()),
            worker: status.worker.0,
            text: status.text,
        }
    }
}

impl TryFrom<v1::AttemptStatus> for AttemptStatus {
    type Error = WireError;

    fn try_from(status: v1::AttemptStatus) -> Result<Self, WireError> {
        Ok(Self {
            attempt: required(status.attempt, "attempt")?.try_into()?,
            worker: WorkerId(status.worker),
            text: status.text,
        })
    }
}

impl From<JobView> for v1::Job {
    fn from(view: JobView) -> Self {
        Self {
            job: view.job_id.0,
            owner: owner_to_wire(view.owner.as_ref()),
            shared_with: shared_to_wire(view.shared_with.as_ref()),
            may_change: changers_to_wire(view.shared_with.as_ref()),
            key: view.key,
            name: view.name,
            programs: view.programs,
            state: v1::JobState::from(view.state).into(),
            reason: view.reason,
            failure: view.failure.map(Into::into),
            submitted_at_ms: view.submitted_at_ms,
            started_at_ms: view.started_at_ms,
            finished_at_ms: view.finished_at_ms,
            step: u32::from(view.step),
            round: view.round,
            phase: view.phase,
            map: Some(view.map.into()),
            reduce: Some(view.reduce.into()),
            maps_waiting_on_workers: view.waiting_on_workers.maps,
            reduces_waiting_on_workers: view.waiting_on_workers.reduces,
            attempts: Some(view.attempts.into()),
            counters: view.counters.into_iter().collect(),
            input_bytes: view.input_bytes,
            output: view.output,
            output_path: view.output_path,
            priority: u32::from(view.priority),
            rounds: view.rounds.into_iter().map(Into::into).collect(),
            skipped: view.skipped.into_iter().map(Into::into).collect(),
            retries: view.retries,
            tasks_kept: view.tasks_kept,
            tasks_reused: view.tasks_reused,
            input_changed: view.input_changed,
            reduce_resets: view.reduce_resets,
            short_blocks: view.short_blocks,
            details: details_to_wire(&view.details),
            notify: view.notify.map(Into::into),
            statuses: view.statuses.into_iter().map(Into::into).collect(),
            comment: view.comment,
            source: view.source,
            submission: Some(view.submission.into()),
            statement: view.statement,
            stages: view.stages.into_iter().map(Into::into).collect(),
            current_stage: view.current_stage.map(Into::into),
            running_records: view.running_counts.records,
            running_inputs_succeeded: view.running_counts.inputs_succeeded,
            running_inputs_failed: view.running_counts.inputs_failed,
        }
    }
}

impl TryFrom<v1::Job> for JobView {
    type Error = WireError;

    fn try_from(job: v1::Job) -> Result<Self, WireError> {
        let counters = job.counters.into_iter().collect();
        let details = if job.details.is_empty() {
            compat::details_from_counters(&counters)
        } else {
            details_from_wire(&job.details)
        };
        Ok(Self {
            job_id: JobId(job.job),
            owner: owner_from_wire(&job.owner)?,
            shared_with: shared_from_wire(&job.shared_with, &job.may_change)?,
            key: job.key,
            name: job.name,
            programs: job.programs,
            state: job_state(job.state)?,
            reason: job.reason,
            failure: job.failure.map(TryInto::try_into).transpose()?,
            submitted_at_ms: job.submitted_at_ms,
            started_at_ms: job.started_at_ms,
            finished_at_ms: job.finished_at_ms,
            step: narrow(job.step, "step")?,
            round: job.round,
            phase: job.phase,
            map: required(job.map, "map")?.into(),
            reduce: required(job.reduce, "reduce")?.into(),
            waiting_on_workers: WaitingOnWorkers {
                maps: job.maps_waiting_on_workers,
                reduces: job.reduces_waiting_on_workers,
            },
            attempts: required(job.attempts, "attempts")?.into(),
            counters,
            details,
            input_bytes: job.input_bytes,
            output: job.output,
            output_path: job.output_path,
            priority: narrow(job.priority, "priority")?,
            rounds: collect(job.rounds)?,
            skipped: job.skipped.into_iter().map(Into::into).collect(),
            retries: job.retries,
            tasks_kept: job.tasks_kept,
            tasks_reused: job.tasks_reused,
            input_changed: job.input_changed,
            reduce_resets: job.reduce_resets,
            short_blocks: job.short_blocks,
            notify: job.notify.map(TryInto::try_into).transpose()?,
            statuses: collect(job.statuses)?,
            comment: job.comment,
            source: job.source,
            // Leaders of release 0.1.0 don't send it.
            submission: job.submission.map(Into::into).unwrap_or_default(),
            statement: job.statement,
            stages: collect(job.stages)?,
            current_stage: job.current_stage.map(TryInto::try_into).transpose()?,
            running_counts: RunningCounts {
                records: job.running_records,
                inputs_succeeded: job.running_inputs_succeeded,
                inputs_failed: job.running_inputs_failed,
            },
        })
    }
}

/// Converts an owner. An empty text means that there is none.
#[must_use]
pub fn owner_to_wire(owner: Option<&Name>) -> String {
    owner.map_or_else(String::new, Name::to_string)
}

/// Reads an owner from the text of [`owner_to_wire`].
///
/// # Errors
///
/// Returns an error if the text isn't a name.
pub fn owner_from_wire(text: &str) -> Result<Option<Name>, WireError> {
    if text.is_empty() {
        return Ok(None);
    }
    let name = text.parse().map_err(|_| WireError::NotAName {
        field: "owner",
        text: text.to_owned(),
    });
    name.map(Some)
}

/// Converts the clients with whom something is shared. An empty list means that it isn't shared.
#[must_use]
pub fn shared_to_wire(with: Option<&SharedWith>) -> Vec<String> {
    with.map_or_else(Vec::new, SharedWith::names)
}

/// Converts the clients that may also change the shared item.
#[must_use]
pub fn changers_to_wire(with: Option<&SharedWith>) -> Vec<String> {
    with.map_or_else(Vec::new, SharedWith::changers)
}

/// Reads the lists of [`shared_to_wire`] and [`changers_to_wire`].
///
/// # Errors
///
/// Returns an error if one of the texts isn't a name.
pub fn shared_from_wire(
    shared_with: &[String],
    may_change: &[String],
) -> Result<Option<SharedWith>, WireError> {
    let readers = names_from_wire("shared_with", shared_with)?;
    let changers = names_from_wire("may_change", may_change)?;
    Ok(SharedWith::of(readers, changers))
}

pub(super) fn names_from_wire(
    field: &'static str,
    names: &[String],
) -> Result<BTreeSet<Name>, WireError> {
    let name = |text: &String| {
        text.parse::<Name>().map_err(|_| WireError::NotAName {
            field,
            text: text.clone(),
        })
    };
    names.iter().map(name).collect()
}

/// Converts a worker. The view doesn't contain `host`, the identity of its machine. The fields
/// about draining and the disk stay empty.
#[must_use]
pub fn worker_to_wire(view: WorkerView, host: String) -> v1::Worker {
    let stopped = view.state == WorkerState::Stopped;
    // Clients of release 0.1.0 do not know the state `stopped`.
    let state = if stopped {
        WorkerState::Lost
    } else {
        view.state
    };
    v1::Worker {
        worker: view.worker_id.0,
        epoch: view.epoch.0,
        state: state.word().to_owned(),
        stopped,
        address: view.address,
        pid: view.pid,
        slots: view.slots,
        busy: view.busy,
        last_heartbeat_ms: view.last_heartbeat_ms,
        score: view.score,
        labels: view.labels.into_iter().collect(),
        reason: view.reason,
        health: view.health.map(Into::into),
        host,
        ..v1::Worker::default()
    }
}

impl TryFrom<v1::Worker> for WorkerView {
    type Error = WireError;

    fn try_from(worker: v1::Worker) -> Result<Self, WireError> {
        let state = [WorkerState::Live, WorkerState::Draining, WorkerState::Lost]
            .into_iter()
            .find(|state| state.word() == worker.state)
            .ok_or(WireError::UnknownValue {
                field: "state",
                value: 0,
            })?;
        let has_stopped = worker.stopped && !state.is_connected();
        Ok(Self {
            worker_id: WorkerId(worker.worker),
            epoch: Epoch(worker.epoch),
            state: if has_stopped {
                WorkerState::Stopped
            } else {
                state
            },
            address: worker.address,
            pid: worker.pid,
            slots: worker.slots,
            busy: worker.busy,
            last_heartbeat_ms: worker.last_heartbeat_ms,
            score: worker.score,
            labels: worker.labels.into_iter().collect(),
            reason: worker.reason,
            health: worker.health.map(Into::into),
        })
    }
}
