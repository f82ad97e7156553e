//! The tasks that the worker gives to the engine, and the reports that it gets back.
//!
//! The worker owns every path, number and flag here. The engine reads them, updates the progress
//! and checks the cancel flag.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use vivat_mapreduce::{Closed, Host, SideFiles};
use vivat_shared::attempt::{
    CombinedFiles, Counters, InputFile, MapDigest, PartOutput, SkippedRecord, SplitRange,
};
use vivat_shared::details::Details;
use vivat_shared::job::InputFormat;

use crate::control::{CancelFlag, Progress};
use crate::input::{InputError, InputOpener, InputReader};
use crate::segment::{FileRange, SegmentCompression, reader_bytes};

/// One map task.
#[derive(Debug)]
pub struct MapTask<'t> {
    /// The input file, with the size and time that the plan recorded.
    pub file: &'t InputFile,
    /// The files to map after it, each of them whole, if the round combines small files.
    pub combined: &'t CombinedFiles,
    /// Opens the input files.
    pub input: &'t dyn InputOpener,
    /// The split. Its `file` is the file's index in the round.
    pub range: SplitRange,
    /// How bytes become records.
    pub format: InputFormat,
    /// Number of the split in the round, from 0: files in order, and within a file by offset.
    pub split: u32,
    /// Number of splits in the round.
    pub splits: u32,
    /// Number of partitions, at least 1.
    pub partitions: u32,
    /// Where the segment file goes. It is written to this path with `.tmp` added, and then renamed.
    /// A map without output writes no file.
    pub segment_path: &'t Path,
    /// An existing directory for spills, used by this attempt only. The engine deletes what it
    /// creates there.
    pub scratch: &'t Path,
    /// Bytes that collected records and the merge of their runs may take. Read buffers (about 1
    /// MiB) and a few copies of the largest record are extra.
    pub memory_bytes: usize,
    /// How the segment and the spills are compressed.
    pub compression: SegmentCompression,
    /// How many bad records may be skipped. With 0, the first one fails the task.
    pub skipped_max: u64,
    /// The step's parameters.
    pub parameters: &'t BTreeMap<String, String>,
    /// The broadcast of the last closed round, or empty.
    pub broadcast: &'t [u8],
    /// Files that were submitted with the job.
    pub side_files: &'t SideFiles,
    /// The process that runs the task.
    pub host: &'t dyn Host,
    /// How much is done.
    pub progress: &'t Progress,
    /// Set when the task must stop.
    pub cancel: &'t CancelFlag,
}

/// What a map task made.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MapReport {
    /// Stored bytes of each partition.
    pub stored_bytes: Vec<u64>,
    /// Tells whether another attempt wrote the same records.
    pub digest: MapDigest,
    /// Some of the skipped records. A counter has their number.
    pub skipped: Vec<SkippedRecord>,
    /// Built-in counters and the program's own.
    pub counters: Counters,
    /// What else the task has to tell.
    pub details: Details,
}

/// The stored bytes of one partition of one map task's segment.
#[derive(Debug)]
pub struct SegmentSource {
    /// The map task's index, for error messages. Sources are sorted by it.
    pub map: u32,
    /// Where the bytes are.
    pub data: SegmentData,
}

/// Where the stored bytes of a partition are.
pub enum SegmentData {
    /// In a file, which is opened only when the merge gets to it: a
    /// [`partition_range`](crate::SegmentFile::partition_range) of a segment file, or a whole file
    /// of fetched bytes.
    File {
        /// The file.
        path: PathBuf,
        /// First byte.
        offset: u64,
        /// Length in bytes.
        bytes: u64,
        /// See [`FileRange::reader_bytes`].
        reader_bytes: usize,
    },
    /// In memory.
    Memory(Arc<[u8]>),
    /// From any reader.
    Stream(Box<dyn Read + Send>),
}

impl fmt::Debug for SegmentData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File {
                path,
                offset,
                bytes,
                ..
            } => write!(f, "File({}, {offset}+{bytes})", path.display()),
            Self::Memory(bytes) => write!(f, "Memory({} bytes)", bytes.len()),
            Self::Stream(_) => f.write_str("Stream"),
        }
    }
}

impl SegmentData {
    /// Measures a run in a file. If the file cannot be opened, the reduce reports that.
    #[must_use]
    pub fn in_file(path: PathBuf, offset: u64, bytes: u64) -> Self {
        let run = FileRange::open(&path, offset, bytes);
        let reader_bytes = run.map_or(0, |run| run.reader_bytes());
        Self::File {
            path,
            offset,
            bytes,
            reader_bytes,
        }
    }

