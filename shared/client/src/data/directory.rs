//! Requests to the leader about datasets, using domain types.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::Serialize;
use vivat_proto::convert::dataset::shape_from_wire;
use vivat_proto::convert::job::format_from_wire;
use vivat_proto::convert::view::{owner_from_wire, shared_from_wire};
use vivat_proto::error::required;
use vivat_proto::v1;
use vivat_proto::v1::mark_temporary_request::What;
use vivat_shared::dataset::{
    BlockSummary, DatasetFile, DatasetSpec, Holder, ReplicatedBlock, Shape,
};
use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId, WorkerId};
use vivat_shared::job::{HostIdentity, InputFormat};
use vivat_shared::limits::BLOCKS_LISTED_MAX;
use vivat_shared::logs::log_dataset;
use vivat_shared::sharing::SharedWith;

use super::open::OpenOptions;
use crate::error::ClientError;
use crate::json;
use crate::leader::LeaderClient;
use crate::services::Data;

/// Number of datasets in one page.
const DATASETS_LISTED: u32 = 500;

/// A dataset as the leader describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DatasetView {
    /// The dataset's id.
    #[serde(rename = "dataset_id", serialize_with = "json::text")]
    pub id: DatasetId,
    /// Its name.
    pub name: String,
    /// The format of its records.
    #[serde(serialize_with = "json::text")]
    pub format: InputFormat,
    /// What `get` creates from it.
    #[serde(serialize_with = "json::text")]
    pub shape: Shape,
    /// Number of replicas that each block should have.
    pub replicas: u32,
    /// Whether it is complete and visible.
    #[serde(skip)]
    pub sealed: bool,
    /// Size of its files in bytes.
    pub bytes: u64,
    /// Number of its files.
    pub files: u64,
    /// Number of its blocks.
    pub blocks: u32,
    /// Number of blocks that hold the list of files. They follow the data blocks.
    pub list_blocks: u32,
    /// When its writing began, in milliseconds since 1970.
    #[serde(rename = "created_at", serialize_with = "json::time")]
    pub created_at_ms: u64,
    /// The job that wrote it, if one did.
    #[serde(rename = "job_id", serialize_with = "json::some_text")]
    pub job: Option<JobId>,
    /// Blocks with fewer live holders than wanted.
    pub short_blocks: u32,
    /// Blocks without a live holder.
    pub lost_blocks: u32,
    /// The client that owns it; `None` if the cluster runs without certificates.
    pub owner: Option<Name>,
    /// The other clients that may read it; `None` if there are none, or if the caller is not its
    /// owner.
    #[serde(flatten, serialize_with = "json::sharing")]
    pub shared_with: Option<SharedWith>,
    /// Copies of its blocks that are being made now.
    #[serde(skip)]
    pub copying: Vec<BlockCopy>,
    /// Copies that its blocks still lack, including copies in progress. Copies on draining workers
    /// do not count, and lost blocks cannot be copied.
    pub missing_copies: u64,
    /// Size of the missing copies in bytes.
    pub missing_bytes: u64,
}

/// A copy of a block that one worker fetches from another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockCopy {
    /// The block.
    pub block: BlockSummary,
    /// The worker that has it.
    pub from: WorkerId,
    /// The worker that gets it.
    pub to: WorkerId,
}

/// A block according to the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockView {
    /// Id, size and checksum.
    pub summary: BlockSummary,
    /// The registered workers that have it.
    pub holders: Vec<Holder>,
    /// Lost workers that had it. Their disks may come back.
    pub lost_holders: Vec<WorkerId>,
    /// The ticket with which a client reads it; empty if the cluster runs without certificates.
    pub ticket: Bytes,
}

/// A dataset that was opened for writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Opened {
    /// The dataset's id.
    pub dataset: DatasetId,
    /// Milliseconds without a request after which the leader abandons the dataset.
    pub idle_ms: u64,
    /// Whether an earlier request with the same key has completed it already.
    pub is_sealed: bool,
    /// Number of blocks recorded so far.
    pub blocks: u32,
}

/// The contents of a completed dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sealed {
    /// Number of blocks, including the blocks that hold the list of files.
    pub blocks: u32,
    /// How many of the last blocks contain the list of files. If 0, `files` is the list.
    pub list_blocks: u32,
    /// The list of files, if it is short.
    pub files: Vec<DatasetFile>,
    /// Number of files.
    pub file_count: u64,
    /// Size of all files in bytes.
    pub bytes: u64,
}

