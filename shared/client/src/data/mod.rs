//! Access to datasets and named values for clients.
//!
//! The leader keeps the directory and the values; [`crate::LeaderClient`] has a method for each
//! request. Workers keep the blocks, and clients talk to them directly ([`Workers`]).
//! [`BlockSender`] writes blocks to their replicas, even if workers die in the meantime.
//! [`BlockFetch`] and [`DatasetReader`] read them back from any live replica and check them.
//!
//! This module never reads or writes files, and knows nothing about records: the caller decides
//! where data is cut into blocks.

mod append;
mod audit;
mod directory;
mod error;
mod fetch;
mod files;
mod forgotten;
mod open;
mod place;
mod read;
mod running_log;
mod send;
mod stream;
mod values;
mod workers;

pub use audit::{Audit, Difference, DifferenceKind, audit};
pub use directory::{BlockCopy, BlockView, DatasetView, Opened, Page, Sealed};
pub use error::{BlockProblem, DataError, HolderProblem};
pub use fetch::BlockFetch;
pub use files::{decode_files, encode_files, encode_result, files_fit_the_log};
pub use forgotten::{Forgotten, HeldCopies, find_forgotten};
pub use open::OpenOptions;
pub use read::DatasetReader;
pub use send::{BlockBytes, BlockSender, SendProgress, Sent};
#[doc(hidden)]
pub use stream::BlockStream;
pub use values::{Value, ValueView};
pub use workers::Workers;

pub use crate::services::{block_service, data_service, value_service};
