//! `DescribeJob`: stores what the user typed for a job beside its specification, for display.

use std::sync::Arc;

use vivat_shared::binary;
use vivat_shared::details::{Details, Scope};
use vivat_shared::limits::SUBMISSION_BYTES_MAX;
use vivat_shared::submission::Submission;

use super::Context;
use crate::command::{Rejection, Reply};
use crate::limits::SPEC_BYTES_MAX;

pub(super) fn apply(
    context: &mut Context<'_>,
    key: &str,
    submission: &Submission,
    details: &Details,
) -> Result<Reply, Rejection> {
    // Only describe a job in the entry that created it. A repeated submission or a reused key may
    // come with a different command line.
    let made = context.state.job_of_key(context.owner().as_ref(), key);
    let Some(id) = made.filter(|id| context.made.contains(id)) else {
        return Ok(Reply::Done);
    };
    let owner = context.state.job(id).and_then(|job| job.owner.clone());
    context.check_owner(owner.as_ref(), id)?;
    let state = &mut *context.state;
    let bytes = binary::size(submission);
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    let fits = bytes as usize <= SUBMISSION_BYTES_MAX
        && state.spec_bytes + u64::from(bytes) <= SPEC_BYTES_MAX;
    if !fits {
        let limit = format!("{SUBMISSION_BYTES_MAX} bytes of what was typed for a job");
        return Err(Rejection::Limit { limit });
    }
    if let Some(job) = state.job_mut(id) {
        job.spec_bytes += bytes;
        state.spec_bytes += u64::from(bytes);
    }
    if let Some(reported) = state.reported_mut(id) {
        reported
            .lasting
            .merge_if(details, |scope| scope == Scope::Job);
    }
    state.submissions.insert(id, Arc::new(submission.clone()));
    Ok(Reply::Done)
}