/// A part of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page<T> {
    /// The entries of this page.
    pub items: Vec<T>,
    /// Number of entries in the whole list.
    pub total: u32,
}

/// Workers that blocks may be written to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Placed {
    /// Chains of workers, each with at least one.
    pub(crate) pipelines: Vec<Vec<Holder>>,
    /// The ticket with which a client writes the blocks; empty if the cluster runs without
    /// certificates.
    pub(crate) ticket: Bytes,
    /// Each worker's ticket for reading a block from another worker in order to copy it.
    pub(crate) copy_tickets: HashMap<WorkerId, Bytes>,
    /// Each worker's ticket for forwarding blocks to the next hop.
    pub(crate) write_tickets: HashMap<WorkerId, Bytes>,
    pub(crate) is_temporary: bool,
}

/// A request for pipelines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Places<'a> {
    pub(crate) dataset: DatasetId,
    pub(crate) count: u32,
    pub(crate) replicas: u32,
    pub(crate) block_bytes: u64,
    pub(crate) avoid: &'a [WorkerId],
    pub(crate) near: HostIdentity,
}

impl LeaderClient {
    /// Begins a dataset. It stays invisible until it is sealed. Every try sends the same key, so a
    /// try whose answer was lost doesn't begin a second dataset.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `DatasetExists`,
    /// `InvalidSpec` or `Limit`.
    pub async fn open_dataset(&self, key: &str, spec: &DatasetSpec) -> Result<Opened, ClientError> {
        OpenOptions::default().open(self, key, spec).await
    }

    pub(crate) async fn place_blocks(&self, places: &Places<'_>) -> Result<Placed, ClientError> {
        let request = v1::PlaceBlocksRequest {
            dataset: places.dataset.0,
            count: places.count,
            replicas: places.replicas,
            block_bytes: places.block_bytes,
            avoid: places.avoid.iter().map(|worker| worker.0).collect(),
            near_host: places.near.0.clone(),
            ..Default::default()
        };
        let answer = self.ask(Data::place_blocks, request).await?;
        let (mut copy_tickets, mut write_tickets) = (HashMap::new(), HashMap::new());
        let mut pipelines: Vec<Vec<Holder>> = Vec::with_capacity(answer.pipelines.len());
        for pipeline in answer.pipelines {
            let hops: Vec<Holder> = pipeline.hops.into_iter().map(Holder::from).collect();
            let workers = hops.iter().map(|hop| hop.worker);
            copy_tickets.extend(workers.clone().zip(pipeline.copy_tickets));
            write_tickets.extend(workers.zip(pipeline.write_tickets));
            if !hops.is_empty() {
                pipelines.push(hops);
            }
        }
        Ok(Placed {
            pipelines,
            ticket: answer.ticket,
            copy_tickets,
            write_tickets,
            is_temporary: answer.is_temporary,
        })
    }

    /// Records blocks starting at position `first`. Returns the number of blocks recorded so far.
    pub(crate) async fn append_blocks(
        &self,
        dataset: DatasetId,
        first: u32,
        blocks: &[ReplicatedBlock],
    ) -> Result<u32, ClientError> {
        let request = v1::AppendBlocksRequest {
            dataset: dataset.0,
            first,
            blocks: blocks.iter().cloned().map(Into::into).collect(),
        };
        let answer = self.ask(Data::append_blocks, request).await?;
        Ok(answer.blocks)
    }

    /// Completes a dataset and makes it visible. Returns how many of its blocks have too few live
    /// replicas. Idempotent.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset`,
    /// `InvalidBlocks` or `DatasetExists`.
    pub async fn seal_dataset(
        &self,
        dataset: DatasetId,
        sealed: &Sealed,
    ) -> Result<u32, ClientError> {
        self.seal_dataset_with(dataset, sealed, false).await
    }

    /// Like [`Self::seal_dataset`]. With `overwrite`, it replaces the dataset of the same name.
    ///
    /// # Errors
    ///
    /// Also if the caller may not change that dataset.
    pub async fn seal_dataset_with(
        &self,
        dataset: DatasetId,
        sealed: &Sealed,
        overwrite: bool,
    ) -> Result<u32, ClientError> {
        let request = v1::SealDatasetRequest {
            dataset: dataset.0,
            blocks: sealed.blocks,
            list_blocks: sealed.list_blocks,
            files: Some(v1::DatasetFiles {
                manifest: Default::default(),
                files: sealed.files.iter().cloned().map(Into::into).collect(),
            }),
            file_count: sealed.file_count,
            bytes: sealed.bytes,
            overwrite,
        };
        let answer = self.ask(Data::seal_dataset, request).await?;
        Ok(answer.short_blocks)
    }

