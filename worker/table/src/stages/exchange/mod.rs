//! Carries batches from one stage to the next.
//!
//! Each task writes one part, which has all partitions:
//!
//! ```text
//! run ... | partition and bytes of each run (u32, u64) | number of runs (u32)
//! run:   frame ...            the next batches of one partition
//! frame: compression (u8) | plain bytes (u32) | stored bytes (u32) | one batch as Arrow IPC
//! ```
//!
//! A task of the next stage reads the end of each part, and then only its own runs. Blocks have
//! checksums, so parts need none. Only the version that wrote a part reads it.

mod read;
mod write;

use datafusion::common::DataFusionError;

pub(crate) use self::read::read;
pub(crate) use self::write::Writer;

const ENTRY_BYTES: usize = 12;
const PLAIN: u8 = 0;
const LZ4: u8 = 1;
const ZSTD: u8 = 2;

fn damaged() -> DataFusionError {
    DataFusionError::Internal("the output of a stage is not what a task has written".to_owned())
}
