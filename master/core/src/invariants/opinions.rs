//! S29: a worker's opinion about a map or reduce stays until the task succeeds or is discarded. An
//! opinion that a store does not answer may end earlier.

use vivat_shared::ids::TaskId;

use super::{Violation, ensure};
use crate::state::{Active, Claim, Job, State};

pub(super) fn check_step(before: &State, after: &State) -> Vec<Violation> {
    let jobs = before.jobs();
    jobs.filter_map(|old| check_job(old, after.job(old.id)?))
        .collect()
}

fn check_job(old: &Job, new: &Job) -> Option<Violation> {
    let (was, is) = (old.active()?, new.active()?);
    // Unlike `Round::replaces`, this also notices a new round that has its plan already.
    if old.retries != new.retries || is.round().numbers_from > was.round().numbers_from {
        return None;
    }
    let mut tasks = was.opinions.tasks().filter(|&task| is_unfinished(is, task));
    tasks.find_map(|task| {
        let holds = was.opinions.about(task).iter().all(|opinion| {
            opinion.claim == Claim::Unreached || is.opinions.about(task).contains(opinion)
        });
        ensure(holds, "S29", || format!("an opinion about {task} is gone"))
    })
}

fn is_unfinished(active: &Active, task: TaskId) -> bool {
    let table = active.table(task);
    !task.kind.is_control() && table.is_some_and(|table| !table.was_completed(task.index))
}
