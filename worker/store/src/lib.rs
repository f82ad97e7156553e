//! Stores the blocks of datasets on a worker's disk. Each block has checksums and is written
//! atomically. Their total size stays within a budget.
//!
//! The store guarantees:
//!
//! - *Durable before acknowledged* (S6, S9). [`BlockWriter::finish`] returns after the file and its
//!   name are synced. If a sync fails, the store accepts no more blocks. Only
//!   [`Store::open_temporary`] promises less.
//! - *Correct bytes or an error* (S7). [`BlockReader`] returns bytes only after their 64 KiB have
//!   matched their checksum. A damaged copy is moved aside, reported through [`Opened::damaged`],
//!   and never served again.
//! - *Refused before the disk is full*. Space for a block is reserved before its first byte is
//!   written; see [`StoreError::Full`].
//! - *Deleted on request only* (S15).
//!
//! All calls block, so do not make them on an async thread. A [`Store`] is a cheap handle for any
//! number of threads. A writer or a reader belongs to one stream.
//!
//! **After a broken connection** the worker drops its writer, and the sender starts the block
//! again. Unfinished blocks do not survive a restart.
//!
//! [`cut`] divides a stream of bytes into blocks.
//!
//! This crate knows files and checksums. It knows neither the network nor the directory of
//! datasets. Only [`ScrubDriver`] uses a clock.

pub mod cut;
mod error;
mod format;
mod layout;
mod open;
mod quarantine;
mod rights;
mod scrub;
mod space;
mod store;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux.rs"]
mod system;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[path = "portable.rs"]
mod system;

pub use error::{Damage, Limit, StoreError};
pub use format::{CHUNK_BYTES, FORMAT_VERSION};
pub use open::Opened;
pub use scrub::{ScrubDriver, ScrubStep, Scrubber, TokenBucket};
pub use space::{FIRST_RESERVATION_BYTES, Retention, Room, Usage};
pub use store::reader::{BlockReader, BlockStream};
pub use store::spills::Spills;
pub use store::writer::{BlockWriter, Created, Finished, Received};
pub use store::{DamagedBlock, Deletion, Store};
