//! `ForgetJob`: removes an ended job and its key, so that the state stays small. The leader
//! proposes it when there are too many ended jobs. A key whose request has succeeded is kept.

use vivat_shared::failed_inputs::lacks_inputs;
use vivat_shared::ids::JobId;

use super::Context;
use super::effects::forget_kept;
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::state::{JobEnd, KeyHash, Life, Notice, State};

pub(super) fn apply(context: &mut Context<'_>, job: JobId) -> Result<Reply, Rejection> {
    let known = context.state.job(job).ok_or(Rejection::UnknownJob(job))?;
    if known.active().is_some() || known.notice.as_ref().is_some_and(Notice::is_owed) {
        return Err(Rejection::JobNotEnded(job));
    }
    forget_kept(context, job);
    let state = &mut *context.state;
    keep_key(state, job);
    state.remove_job(job);
    state.timeline.forget(job);
    // The oldest job is forgotten first, so this search ends at once.
    if let Some(position) = state.ended.iter().position(|ended| *ended == job) {
        state.ended.remove(position);
    }
    Ok(Reply::Done)
}

fn keep_key(state: &mut State, id: JobId) {
    if state.level >= Level::V0_6
        && let Some(job) = state.jobs.get(&id)
        && let Life::Ended(ended) = &job.life
        && ended.end == JobEnd::Succeeded
        && let Some(request) = job.request()
        // A repetition must not report a full success for a job that has left inputs out.
        && !lacks_inputs(job.state(), &job.details())
    {
        let hash = KeyHash::new(&job.key, &request);
        state
            .kept_keys
            .insert(job.owner.clone(), hash, ended.at_ms, id, state.age_ms);
    }
}
