//! Serves blocks to clients, to other workers and to the leader.
//!
//! Every call names the worker that it is meant for. Another worker may have taken over the
//! address, and must refuse the call. Between two registrations a worker serves under its last
//! identity. Requests contain only ids; the store makes the paths. Files are read and written on
//! threads for blocking work.
//!
//! Clients and other workers show tickets from a master, because this worker knows neither who owns
//! a dataset nor which attempts run on other workers. Each worker of a pipeline has a ticket of its
//! own to pass the block on. Clients of release 0.1.0 do not send these extra tickets, so workers
//! forward the writer's ticket instead.

mod copy;
mod held;
mod ranges;
mod read;
mod write;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Code, Request, Response, Status, Streaming};
use vivat_ground::Transport;
use vivat_identity::{BlockRight, Keyring, Ticket, TicketError};
use vivat_proto::error::status;
use vivat_proto::v1;
use vivat_proto::v1::block_service_server::BlockService;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::caller::{Caller, Principal};
use vivat_shared::identity::Role;
use vivat_shared::ids::DatasetId;

use super::pipeline::ShownTicket;
use super::{Blocks, Identity};
use crate::dir::WorkerDir;
use crate::shared_attempts::SharedAttempts;

/// Number of blocks read at once. Further callers wait for a short time and are then told to try
/// again.
const READS_MAX: usize = 16;
/// How long a caller waits for a free stream. Well below the timeout after which the caller
/// considers this worker dead.
const READ_TURN_WAIT: Duration = Duration::from_secs(2);
/// Number of blocks written at once in each class. The classes are: the last worker of a pipeline,
/// a worker with one after it, and a worker with more after it. A write waits only for writes of a
/// lower class on other workers, so workers cannot deadlock by waiting for each other.
const WRITES_MAX: usize = 8;
const WRITE_SORTS: usize = 3;
/// How long a write waits for a permit. Shorter than the timeout of the upstream worker.
const WRITE_TURN_WAIT: Duration = Duration::from_secs(5);
/// Number of blocks copied to this worker at once. Normally the leader asks for fewer.
const COPIES_MAX: usize = 4;
/// Number of verifications at once: each reads as fast as the disk can.
const VERIFICATIONS_MAX: usize = 1;

/// The service.
#[derive(Debug)]
pub(crate) struct BlockServer {
    blocks: Blocks,
    dir: Arc<WorkerDir>,
    /// Used to serve the logs of running attempts.
    attempts: Arc<SharedAttempts>,
    /// Checks tickets. `None` if connections are not secured.
    keyring: Option<Keyring>,
    reads: ConcurrencyLimit,
    writes: [ConcurrencyLimit; WRITE_SORTS],
    copies: ConcurrencyLimit,
    verifications: ConcurrencyLimit,
}

/// Limits how many calls of one kind run at once.
#[derive(Debug)]
struct ConcurrencyLimit {
    turns: Arc<Semaphore>,
    wait: Duration,
}

impl ConcurrencyLimit {
    fn new(count: usize, wait: Duration) -> Self {
        Self {
            turns: Arc::new(Semaphore::new(count)),
            wait,
        }
    }

    /// Waits for a permit, and returns an error on timeout.
    async fn turn(&self) -> Result<OwnedSemaphorePermit, Status> {
        let turn = self.turns.clone().acquire_owned();
        match tokio::time::timeout(self.wait, turn).await {
            Ok(turn) => turn.map_err(|_| Status::unavailable("this worker is stopping")),
            Err(_elapsed) => Err(Status::resource_exhausted("all streams are taken")),
        }
    }
}

impl BlockServer {
    pub(crate) fn new(
        blocks: Blocks,
        dir: Arc<WorkerDir>,
        attempts: Arc<SharedAttempts>,
        transport: &Transport,
    ) -> Self {
        Self {
            blocks,
            dir,
            attempts,
            keyring: transport.keyring().cloned(),
            reads: ConcurrencyLimit::new(READS_MAX, READ_TURN_WAIT),
            writes: std::array::from_fn(|_| ConcurrencyLimit::new(WRITES_MAX, WRITE_TURN_WAIT)),
            copies: ConcurrencyLimit::new(COPIES_MAX, READ_TURN_WAIT),
            verifications: ConcurrencyLimit::new(VERIFICATIONS_MAX, READ_TURN_WAIT),
        }
    }

