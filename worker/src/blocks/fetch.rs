//! Fetches a range of a block from one holder, and checks each piece as it arrives.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tonic::{Request, Status, Streaming};
use vivat_proto::v1;
use vivat_proto::v1::block_service_client::BlockServiceClient;
use vivat_shared::dataset::{BlockSummary, Holder};
use vivat_shared::ids::ClusterId;

use super::error::FetchError;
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

/// A running fetch.
#[derive(Debug)]
pub(super) struct Fetch {
    address: String,
    stream: Streaming<v1::ReadBlockResponse>,
    block: BlockSummary,
    /// The range that has not arrived yet.
    left: Range<u64>,
    /// The first message has arrived, and it names the right block.
    is_named: bool,
}

impl Fetch {
    /// Requests a range of a block from a holder.
    pub(super) async fn open(
        blocks: &Blocks,
        cluster: ClusterId,
        from: &Holder,
        wanted: Wanted,
    ) -> Result<Self, FetchError> {
        let Wanted {
            block,
            range,
            ticket,
        } = wanted;
        let address = from.address.clone();
        let Some(channel) = blocks.peers().get(&address) else {
            let problem = Status::invalid_argument(format!("`{address}` is not an address"));
            return Err(FetchError::new(&address, problem));
        };
        let request = v1::ReadBlockRequest {
            block: Some(block.id.into()),
            offset: range.start,
            bytes: range.end - range.start,
            worker: from.worker.0,
            cluster_id: cluster.to_string(),
            ticket,
        };
        let mut client =
            BlockServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let answer = match within(client.read_block(Request::new(request))).await {
            Ok(answer) => answer,
            Err(status) => {
                if std::error::Error::source(&status).is_some() {
                    // The status was created on this side, because the connection broke.
                    blocks.peers().give_up(&address);
                }
                return Err(FetchError::new(&address, status));
            }
        };
        Ok(Self {
            address,
            stream: answer.into_inner(),
            block,
            left: range,
            is_named: false,
        })
    }

    /// Returns the next piece, or `None` at the end of the range.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, FetchError> {
        while !self.is_named || !self.left.is_empty() {
            let message = within(self.stream.message()).await;
            let message = message.map_err(|status| FetchError::new(&self.address, status))?;
            let Some(message) = message else {
                let early = Status::unavailable("the stream ended early");
                return Err(FetchError::new(&self.address, early));
            };
            self.check_name(message.summary)?;
            if crc32c::crc32c(&message.data) != message.crc32c {
                return Err(nonsense("a piece with another checksum"));
            }
            let bytes = message.data.len() as u64;
            if bytes > self.left.end - self.left.start {
                return Err(nonsense("more than was asked for"));
            }
            if bytes > 0 {
                self.left.start += bytes;
                return Ok(Some(message.data));
            }
        }
        Ok(None)
    }

    fn check_name(&mut self, named: Option<v1::BlockSummary>) -> Result<(), FetchError> {
        if self.is_named {
            return Ok(());
        }
        let named = named.and_then(|summary| BlockSummary::try_from(summary).ok());
        if named != Some(self.block) {
            return Err(nonsense("another block's bytes"));
        }
        self.is_named = true;
        Ok(())
    }
}

fn nonsense(problem: &'static str) -> FetchError {
    FetchError::Nonsense { problem }
}

async fn within<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    match tokio::time::timeout(SILENCE_MAX, call).await {
        Ok(result) => result,
        Err(_elapsed) => Err(Status::deadline_exceeded("it is silent")),
    }
}
