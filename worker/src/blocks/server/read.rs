//! Serves the bytes of a block, and checks each piece before it is sent.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use vivat_failpoint::point;
use vivat_identity::BlockRight;
use vivat_proto::error::{required, status};
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::caller::Caller;
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::BlockId;
use vivat_shared::logs::is_running_log;
use vivat_store::{BlockReader, StoreError};

use super::{BlockServer, own};
use crate::blocks::Blocks;
use crate::blocks::error::store_status;
use crate::blocks::input::first_piece;
use crate::held::LOG_END_BYTES_MAX;

/// Number of messages read ahead of a slow reader.
const READ_AHEAD: usize = 4;
/// A reader that accepts nothing for this long loses its stream, to free it for other readers.
const READER_STALL: Duration = Duration::from_secs(30);

/// The answers to one call.
pub(super) type Answers = BoxStream<'static, Result<v1::ReadBlockResponse, Status>>;

impl BlockServer {
    pub(super) async fn read(
        &self,
        caller: &Caller,
        request: v1::ReadBlockRequest,
    ) -> Result<Answers, Status> {
        self.check(request.worker, &request.cluster_id)?;
        let id: BlockId = required(request.block, "block")?.into();
        self.admit(caller, id.dataset, BlockRight::Read, own(request.ticket))?;
        if is_running_log(id) {
            let end = self.attempts.read(|held| held.log_end(id));
            return match end {
                Some(end) => Ok(of_running(id, end.get(LOG_END_BYTES_MAX))),
                None => Err(not_running()),
            };
        }
        let served = self.reads.turn().await?;
        let reader = open(&self.blocks, id).await?;
        let range = range(reader.summary(), request.offset, request.bytes)?;
        let (answers, pieces) = mpsc::channel(READ_AHEAD);
        let blocks = self.blocks.clone();
        // The task ends when the reader is gone or too slow, or at the end of the range.
        let serving = tokio::spawn(async move {
            let end = serve(&blocks, reader, range, &answers).await;
            drop(served);
            end
        });
        // An error must end the stream, or an incomplete answer would look complete.
        let end = stream::once(serving).filter_map(|end| async {
            match end {
                Ok(end) => end.err().map(Err),
                Err(_panicked) => Some(Err(Status::internal("reading the block panicked"))),
            }
        });
        let pieces = ReceiverStream::new(pieces).map(Ok);
        Ok(pieces.chain(end).boxed())
    }
}

/// Returns the end of the log of a running attempt as if it were a block.
fn of_running(id: BlockId, text: Vec<u8>) -> Answers {
    let crc32c = crc32c::crc32c(&text);
    let summary = BlockSummary {
        id,
        bytes: text.len() as u64,
        crc32c,
    };
    let answer = v1::ReadBlockResponse {
        summary: Some(summary.into()),
        data: text.into(),
        crc32c,
    };
    stream::iter([Ok(answer)]).boxed()
}

/// Returns the answer for an attempt that has ended, or is not here.
fn not_running() -> Status {
    let gone = Kind::BlockGone(v1::BlockGone {});
    status(Code::NotFound, "this attempt does not run here", gone)
}

/// Opens a block. If it is missing or damaged, the leader is told.
pub(super) async fn open(blocks: &Blocks, id: BlockId) -> Result<BlockReader, Status> {
    let store = blocks.store().clone();
    let opened = blocks.threads().run(move || store.reader(id)).await;
    match opened {
        Ok(Ok(reader)) => Ok(reader),
        Ok(Err(error)) => Err(refusal(blocks, id, &error)),
        Err(_panicked) => Err(Status::internal("opening the block panicked")),
    }
}

/// Returns the status for the reader. If the copy is lost, the leader is told.
pub(super) fn refusal(blocks: &Blocks, id: BlockId, error: &StoreError) -> Status {
    tracing::warn!(block = %id, error = %error, "cannot serve a block");
    match error {
        StoreError::NotFound { .. } => blocks.upkeep().add_lost(id),
        StoreError::Damaged { .. } => blocks.upkeep().look_for_damage(),
        StoreError::Full { .. }
        | StoreError::TooLong { .. }
        | StoreError::Corrupt { .. }
        | StoreError::Conflict { .. }
        | StoreError::Range { .. }
        | StoreError::Broken { .. }
        | StoreError::Stopped
        | StoreError::InUse { .. }
        | StoreError::NewerFormat { .. }
        | StoreError::Io { .. } => {}
    }
    store_status(error)
}

fn range(block: BlockSummary, offset: u64, bytes: u64) -> Result<Range<u64>, Status> {
    let end = if bytes == 0 {
        Some(block.bytes)
    } else {
        offset.checked_add(bytes)
    };
    match end {
        Some(end) if offset <= end && end <= block.bytes => Ok(offset..end),
        Some(_) | None => Err(store_status(&StoreError::Range {
            block: block.id,
            bytes: block.bytes,
            offset,
            wanted: bytes,
        })),
    }
}

async fn serve(
    blocks: &Blocks,
    mut reader: BlockReader,
    mut left: Range<u64>,
    answers: &mpsc::Sender<v1::ReadBlockResponse>,
) -> Result<(), Status> {
    point("block-serve").map_err(|error| Status::internal(error.to_string()))?;
    let block = reader.summary();
    let mut summary = Some(block);
    loop {
        let data = if left.is_empty() {
            Bytes::new()
        } else {
            let wanted = left.clone();
            let read = move || {
                let piece = first_piece(&reader, &wanted);
                (reader, piece)
            };
            let (lent, piece) = blocks
                .threads()
                .run(read)
                .await
                .map_err(|_panicked| Status::internal("reading the block panicked"))?;
            reader = lent;
            piece.map_err(|error| refusal(blocks, block.id, &error))?
        };
        left.start += data.len() as u64;
        let answer = v1::ReadBlockResponse {
            summary: summary.take().map(Into::into),
            crc32c: crc32c::crc32c(&data),
            data,
        };
        match tokio::time::timeout(READER_STALL, answers.send(answer)).await {
            Ok(Ok(())) if !left.is_empty() => {}
            // Everything is sent, or the reader is gone.
            Ok(_) => return Ok(()),
            Err(_elapsed) => return Err(Status::deadline_exceeded("the reader accepts no data")),
        }
    }
}
