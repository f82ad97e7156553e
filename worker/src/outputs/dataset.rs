//! Writes blocks of an attempt into a dataset: a part, or a large broadcast.

use std::io::{self, Write};

use vivat_shared::attempt::ClosedBroadcast;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::OutputLocation;
use vivat_shared::limits::BROADCAST_INLINE_BYTES_MAX;
use vivat_store::Retention;

use crate::attempt::broadcast::BROADCAST;
use crate::attempt::{Attempt, Fault};
use crate::blocks::BlockWriteError;
use crate::datasets::{DatasetPart, PartOrder};

/// Begins a part that the attempt writes into a dataset.
pub(super) fn begin_dataset_part<'p>(
    attempt: &'p Attempt<'_>,
    output: DatasetId,
    partition: u32,
) -> DatasetPart<'p> {
    // A job that makes a named dataset needs lasting room in the end, so its stages get no other.
    let retention = match &attempt.spec.output {
        OutputLocation::Dataset { name: Some(_) } => Retention::Lasting,
        OutputLocation::Dataset { name: None }
        | OutputLocation::Directory { .. }
        | OutputLocation::Objects { .. } => Retention::Temporary,
    };
    DatasetPart::new(PartOrder {
        replicator: attempt.services.replicator(attempt.grant, retention),
        stopped: &attempt.grant.stopped,
        output,
        partition,
        attempt: attempt.id.number,
    })
}

/// Prepares a broadcast for the report. A large one becomes blocks of a partition of `output`,
/// on this worker and on those that the leader names.
pub(crate) fn store_broadcast(
    attempt: &Attempt<'_>,
    (output, partition): (DatasetId, u32),
    bytes: Vec<u8>,
) -> Result<ClosedBroadcast, Fault> {
    if bytes.len() <= BROADCAST_INLINE_BYTES_MAX {
        return Ok(ClosedBroadcast::Inline(bytes));
    }
    let failed = |error| block_fault(attempt, BROADCAST, &error);
    let mut part = begin_dataset_part(attempt, output, partition);
    part.write_all(&bytes).map_err(failed)?;
    Ok(ClosedBroadcast::Stored(part.finish().map_err(failed)?))
}

/// Returns the fault for a block that could not be written.
pub(super) fn block_fault(attempt: &Attempt<'_>, what: &str, error: &io::Error) -> Fault {
    let detail = format!("a block of {what}: {error}");
    let refusal = error
        .get_ref()
        .and_then(|source| source.downcast_ref::<BlockWriteError>());
    if refusal.is_some_and(|refusal| refusal.is_full) {
        return attempt.unless_stopped(FailureCause::DiskFull { what: detail });
    }
    attempt.unless_stopped(FailureCause::Storage { detail })
}

/// Returns true if the job's result would replace a dataset that has files.
pub(crate) fn replaces_dataset_files(attempt: &Attempt<'_>) -> Result<bool, Fault> {
    let OutputLocation::Dataset { name: Some(name) } = &attempt.spec.output else {
        return Ok(false);
    };
    let asking = vivat_files::datasets::has_files(&attempt.services.leader, name);
    Ok(attempt.wait(asking)??)
}