    /// Abandons an incomplete dataset. Idempotent.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn abandon_dataset(&self, dataset: DatasetId) -> Result<(), ClientError> {
        let message = v1::AbandonDatasetRequest { dataset: dataset.0 };
        gone(self.ask(Data::abandon_dataset, message).await)
    }

    /// Returns a dataset by its name, with its files if their list is short.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset`.
    pub async fn get_dataset(
        &self,
        name: &str,
    ) -> Result<(DatasetView, Vec<DatasetFile>), ClientError> {
        self.get_dataset_by(v1::get_dataset_request::Which::Name(name.to_owned()))
            .await
    }

    /// Returns a dataset by its id, with its files if their list is short.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::get_dataset`].
    pub async fn get_dataset_by_id(
        &self,
        dataset: DatasetId,
    ) -> Result<(DatasetView, Vec<DatasetFile>), ClientError> {
        self.get_dataset_by(v1::get_dataset_request::Which::Dataset(dataset.0))
            .await
    }

    async fn get_dataset_by(
        &self,
        which: v1::get_dataset_request::Which,
    ) -> Result<(DatasetView, Vec<DatasetFile>), ClientError> {
        let request = v1::GetDatasetRequest { which: Some(which) };
        let answer = self.ask(Data::get_dataset, request).await?;
        let dataset = required(answer.dataset, "dataset")?;
        let files = answer.files.unwrap_or_default().files;
        let files = files.into_iter().map(Into::into).collect();
        Ok((dataset_view(dataset)?, files))
    }

    /// Returns all complete datasets, sorted by name.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn list_datasets(&self) -> Result<Vec<DatasetView>, ClientError> {
        let mut all: Vec<DatasetView> = Vec::new();
        loop {
            let request = v1::ListDatasetsRequest {
                after: all.last().map(|last| last.name.clone()).unwrap_or_default(),
                limit: DATASETS_LISTED,
            };
            let answer = self.ask(Data::list_datasets, request).await?;
            let ends = !answer.more || answer.datasets.is_empty();
            for dataset in answer.datasets {
                all.push(dataset_view(dataset)?);
            }
            if ends {
                return Ok(all);
            }
        }
    }

    /// Returns at most `limit` blocks of a dataset, beginning at position `first`.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset`.
    pub async fn list_blocks(
        &self,
        dataset: DatasetId,
        first: u32,
        limit: u32,
    ) -> Result<Page<BlockView>, ClientError> {
        let message = v1::ListBlocksRequest {
            dataset: dataset.0,
            first,
            limit,
        };
        let answer = self.ask(Data::list_blocks, message).await?;
        let view = |block| block_view(block, &answer.ticket);
        let items = answer.blocks.into_iter().map(view);
        Ok(Page {
            items: items.collect::<Result<_, _>>()?,
            total: answer.total,
        })
    }

    /// Returns all blocks of a dataset in order. The blocks that hold its list of files come last.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::list_blocks`].
    pub async fn list_all_blocks(&self, dataset: DatasetId) -> Result<Vec<BlockView>, ClientError> {
        let limit = u32::try_from(BLOCKS_LISTED_MAX).unwrap_or(u32::MAX);
        let mut all: Vec<BlockView> = Vec::new();
        loop {
            let first = u32::try_from(all.len()).map_err(ClientError::bad_answer)?;
            let page = self.list_blocks(dataset, first, limit).await?;
            let is_last = page.items.is_empty();
            all.extend(page.items);
            if is_last || all.len() as u64 >= u64::from(page.total) {
                return Ok(all);
            }
        }
    }

    /// Removes a dataset.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset` or
    /// `DatasetInUse`.
    pub async fn remove_dataset(&self, name: &str) -> Result<(), ClientError> {
        let (known, _) = self.get_dataset(name).await?;
        self.remove(name, known.id, false).await
    }

    /// Removes a dataset's name now, and its data as soon as no job reads it any more.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset`.
    pub async fn remove_dataset_when_unread(&self, name: &str) -> Result<(), ClientError> {
        let (known, _) = self.get_dataset(name).await?;
        self.remove(name, known.id, true).await
    }

    async fn remove(
        &self,
        name: &str,
        dataset: DatasetId,
        when_unread: bool,
    ) -> Result<(), ClientError> {
        let request = v1::RemoveDatasetRequest {
            name: name.to_owned(),
            dataset: dataset.0,
            when_unread,
        };
        gone(self.ask(Data::remove_dataset, request).await)
    }

    /// Marks a dataset as an upload: it goes when the jobs that read it have succeeded or are
    /// forgotten. Until a job reads it, repeat the call within [`Opened::idle_ms`]. Returns
    /// false if the masters are too old for that.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownDataset`.
    pub async fn mark_upload(&self, dataset: DatasetId) -> Result<bool, ClientError> {
        self.mark(What::Upload(dataset.0)).await
    }

    /// Sets whether a job's result is removed after three days. Older masters keep it.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn mark_result(&self, job: JobId, is_temporary: bool) -> Result<(), ClientError> {
        let what = if is_temporary {
            What::FetchedJob
        } else {
            What::KeptJob
        };
        self.mark(what(job.0)).await.map(drop)
    }

    async fn mark(&self, what: What) -> Result<bool, ClientError> {
        let request = v1::MarkTemporaryRequest { what: Some(what) };
        let answer = self.ask(Data::mark_temporary, request).await;
        match answer.map_err(|error| error.or_too_old("has no temporary datasets")) {
            Ok(_) => Ok(true),
            Err(error) if error.is_refused_with(tonic::Code::FailedPrecondition) => Ok(false),
            Err(error) => Err(error),
        }
    }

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

    /// Returns the ticket with which a client reads the logs of a job; empty if the cluster runs
    /// without certificates.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. A leader of an older release refuses with
    /// `UnknownDataset` if no attempt has left a log yet.
    pub async fn log_ticket(&self, job: JobId) -> Result<Bytes, ClientError> {
        let message = v1::ListBlocksRequest {
            dataset: log_dataset(job).0,
            first: 0,
            limit: 1,
        };
        let answer = self.ask(Data::list_blocks, message).await?;
        Ok(answer.ticket)
    }
}

