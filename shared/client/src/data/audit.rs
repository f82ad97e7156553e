//! Compares the directory with the workers' disks.
//!
//! Every block in the directory is looked up on the workers that should have it, every block on a
//! disk is looked up in the directory, and every copy is read completely. Directory and disks are
//! read one after the other, and blocks may be written in between. So a difference counts only if a
//! second comparison finds it again. Damage counts at once, because a worker drops a damaged copy
//! when it finds it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::future::join_all;
use vivat_proto::rules;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::dataset::{BlockSummary, Holder};
use vivat_shared::ids::{BlockId, DatasetId, WorkerId};
use vivat_shared::logs::job_of_log_dataset;

use super::directory::DatasetView;
use super::error::{BlockProblem, DataError};
use super::forgotten::{HeldCopies, add_forgotten, is_forgotten};
use super::workers::Workers;
use crate::error::ClientError;
use crate::leader::LeaderClient;

/// The path of the method that lists a worker's blocks, for looking up its access rule.
const LIST_HELD_BLOCKS: &str = "/vivat.v1.BlockService/ListHeldBlocks";
/// Pause before the second comparison. Most writes in progress are done by then.
const LOOK_PAUSE: Duration = Duration::from_secs(2);
/// Limits for one request to verify blocks, so that every request ends in reasonable time.
const VERIFIED_BYTES: u64 = 256 * 1024 * 1024;
const VERIFIED_BLOCKS: usize = 256;

/// How directory and disks differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DifferenceKind {
    /// The directory lists a copy that the worker doesn't have.
    Missing,
    /// The bytes of a copy have changed.
    Damaged,
    /// The worker has different contents under the same block id.
    Differing,
    /// A worker has a copy that the directory doesn't list.
    Unknown,
    /// The block has fewer copies than it should.
    Short,
    /// No registered worker has a copy.
    Lost,
    /// A worker couldn't be asked.
    Unreachable,
}

impl DifferenceKind {
    /// Returns the kind as one word.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Damaged => "damaged",
            Self::Differing => "differing",
            Self::Unknown => "unknown",
            Self::Short => "short",
            Self::Lost => "lost",
            Self::Unreachable => "unreachable",
        }
    }
}

/// A difference between the directory and the disks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// The kind of difference.
    pub kind: DifferenceKind,
    /// Name of the dataset, if known.
    pub dataset: Option<String>,
    /// The block. `None` if a worker couldn't be asked.
    pub block: Option<BlockId>,
    /// The worker that it was found on, if it is about one worker.
    pub worker: Option<WorkerId>,
    /// A description for people.
    pub problem: String,
}

/// The result of a comparison.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Audit {
    /// Number of datasets in the directory.
    pub datasets: u64,
    /// Number of their blocks.
    pub blocks: u64,
    /// Number of copies that were read completely.
    pub copies: u64,
    /// Size of these copies in bytes.
    pub bytes: u64,
    /// The differences, sorted by kind.
    pub differences: Vec<Difference>,
    /// For each worker, the copies of datasets that the cluster has forgotten. These copies are
    /// also listed in `differences`.
    pub forgotten: BTreeMap<WorkerId, HeldCopies>,
}

/// A block according to the directory.
struct Expected {
    dataset: String,
    replicas: usize,
    summary: BlockSummary,
    holders: Vec<Holder>,
    lost_holders: Vec<WorkerId>,
}

type Directory = BTreeMap<BlockId, Expected>;
type Disk = BTreeMap<BlockId, BlockSummary>;

/// The result of comparing both sides once.
struct Comparison {
    datasets: u64,
    directory: Directory,
    differences: BTreeSet<Difference>,
    forgotten: BTreeMap<WorkerId, HeldCopies>,
}

