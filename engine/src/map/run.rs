//! Writes collected records as sorted runs.

use std::path::Path;

use vivat_mapreduce::{EncodedKey, MapContext, Program};
use vivat_shared::attempt::MapDigest;

use crate::control::CancelFlag;
use crate::error::{EngineError, StorageUse};
use crate::segment::{Finished, SegmentCompression, SegmentError, SegmentWriter};
use vivat_failpoint::point;

/// What the sort buffer and the merge table need to know about the task.
pub(super) struct RunContext<'t, P> {
    pub program: &'t P,
    pub context: &'t MapContext<'t>,
    pub cancel: &'t CancelFlag,
}

// Derived implementations would require the program to be `Copy`.
impl<P> Clone for RunContext<'_, P> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P> Copy for RunContext<'_, P> {}

impl<P: Program> RunContext<'_, P> {
    /// Returns the partition of a key, or an error if the program chose one that does not exist.
    #[inline]
    pub fn partition(&self, key: EncodedKey<'_>) -> Result<u32, EngineError> {
        let partition = self.program.partition(key, self.context);
        let partitions = self.context.partitions;
        if partition < partitions {
            Ok(partition)
        } else {
            Err(EngineError::NoSuchPartition {
                partition,
                partitions,
            })
        }
    }
}

/// The file to which a run is written.
pub(super) struct RunFile<'t> {
    writer: SegmentWriter,
    path: &'t Path,
    usage: StorageUse,
}

impl<'t> RunFile<'t> {
    pub fn create(
        path: &'t Path,
        partitions: u32,
        compression: SegmentCompression,
        usage: StorageUse,
        digest: MapDigest,
    ) -> Result<Self, EngineError> {
        let created = match usage {
            StorageUse::Spill | StorageUse::Command => point("spill-create"),
            StorageUse::Segment => point("segment-create"),
        };
        let writer = created
            .map_err(SegmentError::from_io)
            .and_then(|()| SegmentWriter::create(path, partitions))
            .map_err(|source| storage(usage, path, source))?;
        Ok(Self {
            writer: writer.compressed(compression).digested(digest),
            path,
            usage,
        })
    }

    #[inline]
    pub fn push(&mut self, partition: u32, key: &[u8], value: &[u8]) -> Result<(), EngineError> {
        self.writer
            .push(partition, key, value)
            .map_err(|source| storage(self.usage, self.path, source))
    }

    /// Renames the file to its final name.
    pub fn finish(self) -> Result<Finished, EngineError> {
        let (usage, path) = (self.usage, self.path);
        let finish = || {
            let finished = self.writer.finish_measured()?;
            match usage {
                StorageUse::Spill | StorageUse::Command => point("spill-written"),
                StorageUse::Segment => point("segment-renamed"),
            }
            .map_err(SegmentError::from_io)?;
            Ok(finished)
        };
        finish().map_err(|source| storage(usage, path, source))
    }
}

/// Converts the error for a spill or a segment file of this worker.
pub(crate) fn storage(usage: StorageUse, path: &Path, source: SegmentError) -> EngineError {
    let path = path.to_owned();
    match source {
        SegmentError::Io { source } => EngineError::Storage {
            usage,
            path,
            source,
        },
        SegmentError::Damaged { .. } | SegmentError::NewerFormat { .. } => {
            EngineError::Spill { path, source }
        }
    }
}
