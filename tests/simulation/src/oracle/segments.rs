//! Checks reports about segments that could not be fetched, and the probes that follow.
//! If a map's segments are intact, the complaints of a single worker must not make the
//! map run again.

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::State;
use vivat_core::command::Command;
use vivat_core::limits::HEALTHY_PROBES_MAX;
use vivat_shared::ids::{AttemptId, WorkerId};

use super::Oracle;
use crate::truth::{could_run, is_live, is_marked};

/// The reports about one map attempt's segments.
#[derive(Debug, Clone, Default)]
struct Complaints {
    reporters: BTreeSet<WorkerId>,
    /// Probes that found the segments intact since a second worker complained.
    healthy: u8,
}

/// All complaints, and the maps that may run again although their segments are intact.
#[derive(Debug, Clone, Default)]
pub(super) struct SegmentBooks {
    complaints: BTreeMap<AttemptId, Complaints>,
    justified: BTreeSet<AttemptId>,
}

impl Oracle {
    /// Records a command that was accepted. `before` is the state before its entry.
    pub(super) fn note_segments(&mut self, before: &State, commands: &[Command], taken: &Command) {
        match taken {
            Command::ReportFetchFailure { worker, failure } => {
                let map = failure.segment.attempt;
                let known = self.segments.complaints.entry(map).or_default();
                if known.reporters.insert(worker.worker) && known.reporters.len() == 2 {
                    known.healthy = 0;
                }
            }
            Command::JudgeSegment {
                map, healthy: true, ..
            } => {
                let known = self.segments.complaints.entry(*map).or_default();
                known.healthy = known.healthy.saturating_add(1);
                let alone = commands.iter().any(changes_workers)
                    || !others(before, *map, &known.reporters)
                    || !others(&self.reference, *map, &known.reporters);
                let told = known.reporters.len() > 1 || alone;
                if told && known.healthy >= HEALTHY_PROBES_MAX {
                    self.segments.justified.insert(*map);
                }
            }
            Command::JudgeSegment { healthy: false, .. }
            | Command::OpenTerm { .. }
            | Command::SubmitJob { .. }
            | Command::CancelJob { .. }
            | Command::TimeOutJob { .. }
            | Command::RegisterWorker { .. }
            | Command::RestoreSegments { .. }
            | Command::ExpireWorker { .. }
            | Command::RevokeAttempts { .. }
            | Command::RecallAttempts { .. }
            | Command::Data(_)
            | Command::Admission(_)
            | Command::Seat(_)
            | Command::DescribeJob { .. }
            | Command::RaiseLevel { .. }
            | Command::RemoveWorker { .. }
            | Command::LeaveCluster(_)
            | Command::Share(_)
            | Command::DrainWorker { .. }
            | Command::AssignAttempts { .. }
            | Command::AppendPlan { .. }
            | Command::FinishAttempt { .. }
            | Command::RetryJob { .. }
            | Command::GiveUpNotice { .. }
            | Command::DropKeptTasks { .. }
            | Command::MoveSegments { .. }
            | Command::AnnounceSecrets { .. }
            | Command::SubmitRequest { .. }
            | Command::Schedule { .. }
            | Command::SetLimits(_)
            | Command::SetHealth { .. }
            | Command::ForgetJob { .. } => {}
        }
    }

    /// Checks a map whose segments were declared lost. If probes found them intact, two
    /// workers must have failed to fetch them, unless there is no other worker.
    pub(super) fn segments_lost(&mut self, commands: &[Command], lost: AttemptId) {
        let judged_whole = commands.iter().any(|command| {
            matches!(command, Command::JudgeSegment { map, healthy: true, .. } if *map == lost)
        });
        let judged_gone = commands.iter().any(|command| {
            matches!(command, Command::JudgeSegment { map, healthy: false, .. } if *map == lost)
        });
        let others = judged_gone || commands.iter().any(changes_workers);
        let just = self.segments.justified.remove(&lost);
        let known = self.segments.complaints.remove(&lost);
        self.ensure(!judged_whole || just || others, "map rerun", || {
            format!("{lost} runs again although its segments are intact; complaints: {known:?}")
        });
    }
}

/// Returns true if a worker that did not complain could run a reduce.
fn others(state: &State, map: AttemptId, reporters: &BTreeSet<WorkerId>) -> bool {
    let job = state.job(map.job());
    state.workers().any(|worker| {
        is_live(state, worker)
            && !is_marked(state, worker.id)
            && job.is_some_and(|job| could_run(worker, job))
            && !reporters.contains(&worker.id)
    })
}

pub(super) fn changes_workers(command: &Command) -> bool {
    matches!(
        command,
        Command::RegisterWorker { .. }
            | Command::ExpireWorker { .. }
            | Command::DrainWorker { .. }
            | Command::LeaveCluster(_)
            | Command::SetHealth { .. }
            | Command::AnnounceSecrets { .. }
            | Command::RemoveWorker { .. }
    )
}