/// Compares the directory with the disks, for all datasets or for one.
///
/// # Errors
///
/// Returns the leader's errors. A worker that can't be asked counts as a difference.
pub async fn audit(
    client: &LeaderClient,
    workers: &Workers,
    only: Option<&str>,
) -> Result<Audit, DataError> {
    let auditor = Auditor {
        client,
        workers,
        only,
    };
    let first = auditor.look().await?;
    let (mut audit, mut differences) = auditor.verify(&first.directory).await;
    audit.datasets = first.datasets;
    audit.blocks = first.directory.len() as u64;
    if !first.differences.is_empty() {
        tokio::time::sleep(LOOK_PAUSE).await;
        let second = auditor.look().await?;
        let both = first.differences.intersection(&second.differences);
        differences.extend(both.cloned());
        audit.forgotten = second.forgotten;
    }
    audit.differences = differences.into_iter().collect();
    Ok(audit)
}

pub(super) struct Auditor<'a> {
    pub(super) client: &'a LeaderClient,
    pub(super) workers: &'a Workers,
    pub(super) only: Option<&'a str>,
}

impl Auditor<'_> {
    async fn look(&self) -> Result<Comparison, DataError> {
        let datasets = match self.only {
            Some(name) => vec![self.client.get_dataset(name).await?.0],
            None => self.client.list_datasets().await?,
        };
        let directory = self.directory(&datasets).await?;
        let mut differences = BTreeSet::new();
        let mut disks: BTreeMap<WorkerId, Disk> = BTreeMap::new();
        let holders = self.registered().await?;
        let listed = join_all(holders.iter().map(|holder| self.disk(holder, &datasets))).await;
        for (holder, disk) in holders.iter().zip(listed) {
            match disk {
                Ok(disk) => {
                    disks.insert(holder.worker, disk);
                }
                Err(problem) => {
                    differences.insert(unreachable(holder.worker, &problem));
                }
            }
        }
        for expected in directory.values() {
            compare(expected, &disks, &mut differences);
        }
        let ranges = match self.only {
            Some(_) => Vec::new(),
            None => self.client.forgotten_datasets().await?,
        };
        self.find_unknown(&directory, &disks, &ranges, &mut differences)
            .await?;
        let mut forgotten = BTreeMap::new();
        for (worker, disk) in &disks {
            add_forgotten(&mut forgotten, &ranges, *worker, disk.values());
        }
        Ok(Comparison {
            datasets: datasets.len() as u64,
            directory,
            differences,
            forgotten,
        })
    }

    async fn directory(&self, datasets: &[DatasetView]) -> Result<Directory, DataError> {
        let mut directory = Directory::new();
        for dataset in datasets {
            let blocks = match self.client.list_all_blocks(dataset.id).await {
                Ok(blocks) => blocks,
                // The dataset was removed after it was listed.
                Err(error) if is_gone(&error) => continue,
                Err(error) => return Err(error.into()),
            };
            directory.extend(blocks.into_iter().map(|block| {
                let expected = Expected {
                    dataset: dataset.name.clone(),
                    replicas: dataset.replicas as usize,
                    summary: block.summary,
                    holders: block.holders,
                    lost_holders: block.lost_holders,
                };
                (block.summary.id, expected)
            }));
        }
        Ok(directory)
    }

    /// Returns the workers that can be asked, or an error if all of them would refuse this client.
    pub(super) async fn registered(&self) -> Result<Vec<Holder>, ClientError> {
        if let Some(keyring) = self.client.options().transport.keyring() {
            rules::judge(LIST_HELD_BLOCKS, Some(&keyring.identity()))
                .map_err(|refused| ClientError::Refused(Box::new(refused)))?;
        }
        let nodes = self.client.list_workers().await?;
        let there = nodes
            .into_iter()
            .filter(|node| node.worker.state.is_connected());
        let holder = |node: crate::cluster::NodeView| Holder {
            worker: node.worker.worker_id,
            address: node.worker.address,
        };
        Ok(there.map(holder).collect())
    }

    /// Lists the blocks on a worker's disk. If a single dataset is audited, lists only its blocks.
    pub(super) async fn disk(
        &self,
        holder: &Holder,
        datasets: &[DatasetView],
    ) -> Result<Disk, BlockProblem> {
        let only = self.only.and_then(|_| datasets.first()).map(|one| one.id);
        let mut after = only.and_then(before);
        let mut disk = Disk::new();
        loop {
            let (page, more) = self.workers.list_held(holder, after).await?;
            let ends = !more || page.is_empty();
            for block in page {
                after = Some(block.id);
                if only.is_some_and(|only| block.id.dataset > only) {
                    return Ok(disk);
                }
                if only.is_none_or(|only| block.id.dataset == only) {
                    disk.insert(block.id, block);
                }
            }
            if ends {
                return Ok(disk);
            }
        }
    }

    /// Finds copies that the directory doesn't list. Datasets that are still being written and the
    /// logs of jobs are left out.
    async fn find_unknown(
        &self,
        directory: &Directory,
        disks: &BTreeMap<WorkerId, Disk>,
        forgotten: &[RangeInclusive<DatasetId>],
        differences: &mut BTreeSet<Difference>,
    ) -> Result<(), DataError> {
        let mut accounted_for: BTreeMap<DatasetId, bool> = BTreeMap::new();
        for (worker, disk) in disks {
            for id in disk.keys() {
                let expected = directory.get(id);
                let is_known = expected.is_some_and(|expected| {
                    let mut holders = expected.holders.iter();
                    holders.any(|holder| holder.worker == *worker)
                });
                if is_known {
                    continue;
                }
                let is_forgotten = is_forgotten(forgotten, id.dataset);
                let is_fine = match accounted_for.get(&id.dataset) {
                    _ if is_forgotten => false,
                    Some(known) => *known,
                    None => {
                        let is_fine = self.is_accounted_for(id.dataset).await?;
                        accounted_for.insert(id.dataset, is_fine);
                        is_fine
                    }
                };
                if !is_fine {
                    differences.insert(Difference {
                        kind: DifferenceKind::Unknown,
                        dataset: expected.map(|expected| expected.dataset.clone()),
                        block: Some(*id),
                        worker: Some(*worker),
                        problem: match is_forgotten {
                            true => "its dataset is newer than the restored backup".to_owned(),
                            false => "the directory does not know of this copy".to_owned(),
                        },
                    });
                }
            }
        }
        Ok(())
    }

    /// Returns true if blocks of this dataset may be on disks although the directory does not list
    /// them. That holds for a dataset that is being written, and for the logs of a job that still
    /// exists.
    async fn is_accounted_for(&self, dataset: DatasetId) -> Result<bool, DataError> {
        if let Some(job) = job_of_log_dataset(dataset) {
            return match self.client.get_job(job).await {
                Ok(_) => Ok(true),
                Err(error) if matches!(error.detail(), Some(Kind::UnknownJob(_))) => Ok(false),
                Err(error) => Err(error.into()),
            };
        }
        match self.client.get_dataset_by_id(dataset).await {
            Ok((view, _)) => Ok(!view.sealed),
            Err(error) if is_gone(&error) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Asks every worker to verify its copies.
    async fn verify(&self, directory: &Directory) -> (Audit, BTreeSet<Difference>) {
        let mut by_holder: BTreeMap<WorkerId, (Holder, Vec<&Expected>)> = BTreeMap::new();
        for expected in directory.values() {
            for holder in &expected.holders {
                let entry = by_holder.entry(holder.worker);
                let (_, blocks) = entry.or_insert_with(|| (holder.clone(), Vec::new()));
                blocks.push(expected);
            }
        }
        let verified = by_holder
            .values()
            .map(|(holder, blocks)| self.verify_on(holder, blocks));
        let mut audit = Audit::default();
        let mut differences = BTreeSet::new();
        for (copies, bytes, found) in join_all(verified).await {
            audit.copies += copies;
            audit.bytes += bytes;
            differences.extend(found);
        }
        (audit, differences)
    }

    async fn verify_on(
        &self,
        holder: &Holder,
        blocks: &[&Expected],
    ) -> (u64, u64, Vec<Difference>) {
        let (mut copies, mut bytes) = (0, 0);
        let mut found = Vec::new();
        for batch in batches(blocks) {
            let ids: Vec<BlockId> = batch.iter().map(|block| block.summary.id).collect();
            let answer = match self.workers.verify(holder, &ids).await {
                Ok(answer) => answer,
                Err(problem) => {
                    found.push(unreachable(holder.worker, &problem));
                    break;
                }
            };
            let by_id: BTreeMap<BlockId, _> = answer
                .into_iter()
                .filter_map(|one| Some((BlockId::from(one.block?), (one.summary, one.problem))))
                .collect();
            for expected in batch {
                let Some((summary, problem)) = by_id.get(&expected.summary.id) else {
                    continue;
                };
                let summary = summary.and_then(|summary| BlockSummary::try_from(summary).ok());
                match summary {
                    Some(summary) if summary == expected.summary => {
                        copies += 1;
                        bytes += summary.bytes;
                    }
                    // If the worker has different contents, the comparison of the lists finds it.
                    Some(_) => {}
                    None => found.push(Difference {
                        kind: DifferenceKind::Damaged,
                        dataset: Some(expected.dataset.clone()),
                        block: Some(expected.summary.id),
                        worker: Some(holder.worker),
                        problem: problem.clone(),
                    }),
                }
            }
        }
        (copies, bytes, found)
    }
}

fn compare(
    expected: &Expected,
    disks: &BTreeMap<WorkerId, Disk>,
    differences: &mut BTreeSet<Difference>,
) {
    let id = expected.summary.id;
    let mut add = |kind, worker, problem| {
        differences.insert(Difference {
            kind,
            dataset: Some(expected.dataset.clone()),
            block: Some(id),
            worker,
            problem,
        });
    };
    for holder in &expected.holders {
        let Some(disk) = disks.get(&holder.worker) else {
            continue;
        };
        match disk.get(&id) {
            None => add(
                DifferenceKind::Missing,
                Some(holder.worker),
                "the directory lists this copy, but the worker does not have it".to_owned(),
            ),
            Some(found) if *found != expected.summary => add(
                DifferenceKind::Differing,
                Some(holder.worker),
                format!(
                    "it has {} bytes with checksum {:08x}, and should have {} with {:08x}",
                    found.bytes, found.crc32c, expected.summary.bytes, expected.summary.crc32c
                ),
            ),
            Some(_) => {}
        }
    }
    let lost: Vec<String> = expected
        .lost_holders
        .iter()
        .map(ToString::to_string)
        .collect();
    let lost = match lost.as_slice() {
        [] => String::new(),
        [lost] => format!("; {lost} had it and is lost"),
        lost => format!("; {} had it and are lost", lost.join(", ")),
    };
    match expected.holders.len() {
        0 => add(
            DifferenceKind::Lost,
            None,
            format!("no registered worker has it{lost}"),
        ),
        some if some < expected.replicas => add(
            DifferenceKind::Short,
            None,
            format!("{some} of {} copies{lost}", expected.replicas),
        ),
        _ => {}
    }
}

fn unreachable(worker: WorkerId, problem: &BlockProblem) -> Difference {
    Difference {
        kind: DifferenceKind::Unreachable,
        dataset: None,
        block: None,
        worker: Some(worker),
        problem: problem.to_string(),
    }
}

/// Splits blocks into groups that can each be verified in limited time.
fn batches<'a, 'b>(blocks: &'b [&'a Expected]) -> Vec<&'b [&'a Expected]> {
    let mut groups = Vec::new();
    let mut rest = blocks;
    while !rest.is_empty() {
        let mut bytes = 0;
        let mut count = 0;
        while count < rest.len().min(VERIFIED_BLOCKS) {
            bytes += rest[count].summary.bytes;
            if count > 0 && bytes > VERIFIED_BYTES {
                break;
            }
            count += 1;
        }
        let (group, later) = rest.split_at(count);
        groups.push(group);
        rest = later;
    }
    groups
}

/// Returns the last possible block id before the dataset's first one.
fn before(dataset: DatasetId) -> Option<BlockId> {
    let dataset = DatasetId(dataset.0.checked_sub(1)?);
    Some(BlockId {
        dataset,
        index: u64::MAX,
    })
}

fn is_gone(error: &ClientError) -> bool {
    matches!(error.detail(), Some(Kind::UnknownDataset(_)))
}
