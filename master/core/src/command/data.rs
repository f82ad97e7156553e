//! Commands about datasets and values.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::dataset::{BlockSummary, DatasetFile, DatasetSpec, ReplicatedBlock};
use vivat_shared::ids::{BlockId, DatasetId, JobId, WorkerEpoch};

use super::Command;

/// A change of the dataset directory or of a value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataCommand {
    /// Opens a dataset. The same key with the same specification gives the same dataset, even if
    /// the dataset has been sealed since.
    OpenDataset {
        /// Idempotency key, made by the client.
        key: String,
        /// Name, format and number of replicas.
        spec: DatasetSpec,
    },
    /// Adds blocks to an open dataset. Their replicas were acknowledged after fsync.
    AppendBlocks {
        /// The dataset.
        dataset: DatasetId,
        /// Position of the first block. Blocks that are recorded already must be the same.
        first: u32,
        /// The blocks, in order. If a block is recorded already, its new holders are added.
        blocks: Vec<ReplicatedBlock>,
    },
    /// Makes a complete dataset visible under its name.
    SealDataset {
        /// The dataset.
        dataset: DatasetId,
        /// What the dataset must consist of.
        seal: DatasetSeal,
    },
    /// Removes a dataset that was never sealed.
    AbandonDataset {
        /// The dataset.
        dataset: DatasetId,
        /// The term of the leader that proposes this; refused in a later one.
        term: u64,
    },
    /// Removes a sealed dataset from the directory. If a job that has not ended reads it, this is
    /// refused, or its blocks stay until that job ends (see `when_unread`).
    RemoveDataset {
        /// Its name.
        name: String,
        /// The dataset's id, so that a repeated removal does not remove a newer dataset of the same
        /// name.
        dataset: DatasetId,
        /// If jobs still read it, remove the name now and the blocks when the last of these jobs
        /// ends.
        when_unread: bool,
    },
    /// Adds a worker as holder of blocks that it copied or reported.
    AddReplicas {
        /// The worker.
        worker: WorkerEpoch,
        /// The blocks. Those that differ from the directory are ignored.
        blocks: Vec<BlockSummary>,
    },
    /// Removes a worker as holder of blocks: its copies are gone, damaged or surplus.
    DropReplicas {
        /// The worker.
        worker: WorkerEpoch,
        /// The blocks.
        blocks: Vec<BlockId>,
        /// Whether these copies are surplus. Then `apply` checks for each that there are enough
        /// others (S15).
        surplus: bool,
    },
    /// Writes a named value.
    PutValue {
        /// Idempotency key. Recent keys are remembered, so a repeated write gets the same answer.
        key: String,
        /// Its name.
        name: String,
        /// At most [`vivat_shared::limits::VALUE_BYTES_MAX`].
        value: Vec<u8>,
        /// The version that the value must have; 0 if it must not exist. `None` accepts any.
        expect_version: Option<u64>,
    },
    /// Removes a named value.
    RemoveValue {
        /// Idempotency key.
        key: String,
        /// Its name.
        name: String,
        /// The version that the value must have. `None` accepts any.
        expect_version: Option<u64>,
    },
    /// After a restore, gives up the datasets that are newer than the backup, so that workers
    /// delete their blocks. Since [`crate::Level::V0_2`].
    RemoveForgotten {
        /// The highest id that the caller knows of. Ids that a later restore skipped are not
        /// affected.
        until: DatasetId,
    },
    /// Seals a dataset that lists ended jobs, and forgets those jobs in the same step. So each job
    /// is either in the state or in a dataset. Only proposed from [`crate::Level::V0_2`] on.
    StoreJobs {
        /// The dataset.
        dataset: DatasetId,
        /// What the dataset must consist of.
        seal: DatasetSeal,
        /// The jobs, each with the end time written in the dataset, in milliseconds since 1970.
        jobs: BTreeMap<JobId, u64>,
    },
    /// Marks a dataset as an upload, which exists only for the jobs that read it. Needs level 4.
    MarkUpload {
        /// The dataset.
        dataset: DatasetId,
    },
    /// Sets whether a job's result is only waiting for its client to fetch it. Needs level 4.
    MarkResult {
        /// The job.
        job: JobId,
        /// False if the result must stay.
        is_temporary: bool,
    },
    /// Like [`Self::OpenDataset`], but the name may be taken. Needs level 5.
    OpenReplacement {
        /// Idempotency key, made by the client.
        key: String,
        /// Name, format and number of replicas.
        spec: DatasetSpec,
    },
    /// Like [`Self::SealDataset`], but it replaces the dataset that has the name. Jobs that read
    /// that one keep it until they end. Needs level 5.
    SealReplacement {
        /// The new dataset.
        dataset: DatasetId,
        /// What the dataset must consist of.
        seal: DatasetSeal,
    },
    /// Fails a job if its unfinished result exceeds its owner's limit on stored bytes. Needs
    /// level 5, as limits do.
    EnforceDiskLimit {
        /// The output that the job writes.
        output: DatasetId,
        /// What its running and finished tasks have written, without copies.
        bytes: u64,
    },
}

/// What a sealed dataset must consist of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetSeal {
    /// Number of blocks.
    pub blocks: u32,
    /// How many of the last blocks hold the list of files; 0 if `files` is the list.
    pub list_blocks: u32,
    /// At most [`vivat_shared::limits::FILES_LISTED_MAX`].
    pub files: Vec<DatasetFile>,
    /// Number of files.
    pub file_count: u64,
    /// Size of all files, which is also the size of all blocks before the list.
    pub bytes: u64,
}

impl From<DataCommand> for Command {
    fn from(command: DataCommand) -> Self {
        Self::Data(command)
    }
}