    /// Checks whether the caller has `right` on a dataset's blocks. Returns the ticket and its
    /// owner, for this worker to show to the next one. Masters need no ticket. Workers need none
    /// until all workers run a release that has tickets.
    fn admit(
        &self,
        caller: &Caller,
        dataset: DatasetId,
        right: BlockRight,
        shown: ShownTicket,
    ) -> Result<ShownTicket, Status> {
        let Caller::Known(identity) = caller else {
            return Ok(shown);
        };
        let (is_needed, is_passed_on) = match identity.role {
            Role::Client(_) => (true, false),
            Role::Worker => (self.blocks.needs_tickets(), !shown.owner.is_empty()),
            Role::Master => return Ok(shown),
        };
        let ShownTicket { ticket, owner } = shown;
        let owner = match is_passed_on {
            true => owner,
            false => Principal::from(identity).to_string(),
        };
        let shown = ShownTicket { ticket, owner };
        if is_needed {
            let judged = self.judge(&shown, dataset, right);
            judged.map_err(ticket_refused)?;
        }
        Ok(shown)
    }

    fn judge(
        &self,
        shown: &ShownTicket,
        dataset: DatasetId,
        right: BlockRight,
    ) -> Result<(), TicketError> {
        let owner: Principal = shown.owner.parse().map_err(|_| TicketError::Wrong)?;
        let ticket = Ticket {
            owner: &owner,
            dataset,
            right,
        };
        let keyring = self.keyring.as_ref().ok_or(TicketError::Wrong)?;
        ticket.check(&shown.ticket, keyring)
    }

    /// Returns an error if the call is meant for another worker.
    fn check(&self, worker: u32, cluster: &str) -> Result<Identity, Status> {
        let Some(identity) = self.blocks.identity() else {
            return Err(Status::unavailable("this worker has not registered yet"));
        };
        if identity.worker.0 == worker && cluster.parse() == Ok(identity.cluster) {
            return Ok(identity);
        }
        Err(status(
            Code::FailedPrecondition,
            format!(
                "this is {} of cluster {}, not the worker that this call is for",
                identity.worker, identity.cluster
            ),
            Kind::OtherWorker(v1::OtherWorker {}),
        ))
    }
}

/// Returns an error while this worker's disk fails, so that the sender turns to another worker at
/// once. A disk that is only slow takes blocks, because this may be the only worker.
pub(crate) fn check_disk(dir: &WorkerDir) -> Result<(), Status> {
    match dir.disk_failure() {
        Some(problem) => Err(Status::internal(problem)),
        None => Ok(()),
    }
}

/// Returns the answer to a caller whose ticket was refused.
pub(crate) fn ticket_refused(error: TicketError) -> Status {
    match error {
        TicketError::Over => Status::unauthenticated(error.to_string()),
        TicketError::Wrong => Status::permission_denied(error.to_string()),
    }
}

/// Wraps a ticket that belongs to the caller itself.
fn own(ticket: Bytes) -> ShownTicket {
    ShownTicket {
        ticket,
        owner: String::new(),
    }
}

#[tonic::async_trait]
impl BlockService for BlockServer {
    type ReadBlockStream = read::Answers;

    async fn write_block(
        &self,
        request: Request<Streaming<v1::WriteBlockRequest>>,
    ) -> Result<Response<v1::WriteBlockResponse>, Status> {
        let caller = vivat_ground::caller(request.extensions())?;
        let written = self.write(&caller, request.into_inner()).await;
        written.map(Response::new)
    }

    async fn read_block(
        &self,
        request: Request<v1::ReadBlockRequest>,
    ) -> Result<Response<Self::ReadBlockStream>, Status> {
        let caller = vivat_ground::caller(request.extensions())?;
        let read = self.read(&caller, request.into_inner()).await;
        read.map(Response::new)
    }

    async fn read_ranges(
        &self,
        request: Request<v1::ReadRangesRequest>,
    ) -> Result<Response<v1::ReadRangesResponse>, Status> {
        let caller = vivat_ground::caller(request.extensions())?;
        let read = self.ranges(&caller, request.into_inner()).await;
        read.map(Response::new)
    }

    async fn copy_block(
        &self,
        request: Request<v1::CopyBlockRequest>,
    ) -> Result<Response<v1::CopyBlockResponse>, Status> {
        let caller = vivat_ground::caller(request.extensions())?;
        self.copy(&caller, request.into_inner()).await?;
        Ok(Response::new(v1::CopyBlockResponse {}))
    }

    async fn list_held_blocks(
        &self,
        request: Request<v1::ListHeldBlocksRequest>,
    ) -> Result<Response<v1::ListHeldBlocksResponse>, Status> {
        self.list(&request.into_inner()).map(Response::new)
    }

    async fn verify_blocks(
        &self,
        request: Request<v1::VerifyBlocksRequest>,
    ) -> Result<Response<v1::VerifyBlocksResponse>, Status> {
        self.verify(request.into_inner()).await.map(Response::new)
    }
}
