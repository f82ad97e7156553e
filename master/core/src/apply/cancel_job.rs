//! `CancelJob`: cancels a job. Once a commit attempt has been granted, the command is refused
//! (S11), unless no worker is left that could commit.

use vivat_shared::ids::JobId;

use super::effects::end_job;
use super::{Context, check_job_change};
use crate::command::{Rejection, Reply};
use crate::state::{JobEnd, Life};

pub(super) fn apply(context: &mut Context<'_>, job: JobId) -> Result<Reply, Rejection> {
    let known = context.state.job(job).ok_or(Rejection::UnknownJob(job))?;
    check_job_change(context.state, &context.caller, known)?;
    match &known.life {
        Life::Active(_) if context.state.is_past_recall(known) => Err(Rejection::TooLate(job)),
        Life::Active(_) => {
            end_job(context, job, JobEnd::Cancelled);
            Ok(Reply::Done)
        }
        Life::Ended(ended) if ended.end == JobEnd::Cancelled => Ok(Reply::Done),
        Life::Ended(_) => Err(Rejection::JobEnded(job)),
    }
}
