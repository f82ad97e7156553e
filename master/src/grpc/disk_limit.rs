//! Finds writes beyond an owner's limit on stored bytes before the log would learn of them.
//!
//! This only saves time and space. `apply` checks every dataset before it becomes visible, so
//! nothing depends on what a caller announces here.

use tonic::Status;
use vivat_core::command::Rejection;
use vivat_core::{query, stored};
use vivat_shared::caller::Caller;
use vivat_shared::dataset::DatasetSpec;
use vivat_shared::ids::BlockId;

use super::Services;

/// What a client says about a dataset that it opens.
#[derive(Debug, Clone, Copy)]
pub(super) struct Announced {
    /// 0 if the size is unknown.
    pub(super) bytes: u64,
    pub(super) is_upload: bool,
}

/// Refuses a dataset that is too large, before its bytes are sent.
pub(super) async fn check_new(
    services: &Services,
    caller: &Caller,
    key: &str,
    spec: &DatasetSpec,
    announced: Announced,
) -> Result<(), Status> {
    let check = |state: &vivat_core::State| {
        let owner = caller.owner();
        // A repeated call gets its first answer (S5).
        if state
            .directory()
            .of_key(state.level(), owner, key)
            .is_some()
        {
            return Ok(());
        }
        stored::check_new(state, owner, spec, announced.bytes, announced.is_upload)
    };
    if services.raft.read(check).is_ok() {
        return Ok(());
    }
    // Only a confirmed leader may refuse (S10).
    let checked = services.look(check).await?;
    checked.map_err(|exceeded| services.status(Rejection::from(exceeded).into()))
}

/// Notes that a task has written `part_bytes` before this block. That may fail its job.
pub(super) async fn note_part(
    services: &Services,
    caller: &Caller,
    block: BlockId,
    part_bytes: u64,
) -> Result<(), Status> {
    if part_bytes == 0 {
        return Ok(());
    }
    if let Caller::Known(identity) = caller
        && !services
            .raft
            .read(|state| query::writes_to(state, &identity.name, block.dataset))
    {
        return Ok(());
    }
    let leader = services.leader()?;
    let noted = leader.note_part(block, part_bytes).await;
    noted.map_err(|error| services.status(error))
}
