//! Converts timelines of jobs.

use std::collections::BTreeMap;

use vivat_shared::activity::{
    AttemptRun, Durations, HeldAttempts, JobMoment, JobSummary, WorkerActivity,
};
use vivat_shared::ids::{AttemptId, Seat, TaskId, WorkerId};
use vivat_shared::run_time::RunTime;
use vivat_shared::timeline::{AttemptEnd, AttemptSpan, Election, KillReason, LeaderChange};

use crate::error::{WireError, collect, required};
use crate::v1;

pub(super) fn end_to_wire(end: Option<AttemptEnd>) -> v1::AttemptEnd {
    match end {
        None => v1::AttemptEnd::Unspecified,
        Some(AttemptEnd::Accepted) => v1::AttemptEnd::Accepted,
        Some(AttemptEnd::Failed) => v1::AttemptEnd::Failed,
        Some(AttemptEnd::Killed) => v1::AttemptEnd::Killed,
        Some(AttemptEnd::Lost) => v1::AttemptEnd::Lost,
    }
}

/// Returns `None` for an attempt that hasn't ended. An unknown kind of end still means that the
/// attempt ended, so it is read as a failure, the safest assumption.
pub(super) fn end_from_wire(end: i32) -> Option<AttemptEnd> {
    match v1::AttemptEnd::try_from(end) {
        Ok(v1::AttemptEnd::Unspecified) => None,
        Ok(v1::AttemptEnd::Accepted) => Some(AttemptEnd::Accepted),
        Ok(v1::AttemptEnd::Killed) => Some(AttemptEnd::Killed),
        Ok(v1::AttemptEnd::Lost) => Some(AttemptEnd::Lost),
        Ok(v1::AttemptEnd::Failed) | Err(_) => Some(AttemptEnd::Failed),
    }
}

pub(super) fn kill_reason_to_wire(reason: Option<KillReason>) -> String {
    reason.map_or("", KillReason::word).to_owned()
}

pub(super) fn kill_reason_from_wire(word: &str) -> Option<KillReason> {
    (!word.is_empty()).then(|| KillReason::from_word(word))
}

impl From<Durations> for v1::Durations {
    fn from(it: Durations) -> Self {
        Self {
            step: it.step,
            are_maps: it.are_maps,
            attempts: it.attempts,
            quartiles_ms: it.quartiles_ms,
        }
    }
}

impl From<v1::Durations> for Durations {
    fn from(it: v1::Durations) -> Self {
        Self {
            step: it.step,
            are_maps: it.are_maps,
            attempts: it.attempts,
            quartiles_ms: it.quartiles_ms,
        }
    }
}

/// Reads what a worker measured.
pub(super) fn time_from_wire(waited_ms: u32, ran_ms: Option<u32>) -> RunTime {
    ran_ms.map_or_else(RunTime::default, |ran_ms| {
        RunTime::from_ms(waited_ms, ran_ms)
    })
}

/// Writes the inputs of tasks.
#[must_use]
pub fn inputs_to_wire<M: FromIterator<(String, String)>>(inputs: BTreeMap<TaskId, String>) -> M {
    inputs
        .into_iter()
        .map(|(task, input)| (task.to_string(), input))
        .collect()
}

/// Reads the inputs of tasks. Leaves out tasks of kinds that this release does not know.
pub fn inputs_from_wire(
    inputs: impl IntoIterator<Item = (String, String)>,
) -> BTreeMap<TaskId, String> {
    let first_attempt = |task| format!("{task}.1").parse::<AttemptId>().ok();
    inputs
        .into_iter()
        .filter_map(|(task, input)| Some((first_attempt(task)?.task, input)))
        .collect()
}

impl From<LeaderChange> for v1::LeaderChange {
    fn from(change: LeaderChange) -> Self {
        Self {
            at_ms: change.at_ms,
            term: change.term,
            seat: change.seat.0,
            outage_ms: change.outage_ms,
        }
    }
}

impl From<v1::LeaderChange> for LeaderChange {
    fn from(change: v1::LeaderChange) -> Self {
        Self {
            at_ms: change.at_ms,
            term: change.term,
            seat: Seat(change.seat),
            outage_ms: change.outage_ms,
        }
    }
}

impl From<AttemptSpan> for v1::AttemptSpan {
    fn from(span: AttemptSpan) -> Self {
        Self {
            attempt: Some(span.attempt.into()),
            worker: span.worker.0,
            began_ms: span.began_ms,
            ended_ms: span.ended_ms,
            end: end_to_wire(span.end).into(),
            waited_ms: span.time.waited_ms(),
            ran_ms: span.time.ran_ms(),
            kill_reason: kill_reason_to_wire(span.kill_reason),
        }
    }
}

impl TryFrom<v1::AttemptSpan> for AttemptSpan {
    type Error = WireError;

    fn try_from(span: v1::AttemptSpan) -> Result<Self, WireError> {
        let end = end_from_wire(span.end);
        Ok(Self {
            attempt: required(span.attempt, "attempt")?.try_into()?,
            worker: WorkerId(span.worker),
            began_ms: span.began_ms,
            ended_ms: span.ended_ms,
            end,
            time: time_from_wire(span.waited_ms, span.ran_ms),
            kill_reason: kill_reason_from_wire(&span.kill_reason),
        })
    }
}

