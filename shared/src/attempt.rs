//! The work that a worker is given, and the outcome that it reports.

pub mod counters;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::cause::{FailureCause, InputRange};
use crate::dataset::{LocatedBlock, ReplicatedBlock};
use crate::details::Details;
use crate::ids::{AttemptId, DatasetId, SegmentId, WorkerEpoch};
use crate::logs::AttemptLog;
use crate::notify::{JobEvent, Notify};
use crate::passed_over::PassedOver;
use crate::size_code::SizeCode;
use crate::stage::{PlanWork, StageWork, StagedPlan};

/// A file that the plan found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputFile {
    /// Absolute path.
    pub path: String,
    /// As the user would write it.
    pub display: String,
    /// Size in bytes when it was planned.
    pub bytes: u64,
    /// Where its bytes are, and their version at planning time.
    pub origin: InputOrigin,
    /// The header line of a CSV file, without its line end; at most
    /// [`crate::limits::CSV_HEADER_BYTES_MAX`]. The plan sets it if a split cannot find the columns
    /// itself. This applies to a file with several splits that is in a dataset, at a URL or not
    /// CSV. It also applies to JSON files that form one table, and to a later part without a
    /// header. The header is also set if the file belongs to a table with different columns. The
    /// table's columns then come first, in the engine's own form. So does what the tasks of
    /// CSV need to find their records. Empty otherwise.
    pub header: Vec<u8>,
    /// A checksum of both ends of a local file, which tells a log that has grown from a file that
    /// was written anew. For a web file that tasks read from a copy, it covers all bytes. The log
    /// and the state have it in their lists of added fields.
    #[serde(skip)]
    pub sample: Option<u32>,
}

/// Where a file's bytes are, and how to tell that they haven't changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum InputOrigin {
    /// In the file system, at [`InputFile::path`].
    FileSystem {
        /// Modification time in nanoseconds since 1970.
        modified_ns: i64,
    },
    /// In a dataset, which never changes; the path is `vivat://NAME/FILE`.
    Dataset {
        /// The dataset.
        dataset: DatasetId,
        /// Where the file begins in the dataset's bytes.
        start: u64,
    },
    /// At the URL in [`InputFile::path`].
    Remote {
        /// The entity tag, or the modification time as text if the server sent no tag. Empty if it
        /// sent neither.
        version: String,
    },
}

impl InputOrigin {
    /// Returns true for a file that is read without any request.
    #[must_use]
    pub fn is_local(&self) -> bool {
        matches!(self, Self::FileSystem { .. })
    }

    /// Returns true for an object of a store, or a file on the web.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        matches!(self, Self::Remote { .. })
    }
}

/// A slice of one input file. Its ends may fall inside a record: the reader starts at the first
/// record that begins in the slice and reads its last record to the end.
///
/// A split that is longer than its file covers several whole files: its own file and the following
/// ones, up to the next split's file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitRange {
    /// Index in the round's list of files.
    pub file: u32,
    /// First byte.
    pub offset: u64,
    /// Length in bytes.
    pub bytes: u64,
}

/// The files that a map task reads after the first, if the round combines small files.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CombinedFiles {
    /// Whole files, in order.
    pub more: Vec<InputFile>,
    /// Number of files of the round; 0 if each of its tasks reads one file only.
    pub of_round: u32,
}

impl CombinedFiles {
    /// Returns all files of the task, starting with `first`.
    pub fn after<'f>(&'f self, first: &'f InputFile) -> impl Iterator<Item = &'f InputFile> {
        std::iter::once(first).chain(&self.more)
    }
}

/// One granted attempt, with everything that is needed to run it except the job's specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The attempt's id.
    pub attempt: AttemptId,
    /// What to do.
    pub work: Work,
    /// The job's details, if this is a plan or a commit.
    pub details: Details,
}

