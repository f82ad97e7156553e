//! S2: a partition has at most one accepted attempt, a job commits only when every partition has
//! exactly one, and no attempt is granted outside its phase. A map or reduce has two attempts only
//! if its job allows that.

use vivat_shared::ids::TaskKind;

use super::{Violation, ensure};
use crate::level::Level;
use crate::state::{Job, Phase, State};

pub(super) fn check(state: &State) -> Vec<Violation> {
    state
        .jobs()
        .flat_map(|job| {
            let checks = [check_job(job), check_phase(job), check_backups(state, job)];
            checks.into_iter().flatten()
        })
        .collect()
}

fn check_phase(job: &Job) -> Option<Violation> {
    let active = job.active()?;
    let (late, _) = active
        .live()
        .into_iter()
        .find(|(attempt, _)| !active.wants(attempt.task.kind))?;
    let detail = format!("{late} is granted in phase {:?}", active.phase);
    Some(Violation { id: "S2", detail })
}

/// A task has two attempts only if the job allows backups, or if it is a plan or a close. Before
/// [`Level::V0_2`] they run on two workers.
fn check_backups(state: &State, job: &Job) -> Option<Violation> {
    let may_share = state.level() >= Level::V0_2;
    let live = job.active()?.live();
    let wrong = live.windows(2).find(|pair| {
        let same_task = pair[0].0.task == pair[1].0.task;
        let same_worker = pair[0].1.worker == pair[1].1.worker;
        let is_plan_or_close = matches!(pair[0].0.task.kind, TaskKind::Plan | TaskKind::Close);
        let is_allowed = job.spec.speculation || is_plan_or_close && state.level() >= Level::V0_6;
        same_task && ((same_worker && !may_share) || !is_allowed)
    })?;
    let detail = format!("{} and {} are both granted", wrong[0].0, wrong[1].0);
    Some(Violation { id: "S2", detail })
}

fn check_job(job: &Job) -> Option<Violation> {
    let active = job.active()?;
    let round = active.round();
    let accepted = (0..round.reducers)
        .filter(|partition| round.reduces.accepted(*partition).is_some())
        .count();
    let whole = accepted == round.reducers as usize;
    let over = match active.phase {
        Phase::Plan | Phase::Work => false,
        Phase::Close | Phase::Commit => true,
    };
    ensure(over == whole, "S2", || {
        format!(
            "{} is in phase {:?} with {accepted} of {} partitions",
            job.id, active.phase, round.reducers
        )
    })
}
