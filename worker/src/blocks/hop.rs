//! Sends a block to the next worker of a pipeline, which passes it on to those after it.
//!
//! If a worker hangs, only the worker directly before it should give up. So each worker's timeout
//! grows with the number of workers after it, and that neighbour times out first.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};
use vivat_proto::v1;
use vivat_proto::v1::block_service_client::BlockServiceClient;
use vivat_proto::v1::write_block_request::Part;
use vivat_shared::dataset::Holder;
use vivat_shared::ids::WorkerId;
use vivat_store::Retention;

use super::error::FailedHop;
use super::pipeline::{Piece, Sink, WriteRequest};
use super::{Blocks, MESSAGE_BYTES_MAX};

/// Stall timeout for each worker downstream. It exceeds a worker's wait for a write permit.
const STALL_PER_HOP: Duration = Duration::from_secs(8);
/// Extra time for the answer, for each worker that it passes through.
const ANSWER_PER_HOP: Duration = Duration::from_secs(5);

/// The workers that have stored a block, and those that have not.
pub(super) type Answered = (Vec<WorkerId>, Vec<FailedHop>);

/// The connection to the next worker.
#[derive(Debug)]
pub(super) struct Hop {
    /// The next worker and those after it.
    hops: Vec<Holder>,
    sink: Sink<Result<v1::WriteBlockResponse, Status>>,
    /// Why this worker stopped sending.
    given_up: Option<&'static str>,
}

/// Starts forwarding a block. Returns `None` if no worker follows.
pub(super) fn start(blocks: &Blocks, order: WriteRequest) -> Option<Hop> {
    let hops = order.next;
    let first = hops.first()?.clone();
    let begin = v1::BeginBlock {
        block: Some(order.block.into()),
        worker: first.worker.0,
        cluster_id: order.identity.cluster.to_string(),
        bytes_max: order.bytes_max,
        next: hops.iter().skip(1).cloned().map(Into::into).collect(),
        ticket: order.ticket.ticket,
        ticket_owner: order.ticket.owner,
        next_tickets: order.next_tickets,
        is_temporary: order.retention == Retention::Temporary,
    };
    let sending = blocks.clone();
    let sink = Sink::start(blocks.runtime(), |pieces| async move {
        send(&sending, &first.address, begin, pieces).await
    });
    Some(Hop {
        hops,
        sink,
        given_up: None,
    })
}

impl Hop {
    pub(super) fn is_open(&self) -> bool {
        self.sink.is_open()
    }

    pub(super) async fn push(&mut self, piece: Piece) {
        let timeout = STALL_PER_HOP * self.depth();
        if !self.sink.push(piece, timeout).await {
            self.given_up = Some("it accepted no data for too long");
        }
    }

    /// Returns what the next worker says about itself and those after it.
    pub(super) async fn end(self, finish_max: Duration) -> Answered {
        let timeout = finish_max + ANSWER_PER_HOP * self.depth();
        let Self {
            hops,
            sink,
            given_up,
        } = self;
        if let Some(problem) = given_up {
            return nobody(&hops, problem);
        }
        match sink.end(timeout).await {
            Some(Ok(answer)) => sorted(&hops, answer),
            Some(Err(status)) => nobody(&hops, status.message()),
            None => nobody(&hops, "it did not answer in time"),
        }
    }

    fn depth(&self) -> u32 {
        u32::try_from(self.hops.len()).unwrap_or(u32::MAX)
    }
}

async fn send(
    blocks: &Blocks,
    address: &str,
    begin: v1::BeginBlock,
    pieces: mpsc::Receiver<Piece>,
) -> Result<v1::WriteBlockResponse, Status> {
    let Some(channel) = blocks.peers().get(address) else {
        return Err(Status::invalid_argument(format!(
            "`{address}` is not an address"
        )));
    };
    let request = |part| v1::WriteBlockRequest { part: Some(part) };
    let parts = ReceiverStream::new(pieces).map(|piece| match piece {
        Piece::Data(data) => Part::Data(data),
        Piece::Finish { bytes, crc32c } => Part::Finish(v1::FinishBlock { bytes, crc32c }),
    });
    let parts = stream::iter([Part::Begin(begin)]).chain(parts);
    let mut client = BlockServiceClient::new(channel).max_encoding_message_size(MESSAGE_BYTES_MAX);
    match client.write_block(Request::new(parts.map(request))).await {
        Ok(answer) => Ok(answer.into_inner()),
        Err(status) => {
            if std::error::Error::source(&status).is_some() {
                // The status was created on this side, because the connection broke.
                blocks.peers().give_up(address);
            }
            Err(status)
        }
    }
}

/// Reports all `hops` as failed, because the later ones are reachable only through the first.
fn nobody(hops: &[Holder], problem: &str) -> Answered {
    let mut failed = Vec::with_capacity(hops.len());
    let mut before: Option<WorkerId> = None;
    for hop in hops {
        failed.push(FailedHop {
            worker: hop.worker,
            problem: match before {
                None => problem.to_owned(),
                Some(first) => format!("it should have received it from {first}, which failed"),
            },
        });
        before = before.or(Some(hop.worker));
    }
    (Vec::new(), failed)
}

/// Splits `hops` into stored and failed. Ignores any other workers that the answer names.
fn sorted(hops: &[Holder], answer: v1::WriteBlockResponse) -> Answered {
    let mut workers = Vec::new();
    let mut failed = Vec::new();
    for hop in hops {
        let worker = hop.worker;
        if answer.workers.contains(&worker.0) {
            workers.push(worker);
            continue;
        }
        let told = answer
            .failed
            .iter()
            .find(|failed| failed.worker == worker.0);
        failed.push(FailedHop {
            worker,
            problem: told.map_or_else(
                || "no result was reported for it".to_owned(),
                |failed| failed.problem.clone(),
            ),
        });
    }
    (workers, failed)
}
