//! Deletion vectors: the rows of a data file that no longer belong to its table.
//!
//! A plan only notes where a vector is. The task that scans the file reads it, so that a plan stays
//! small however many rows were deleted.

use std::ops::Range;
use std::sync::Arc;

use delta_kernel::actions::deletion_vector::{DeletionVectorDescriptor, DeletionVectorStorageType};
use delta_kernel::{KernelError, KernelResult};
use parquet::arrow::arrow_reader::RowSelection;
use serde::{Deserialize, Serialize};
use url::Url;
use vivat_engine::{EngineError, WholeFile};
use vivat_shared::attempt::InputFile;

use super::storage::{ROOT, Storage};
use super::{explained, refusal};
use crate::delta::errors::kernel_error;

/// A file of vectors begins with this byte.
const FORMAT_VERSION: u8 = 1;
/// A vector in a file has its length before it, and a checksum after it.
const FRAME_BYTES: u64 = 8;

/// The deleted rows of one data file.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Deletions {
    place: Place,
    bytes: i32,
    /// How many rows are deleted.
    pub(crate) count: u64,
    /// How many rows the file has, with these.
    rows: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum Place {
    /// In the log, as this text.
    Inline(String),
    Stored {
        file: InputFile,
        range: Range<u64>,
    },
}

impl Deletions {
    pub(super) fn new(
        vector: &DeletionVectorDescriptor,
        rows: u64,
        storage: &Storage,
    ) -> KernelResult<Self> {
        let place = match vector.absolute_path(&Url::parse(ROOT)?)? {
            None => Place::Inline(vector.path_or_inline_dv.clone()),
            Some(url) => {
                let start = u64::from(vector.offset.unwrap_or(1).unsigned_abs());
                let end = start + u64::from(vector.size_in_bytes.unsigned_abs()) + FRAME_BYTES;
                let uri = url.as_str().strip_prefix(ROOT).unwrap_or(url.as_str());
                Place::Stored {
                    file: storage.locate(uri, end)?.file,
                    range: start..end,
                }
            }
        };
        let count = vector.cardinality.unsigned_abs();
        Ok(Self {
            place,
            bytes: vector.size_in_bytes,
            count,
            rows,
        })
    }

    /// Returns what [`Self::remaining`] will read.
    pub(crate) fn stored(&self) -> Option<(&InputFile, Range<u64>)> {
        match &self.place {
            Place::Inline(_) => None,
            Place::Stored { file, range } => Some((file, range.clone())),
        }
    }

    /// Reads the vector, and returns the rows of the data file that are not deleted.
    pub(crate) fn remaining(&self, data: &WholeFile) -> Result<RowSelection, EngineError> {
        self.read(data)
            .map_err(|error| explained(&data.file.display, error))
    }

    fn read(&self, data: &WholeFile) -> KernelResult<RowSelection> {
        // The kernel would read a whole file for each of its vectors, so it gets a file of one.
        let mut alone = vec![FORMAT_VERSION];
        let (kind, text) = match &self.place {
            Place::Inline(text) => (DeletionVectorStorageType::Inline, text.clone()),
            Place::Stored { file, range } => {
                let stored = WholeFile {
                    file: file.clone(),
                    ..data.clone()
                };
                alone.extend(
                    stored
                        .bytes(range.clone())
                        .map_err(KernelError::generic_err)?,
                );
                (
                    DeletionVectorStorageType::PersistedAbsolute,
                    format!("{ROOT}vector"),
                )
            }
        };
        let storage = Storage::from_bytes(data.clone(), "vector", alone.into());
        let deleted = DeletionVectorDescriptor::try_new(kind, text, None, self.bytes, 0)?
            .read(Arc::new(storage), &Url::parse(ROOT)?)
            .map_err(kernel_error)?;
        if deleted.len() != self.count || deleted.max().is_some_and(|last| last >= self.rows) {
            return Err(refusal(
                "its deletion vector does not fit what the log says".to_owned(),
            ));
        }

        let index = |row: u64| usize::try_from(row).unwrap_or(usize::MAX);
        let mut start = 0;
        let kept = deleted.iter().chain([self.rows]).map(|end| {
            let between = index(start)..index(end);
            start = end.saturating_add(1);
            between
        });
        Ok(RowSelection::from_consecutive_ranges(
            kept,
            index(self.rows),
        ))
    }
}
