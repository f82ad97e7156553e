//! Forgotten datasets. A cluster that is restored from a backup forgets the datasets that were
//! created after the backup. They can't be read, but their blocks stay on the workers' disks until
//! an admin removes them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use futures_util::future::join_all;
use serde::Serialize;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{DatasetId, WorkerId};

use super::audit::Auditor;
use super::workers::Workers;
use crate::error::ClientError;
use crate::leader::LeaderClient;

/// How many copies of blocks a worker has, and their size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct HeldCopies {
    /// Number of copies.
    pub copies: u64,
    /// Their size in bytes.
    pub bytes: u64,
}

/// What workers still have of forgotten datasets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Forgotten {
    /// The highest id that a forgotten dataset may have; `None` if no dataset was forgotten.
    pub until: Option<DatasetId>,
    /// The copies on each worker that has some.
    pub copies: BTreeMap<WorkerId, HeldCopies>,
    /// Workers that couldn't be asked.
    pub unasked: Vec<WorkerId>,
}

/// Looks for blocks of forgotten datasets on the disks of all connected workers.
///
/// # Errors
///
/// Returns the leader's errors.
pub async fn find_forgotten(
    client: &LeaderClient,
    workers: &Workers,
) -> Result<Forgotten, ClientError> {
    let auditor = Auditor {
        client,
        workers,
        only: None,
    };
    // Called first, so that non-admins are refused even if there is nothing to find.
    let holders = auditor.registered().await?;
    let ranges = client.forgotten_datasets().await?;
    let mut found = Forgotten {
        until: ranges.iter().map(|range| *range.end()).max(),
        ..Forgotten::default()
    };
    if found.until.is_none() {
        return Ok(found);
    }
    let disks = join_all(holders.iter().map(|holder| auditor.disk(holder, &[]))).await;
    for (holder, disk) in holders.iter().zip(disks) {
        let worker = holder.worker;
        match disk {
            Ok(disk) => add_forgotten(&mut found.copies, &ranges, worker, disk.values()),
            Err(_problem) => found.unasked.push(worker),
        }
    }
    Ok(found)
}

pub(super) fn is_forgotten(ranges: &[RangeInclusive<DatasetId>], dataset: DatasetId) -> bool {
    ranges.iter().any(|range| range.contains(&dataset))
}

/// Adds up the copies of forgotten datasets on one worker's disk.
pub(super) fn add_forgotten<'a>(
    sums: &mut BTreeMap<WorkerId, HeldCopies>,
    ranges: &[RangeInclusive<DatasetId>],
    worker: WorkerId,
    disk: impl Iterator<Item = &'a BlockSummary>,
) {
    for block in disk.filter(|block| is_forgotten(ranges, block.id.dataset)) {
        let sum = sums.entry(worker).or_default();
        sum.copies += 1;
        sum.bytes += block.bytes;
    }
}
