//! Receives a block, stores it, and passes it on.

use std::time::Duration;

use tonic::{Status, Streaming};
use vivat_identity::BlockRight;
use vivat_proto::error::required;
use vivat_proto::v1;
use vivat_proto::v1::write_block_request::Part;
use vivat_shared::caller::Caller;
use vivat_shared::dataset::Holder;
use vivat_shared::ids::WorkerId;
use vivat_shared::limits::REPLICAS_MAX;
use vivat_store::Retention;

use super::{BlockServer, WRITE_SORTS, check_disk, own};
use crate::blocks::error::{failed_hops, keep_status};
use crate::blocks::pipeline::{End, Pipeline, ShownTicket, WriteRequest};

/// A sender that is silent for this long counts as gone. Its other sink cannot stall it this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

impl BlockServer {
    /// Receives a block. If the sender is gone, silent or sends something invalid, the pipeline is
    /// dropped, and none of the block is kept.
    pub(super) async fn write(
        &self,
        caller: &Caller,
        mut parts: Streaming<v1::WriteBlockRequest>,
    ) -> Result<v1::WriteBlockResponse, Status> {
        let Some(Part::Begin(begin)) = next(&mut parts).await? else {
            return Err(Status::invalid_argument("a block begins with `begin`"));
        };
        let mut order = self.order(begin)?;
        let shown = std::mem::take(&mut order.ticket);
        let passed_on = self.admit(caller, order.block.dataset, BlockRight::Write, shown)?;
        order.ticket = match order.next_tickets.is_empty() {
            true => passed_on,
            false => own(order.next_tickets.remove(0)),
        };
        check_disk(&self.dir)?;
        let sort = order.next.len().min(WRITE_SORTS - 1);
        let _turn = self.writes[sort].turn().await?;
        let mut pipeline = Pipeline::start(&self.blocks, order);
        loop {
            match next(&mut parts).await? {
                Some(Part::Data(data)) => {
                    if !pipeline.push(data).await {
                        return answer(pipeline.end().await);
                    }
                }
                Some(Part::Finish(finish)) => {
                    let end = pipeline.finish(finish.bytes, finish.crc32c).await;
                    return answer(end);
                }
                Some(Part::Begin(_)) => {
                    return Err(Status::invalid_argument("a block begins once"));
                }
                None => return Err(Status::cancelled("the block is incomplete")),
            }
        }
    }

    fn order(&self, begin: v1::BeginBlock) -> Result<WriteRequest, Status> {
        let identity = self.check(begin.worker, &begin.cluster_id)?;
        let next: Vec<Holder> = begin.next.into_iter().map(Into::into).collect();
        let mut named: Vec<WorkerId> = next.iter().map(|hop| hop.worker).collect();
        named.push(identity.worker);
        named.sort_unstable();
        if named.len() > usize::from(REPLICAS_MAX) || named.windows(2).any(|two| two[0] == two[1]) {
            let problem = format!("a pipeline has at most {REPLICAS_MAX} hops, each once");
            return Err(Status::invalid_argument(problem));
        }
        if begin.next_tickets.len() > next.len() {
            return Err(Status::invalid_argument("more tickets than hops"));
        }
        Ok(WriteRequest {
            block: required(begin.block, "block")?.into(),
            bytes_max: begin.bytes_max,
            retention: if begin.is_temporary {
                Retention::Temporary
            } else {
                Retention::Lasting
            },
            next,
            ticket: ShownTicket {
                ticket: begin.ticket,
                owner: begin.ticket_owner,
            },
            next_tickets: begin.next_tickets,
            identity,
        })
    }
}

async fn next(parts: &mut Streaming<v1::WriteBlockRequest>) -> Result<Option<Part>, Status> {
    let message = match tokio::time::timeout(SILENCE_MAX, parts.message()).await {
        Ok(message) => message?,
        Err(_elapsed) => return Err(Status::deadline_exceeded("the sender is silent")),
    };
    let Some(message) = message else {
        return Ok(None);
    };
    Ok(Some(required(message.part, "part")?))
}

fn answer(end: End) -> Result<v1::WriteBlockResponse, Status> {
    if let (Some(error), true) = (&end.own, end.workers.is_empty()) {
        let own = keep_status(error);
        let (code, details) = (own.code(), own.details().to_vec());
        let message = failed_hops(&end.failed);
        return Err(Status::with_details(code, message, details.into()));
    }
    let failed = end.failed.into_iter();
    Ok(v1::WriteBlockResponse {
        workers: end.workers.into_iter().map(|worker| worker.0).collect(),
        failed: failed
            .map(|hop| v1::FailedHop {
                worker: hop.worker.0,
                problem: hop.problem,
            })
            .collect(),
    })
}