/// Data that every task of a round reads in addition to its input. The close of the previous round
/// produced it. In a step's first round it comes from the last closed round of the earlier steps.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Broadcast {
    /// There is none.
    #[default]
    None,
    /// At most [`crate::limits::BROADCAST_INLINE_BYTES_MAX`]; shared, because all tasks of a round
    /// get the same bytes.
    Inline(Arc<[u8]>),
    /// Larger, up to [`crate::limits::BROADCAST_BYTES_MAX`].
    Stored {
        /// Bytes of all blocks.
        bytes: u64,
        /// In order.
        blocks: Vec<LocatedBlock>,
    },
}

/// The work of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// List the inputs, cut the splits.
    Plan {
        /// The datasets that the job's inputs name, in the order of the inputs.
        datasets: Vec<DatasetId>,
        /// The dataset of an earlier step, if the step reads that instead of the job's inputs. Its
        /// records are lines, unless the step's parameters say that it is a table.
        previous: Option<DatasetId>,
        /// Whether a split may cover several files: all workers can read such splits.
        may_combine: bool,
        /// Whether CSV of any dialect may be divided: all workers can read such splits.
        may_split_dialects: bool,
        /// Whether CSV may be cut at any offset: all workers can find the records of such splits.
        may_cut_anywhere: bool,
        /// Number of slots that can run the job's maps; 0 if the master does not say.
        slots: u32,
    },
    /// Map one split.
    Map {
        /// The file that contains the split.
        file: InputFile,
        /// Further files that the split covers.
        combined: CombinedFiles,
        /// The slice.
        split: SplitRange,
        /// Number of splits of the round.
        splits: u32,
        /// The blocks that contain the slice, if the file is in a dataset.
        blocks: Vec<LocatedBlock>,
        /// Where the first of these blocks begins in the dataset's bytes.
        blocks_start: u64,
        /// The round's broadcast.
        broadcast: Broadcast,
    },
    /// Reduce one partition. The locations of its segments come by a separate stream.
    Reduce {
        /// Number of map tasks of the round. Each has a segment for the partition.
        maps: u32,
        /// The dataset that the output goes to, if any.
        output: Option<DatasetId>,
        /// The round's broadcast.
        broadcast: Broadcast,
    },
    /// End a round: read the output of its reduces and decide what the next round reads.
    Close {
        /// The output blocks, by partition and then by position; at most
        /// [`crate::limits::CLOSE_BLOCKS_MAX`] in total.
        parts: Vec<Vec<LocatedBlock>>,
        /// Size and checksum of every partition's output, in the same order.
        outputs: Vec<PartOutput>,
        /// The round that ends, from 0.
        round: u32,
        /// The largest number of rounds that the step may have.
        rounds_max: u32,
        /// The broadcast that the round read.
        broadcast: Broadcast,
        /// Where to store a new broadcast that is too large to be inline.
        /// [`crate::dataset::output_block`] makes the ids of its blocks from this dataset and this
        /// attempt, with `parts.len()` as the partition.
        output: DatasetId,
    },
    /// Make the output visible.
    Commit {
        /// The accepted attempt and output of every partition, in order.
        parts: Vec<CommittedPart>,
        /// The blocks to copy to the output, by partition and then by position. Only steps whose
        /// rounds close have them, because such rounds write datasets. If empty, the accepted
        /// attempts have written their parts to the output's location already.
        blocks: Vec<Vec<LocatedBlock>>,
        /// The existing output that the plan found, to be replaced because of `overwrite`.
        replaces: Option<OutputIdentity>,
    },
    /// Send a notification that the job ended.
    Notify {
        /// The receiver.
        notify: Notify,
        /// The event to send.
        event: JobEvent,
    },
    /// List the inputs, and append the stages of a step.
    PlanStages(PlanWork),
    /// Run one task of a stage.
    Stage(StageWork),
}

/// An accepted reduce output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedPart {
    /// The attempt whose file was accepted.
    pub attempt: u16,
    /// What it wrote.
    pub output: PartOutput,
}

/// What a reduce attempt wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PartOutput {
    /// Size in bytes.
    pub bytes: u64,
    /// Number of records.
    pub records: u64,
    /// CRC-32C of the bytes.
    pub crc32c: u32,
}

