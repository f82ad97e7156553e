//! Foresees the plan, close or commit that an outcome makes ready.
//!
//! The leader grants that task in the entry of the outcome, which saves the job one Raft commit.
//! `apply` checks the grant like any other, so a wrong forecast only wastes it.

use std::collections::BTreeSet;

use vivat_shared::attempt::Outcome;
use vivat_shared::ids::{RoundId, TaskId, TaskKind};
use vivat_shared::job::OutputLocation;

use super::grant_run::GrantRun;
use super::{LivenessView, demand, suits};
use crate::command::Grant;
use crate::state::{Job, Round, State};

/// Returns the control task that becomes ready if this outcome of a task is accepted. `reported`
/// are the reduces whose results are on their way into the log, with this one.
#[must_use]
pub fn next_control(
    state: &State,
    task: TaskId,
    outcome: &Outcome,
    reported: &BTreeSet<TaskId>,
) -> Option<TaskId> {
    let job = state.job(task.round.job)?;
    let (active, step) = (job.active()?, job.current_step()?);
    let round = active.round();
    if round.id != task.round || !active.wants(task.kind) {
        return None;
    }
    match outcome {
        Outcome::Reduced { .. } if !is_last(round, reported) => None,
        Outcome::Reduced { .. } if active.stages.is_survey() => {
            let next = RoundId {
                round: round.id.round.saturating_add(1),
                ..round.id
            };
            Some(TaskId::control(next, TaskKind::Plan))
        }
        Outcome::Reduced { .. } if active.is_inner_stage() => None,
        Outcome::Reduced { .. } if step.closes => Some(TaskId::control(round.id, TaskKind::Close)),
        Outcome::Closed { again: true, .. } if round.id.round + 1 < step.rounds_max => None,
        Outcome::Reduced { .. } | Outcome::Closed { .. } => after_step(job, round.id),
        Outcome::Planned { .. }
        | Outcome::Staged(_)
        | Outcome::Outdated { .. }
        | Outcome::Mapped { .. }
        | Outcome::Committed
        | Outcome::Notified
        | Outcome::Failed(_)
        | Outcome::Killed
        | Outcome::HandedBack => None,
    }
}

/// Chooses one of the workers in `waiting` for a task of [`next_control`], by the job's policy.
/// Returns `None` if the choice needs all workers or all jobs: the scheduler then makes it.
#[must_use]
pub fn grant_ahead(state: &State, waiting: &LivenessView, task: TaskId) -> Option<Grant> {
    let job = state.job(task.round.job)?;
    let active = job.active()?;
    let was_tried = active.table(task).is_some_and(|it| it.was_granted(0));
    let others_wait = demand(state, state.age_ms).control;
    let is_plain = active.store_wait.is_none() && active.opinions.doubted().next().is_none();
    if was_tried || others_wait || !is_plain {
        return None;
    }
    let mut run = GrantRun::open(state, waiting, state.age_ms, 1);
    run.place_control(job, active, task);
    let grant = run.into_grants().pop()?;
    suits(state, state.worker(grant.worker.worker)?, job, task).then_some(grant)
}

/// Returns true if all reduces of a round are done or reported.
fn is_last(round: &Round, reported: &BTreeSet<TaskId>) -> bool {
    let reduce = |index| TaskId {
        round: round.id,
        kind: TaskKind::Reduce,
        index,
    };
    let mut running = round.reduces.running();
    round.reduces.counts().idle == 0 && running.all(|(index, _)| reported.contains(&reduce(index)))
}

/// Returns the control task that follows the last round of a step.
fn after_step(job: &Job, last: RoundId) -> Option<TaskId> {
    let step = last.step + 1;
    if usize::from(step) < job.spec.steps.len() {
        let first = RoundId {
            job: job.id,
            step,
            round: 0,
        };
        return Some(TaskId::control(first, TaskKind::Plan));
    }
    match job.spec.output {
        OutputLocation::Dataset { .. } => None,
        OutputLocation::Directory { .. } | OutputLocation::Objects { .. } => {
            Some(TaskId::control(last, TaskKind::Commit))
        }
    }
}
