//! Asks another worker for a range of a block.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tonic::Status;
use tonic::transport::Channel;
use vivat_client::data::{BlockProblem, BlockStream};
use vivat_proto::v1;
use vivat_proto::v1::block_service_client::BlockServiceClient;
use vivat_shared::dataset::{BlockSummary, Holder};
use vivat_shared::ids::ClusterId;

use super::{Blocks, MESSAGE_BYTES_MAX};

/// A holder that is silent for this long counts as unreachable. The timeout exceeds the time that a
/// request may queue for a free stream.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// What is requested from a holder.
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) block: BlockSummary,
    /// The range must be inside the block.
    pub(super) range: Range<u64>,
    /// This worker's ticket to read the dataset's blocks.
    pub(super) ticket: Bytes,
}

impl Blocks {
    /// Requests a range of a block from a holder.
    pub(super) async fn fetch(
        &self,
        cluster: ClusterId,
        from: &Holder,
        wanted: Wanted,
    ) -> Result<BlockStream, BlockProblem> {
        let mut client = self.client_of(from)?;
        let bytes = wanted.range.end - wanted.range.start;
        let request = v1::ReadBlockRequest {
            block: Some(wanted.block.id.into()),
            offset: wanted.range.start,
            bytes,
            worker: from.worker.0,
            cluster_id: cluster.to_string(),
            ticket: wanted.ticket,
        };
        let call = async {
            let answer = client.read_block(request).await;
            Ok(answer
                .inspect_err(|status| self.drop_broken_connection(from, status))?
                .into_inner())
        };
        BlockStream::open(call, wanted.block, bytes, SILENCE_MAX).await
    }

    /// Returns a client that reads from a holder.
    pub(super) fn client_of(
        &self,
        holder: &Holder,
    ) -> Result<BlockServiceClient<Channel>, BlockProblem> {
        let address = &holder.address;
        let Some(channel) = self.peers().get(address) else {
            let said = format!("`{address}` is not HOST:PORT");
            return Err(BlockProblem::Unreachable { said });
        };
        Ok(BlockServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Makes the next request connect again, if a status was created on this side because the
    /// connection broke.
    pub(super) fn drop_broken_connection(&self, holder: &Holder, status: &Status) {
        if std::error::Error::source(status).is_some() {
            self.peers().give_up(&holder.address);
        }
    }
}