/// Identifies a result, so that another one at the same place isn't mistaken for it.
///
/// It is a hash of the result's cluster and job. Workers of release 0.3.0 and before send the
/// numbers of the directory instead, which file systems use again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputIdentity {
    /// `u64::MAX`, or a device number.
    pub device: u64,
    /// The hash, or an inode number.
    pub inode: u64,
}

impl OutputIdentity {
    /// Wraps the hash.
    #[must_use]
    pub fn from_hash(hash: u64) -> Self {
        Self {
            device: u64::MAX,
            inode: hash,
        }
    }

    /// Returns false if an older worker has sent it.
    #[must_use]
    pub fn is_hash(&self) -> bool {
        self.device == u64::MAX
    }
}

/// One bounded piece of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PlanChunk {
    /// Files, appended to those of earlier chunks.
    pub files: Vec<InputFile>,
    /// Splits, appended to those of earlier chunks.
    pub splits: Vec<SplitRange>,
}

/// Sums of an attempt, by name. Built-in names are in [`counters`].
pub type Counters = BTreeMap<String, u64>;

/// A metric of a round. Kept as the bits of an `f64`, so that replicas compare it exactly, even if
/// it is NaN.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metric(u64);

impl Metric {
    /// Returns the value.
    #[must_use]
    pub fn value(self) -> f64 {
        f64::from_bits(self.0)
    }
}

impl From<u64> for Metric {
    #[expect(clippy::cast_precision_loss, reason = "it is told to people")]
    fn from(count: u64) -> Self {
        Self::from(count as f64)
    }
}

impl From<f64> for Metric {
    fn from(value: f64) -> Self {
        Self(value.to_bits())
    }
}

/// Metrics of a round by name; at most [`crate::limits::METRICS_MAX`].
pub type Metrics = BTreeMap<String, Metric>;

/// The broadcast that a close produced for the next round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClosedBroadcast {
    /// At most [`crate::limits::BROADCAST_INLINE_BYTES_MAX`]; empty if there is none.
    Inline(Vec<u8>),
    /// Blocks in order, each acknowledged by its replicas, see [`Work::Close`].
    Stored(Vec<ReplicatedBlock>),
}

/// A record that was skipped because the program fails on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedRecord {
    /// The file, as the user wrote it; at most
    /// [`crate::limits::SKIPPED_TEXT_BYTES_MAX`].
    pub display: String,
    /// Where the record begins in the file.
    pub offset: u64,
    /// Its first bytes, at most [`crate::limits::SKIPPED_BYTES_MAX`].
    pub bytes: Vec<u8>,
    /// The program's error; at most [`crate::limits::SKIPPED_TEXT_BYTES_MAX`].
    pub problem: String,
    /// Why it was passed over; `None` for a bad record. The log and snapshots have this in their
    /// lists of added fields.
    #[serde(skip)]
    pub passed_over: Option<PassedOver>,
}

/// What a plan found out, apart from its tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PlanFindings {
    /// A hash of the names, sizes and versions of the job's inputs and side files. `None` if the
    /// worker did not look, or could not tell a change.
    pub fingerprint: Option<u64>,
    /// True if the staging directory of the output did not exist, so no part is in it.
    pub staging_is_new: bool,
    /// The old spelling of [`HiddenObjects`](crate::details::HiddenObjects).
    #[serde(skip)]
    pub hidden_inputs: u64,
}

