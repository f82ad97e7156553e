//! Schedules and their runs.

use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::schedule::{
    Gap, Missed, Run, RunState, ScheduleReport, ScheduleSpec, ScheduleView, SkippedTimes, Trigger,
};
use vivat_shared::submission::Submission;

use super::details::{details_from_wire, details_to_wire};
use crate::error::{WireError, collect, required};
use crate::v1;
use crate::v1::schedule_trigger::Kind;

impl From<Trigger> for v1::ScheduleTrigger {
    fn from(trigger: Trigger) -> Self {
        let kind = match trigger {
            Trigger::Cron(line) => Kind::Cron(line),
            Trigger::After(name) => Kind::After(name),
        };
        Self { kind: Some(kind) }
    }
}

fn trigger(trigger: Option<v1::ScheduleTrigger>) -> Result<Trigger, WireError> {
    match required(trigger.and_then(|trigger| trigger.kind), "trigger")? {
        Kind::Cron(line) => Ok(Trigger::Cron(line)),
        Kind::After(name) => Ok(Trigger::After(name)),
    }
}

fn missed(runs_all: bool) -> Missed {
    if runs_all { Missed::All } else { Missed::Last }
}

impl From<ScheduleSpec> for v1::PutScheduleRequest {
    fn from(spec: ScheduleSpec) -> Self {
        Self {
            name: spec.name,
            trigger: Some(spec.trigger.into()),
            zone: spec.zone,
            runs_all_missed: spec.missed == Missed::All,
            job: Some(spec.job.into()),
            submission: Some(spec.submission.into()),
            details: details_to_wire(&spec.details),
            line: spec.line,
        }
    }
}

impl TryFrom<v1::PutScheduleRequest> for ScheduleSpec {
    type Error = WireError;

    fn try_from(request: v1::PutScheduleRequest) -> Result<Self, WireError> {
        let job = JobSpec::try_from(required(request.job, "job")?)?;
        Ok(Self {
            name: request.name,
            trigger: trigger(request.trigger)?,
            zone: request.zone,
            missed: missed(request.runs_all_missed),
            submission: request
                .submission
                .map_or_else(|| Submission::of_spec(&job), Into::into),
            job,
            details: details_from_wire(&request.details),
            line: request.line,
        })
    }
}

impl From<ScheduleView> for v1::Schedule {
    fn from(view: ScheduleView) -> Self {
        Self {
            name: view.name,
            owner: view.owner,
            trigger: Some(view.trigger.into()),
            zone: view.zone,
            runs_all_missed: view.missed == Missed::All,
            line: view.line,
            pause_reason: view.pause_reason,
            next_due_ms: view.next_due_ms,
            wait_reason: view.wait_reason,
            is_overdue: view.is_overdue,
            runs: view.runs.into_iter().map(Into::into).collect(),
            ..Self::default()
        }
    }
}

impl TryFrom<v1::Schedule> for ScheduleView {
    type Error = WireError;

    fn try_from(view: v1::Schedule) -> Result<Self, WireError> {
        Ok(Self {
            name: view.name,
            owner: view.owner,
            trigger: trigger(view.trigger)?,
            zone: view.zone,
            missed: missed(view.runs_all_missed),
            line: view.line,
            pause_reason: view.pause_reason,
            next_due_ms: view.next_due_ms,
            wait_reason: view.wait_reason,
            is_overdue: view.is_overdue,
            runs: collect(view.runs)?,
        })
    }
}

impl From<ScheduleReport> for v1::Schedule {
    fn from(report: ScheduleReport) -> Self {
        Self {
            gaps: report.gaps.into_iter().map(Into::into).collect(),
            is_stopped: report.is_stopped,
            blocked_by: report.blocked_by,
            covers_skipped: report.covers_skipped,
            warnings: report.warnings,
            ..report.view.into()
        }
    }
}

impl TryFrom<v1::Schedule> for ScheduleReport {
    type Error = WireError;

    fn try_from(mut wire: v1::Schedule) -> Result<Self, WireError> {
        let gaps = std::mem::take(&mut wire.gaps);
        let warnings = std::mem::take(&mut wire.warnings);
        let blocked_by = wire.blocked_by.take();
        let (is_stopped, covers_skipped) = (wire.is_stopped, wire.covers_skipped);

        let mut report = Self::new(wire.try_into()?);
        report.gaps = gaps.into_iter().map(Into::into).collect();
        report.is_stopped = is_stopped;
        report.blocked_by = blocked_by;
        report.covers_skipped = covers_skipped;
        report.warnings = warnings;
        Ok(report)
    }
}

impl From<Gap> for v1::ScheduleGap {
    fn from(gap: Gap) -> Self {
        Self {
            window_start_ms: gap.window_start_ms,
            first_ms: gap.first_ms,
            last_ms: gap.last_ms,
            count: gap.count,
            reason: gap.reason,
            refusal: gap.refusal,
        }
    }
}

impl From<v1::ScheduleGap> for Gap {
    fn from(wire: v1::ScheduleGap) -> Self {
        let mut gap = Self::default();
        gap.window_start_ms = wire.window_start_ms;
        gap.first_ms = wire.first_ms;
        gap.last_ms = wire.last_ms;
        gap.count = wire.count;
        gap.reason = wire.reason;
        gap.refusal = wire.refusal;
        gap
    }
}

impl From<Run> for v1::ScheduleRun {
    fn from(run: Run) -> Self {
        let state = match run.state {
            RunState::Queued => v1::RunState::Queued,
            RunState::Running => v1::RunState::Running,
            RunState::Succeeded => v1::RunState::Succeeded,
            RunState::Failed => v1::RunState::Failed,
            RunState::Cancelled => v1::RunState::Cancelled,
            RunState::Refused => v1::RunState::Refused,
            RunState::Skipped => v1::RunState::Skipped,
        };
        Self {
            due_ms: run.due_ms,
            job: run.job.map(|job| job.0),
            state: state.into(),
            reason: run.reason,
            is_manual: run.is_manual,
            skipped: Some(run.skipped.into()),
        }
    }
}

impl TryFrom<v1::ScheduleRun> for Run {
    type Error = WireError;

    fn try_from(run: v1::ScheduleRun) -> Result<Self, WireError> {
        let state = match run.state() {
            v1::RunState::Queued => RunState::Queued,
            v1::RunState::Running => RunState::Running,
            v1::RunState::Succeeded => RunState::Succeeded,
            v1::RunState::Failed => RunState::Failed,
            v1::RunState::Cancelled => RunState::Cancelled,
            v1::RunState::Refused => RunState::Refused,
            v1::RunState::Skipped => RunState::Skipped,
            v1::RunState::Unspecified => {
                return Err(WireError::UnknownValue {
                    field: "state",
                    value: run.state,
                });
            }
        };
        Ok(Self {
            due_ms: run.due_ms,
            job: run.job.map(JobId),
            state,
            reason: run.reason,
            is_manual: run.is_manual,
            skipped: run.skipped.unwrap_or_default().into(),
        })
    }
}

impl From<SkippedTimes> for v1::SkippedTimes {
    fn from(times: SkippedTimes) -> Self {
        Self {
            count: times.count,
            has_more: times.has_more,
            first_ms: times.first_ms,
            last_ms: times.last_ms,
        }
    }
}

impl From<v1::SkippedTimes> for SkippedTimes {
    fn from(times: v1::SkippedTimes) -> Self {
        Self {
            count: times.count,
            has_more: times.has_more,
            first_ms: times.first_ms,
            last_ms: times.last_ms,
        }
    }
}
