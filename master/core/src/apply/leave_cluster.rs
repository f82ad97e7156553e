//! `LeaveCluster`: drains a worker that asks for it, and forgets it once nothing on it is needed.
//! [`crate::leaving`] decides which. If the worker starts again, it registers as a new one.

use vivat_shared::caller::{Principal, Sort};
use vivat_shared::ids::{DatasetId, JobId, WorkerEpoch, WorkerId};
use vivat_shared::logs::job_of_log_dataset;

use super::effects::{forget_worker, let_go, lose_all_unreadable, release_dataset};
use super::{Context, drain_worker, remove_dataset, retry_job};
use crate::command::{Event, Rejection, Reply};
use crate::drain::is_dispensable;
use crate::leaving::{LeaveRequest, LeaveStep, next_step};
use crate::level::Level;
use crate::state::{Dataset, Lifetime, OWN_DRAIN_DEADLINE_MS, Presence, State};

pub(super) fn apply(context: &mut Context<'_>, request: LeaveRequest) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_6)?;
    let state = &*context.state;
    let step = next_step(state, state.check_worker(request.worker)?, request);
    let id = request.worker.worker;
    match step {
        LeaveStep::Drain => drain_worker::apply(context, id, true, Some(OWN_DRAIN_DEADLINE_MS)),
        LeaveStep::Collect => {
            if let Some(known) = context.state.worker_mut(id) {
                known.presence = Presence::registered(false);
            }
            lose_all_unreadable(context);
            Ok(Reply::Done)
        }
        LeaveStep::Resume => drain_worker::apply(context, id, false, None),
        LeaveStep::Remove => {
            remove(context, request.worker);
            Ok(Reply::Done)
        }
        LeaveStep::Wait => Ok(Reply::Done),
    }
}

/// Forgets the worker. It never counts as lost, so it pushes no lost worker out of their list.
fn remove(context: &mut Context<'_>, worker: WorkerEpoch) {
    let state = &mut *context.state;
    let member = state.worker(worker.worker).and_then(|known| {
        let who = Principal {
            sort: Sort::Worker,
            name: known.name.clone()?,
        };
        let credit = state.admission.member(&who)?.credit;
        Some((who, credit))
    });
    let incomplete: Vec<DatasetId> = state
        .directory
        .iter()
        .filter(|dataset| {
            is_dispensable(state, dataset) && loses_block(state, dataset, worker.worker)
        })
        .map(|dataset| dataset.id)
        .collect();
    state.health.forget(worker.worker);
    let touched = forget_worker(state, worker.worker);
    if let Some((who, credit)) = member {
        state.admission.keep_credit(&who, credit, state.now_ms);
    }

    context.events.push(Event::WorkerStopped { worker });
    for dataset in touched {
        context.events.push(Event::DatasetChanged { dataset });
    }
    for dataset in incomplete {
        drop_dispensable(context, dataset);
    }
}

/// Returns true if this worker has a block of the dataset that no other registered one has. Blocks
/// that it does not have are no reason to delete the dataset: their lost holders may come back.
fn loses_block(state: &State, dataset: &Dataset, worker: WorkerId) -> bool {
    dataset.blocks.is_held_by(worker)
        && dataset.blocks.rows().iter().any(|row| {
            row.workers.contains(&worker)
                && row
                    .workers
                    .iter()
                    .all(|holder| *holder == worker || !state.is_registered(*holder))
        })
}

/// Deletes a dispensable dataset that cannot be read any more. It would count as lost data.
fn drop_dispensable(context: &mut Context<'_>, id: DatasetId) {
    let Some(dataset) = context.state.directory.get(id) else {
        return;
    };
    let readers: Vec<JobId> = dataset.readers.iter().copied().collect();
    if dataset.lifetime == Lifetime::Upload {
        remove_dataset::give_up_retries(context.state, id);
        release_dataset(context, id);
    } else if let Some(job) = job_of_log_dataset(id) {
        if let Some(known) = context.state.job_mut(job) {
            known.logs.drop_texts();
        }
        let_go(context, job, id);
    } else {
        for job in readers {
            retry_job::drop_intermediates(context, job);
        }
    }
}
