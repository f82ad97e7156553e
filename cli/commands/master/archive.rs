//! Moves ended jobs to datasets before the masters forget them.
//!
//! This task runs beside every master, but works only on the leader. It writes the jobs that are
//! due to a new dataset, one line each, as `vivat job list -o ndjson` prints them. The leader makes
//! the dataset visible and forgets its jobs in one step, so no job is lost or stored twice. After a
//! failure the jobs stay in the state, and the task retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use tokio::time::Instant;
use vivat_client::data::{BlockBytes, BlockSender, Opened, Workers};
use vivat_client::{ClientOptions, LeaderClient};
use vivat_identity::Authority;
use vivat_master::leader::{Gate, Leader};
use vivat_shared::dataset::{
    BLOCK_BYTES_DEFAULT, DatasetFile, DatasetSpec, REPLICAS_DEFAULT, Shape,
};
use vivat_shared::identity::{Access, JOBS_OWNER, Role};
use vivat_shared::ids::JobId;
use vivat_shared::job::InputFormat;
use vivat_shared::shown::with_sources;
use vivat_view::failure::Failure;
use vivat_view::job::Job;
use vivat_view::worker_names;

use crate::access::identity::self_issued;

/// How often the leader is asked for jobs that are due.
const TICK: Duration = Duration::from_secs(1);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(10);
/// Deadline for writing one dataset.
const DEADLINE: Duration = Duration::from_secs(300);
/// Maximum number of jobs in one dataset. A full batch is stored without waiting.
const JOBS_MAX: usize = 1_000;
/// No more jobs are added to a dataset of this size, so that it fits in one block.
const BYTES_MAX: usize = 32 << 20;
/// The file in each dataset.
const FILE: &str = "jobs.jsonl";

/// Where ended jobs go.
#[derive(Debug, Clone)]
pub struct JobStore {
    /// Prefix of the datasets' names.
    pub name: String,
    /// How long to collect jobs into one batch.
    pub every: Duration,
}

/// Returns a client with an identity of its own, for a process that has the authority's key.
///
/// # Errors
///
/// If the system provides no random numbers.
pub fn client(address: &str, authority: Option<Arc<Authority>>) -> Result<LeaderClient, Failure> {
    let mut options = ClientOptions::default();
    if let Some(authority) = authority {
        options.transport = self_issued(&authority, Role::Client(Access::Admin), JOBS_OWNER)?;
    }
    Ok(LeaderClient::new(vec![address.to_owned()], options))
}

impl JobStore {
    /// Stores jobs whenever the master behind the gate leads. Never returns.
    pub async fn run(self, gate: Gate, client: LeaderClient) {
        let mut stored_at: Option<Instant> = None;
        loop {
            tokio::time::sleep(TICK).await;
            let Ok(leader) = gate.current() else {
                continue;
            };
            let mut jobs = leader.unstored_jobs();
            let is_time = stored_at.is_none_or(|at| at.elapsed() >= self.every);
            if jobs.is_empty() || (jobs.len() < JOBS_MAX && !is_time) {
                continue;
            }
            jobs.truncate(JOBS_MAX);
            leader.begin_storing(&jobs);
            let storing = tokio::time::timeout(DEADLINE, self.store(&leader, &client, &jobs));
            let outcome = storing.await;
            match outcome.unwrap_or_else(|_| Err(Failure::timeout("it took too long"))) {
                Ok(count) => {
                    tracing::info!(count, "ended jobs stored");
                    stored_at = Some(Instant::now());
                    leader.note_storing(None);
                }
                Err(failure) => {
                    let (count, problem) = (jobs.len(), failure.message);
                    tracing::warn!(count, problem = %problem, "ended jobs could not be stored");
                    leader.note_storing(Some(problem));
                    // Leadership may change during the pause, and the next leader must not wait.
                    drop(leader);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Moves jobs to a new dataset. Returns how many were moved.
    async fn store(
        &self,
        leader: &Leader,
        client: &LeaderClient,
        jobs: &[JobId],
    ) -> Result<usize, Failure> {
        let (lines, ends) = describe(client, jobs).await?;
        let count = ends.len();
        if count == 0 {
            return Ok(0);
        }
        let spec = DatasetSpec {
            name: dataset_name(&self.name, Timestamp::now()),
            format: InputFormat::Text,
            shape: Shape::File,
            replicas: REPLICAS_DEFAULT,
        };
        let key = format!("jobs-{:032x}", rand::random::<u128>());
        let opened = client.open_dataset(&key, &spec).await?;
        let sealed = fill(leader, client, opened, lines, ends).await;
        if sealed.is_err() {
            // The leader refuses this if the seal succeeded and only its reply was lost. If this
            // call fails, the leader abandons the dataset after a timeout.
            let _refused = client.abandon_dataset(opened.dataset).await;
        }
        sealed.map(|()| count)
    }
}

/// Returns the name for a dataset created at `at`.
fn dataset_name(name: &str, at: Timestamp) -> String {
    format!("{name}-{}", at.strftime("%Y-%m-%dT%H%M%SZ"))
}

/// Returns a line for each job that has ended, and when it ended.
async fn describe(
    client: &LeaderClient,
    jobs: &[JobId],
) -> Result<(Vec<u8>, BTreeMap<JobId, u64>), Failure> {
    let nodes = client.list_workers_briefly().await?;
    if !nodes.iter().any(|node| node.worker.state.is_connected()) {
        return Err(Failure::failed("no worker is connected to store them"));
    }
    let names = worker_names::from_nodes(&nodes);
    let (mut lines, mut ends) = (Vec::new(), BTreeMap::new());
    for job in jobs {
        if lines.len() >= BYTES_MAX {
            break;
        }
        let view = client.get_job(*job).await?;
        // A job without an end time has just been retried.
        if let Some(ended_at_ms) = view.finished_at_ms {
            let line = serde_json::json!(Job::new(&view, &names)).to_string();
            lines.extend_from_slice(line.as_bytes());
            lines.push(b'\n');
            ends.insert(*job, ended_at_ms);
        }
    }
    Ok((lines, ends))
}

/// Writes the only block of a dataset, and lets the leader seal it.
async fn fill(
    leader: &Leader,
    client: &LeaderClient,
    opened: Opened,
    lines: Vec<u8>,
    ends: BTreeMap<JobId, u64>,
) -> Result<(), Failure> {
    let lines = Bytes::from(lines);
    let file = DatasetFile {
        name: FILE.to_owned(),
        bytes: lines.len() as u64,
        crc32c: crc32c::crc32c(&lines),
    };
    let workers = Workers::of(client).await?;
    let (replicas, block_bytes) = (REPLICAS_DEFAULT, BLOCK_BYTES_DEFAULT);
    let mut sender = BlockSender::start(client, &workers, opened, replicas, block_bytes);
    sender.send(BlockBytes::new(vec![lines])).await?;
    sender.finish().await?;
    let storing = leader.store_jobs(opened.dataset, file, ends).await;
    storing.map_err(|error| Failure::failed(with_sources(&error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_datasets_sort_by_time() {
        let at = |seconds| Timestamp::from_second(seconds).expect("a time");
        let first = dataset_name("jobs", at(1_795_000_000));
        assert_eq!(first, "jobs-2026-11-18T110640Z");
        assert!(first < dataset_name("jobs", at(1_795_100_000)));
    }
}
