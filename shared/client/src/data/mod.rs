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
mod place;
mod read;
mod running_log;
mod send;
mod values;
mod workers;

pub use audit::{Audit, Difference, DifferenceKind, audit};
pub use directory::{BlockCopy, BlockView, DatasetView, Opened, Page, Sealed};
pub use error::{BlockProblem, DataError, HolderProblem};
pub use fetch::BlockFetch;
pub use files::{decode_files, encode_files, encode_result, files_fit_the_log};
pub use forgotten::{Forgotten, HeldCopies, find_forgotten};
pub use read::DatasetReader;
pub use send::{BlockBytes, BlockSender, SendProgress, Sent};
pub use values::{Value, ValueView};
pub use workers::Workers;

use tonic::transport::Channel;
use vivat_proto::v1::block_service_client::BlockServiceClient;
use vivat_proto::v1::data_service_client::DataServiceClient;
use vivat_proto::v1::value_service_client::ValueServiceClient;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

/// Returns a client for the data service, with the message limit in both directions.
#[must_use]
pub fn data_service(channel: Channel) -> DataServiceClient<Channel> {
    DataServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns a client for the value service, with the message limit in both directions.
#[must_use]
pub fn value_service(channel: Channel) -> ValueServiceClient<Channel> {
    ValueServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns a client for a worker's block service, with the message limit in both directions.
#[must_use]
pub fn block_service(channel: Channel) -> BlockServiceClient<Channel> {
    BlockServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