    /// Returns the memory that reading it takes, as far as that is known in advance.
    pub(crate) fn reader_bytes(&self) -> usize {
        match self {
            Self::File { reader_bytes, .. } => *reader_bytes,
            Self::Memory(run) => reader_bytes(run.len() as u64, |at, buffer| {
                let at = usize::try_from(at).unwrap_or(usize::MAX);
                let bytes = run.get(at..).and_then(|rest| rest.get(..buffer.len()));
                bytes.map(|bytes| buffer.copy_from_slice(bytes)).is_some()
            }),
            Self::Stream(_) => 0,
        }
    }

    pub(crate) fn open(self) -> io::Result<Box<dyn Read + Send>> {
        Ok(match self {
            Self::File {
                path,
                offset,
                bytes,
                ..
            } => Box::new(FileRange::open(&path, offset, bytes)?),
            Self::Memory(bytes) => Box::new(io::Cursor::new(bytes)),
            Self::Stream(reader) => reader,
        })
    }
}

/// One reduce task.
pub struct ReduceTask<'t> {
    /// The partition, from 0.
    pub partition: u32,
    /// Number of partitions, at least 1.
    pub partitions: u32,
    /// Segments in the order of their map tasks, without the empty ones. The engine takes them out
    /// of the vector as it opens them.
    pub sources: Vec<SegmentSource>,
    /// Where the output goes. The engine writes large pieces.
    pub output: &'t mut (dyn Write + 't),
    /// An existing directory for merge passes, used by this attempt only.
    pub scratch: &'t Path,
    /// Memory for merging, in bytes. It decides how many sources are merged at once, at most 256.
    pub memory_bytes: usize,
    /// How merge passes are compressed.
    pub compression: SegmentCompression,
    /// The step's parameters.
    pub parameters: &'t BTreeMap<String, String>,
    /// The broadcast of the last closed round, or empty.
    pub broadcast: &'t [u8],
    /// Files that were submitted with the job.
    pub side_files: &'t SideFiles,
    /// The process that runs the task.
    pub host: &'t dyn Host,
    /// How much is done, in the bytes and records that the maps emitted.
    pub progress: &'t Progress,
    /// Set when the task must stop.
    pub cancel: &'t CancelFlag,
}

impl fmt::Debug for ReduceTask<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReduceTask")
            .field("partition", &self.partition)
            .field("partitions", &self.partitions)
            .field("sources", &self.sources)
            .field("scratch", &self.scratch)
            .field("memory_bytes", &self.memory_bytes)
            .finish_non_exhaustive()
    }
}

/// What a program reports of the part that it has written, in a reduce or in a task of a stage.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartReport {
    /// Size and checksum of the output.
    pub output: PartOutput,
    /// Built-in counters and the program's own.
    pub counters: Counters,
    /// What else the task has to tell.
    pub details: Details,
}

/// Opens one part. Called when the program reaches that part.
pub type OpenPart<'t> = Box<dyn FnOnce() -> Result<Box<dyn InputReader>, InputError> + 't>;

/// What one reduce of the round wrote.
pub struct ClosePart<'t> {
    /// Its length, record count and checksum.
    pub output: PartOutput,
    /// Opens its data: bytes from 0 to the output's length.
    pub open: OpenPart<'t>,
}

impl fmt::Debug for ClosePart<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClosePart")
            .field("output", &self.output)
            .finish_non_exhaustive()
    }
}

/// The end of one round.
#[derive(Debug)]
pub struct CloseTask<'t> {
    /// The round, from 0.
    pub round: u32,
    /// Maximum number of rounds of the step.
    pub rounds_max: u32,
    /// The parts of all partitions, in order. The engine takes them out of the vector.
    pub parts: Vec<ClosePart<'t>>,
    /// The step's parameters.
    pub parameters: &'t BTreeMap<String, String>,
    /// The broadcast that the round's tasks received.
    pub broadcast: &'t [u8],
    /// Files that were submitted with the job.
    pub side_files: &'t SideFiles,
    /// How much has been read, in bytes of the parts.
    pub progress: &'t Progress,
    /// Set when the task must stop.
    pub cancel: &'t CancelFlag,
}

/// The result of closing a round.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct CloseReport {
    /// What the program returned, checked against its limits.
    pub closed: Closed,
    /// The program's counters.
    pub counters: Counters,
}
