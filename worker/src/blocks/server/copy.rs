//! Fetches a block from another worker and keeps it.

use tonic::{Code, Status};
use vivat_client::data::BlockProblem;
use vivat_identity::BlockRight;
use vivat_proto::error::{required, status};
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::caller::Caller;
use vivat_shared::dataset::{BlockSummary, Holder};
use vivat_store::{Retention, StoreError};

use super::{BlockServer, check_disk, own};
use crate::blocks::error::{keep_status, store_status};
use crate::blocks::fetch::Wanted;
use crate::blocks::pipeline::{Pipeline, ShownTicket, WriteRequest};

impl BlockServer {
    /// Fetches and stores a block. If the call is dropped before its end, none of the block is
    /// kept.
    pub(super) async fn copy(
        &self,
        caller: &Caller,
        request: v1::CopyBlockRequest,
    ) -> Result<(), Status> {
        let identity = self.check(request.worker, &request.cluster_id)?;
        let block: BlockSummary = required(request.block, "block")?.try_into()?;
        let dataset = block.id.dataset;
        self.admit(caller, dataset, BlockRight::Write, own(request.ticket))?;
        let from: Holder = required(request.from, "from")?.into();
        check_disk(&self.dir)?;
        let _turn = self.copies.turn().await?;
        if let Some(stored) = self.blocks.store().summary(block.id) {
            return same(stored, block);
        }
        let refused = |error| refusal(&from, &error);
        let wanted = Wanted {
            block,
            range: 0..block.bytes,
            ticket: request.copy_ticket,
        };
        let fetch = self.blocks.fetch(identity.cluster, &from, wanted).await;
        let mut fetch = fetch.map_err(refused)?;
        let order = WriteRequest {
            block: block.id,
            bytes_max: block.bytes,
            // Repairs would fill the headroom of all workers as soon as one is lost.
            retention: Retention::Lasting,
            next: Vec::new(),
            ticket: ShownTicket::default(),
            next_tickets: Vec::new(),
            identity,
        };
        let mut pipeline = Pipeline::start(&self.blocks, order);
        let mut is_taken = true;
        while is_taken && let Some(piece) = fetch.next().await.map_err(refused)? {
            is_taken = pipeline.push(piece).await;
        }
        let end = if is_taken {
            pipeline.finish(block.bytes, block.crc32c).await
        } else {
            pipeline.end().await
        };
        match end.own {
            None => Ok(()),
            Some(error) => Err(keep_status(&error)),
        }
    }
}

fn same(stored: BlockSummary, wanted: BlockSummary) -> Result<(), Status> {
    if stored == wanted {
        return Ok(());
    }
    Err(store_status(&StoreError::Conflict {
        block: stored.id,
        bytes: stored.bytes,
        crc32c: stored.crc32c,
    }))
}

/// Converts an error of the source worker to a status that does not blame this worker.
fn refusal(from: &Holder, error: &BlockProblem) -> Status {
    let message = format!("cannot copy from {}: {error}", from.worker);
    match error {
        BlockProblem::Gone => status(Code::NotFound, message, Kind::BlockGone(v1::BlockGone {})),
        BlockProblem::Damaged { .. } => {
            let damaged = Kind::BlockDamaged(v1::BlockDamaged {});
            status(Code::DataLoss, message, damaged)
        }
        BlockProblem::Busy { .. } => Status::resource_exhausted(message),
        BlockProblem::OtherWorker
        | BlockProblem::Unreachable { .. }
        | BlockProblem::Ticket { .. }
        | BlockProblem::Differs { .. }
        | BlockProblem::Corrupt
        | BlockProblem::NoRoom { .. }
        | BlockProblem::Refused { .. } => Status::aborted(message),
    }
}
