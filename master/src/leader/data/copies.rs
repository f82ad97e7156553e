//! Copies blocks that have fewer holders than wanted.
//!
//! The target fetches the block from a holder, checks it and writes it durably, and then the leader
//! records the copy in the directory. If anything fails, the block still lacks a copy, and the next
//! check finds it again, with other ends if there are any.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use vivat_core::command::DataCommand;
use vivat_core::placement::{self, CopyBounds, CopyOrder, LARGE_COPY_WEIGHT};
use vivat_identity::{BlockRight, IdentityError, Ticket};
use vivat_proto::v1;
use vivat_shared::caller::{Principal, Sort};
use vivat_shared::ids::{DatasetId, WorkerId};

use super::super::Leader;
use super::super::worker_calls::{self, CallError};
use super::{Transfer, holder};

/// Copies share each worker's disk and network with jobs. Small ones go side by side, so that a
/// worker that leaves can hand over the results of a thousand small jobs in time.
const BOUNDS: CopyBounds = CopyBounds {
    copies_max: 512,
    weight_from_one_max: 8 * LARGE_COPY_WEIGHT,
    weight_to_one_max: 2 * LARGE_COPY_WEIGHT,
};
/// Deadline for copying one block: 64 MiB at about 1 MiB a second.
const COPY_DEADLINE: Duration = Duration::from_secs(60);
/// Pause after a failed copy, before the blocks are checked again.
const PAUSE: Duration = Duration::from_secs(1);

impl Leader {
    /// Starts as many copies as the limits allow.
    pub(super) fn make_copies(self: &Arc<Self>) {
        let mut seen = self.data.seen();
        if !std::mem::take(&mut seen.dirty) {
            return;
        }
        let view = seen.view();
        let orders = self
            .raft
            .read(|state| placement::replication(state, &view, &seen.copying, BOUNDS));
        // What only draining workers have goes first: their segments, and blocks like these.
        let is_due = |order: &CopyOrder| order.is_urgent || seen.handing_over.is_empty();
        let orders: Vec<CopyOrder> = orders.into_iter().filter(is_due).collect();
        for order in orders {
            seen.copying.insert(order.block.id, order);
            let ended = seen.begin(Transfer::Copy(order), &self.closed);
            let leader = Arc::clone(self);
            self.tasks.spawn(async move {
                ended.run_until_cancelled(leader.copy(order)).await;
                ended.cancel();
                let mut seen = leader.data.seen();
                seen.copying.remove(&order.block.id);
                seen.dirty = true;
                drop(seen);
                leader.data.wake.notify_one();
            });
        }
    }

    /// Returns the copies that are being made now.
    #[must_use]
    pub fn copying(&self) -> Vec<CopyOrder> {
        self.data.seen().copying.values().copied().collect()
    }

    /// Returns the ticket with which a worker reads a dataset's blocks from other workers, or
    /// writes them there. It is empty if connections are not secured.
    ///
    /// # Errors
    ///
    /// Returns an error if the system provides no random numbers.
    pub fn worker_ticket(
        &self,
        worker: WorkerId,
        dataset: DatasetId,
        right: BlockRight,
    ) -> Result<Bytes, IdentityError> {
        let name = self.raft.read(|state| state.worker(worker)?.name.clone());
        let (Some(authority), Some(name)) = (&self.authority, name) else {
            return Ok(Bytes::new());
        };
        let ticket = Ticket {
            owner: &Principal {
                sort: Sort::Worker,
                name,
            },
            dataset,
            right,
        };
        ticket.write(authority).map(Into::into)
    }

    async fn copy(&self, order: CopyOrder) {
        let CopyOrder {
            block, from, to, ..
        } = order;
        let ends = self.raft.read(|state| {
            let epoch = state.current_epoch(to)?;
            Some((holder(state, from)?, holder(state, to)?, epoch))
        });
        let Some((from, to, epoch)) = ends else {
            return;
        };
        let worker = vivat_shared::ids::WorkerEpoch {
            worker: to.worker,
            epoch,
        };
        let request = v1::CopyBlockRequest {
            block: Some(block.into()),
            worker: to.worker.0,
            cluster_id: self
                .raft
                .read(|state| state.cluster())
                .map_or_else(String::new, |cluster| cluster.to_string()),
            from: Some(from.clone().into()),
            ..v1::CopyBlockRequest::default()
        };
        let asked = async {
            let copy_ticket = self.worker_ticket(to.worker, block.id.dataset, BlockRight::Read)?;
            let request = v1::CopyBlockRequest {
                copy_ticket,
                ..request
            };
            let mut client = worker_calls::blocks(&self.raft.environment().transport, &to.address)?;
            Ok::<_, CallError>(client.copy_block(request).await?)
        };
        let answered = match tokio::time::timeout(COPY_DEADLINE, asked).await {
            Ok(answered) => answered,
            Err(elapsed) => Err(elapsed.into()),
        };
        if let Err(error) = answered {
            tracing::warn!(
                block = %block.id,
                from = %from.worker,
                to = %to.worker,
                error = %error,
                "a copy was not made"
            );
            self.note_failed_copy(block.id, from.worker, to.worker);
            tokio::time::sleep(PAUSE).await;
            return;
        }
        tracing::info!(block = %block.id, from = %from.worker, to = %to.worker, "copied");
        self.data.note_recorded(block.id.dataset);
        let command = DataCommand::AddReplicas {
            worker,
            blocks: vec![block],
        };
        if let Err(error) = self.propose_one(command.into()).await {
            // The copy is not lost: the target will report the block.
            tracing::debug!(block = %block.id, error = %error, "copy not recorded");
        }
    }
}