/// Counts a removal as done if the dataset is unknown: the reply to an earlier try may be lost.
fn gone<T>(answer: Result<T, ClientError>) -> Result<(), ClientError> {
    match answer {
        Err(error) if error.is_refused_with(tonic::Code::NotFound) => Ok(()),
        answer => answer.map(drop),
    }
}

fn dataset_view(dataset: v1::Dataset) -> Result<DatasetView, ClientError> {
    let copying = dataset.copying.into_iter().map(block_copy);
    let copying = copying.collect::<Result<_, _>>()?;
    let format = format_from_wire(dataset.format, dataset.fixed_bytes);
    Ok(DatasetView {
        id: DatasetId(dataset.dataset),
        name: dataset.name,
        format: format?,
        shape: shape_from_wire(dataset.shape)?,
        replicas: dataset.replicas,
        sealed: dataset.sealed,
        bytes: dataset.bytes,
        files: dataset.files,
        blocks: dataset.blocks,
        list_blocks: dataset.list_blocks,
        created_at_ms: dataset.created_at_ms,
        job: (dataset.job > 0).then_some(JobId(dataset.job)),
        short_blocks: dataset.short_blocks,
        lost_blocks: dataset.lost_blocks,
        owner: owner_from_wire(&dataset.owner)?,
        shared_with: shared_from_wire(&dataset.shared_with, &dataset.may_change)?,
        copying,
        missing_copies: dataset.missing_copies,
        missing_bytes: dataset.missing_bytes,
    })
}

fn block_copy(copy: v1::BlockCopy) -> Result<BlockCopy, ClientError> {
    let block = required(copy.block, "block")?;
    Ok(BlockCopy {
        block: block.try_into()?,
        from: WorkerId(copy.from),
        to: WorkerId(copy.to),
    })
}

fn block_view(block: v1::DatasetBlock, ticket: &Bytes) -> Result<BlockView, ClientError> {
    let summary = required(block.summary, "summary")?;
    Ok(BlockView {
        summary: summary.try_into()?,
        holders: block.holders.into_iter().map(Into::into).collect(),
        lost_holders: block.lost_holders.into_iter().map(WorkerId).collect(),
        ticket: ticket.clone(),
    })
}
