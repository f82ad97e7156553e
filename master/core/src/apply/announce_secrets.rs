//! `AnnounceSecrets`: records which secrets a worker has, and for whom.
//!
//! The worker keeps its epoch, its attempts and its segments. It hands back an attempt whose
//! secret is gone.

use vivat_shared::ids::WorkerEpoch;
use vivat_shared::secrets::{ANNOUNCEMENT_BYTES_MAX, Announcement};

use super::Context;
use super::effects::lose_all_unreadable;
use crate::command::{Rejection, Reply};
use crate::level::Level;
use crate::state::secrets::AnnouncedSecrets;

pub(super) fn apply(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    sequence: u64,
    secrets: &Announcement,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_5)?;
    // A call that has timed out may still arrive, after the next one.
    if sequence <= context.state.check_worker(worker)?.secrets.sequence {
        return Ok(Reply::Done);
    }

    let mut list = secrets.clone();
    if !list.remove_excess().is_empty() {
        return Err(Rejection::Limit {
            limit: format!("{ANNOUNCEMENT_BYTES_MAX} bytes of names and owners of secrets"),
        });
    }
    let list = context.state.intern_secrets(list);
    if let Some(known) = context.state.worker_mut(worker.worker) {
        known.secrets = AnnouncedSecrets { sequence, list };
    }
    lose_all_unreadable(context);
    Ok(Reply::Done)
}
