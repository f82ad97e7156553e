//! Reads what an attempt wrote to standard error. The full text is in stored blocks. For failed
//! attempts, the Raft log also has the tail. While an attempt runs, its worker has the text.

use std::collections::BTreeMap;

use bytes::Bytes;
use vivat_client::data::{BlockFetch, BlockView, DataError, Workers};
use vivat_client::{LeaderClient, NodeView};
use vivat_shared::dataset::Holder;
use vivat_shared::ids::{JobId, WorkerId};
use vivat_shared::limits::OUTPUT_TAIL_BYTES_MAX;
use vivat_shared::logs::LogEntry;
use vivat_shared::timeline::AttemptSpan;

/// Returns the whole text, or its end and the reason why the rest is missing.
pub async fn text(
    client: &LeaderClient,
    workers: &Workers,
    entry: &LogEntry,
    tail: bool,
) -> (String, Option<String>) {
    let has_end = !entry.tail.is_empty();
    if (tail && has_end) || entry.blocks.is_empty() {
        return (entry.tail.clone(), None);
    }
    match stored(client, workers, entry).await {
        Ok(bytes) => {
            let from = match tail {
                true => bytes.len().saturating_sub(OUTPUT_TAIL_BYTES_MAX),
                false => 0,
            };
            (String::from_utf8_lossy(&bytes[from..]).into_owned(), None)
        }
        Err(error) => (entry.tail.clone(), Some(error.to_string())),
    }
}

/// The logs of a job's running attempts.
pub struct RunningLogs {
    workers: Workers,
    addresses: BTreeMap<WorkerId, String>,
    ticket: Bytes,
}

impl RunningLogs {
    /// Prepares to ask these workers. Returns `None` if the leader gives no ticket.
    pub async fn open(
        client: &LeaderClient,
        workers: &Workers,
        job: JobId,
        nodes: &[NodeView],
    ) -> Option<Self> {
        let nodes = nodes.iter().map(|node| &node.worker);
        let addresses = nodes.map(|worker| (worker.worker_id, worker.address.clone()));
        Some(Self {
            workers: workers.clone(),
            addresses: addresses.collect(),
            ticket: client.log_ticket(job).await.ok()?,
        })
    }

    /// Returns the end of what an attempt has written so far; `None` if it has ended or its worker
    /// does not answer.
    pub async fn end(&self, span: &AttemptSpan) -> Option<String> {
        let holder = Holder {
            worker: span.worker,
            address: self.addresses.get(&span.worker)?.clone(),
        };
        let ticket = self.ticket.clone();
        let reading = self.workers.running_log(&holder, span.attempt, ticket);
        let text = reading.await.ok()?;
        Some(String::from_utf8_lossy(&text).into_owned())
    }
}

/// Returns the ticket for all logs of a job, which are blocks of one dataset.
async fn ticket(client: &LeaderClient, entry: &LogEntry) -> Result<Bytes, DataError> {
    let Some(block) = entry.blocks.first() else {
        return Ok(Bytes::new());
    };
    let listed = client.list_blocks(block.summary.id.dataset, 0, 1).await?;
    let first = listed.items.into_iter().next();
    Ok(first.map(|block| block.ticket).unwrap_or_default())
}

async fn stored(
    client: &LeaderClient,
    workers: &Workers,
    entry: &LogEntry,
) -> Result<Vec<u8>, DataError> {
    let mut all = Vec::new();
    let ticket = ticket(client, entry).await?;
    for (position, block) in (0_u32..).zip(&entry.blocks) {
        let block = BlockView {
            summary: block.summary,
            holders: block.holders.clone(),
            lost_holders: Vec::new(),
            ticket: ticket.clone(),
        };
        let name = format!("the log of {}", entry.attempt);
        let mut fetch = BlockFetch::new(client.clone(), workers.clone(), name, position, block);
        while let Some(bytes) = fetch.next().await? {
            all.extend_from_slice(&bytes);
        }
    }
    Ok(all)
}
