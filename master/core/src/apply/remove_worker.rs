//! `RemoveWorker`: forgets a worker that isn't connected, and frees its name. If the worker comes
//! back, it registers as a new one. Removing a worker again changes nothing.

use vivat_shared::ids::WorkerId;

use super::Context;
use super::effects::forget_worker;
use crate::command::{Event, Rejection, Reply};
use crate::drain;

pub(super) fn apply(
    context: &mut Context<'_>,
    worker: WorkerId,
    with_blocks: bool,
) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    let Some(known) = state.worker(worker) else {
        let existed = worker.0 <= state.last_worker;
        return existed
            .then_some(Reply::Done)
            .ok_or(Rejection::UnknownWorker(worker));
    };
    if known.is_registered() {
        return Err(Rejection::WorkerConnected(worker));
    }
    let blocks = drain::logged_holdings(state, worker).listed_blocks();
    if blocks > 0 && !with_blocks {
        return Err(Rejection::OnlyCopies { worker, blocks });
    }
    for dataset in forget_worker(state, worker) {
        context.events.push(Event::DatasetChanged { dataset });
    }
    Ok(Reply::Done)
}
