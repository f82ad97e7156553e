//! Carries batches from one stage to the next.
//!
//! Each task writes one part, a sequence of [frames](frame). If the stage divides its rows, the
//! part has sections, each with a run of frames for every partition, and ends with an [index]:
//!
//! ```text
//! section 0: run of partition 0 | run of partition 1 | ...
//! section 1: run of partition 0 | run of partition 1 | ...
//! index
//! ```
//!
//! A task of the next stage gathers its own entries of all indexes, and then its own runs. So it
//! reads nothing of other tasks, and asks each worker for many parts at once. Blocks have
//! checksums, so parts need none. Only the version that wrote a part reads it.
//!
//! A task asks each worker about three times, and once more for each MiB. For each part and
//! request, that worker reads at least one chunk of 64 KiB from its disk.

mod columns;
mod fetch;
mod frame;
mod index;
mod narrow;
mod read;
mod write;

use datafusion::common::DataFusionError;

pub(crate) use self::fetch::Fetcher;
pub(super) use self::index::{Index, Run, index_bytes};
pub(super) use self::read::{Reading, whole};
pub(crate) use self::write::{Divider, Writer, partition_of};

/// The most rows in a frame, and in a batch that is made of frames.
const FRAME_ROWS: usize = 8_192;

fn damaged() -> DataFusionError {
    DataFusionError::Internal("the output of a stage is not what a task has written".to_owned())
}

#[cfg(test)]
mod tests;