impl From<Election> for v1::Election {
    fn from(election: Election) -> Self {
        Self {
            term: election.term,
            seat: election.seat.0,
            ago_ms: election.ago_ms,
            at_ms: election.at_ms,
        }
    }
}

impl From<v1::Election> for Election {
    fn from(election: v1::Election) -> Self {
        Self {
            term: election.term,
            seat: Seat(election.seat),
            ago_ms: election.ago_ms,
            at_ms: election.at_ms,
        }
    }
}

impl From<AttemptRun> for v1::AttemptRun {
    fn from(run: AttemptRun) -> Self {
        Self {
            span: Some(run.span.into()),
            ran_from_ms: run.ran_from_ms,
            slot: run.slot,
        }
    }
}

impl TryFrom<v1::AttemptRun> for AttemptRun {
    type Error = WireError;

    fn try_from(run: v1::AttemptRun) -> Result<Self, WireError> {
        Ok(Self {
            span: required(run.span, "span")?.try_into()?,
            ran_from_ms: run.ran_from_ms,
            slot: run.slot,
        })
    }
}

impl From<WorkerActivity> for v1::WorkerActivity {
    fn from(activity: WorkerActivity) -> Self {
        Self {
            worker: activity.worker.0,
            attempts: activity.attempts,
            longest_ms: activity.longest_ms,
            busy: activity.busy,
            lost_ms: activity.lost_ms,
        }
    }
}

impl From<v1::WorkerActivity> for WorkerActivity {
    fn from(activity: v1::WorkerActivity) -> Self {
        Self {
            worker: WorkerId(activity.worker),
            attempts: activity.attempts,
            longest_ms: activity.longest_ms,
            busy: activity.busy,
            lost_ms: activity.lost_ms,
        }
    }
}

impl From<HeldAttempts> for v1::HeldAttempts {
    fn from(held: HeldAttempts) -> Self {
        Self {
            worker: held.worker.0,
            running: held.running,
            waiting: held.waiting,
        }
    }
}

impl From<v1::HeldAttempts> for HeldAttempts {
    fn from(held: v1::HeldAttempts) -> Self {
        Self {
            worker: WorkerId(held.worker),
            running: held.running,
            waiting: held.waiting,
        }
    }
}

impl From<JobMoment> for v1::JobMoment {
    fn from(moment: JobMoment) -> Self {
        Self {
            at_ms: moment.at_ms,
            workers: moment.workers.into_iter().map(Into::into).collect(),
            accepted: moment.accepted,
            failed: moment.failed,
            killed: moment.killed,
            lost: moment.lost,
            held: moment.held.into_iter().map(Into::into).collect(),
            mishaps: moment.mishaps.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::JobMoment> for JobMoment {
    type Error = WireError;

    fn try_from(moment: v1::JobMoment) -> Result<Self, WireError> {
        Ok(Self {
            at_ms: moment.at_ms,
            workers: moment.workers.into_iter().map(Into::into).collect(),
            accepted: moment.accepted,
            failed: moment.failed,
            killed: moment.killed,
            lost: moment.lost,
            held: collect(moment.held)?,
            mishaps: collect(moment.mishaps)?,
        })
    }
}

impl From<JobSummary> for v1::SummarizeJobResponse {
    fn from(summary: JobSummary) -> Self {
        Self {
            end_ms: summary.end_ms,
            attempts: summary.attempts,
            median_ms: summary.median_ms,
            slowest: summary.slowest.into_iter().map(Into::into).collect(),
            workers: summary.workers.into_iter().map(Into::into).collect(),
            partition_bytes: summary.partition_bytes,
            leaders: summary.leaders.into_iter().map(Into::into).collect(),
            moment: summary.moment.map(Into::into),
            durations: summary.durations.into_iter().map(Into::into).collect(),
            inputs: inputs_to_wire(summary.inputs),
        }
    }
}

impl TryFrom<v1::SummarizeJobResponse> for JobSummary {
    type Error = WireError;

    fn try_from(summary: v1::SummarizeJobResponse) -> Result<Self, WireError> {
        Ok(Self {
            end_ms: summary.end_ms,
            attempts: summary.attempts,
            median_ms: summary.median_ms,
            slowest: collect(summary.slowest)?,
            workers: summary.workers.into_iter().map(Into::into).collect(),
            partition_bytes: summary.partition_bytes,
            leaders: summary.leaders.into_iter().map(Into::into).collect(),
            moment: summary.moment.map(JobMoment::try_from).transpose()?,
            durations: summary.durations.into_iter().map(Into::into).collect(),
            inputs: inputs_from_wire(summary.inputs),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempt_with_an_end_of_a_newer_kind_does_not_count_as_running() {
        let attempt: AttemptId = "job-1.0.0.map-0.1".parse().unwrap();
        let span = |end| v1::AttemptSpan {
            waited_ms: 0,
            ran_ms: None,
            attempt: Some(attempt.into()),
            end,
            ..v1::AttemptSpan::default()
        };
        assert!(AttemptSpan::try_from(span(999)).unwrap().end.is_some());
        assert!(AttemptSpan::try_from(span(0)).unwrap().end.is_none());
    }
}
