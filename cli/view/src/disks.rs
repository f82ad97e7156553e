//! Shows which workers are full, and whose data fills them.
//!
//! Workers judge their own disks. The leader decides which owners a caller may see.

use std::cmp::Reverse;
use std::time::Duration;

use serde::Serialize;
use vivat_client::{LeaderClient, LimitClient, NodeView};
use vivat_shared::owner_limits::OwnerUse;
use vivat_shared::view::WorkerLimit;

use crate::quantity::ByteSize;
use crate::worker_names::{self, NamedWorker};

/// So many owners are named, and in a text so many workers.
const NAMED_MAX: usize = 5;
/// How long to wait for the list of owners.
const ASKED_FOR_MAX: Duration = Duration::from_secs(1);
const HINT: &str = "make room with `vivat data ls` and `vivat data rm NAME`, or add workers";

/// Returns true if a connected worker has hardly any room for datasets.
pub fn is_full(node: &NodeView) -> bool {
    node.worker.state.is_connected()
        && matches!(
            node.held_by,
            Some(WorkerLimit::Disk | WorkerLimit::FullDisk)
        )
}

/// The full workers, and the largest owners if any worker is full.
#[derive(Default)]
pub struct FullDisks {
    /// `None` if no leader has listed the workers.
    full_workers: Option<Vec<FullWorker>>,
    largest_owners: Vec<LargeOwner>,
}

#[derive(Serialize)]
struct FullWorker {
    #[serde(flatten)]
    worker: NamedWorker,
    disk_bytes: u64,
    disk_used_bytes: u64,
    /// True if not even small tasks have room.
    is_file_system_full: bool,
}

#[derive(Serialize)]
struct LargeOwner {
    owner: Option<String>,
    disk_bytes_used: u64,
}

impl FullDisks {
    /// Finds the full workers. Asks the leader for the owners only if there are some.
    pub async fn fetch(client: &LeaderClient, nodes: Option<&[NodeView]>) -> Self {
        let Some(nodes) = nodes else {
            return Self::default();
        };
        let names = worker_names::from_nodes(nodes);
        let workers: Vec<FullWorker> = nodes
            .iter()
            .filter(|node| is_full(node))
            .map(|node| FullWorker {
                worker: NamedWorker::new(node.worker.worker_id, &names),
                disk_bytes: node.drain.disk_bytes,
                disk_used_bytes: node.drain.disk_used_bytes,
                is_file_system_full: node.held_by == Some(WorkerLimit::FullDisk),
            })
            .collect();

        let mut largest_owners = Vec::new();
        if !workers.is_empty() {
            let limits = LimitClient::new(client);
            // A leader of release 0.5.0 refuses the request.
            if let Ok(Ok(view)) = tokio::time::timeout(ASKED_FOR_MAX, limits.list()).await {
                largest_owners = largest(view.owners);
            }
        }
        Self {
            full_workers: Some(workers),
            largest_owners,
        }
    }

    /// Adds its fields to the JSON of a cluster's status.
    pub fn add_to(&self, status: &mut serde_json::Value) {
        status["full_workers"] = serde_json::json!(self.full_workers);
        status["largest_owners"] = serde_json::json!(self.largest_owners);
    }

    /// Returns lines for people, or none if no worker is full.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(workers) = self.name_workers(true) {
            lines.push(format!(
                "no room for tasks on {workers}: the file system is full"
            ));
        }
        if let Some(workers) = self.name_workers(false) {
            lines.push(format!("little or no room for datasets on {workers}"));
        }
        if !lines.is_empty() {
            lines.extend(self.describe_owners());
            lines.push(HINT.to_owned());
        }
        lines
    }

    fn name_workers(&self, is_file_system_full: bool) -> Option<String> {
        let mut names: Vec<String> = self
            .full_workers
            .iter()
            .flatten()
            .filter(|full| full.is_file_system_full == is_file_system_full)
            .map(|full| full.worker.to_string())
            .collect();
        if let more @ 1.. = names.len().saturating_sub(NAMED_MAX) {
            names.truncate(NAMED_MAX);
            names.push(format!("and {more} more"));
        }
        (!names.is_empty()).then(|| names.join(", "))
    }

    fn describe_owners(&self) -> Option<String> {
        let owners: Vec<String> = self
            .largest_owners
            .iter()
            .filter_map(|large| {
                let name = large.owner.as_ref()?;
                Some(format!("{name} stores {}", ByteSize(large.disk_bytes_used)))
            })
            .collect();
        match owners.as_slice() {
            [] => None,
            // The caller must not conclude that nobody stores more.
            [only] => Some(format!("{only} (only admins see all owners)")),
            several => Some(several.join(", ")),
        }
    }
}

fn largest(mut owners: Vec<OwnerUse>) -> Vec<LargeOwner> {
    owners.retain(|usage| usage.disk_bytes_used > 0);
    owners.sort_by_key(|usage| Reverse(usage.disk_bytes_used));
    owners
        .iter()
        .take(NAMED_MAX)
        .map(|usage| LargeOwner {
            owner: usage.owner.as_ref().map(ToString::to_string),
            disk_bytes_used: usage.disk_bytes_used,
        })
        .collect()
}
