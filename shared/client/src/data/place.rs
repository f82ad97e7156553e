//! Chooses the workers for the next block. It asks the leader for several pipelines at a time, and
//! avoids workers that have just failed.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Status;
use vivat_proto::error::detail_of;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::dataset::Holder;
use vivat_shared::ids::{DatasetId, WorkerId};

use super::directory::Places;
use crate::error::ClientError;
use crate::host;
use crate::leader::LeaderClient;

/// Number of pipelines in one request to the leader.
const ASKED: u32 = 8;
/// How long a worker that failed is avoided. By then the leader knows whether it is alive.
const AVOIDED_FOR: Duration = Duration::from_secs(12);

/// Finds pipelines for the blocks of one dataset.
#[derive(Debug)]
pub(crate) struct Placer {
    client: LeaderClient,
    dataset: DatasetId,
    replicas: u32,
    block_bytes: u64,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    pipelines: VecDeque<Vec<Holder>>,
    avoided: HashMap<WorkerId, Instant>,
    /// The newest ticket. Long writes need several.
    ticket: Bytes,
    copy_tickets: HashMap<WorkerId, Bytes>,
    write_tickets: HashMap<WorkerId, Bytes>,
    /// The leader's refusal, if it last found no worker with room for a block.
    no_room: Option<Box<Status>>,
    is_temporary: bool,
}

/// The tickets with which a client lets a worker copy a block.
#[derive(Debug)]
pub(crate) struct CopyTickets {
    /// The client's ticket, which authorises writing the copy.
    pub(crate) write: Bytes,
    /// The worker's ticket, with which it reads the block from another worker.
    pub(crate) read: Bytes,
}

impl Placer {
    pub(crate) fn new(
        client: LeaderClient,
        dataset: DatasetId,
        replicas: u32,
        block_bytes: u64,
    ) -> Self {
        Self {
            client,
            dataset,
            replicas,
            block_bytes,
            known: Mutex::default(),
        }
    }

    /// Returns a pipeline for a block of this size, or `None` if no worker can take it now.
    pub(crate) async fn next(&self, bytes: u64) -> Result<Option<Vec<Holder>>, ClientError> {
        if let Some(pipeline) = self.known.lock().pipelines.pop_front() {
            return Ok(Some(pipeline));
        }
        let avoid = self.avoided();
        let found = self.more(bytes, &avoid).await?;
        if found.is_some() || avoid.is_empty() {
            return Ok(found);
        }
        // A worker that failed recently is better than none.
        self.more(bytes, &[]).await
    }

    /// Asks for more pipelines, and returns one for a block of this size.
    async fn more(
        &self,
        bytes: u64,
        avoid: &[WorkerId],
    ) -> Result<Option<Vec<Holder>>, ClientError> {
        let asked = self.ask(ASKED, self.block_bytes, avoid).await?;
        if asked.is_empty() && bytes < self.block_bytes {
            // No worker has room for a block of full size. The last block is usually smaller.
            return Ok(self.ask(1, bytes, avoid).await?.pop());
        }
        let mut known = self.known.lock();
        known.pipelines.extend(asked);
        Ok(known.pipelines.pop_front())
    }

    /// Returns the leader's refusal, if it last found no worker with room for a block.
    pub(crate) fn no_room(&self) -> Option<ClientError> {
        self.known.lock().no_room.clone().map(ClientError::Refused)
    }

    /// Returns a worker outside `holders` that can take another copy of a block of this size.
    pub(crate) async fn another(
        &self,
        holders: &[Holder],
        bytes: u64,
    ) -> Result<Option<Holder>, ClientError> {
        let mut avoid = self.avoided();
        avoid.extend(holders.iter().map(|holder| holder.worker));
        let pipelines = self.ask(1, bytes, &avoid).await?;
        let hops = pipelines.into_iter().flatten();
        // The leader may ignore `avoid`, so its answer is filtered.
        let mut others = hops.filter(|hop| !avoid.contains(&hop.worker));
        Ok(others.next())
    }

    pub(crate) fn avoid(&self, worker: WorkerId) {
        let mut known = self.known.lock();
        known.avoided.insert(worker, Instant::now());
        known
            .pipelines
            .retain(|hops| hops.iter().all(|hop| hop.worker != worker));
    }

    /// Returns the ticket with which a client writes the dataset's blocks.
    pub(crate) fn ticket(&self) -> Bytes {
        self.known.lock().ticket.clone()
    }

    /// Returns true if the leader has said that the dataset is an upload.
    pub(crate) fn is_temporary(&self) -> bool {
        self.known.lock().is_temporary
    }

    /// Returns the tickets with which this worker copies a block of the dataset.
    pub(crate) fn copy_tickets(&self, worker: WorkerId) -> CopyTickets {
        let known = self.known.lock();
        CopyTickets {
            write: known.ticket.clone(),
            read: known.copy_tickets.get(&worker).cloned().unwrap_or_default(),
        }
    }

    /// Returns the tickets that the workers of a pipeline use to forward a block, in order. Empty
    /// if the leader has issued none.
    pub(crate) fn write_tickets(&self, hops: &[Holder]) -> Vec<Bytes> {
        let known = self.known.lock();
        let passing_on = hops.iter().take(hops.len().saturating_sub(1));
        let tickets = passing_on.map(|hop| known.write_tickets.get(&hop.worker).cloned());
        tickets.collect::<Option<_>>().unwrap_or_default()
    }

    /// Tells the leader that the dataset is still being written. Drops the cached pipelines,
    /// because their tickets may expire before the next block.
    pub(crate) async fn keep_alive(&self) -> Result<(), ClientError> {
        self.known.lock().pipelines.clear();
        self.ask(1, self.block_bytes, &[]).await?;
        Ok(())
    }

    async fn ask(
        &self,
        count: u32,
        block_bytes: u64,
        avoid: &[WorkerId],
    ) -> Result<Vec<Vec<Holder>>, ClientError> {
        let places = Places {
            dataset: self.dataset,
            count,
            replicas: self.replicas,
            block_bytes,
            avoid,
            near: host::identity(),
        };
        match self.client.place_blocks(&places).await {
            Ok(placed) => {
                let mut known = self.known.lock();
                known.no_room = None;
                known.is_temporary = placed.is_temporary;
                known.ticket = placed.ticket;
                known.copy_tickets.extend(placed.copy_tickets);
                known.write_tickets.extend(placed.write_tickets);
                Ok(placed.pipelines)
            }
            Err(ClientError::Refused(status))
                if matches!(detail_of(&status), Some(Kind::NoRoom(_))) =>
            {
                self.known.lock().no_room = Some(status);
                Ok(Vec::new())
            }
            Err(error) => Err(error),
        }
    }

    fn avoided(&self) -> Vec<WorkerId> {
        let mut known = self.known.lock();
        known
            .avoided
            .retain(|_, since| since.elapsed() < AVOIDED_FOR);
        known.avoided.keys().copied().collect()
    }
}
