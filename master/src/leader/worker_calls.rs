//! Opens the connections over which the leader calls workers.

use std::time::Duration;

use tonic::transport::{Channel, Endpoint};
use vivat_ground::Transport;
use vivat_identity::Dialled;
use vivat_proto::v1::block_service_client::BlockServiceClient;
use vivat_proto::v1::segment_service_client::SegmentServiceClient;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

const CONNECT_DEADLINE: Duration = Duration::from_secs(2);

/// Why a call failed. Only the log shows it.
pub(super) type CallError = Box<dyn std::error::Error + Send + Sync>;

/// Returns a client for the segments of the worker at this address.
pub(super) fn segments(
    transport: &Transport,
    address: &str,
) -> Result<SegmentServiceClient<Channel>, CallError> {
    Ok(SegmentServiceClient::new(channel(transport, address)?)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX))
}

/// Returns a client for the blocks of the worker at this address.
pub(super) fn blocks(
    transport: &Transport,
    address: &str,
) -> Result<BlockServiceClient<Channel>, CallError> {
    Ok(BlockServiceClient::new(channel(transport, address)?)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX))
}

fn channel(transport: &Transport, address: &str) -> Result<Channel, CallError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_DEADLINE)
        .tcp_nodelay(true);
    Ok(transport.channel(&endpoint, Dialled::Worker))
}
