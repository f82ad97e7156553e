//! Carries batches from one stage to the next.
//!
//! Each task writes one part, which has all partitions:
//!
//! ```text
//! run ... | partition, rows and bytes of each run (u32, u32, u64) | number of runs (u32)
//! run:   frame ...            the next batches of one partition
//! frame: compression (u8) | plain bytes (u32) | stored bytes (u32) | one batch as Arrow IPC
//! ```
//!
//! A task of the next stage reads the end of each part, and then only its own runs. Blocks have
//! checksums, so parts need none. Only the version that wrote a part reads it. The samples for
//! [`slices`](super::slices) are a partition of their own.

mod read;
mod write;

use std::ops::Range;

use datafusion::common::DataFusionError;

pub(crate) use self::read::{PARTS_AT_ONCE, partition_sizes, read};
pub(crate) use self::write::Writer;

const ENTRY_BYTES: usize = 16;
const SAMPLES_PARTITION: usize = u32::MAX as usize - 1;
const PLAIN: u8 = 0;
const LZ4: u8 = 1;
const ZSTD: u8 = 2;

/// What is read of each part.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    partitions: Range<usize>,
    /// They are counted within these partitions.
    rows: Range<u64>,
}

impl Selection {
    pub(crate) const ALL: Self = Self::partitions(0..SAMPLES_PARTITION);
    pub(crate) const SAMPLES: Self = Self::partitions(SAMPLES_PARTITION..SAMPLES_PARTITION + 1);

    pub(crate) const fn partitions(partitions: Range<usize>) -> Self {
        let rows = 0..u64::MAX;
        Self { partitions, rows }
    }

    pub(crate) const fn rows(rows: Range<u64>) -> Self {
        Self { rows, ..Self::ALL }
    }
}

fn damaged() -> DataFusionError {
    DataFusionError::Internal("the output of a stage is not what a task has written".to_owned())
}