/// Tells whether two attempts of a map wrote the same records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum MapDigest {
    /// The worker does not say, so they count as different.
    #[default]
    Unknown,
    /// The program promises that the reduces' result is the same with each attempt.
    Deterministic,
    /// A hash of the uncompressed records and their partitions.
    Checksum(u64),
}

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The plan is complete. This outcome seals it.
    Planned {
        /// Number of chunks.
        chunks: u32,
        /// Number of files in them.
        files: u32,
        /// Number of splits in them.
        splits: u32,
        /// CRC-32C over the chunks in order, see [`crate::plan::checksum`].
        crc32c: u32,
        /// The directory that is at the output's path now, if there is one and `overwrite` allows
        /// replacing it.
        replaces: Option<OutputIdentity>,
        /// The log has this in its list of added fields.
        #[serde(skip)]
        findings: PlanFindings,
    },
    /// The segments are on the worker's disk.
    Mapped {
        /// Stored size of the segment of each partition.
        segments: Vec<SizeCode>,
        /// Identifies the records in them. The log has it in its list of added fields.
        #[serde(skip)]
        digest: MapDigest,
        /// Sums.
        counters: Counters,
        /// Some of the skipped records, at most [`crate::limits::SKIPPED_RECORDS_MAX`]. A counter
        /// holds the total.
        skipped: Vec<SkippedRecord>,
        /// What it wrote to its standard error, if anything.
        log: Option<AttemptLog>,
    },
    /// The part is written.
    Reduced {
        /// What was written.
        output: PartOutput,
        /// Its blocks in order, if the output goes to a dataset; at most
        /// [`crate::limits::OUTPUT_BLOCKS_MAX`].
        blocks: Vec<ReplicatedBlock>,
        /// Sums.
        counters: Counters,
        /// Some of the skipped records, as for a map.
        skipped: Vec<SkippedRecord>,
        /// What it wrote to its standard error, if anything.
        log: Option<AttemptLog>,
    },
    /// The round was closed.
    Closed {
        /// The broadcast for the next round.
        broadcast: ClosedBroadcast,
        /// Metrics of the round, for display.
        metrics: Metrics,
        /// Whether the step needs another round.
        again: bool,
    },
    /// The output is visible.
    Committed,
    /// The receiver accepted the notification.
    Notified,
    /// The attempt failed. This uses up one of the task's retries.
    Failed(AttemptFailure),
    /// The attempt was stopped while it ran. It has no result.
    Killed,
    /// The worker returned the attempt before starting it, because the leader asked for it or
    /// because the worker is shutting down. No work was lost.
    HandedBack,
    /// The stages of a step are planned.
    Staged(Box<StagedPlan>),
    /// A task of a stage cannot go on with this plan. The step is planned again.
    Outdated {
        /// The old spelling of a [`DiscardedPlan`](crate::details::DiscardedPlan).
        reason: String,
    },
}

impl Outcome {
    /// Returns its counters, if it is of a kind that has any.
    pub fn counters_mut(&mut self) -> Option<&mut Counters> {
        match self {
            Self::Mapped { counters, .. } | Self::Reduced { counters, .. } => Some(counters),
            Self::Staged(plan) => Some(&mut plan.counters),
            Self::Planned { .. }
            | Self::Closed { .. }
            | Self::Committed
            | Self::Notified
            | Self::Failed(_)
            | Self::Killed
            | Self::HandedBack
            | Self::Outdated { .. } => None,
        }
    }

    /// Returns true if the attempt did its task's work.
    #[must_use]
    pub fn is_result(&self) -> bool {
        match self {
            Self::Planned { .. }
            | Self::Staged(_)
            | Self::Mapped { .. }
            | Self::Reduced { .. }
            | Self::Closed { .. }
            | Self::Committed
            | Self::Notified => true,
            Self::Failed(_) | Self::Killed | Self::HandedBack | Self::Outdated { .. } => false,
        }
    }
}

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptFailure {
    /// The typed cause.
    pub cause: FailureCause,
    /// The input that it was reading.
    pub input: Option<InputRange>,
    /// The end of its output, at most [`crate::limits::OUTPUT_TAIL_BYTES_MAX`].
    pub output_tail: String,
    /// All of its output, if it could be stored.
    pub log: Option<AttemptLog>,
}

/// A reducer's report that it can't fetch a segment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchFailure {
    /// The reduce attempt that wants it.
    pub reducer: AttemptId,
    /// The segment.
    pub segment: SegmentId,
    /// The worker that should have it.
    pub holder: WorkerEpoch,
    /// True if the holder itself answered that the segment is missing or damaged.
    pub gone: bool,
}

/// Where the segments of one map task are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentLocation {
    /// Index of the map task.
    pub map: u32,
    /// The accepted attempt.
    pub attempt: u16,
    /// The worker that has it.
    pub holder: WorkerEpoch,
    /// Size of the segment for the requested partition.
    pub size: SizeCode,
}
