//! Compares the leader's forecast of the next control task with what `apply` does.

use std::collections::BTreeSet;

use vivat_core::State;
use vivat_core::command::{Applied, Command, Event};
use vivat_core::state::{Job, Phase};
use vivat_shared::ids::{JobId, TaskId, TaskKind};
use vivat_shared::view::JobState;

/// Checks an entry that is one accepted report, which may be repeated. Returns the kind of forecast
/// that came true.
pub fn check(
    before: &State,
    commands: &[Command],
    applied: &Applied,
    after: &State,
) -> Option<&'static str> {
    let first = commands.first()?;
    let Command::FinishAttempt {
        attempt, outcome, ..
    } = first
    else {
        return None;
    };
    if commands.iter().any(|it| it != first) {
        return None;
    }
    let is_accepted = |it: &Event| matches!(it, Event::AttemptFinished { accepted: true, .. });
    // A job may also fail at the end of a round. Its grant is then refused.
    let has_failed = after.job(attempt.job()).map(Job::state)? == JobState::Failed;
    // The plan of a retry may end its round, or go back. The scheduler finds what follows.
    let skips = |it: &Event| matches!(it, Event::TasksReused { .. } | Event::JobRetried { .. });
    if !applied.events.iter().any(is_accepted) || has_failed || applied.events.iter().any(skips) {
        return None;
    }
    // The next stage may find its input lost. The scheduler finds that plan, too.
    if discarded_plans(after, attempt.job()) > discarded_plans(before, attempt.job()) {
        return None;
    }
    let reported = BTreeSet::from([attempt.task]);
    let foreseen = vivat_core::next_control(before, attempt.task, outcome, &reported);
    assert_eq!(
        foreseen,
        control_of(after, attempt.job()),
        "after {attempt}"
    );
    Some(match foreseen?.kind {
        TaskKind::Plan => "plan foreseen",
        TaskKind::Close => "close foreseen",
        TaskKind::Commit => "commit foreseen",
        TaskKind::Map | TaskKind::Reduce | TaskKind::Notify => unreachable!("see `control_of`"),
    })
}

fn discarded_plans(state: &State, job: JobId) -> usize {
    state
        .job(job)
        .and_then(Job::active)
        .map_or(0, |active| active.stages.reasons.len())
}

/// Returns the control task that a job waits for.
fn control_of(state: &State, job: JobId) -> Option<TaskId> {
    let active = state.job(job)?.active()?;
    let kind = match active.phase {
        Phase::Plan => TaskKind::Plan,
        Phase::Close => TaskKind::Close,
        Phase::Commit => TaskKind::Commit,
        Phase::Work => return None,
    };
    Some(TaskId::control(active.round().id, kind))
}
