//! `ExpireWorker`: declares a worker lost, however its loss was noticed. Refused if it comes from a
//! deposed leader or names an old epoch.

use vivat_shared::ids::WorkerEpoch;

use super::Context;
use super::effects::{expire, replan_lost_stages};
use crate::command::{Rejection, Reply};

pub(super) fn apply(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    term: u64,
    reason: &str,
) -> Result<Reply, Rejection> {
    context.state.check_term(term)?;
    context.state.check_worker(worker)?;
    expire(context, worker, reason, &[]);
    replan_lost_stages(context);
    Ok(Reply::Done)
}
