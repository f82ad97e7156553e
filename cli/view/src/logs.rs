//! Reads what an attempt wrote to standard error. The full text is in stored blocks. For failed
//! attempts, the Raft log also has the tail. While an attempt runs, its worker has the text.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;
use vivat_client::data::{BlockFetch, BlockView, DataError, Workers};
use vivat_client::json::timestamp;
use vivat_client::{LeaderClient, NodeView};
use vivat_shared::dataset::Holder;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{AttemptId, JobId, WorkerId};
use vivat_shared::limits::OUTPUT_TAIL_BYTES_MAX;
use vivat_shared::logs::{LogEntry, failed_inputs_block};
use vivat_shared::masking::{masked, masked_bytes};
use vivat_shared::timeline::AttemptSpan;

use crate::worker_names::{NamedWorker, WorkerNames};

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
    let list = failed_inputs_block(entry.attempt);
    match stored(client, workers, entry, |block| block.summary.id != list).await {
        Ok(bytes) => {
            // Workers before release 0.8.0 have not masked URLs.
            let bytes = masked_bytes(&bytes);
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
        Some(masked(&String::from_utf8_lossy(&text)).into_owned())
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

/// Reads the wanted blocks of a log.
pub(crate) async fn stored(
    client: &LeaderClient,
    workers: &Workers,
    entry: &LogEntry,
    is_wanted: impl Fn(&LocatedBlock) -> bool,
) -> Result<Vec<u8>, DataError> {
    let mut all = Vec::new();
    let ticket = ticket(client, entry).await?;
    for (position, block) in (0_u32..).zip(&entry.blocks) {
        if !is_wanted(block) {
            continue;
        }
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

/// The standard error of an attempt.
#[derive(Serialize)]
pub struct Log {
    attempt: String,
    task: String,
    /// Where the attempt ran.
    #[serde(flatten)]
    pub worker: NamedWorker,
    /// When it ended.
    pub ended_at: Option<String>,
    /// How it ended, or what it does.
    pub state: &'static str,
    /// What it last reported, while it runs.
    pub status: String,
    problem: String,
    bytes: u64,
    truncated: bool,
    /// What it wrote.
    pub text: String,
    /// Why only the end of the text could be read.
    pub only_the_end_because: Option<String>,
}

impl Log {
    /// Creates the log of an attempt that has stored none.
    pub fn new(attempt: AttemptId, worker: NamedWorker, state: &'static str, text: String) -> Self {
        Self {
            attempt: attempt.to_string(),
            task: attempt.task.to_string(),
            worker,
            ended_at: None,
            state,
            status: String::new(),
            problem: String::new(),
            bytes: text.len() as u64,
            truncated: false,
            text,
            only_the_end_because: None,
        }
    }

    /// Creates a stored log from what [`text`] has read.
    pub fn stored(entry: &LogEntry, read: (String, Option<String>), names: &WorkerNames) -> Self {
        let worker = NamedWorker::new(entry.worker, names);
        Self {
            ended_at: Some(timestamp(entry.at_ms)),
            problem: entry.problem.clone(),
            bytes: entry.bytes,
            truncated: entry.truncated,
            only_the_end_because: read.1,
            ..Self::new(entry.attempt, worker, entry.end.word(), read.0)
        }
    }
}
