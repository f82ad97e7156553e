//! Forgotten datasets. A cluster that is restored from a backup forgets the datasets that were
//! created after the backup. They can't be read, but their blocks stay on the workers' disks until
//! an admin removes them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use futures_util::future::join_all;
use serde::Serialize;
use vivat_proto::v1;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{DatasetId, WorkerId};

use super::audit::Auditor;
use super::workers::Workers;
use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::Data;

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

impl LeaderClient {
    /// Returns the id ranges that may contain forgotten datasets. Leaders of release 0.1.0 don't
    /// report them.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn forgotten_datasets(&self) -> Result<Vec<RangeInclusive<DatasetId>>, ClientError> {
        let message = v1::ListDatasetsRequest {
            after: String::new(),
            limit: 1,
        };
        let answer = self.ask(Data::list_datasets, message).await?;
        let ranges = answer.forgotten.into_iter();
        let ranges = ranges.map(|range| DatasetId(range.first)..=DatasetId(range.last));
        Ok(ranges.collect())
    }

    /// Lets the workers delete the blocks of forgotten datasets, up to this id.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. Refused while a master runs an older release.
    pub async fn remove_forgotten(&self, until: DatasetId) -> Result<(), ClientError> {
        let message = v1::RemoveForgottenRequest { until: until.0 };
        let removed = self.ask(Data::remove_forgotten, message);
        removed
            .await
            .map_err(|error| error.or_too_old("cannot remove forgotten datasets"))?;
        Ok(())
    }
}
