//! `MarkUpload` and `MarkResult`: mark the datasets that a client makes only to reach the workers.
//! The cluster then removes them even if the client is killed.

use vivat_shared::ids::{DatasetId, JobId};

use super::{Context, check_job_change};
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::state::{Lifetime, State};

pub(super) fn upload(context: &mut Context<'_>, dataset: DatasetId) -> Result<Reply, Rejection> {
    check_level(context.state)?;
    let known = context
        .state
        .directory
        .get(dataset)
        .filter(|known| known.job.is_none());
    let known = known.ok_or(Rejection::UnknownDataset(dataset))?;
    context.check_owner(known.owner.as_ref(), dataset)?;
    context
        .state
        .directory
        .update(dataset, |known| known.lifetime = Lifetime::Upload);
    Ok(Reply::Done)
}

pub(super) fn result(
    context: &mut Context<'_>,
    id: JobId,
    is_temporary: bool,
) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    check_level(state)?;
    let job = state.job(id).ok_or(Rejection::UnknownJob(id))?;
    check_job_change(state, &context.caller, job)?;
    let lifetime = if is_temporary {
        Lifetime::UntilFetched
    } else {
        Lifetime::Permanent
    };

    // A short job may have ended already.
    if let Some(dataset) = state.result_dataset(job).map(|known| known.id) {
        state
            .directory
            .update(dataset, |known| known.lifetime = lifetime);
    }
    if let Some(job) = state.job_mut(id) {
        job.result_lifetime = lifetime;
    }
    Ok(Reply::Done)
}

fn check_level(state: &State) -> Result<(), Rejection> {
    if state.level < Level::V0_5 {
        return Err(Rejection::NeedsLevel(Level::V0_5));
    }
    Ok(())
}
