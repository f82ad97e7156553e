//! Writes a block of an attempt with all its copies (S22).
//!
//! The leader names the other workers. If one of them fails, or there was no leader, the finished
//! block is read back and sent to another. It has fewer copies only if a leader has said that no
//! further worker can take it.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use tonic::Code;
use vivat_client::services::Data;
use vivat_client::{ClientError, LeaderClient};
use vivat_proto::error::detail_of;
use vivat_proto::v1;
use vivat_shared::dataset::{Holder, LocatedBlock, REPLICAS_DEFAULT, ReplicatedBlock};
use vivat_shared::ids::{BlockId, WorkerId};
use vivat_store::Retention;

use crate::blocks::{BlockOutput, Blocks, NextHops, WrittenBlock};
use crate::held::LeaderWaits;

/// How long a new block waits for a leader. After that it is written here first.
const PLACE_BUDGET: Duration = Duration::from_secs(10);
/// Timeout of one call to the leader.
const PLACE_TIMEOUT: Duration = Duration::from_secs(2);
/// If so many workers take no copy, the fault is likely this worker's, and its attempt fails.
const REFUSALS_MAX: usize = 16;

/// Stores the blocks of one attempt. Drop its futures when the attempt is stopped.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Replicator<'t> {
    pub(crate) blocks: &'t Blocks,
    pub(crate) leader: &'t LeaderClient,
    pub(crate) leader_waits: &'t LeaderWaits,
    /// This worker, which stores the first copy.
    pub(crate) worker: WorkerId,
    pub(crate) retention: Retention,
}

/// A block that is being written.
#[derive(Debug)]
pub(crate) struct OpenBlock {
    pub(crate) output: BlockOutput,
    /// The other workers that were chosen for it.
    chosen: Vec<Holder>,
}

/// The leader's answer.
enum Placement {
    Found { hops: NextHops, read_ticket: Bytes },
    NoWorker,
    NoAnswer,
}

impl Replicator<'_> {
    /// Starts a block of at most `bytes_max`, on workers that have room for `room_bytes`.
    /// `part_bytes` is the size of the earlier blocks of its part.
    pub(crate) async fn begin(
        self,
        block: BlockId,
        part_bytes: u64,
        room_bytes: u64,
        bytes_max: u64,
    ) -> io::Result<OpenBlock> {
        let hops = match self.place(block, part_bytes, room_bytes, &[]).await? {
            Placement::Found { hops, .. } => hops,
            Placement::NoWorker | Placement::NoAnswer => NextHops::default(),
        };
        Ok(OpenBlock {
            chosen: hops.workers.clone(),
            output: self.blocks.write(block, bytes_max, self.retention, hops),
        })
    }

    /// Ends a block, and makes its missing copies. For those it waits for a leader, as the
    /// attempt's report would.
    pub(crate) async fn finish(self, open: OpenBlock) -> io::Result<ReplicatedBlock> {
        let OpenBlock { output, mut chosen } = open;
        let mut block = stored(output.finish().await.map_err(io::Error::other)?);
        let summary = block.summary;
        while block.workers.len() < usize::from(REPLICAS_DEFAULT) {
            let placement = self.place(summary.id, 0, summary.bytes, &chosen).await?;
            let (hops, read_ticket) = match placement {
                Placement::Found { hops, read_ticket } => (hops, read_ticket),
                Placement::NoWorker => break,
                Placement::NoAnswer => continue,
            };
            if chosen.len() >= REFUSALS_MAX {
                return Err(io::Error::other(format!(
                    "{REFUSALS_MAX} workers took no copy of {}; this worker's log says why",
                    summary.id
                )));
            }

            let mut holders = chosen.clone();
            holders.retain(|holder| block.workers.contains(&holder.worker));
            chosen.extend_from_slice(&hops.workers);
            let source = LocatedBlock { summary, holders };
            for worker in self.resend(&source, read_ticket, hops).await? {
                if !block.workers.contains(&worker) {
                    block.workers.push(worker);
                }
            }
        }
        Ok(block)
    }

    /// Reads a block and writes it again. Returns the workers that have taken it, or an error if it
    /// cannot be read.
    async fn resend(
        self,
        source: &LocatedBlock,
        read_ticket: Bytes,
        hops: NextHops,
    ) -> io::Result<Vec<WorkerId>> {
        let summary = source.summary;
        let input = self
            .blocks
            .read(source, 0..summary.bytes)
            .map_err(io::Error::other)?;
        let mut input = input.with_ticket(read_ticket);
        let mut output = self
            .blocks
            .write(summary.id, summary.bytes, self.retention, hops);
        let written = loop {
            let Some(piece) = input.next().await.map_err(io::Error::other)? else {
                break output.finish().await;
            };
            if let Err(error) = output.write(piece).await {
                break Err(error);
            }
        };
        match written {
            Ok(written) => Ok(stored(written).workers),
            Err(error) => {
                tracing::warn!(block = %summary.id, error = %error, "a copy was not made");
                Ok(Vec::new())
            }
        }
    }

    /// Asks the leader for other workers than this one and those that were chosen before.
    async fn place(
        self,
        block: BlockId,
        part_bytes: u64,
        bytes: u64,
        chosen: &[Holder],
    ) -> io::Result<Placement> {
        let avoided = chosen
            .iter()
            .map(|holder| holder.worker)
            .chain([self.worker]);
        let request = v1::PlaceBlocksRequest {
            dataset: block.dataset.0,
            block_index: block.index,
            part_bytes,
            count: 1,
            replicas: u32::from(REPLICAS_DEFAULT - 1),
            block_bytes: bytes,
            avoid: avoided.map(|worker| worker.0).collect(),
            near_host: String::new(),
            is_temporary: self.retention == Retention::Temporary,
        };
        let call =
            self.leader
                .ask_within(PLACE_BUDGET, PLACE_TIMEOUT, Data::place_blocks, &request);
        match self.leader_waits.watch(call).await {
            Ok(answer) => Ok(Placement::from_answer(answer)),
            Err(ClientError::NoLeader { .. }) => Ok(Placement::NoAnswer),
            Err(ClientError::Refused(status)) => match (detail_of(&status), status.code()) {
                (Some(v1::error_detail::Kind::NoRoom(_)), _) => Ok(Placement::NoWorker),
                // The leader was busy for the whole budget.
                (None, Code::Aborted | Code::ResourceExhausted) => Ok(Placement::NoAnswer),
                _ => Err(io::Error::other(ClientError::Refused(status))),
            },
            Err(error @ ClientError::BadAnswer { .. }) => Err(io::Error::other(error)),
        }
    }
}

impl Placement {
    fn from_answer(answer: v1::PlaceBlocksResponse) -> Self {
        let pipeline = answer.pipelines.into_iter().next().unwrap_or_default();
        if pipeline.hops.is_empty() {
            return Self::NoWorker;
        }
        Self::Found {
            hops: NextHops {
                workers: pipeline.hops.into_iter().map(Holder::from).collect(),
                ticket: answer.ticket,
                next_tickets: pipeline.write_tickets,
            },
            read_ticket: answer.read_ticket,
        }
    }
}

/// Logs the workers that have not stored a block, and returns the block with the others.
fn stored(written: WrittenBlock) -> ReplicatedBlock {
    for failed in &written.failed {
        tracing::warn!(
            block = %written.block.summary.id,
            worker_id = %failed.worker,
            problem = failed.problem,
            "a replica of an output's block was not written"
        );
    }
    written.block
}
