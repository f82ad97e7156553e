//! Fails a job whose result does not fit its owner's limit on stored bytes.
//!
//! The job does not wait. Only a person can make room, and its parts would hold their space
//! meanwhile, so two such jobs could wait for each other for ever.

use vivat_shared::ids::{DatasetId, JobId};

use super::Context;
use super::effects::fail_job;
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::stored;

/// A check sums all blocks of the result. So among parts below this size, only every
/// [`SMALL_PARTS_PER_CHECK`]th causes one. The complete result is always checked.
const SMALL_PART_BYTES: u64 = 1024 * 1024;
const SMALL_PARTS_PER_CHECK: usize = 64;

/// `EnforceDiskLimit`: checks a result together with what its running tasks have written.
pub(super) fn apply(
    context: &mut Context<'_>,
    output: DatasetId,
    written_bytes: u64,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_6)?;
    if let Some(job) = context.state.directory.writer(output) {
        enforce(context, job, written_bytes);
    }
    Ok(Reply::Done)
}

/// Checks a result after a part of this size was accepted.
pub(super) fn enforce_after_part(context: &mut Context<'_>, id: JobId, part_bytes: u64) {
    let state = &*context.state;
    let output = state
        .job(id)
        .and_then(|job| stored::limited_output(state, job));
    let Some(parts) = output.map(|output| output.parts.len()) else {
        return;
    };
    if part_bytes >= SMALL_PART_BYTES || parts.is_multiple_of(SMALL_PARTS_PER_CHECK) {
        enforce(context, id, 0);
    }
}

/// Fails a job if its result does not fit.
pub(super) fn enforce(context: &mut Context<'_>, id: JobId, written_bytes: u64) {
    let Some(job) = context.state.job(id) else {
        return;
    };
    if let Err(exceeded) = stored::check_result(context.state, job, written_bytes) {
        fail_job(context, id, exceeded.into());
    }
}
