//! Moves the segments of draining workers to others.
//!
//! The target fetches and checks them, and then the log records it as their holder. If anything
//! fails, the draining worker still holds them, and the next check chooses another target.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use vivat_core::command::Command;
use vivat_core::drain;
use vivat_core::placement::{self, Handover};
use vivat_identity::SegmentTicket;
use vivat_proto::v1;
use vivat_shared::ids::AttemptId;

use super::super::worker_calls::{self, CallError};
use super::super::{Leader, address_of};
use super::Transfer;

/// Maximum number of concurrent handovers. They share the workers' disks and network with jobs.
const HANDOVERS_MAX: usize = 32;
/// A handover may take this long, and a second more for each MiB.
const DEADLINE_MIN: Duration = Duration::from_secs(10);
/// How long the target may fetch. The clocks of two workers may differ by an hour.
const TICKET_LIFE: Duration = Duration::from_secs(3 * 3_600);
const MIB: u64 = 1024 * 1024;
/// Pause after a handover that moved nothing, before the next one of the same worker.
const PAUSE: Duration = Duration::from_millis(500);

impl Leader {
    /// Starts a handover for each draining worker that has needed segments and none under way.
    pub(super) fn hand_over(self: &Arc<Self>) {
        let mut seen = self.data.seen();
        if self.raft.read(drain::draining).is_empty() {
            return;
        }
        // No event tells that a reduce has written blocks which only draining workers have.
        seen.dirty = true;
        let view = seen.view();
        let orders = self.raft.read(|state| {
            placement::handovers(state, &view, &seen.handing_over, seen.handover_turn)
        });
        seen.handover_turn += usize::from(!orders.is_empty());
        let room = HANDOVERS_MAX.saturating_sub(seen.handing_over.len());
        for order in orders.into_iter().take(room) {
            let from = order.from.worker;
            seen.handing_over.insert(from);
            let ended = seen.begin(Transfer::Handover(order.clone()), &self.closed);
            let leader = Arc::clone(self);
            self.tasks.spawn(async move {
                ended.run_until_cancelled(leader.carry_out(order)).await;
                ended.cancel();
                leader.data.seen().handing_over.remove(&from);
                leader.data.look_at_all();
            });
        }
    }

    async fn carry_out(&self, order: Handover) {
        let (from, to) = (order.from.worker, order.to.worker);
        match self.move_segments(order).await {
            Ok(maps) => tracing::info!(%from, %to, maps, "segments handed over"),
            Err(error) => {
                tracing::warn!(%from, %to, error = %error, "segments were not handed over");
                self.note_failed_handover(from, to);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Returns how many maps have moved.
    async fn move_segments(&self, order: Handover) -> Result<usize, CallError> {
        let Handover { from, to, .. } = order;
        let deadline = DEADLINE_MIN + Duration::from_secs(order.bytes / MIB);
        let copied = tokio::time::timeout(deadline, self.copy_segments(&order)).await??;
        let is_copied = |map: &AttemptId| copied.contains(&(*map).into());
        let maps: Vec<AttemptId> = order.maps.into_iter().filter(is_copied).collect();
        let count = maps.len();
        if count == 0 {
            return Err("they are missing or damaged".into());
        }
        let moved = Command::MoveSegments { from, to, maps };
        self.propose_one(moved).await?;
        Ok(count)
    }

    async fn copy_segments(&self, order: &Handover) -> Result<Vec<v1::AttemptId>, CallError> {
        let ends = self.raft.read(|state| {
            let name = state.worker(order.to.worker)?.name.clone();
            let (from, to) = (address_of(state, order.from)?, address_of(state, order.to)?);
            Some((state.cluster()?, from, to, name))
        });
        let (cluster, from, to, name) = ends.ok_or("one of the workers is gone")?;
        let ticket = match (&self.authority, &name, order.maps.first()) {
            (Some(authority), Some(worker), Some(map)) => {
                let job = map.job();
                SegmentTicket { worker, job }
                    .write_for(authority, TICKET_LIFE)?
                    .into()
            }
            (None, ..) | (_, None, _) | (.., None) => Bytes::new(),
        };
        let request = v1::CopySegmentsRequest {
            worker: order.to.worker.0,
            cluster_id: cluster.to_string(),
            from,
            maps: order.maps.iter().copied().map(Into::into).collect(),
            ticket,
        };
        let mut client = worker_calls::segments(&self.raft.environment().transport, &to)?;
        Ok(client.copy_segments(request).await?.into_inner().copied)
    }
}
