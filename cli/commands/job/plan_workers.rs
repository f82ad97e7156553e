//! What `job plan` says of the workers: which of them a job can use.

use std::path::{Path, PathBuf};

use vivat_client::{LeaderClient, NodeView, host};
use vivat_shared::job::StepSpec;
use vivat_shared::resources::Resources;
use vivat_shared::view::WorkerState;

use crate::commands::submit::needs_upload;
use crate::failure::Failure;
use crate::spec::Draft;
use crate::worker_settings::{opens, runs};

/// The workers of a cluster, and what decides which of them this job can use.
#[derive(Debug, Default)]
pub struct Workers {
    pub nodes: Vec<NodeView>,
    /// The job's local files are copied to the cluster first, so any worker can run it.
    pub needs_upload: bool,
    /// The job's local files.
    files: Vec<PathBuf>,
    steps: Vec<StepSpec>,
}

impl Workers {
    pub async fn fetch(client: &LeaderClient, draft: &Draft) -> Result<Self, Failure> {
        let files: Vec<&Path> = draft.files_of_this_host().collect();
        Ok(Self {
            nodes: client.list_workers().await?,
            needs_upload: needs_upload(client, &files).await?,
            files: files.into_iter().map(Path::to_owned).collect(),
            steps: draft.steps.clone(),
        })
    }

    /// Returns why a worker would get none of the job's tasks, or `None` if it can get some.
    pub fn unfit(&self, node: &NodeView) -> Option<&'static str> {
        match node.worker.state {
            WorkerState::Lost => Some("lost"),
            WorkerState::Stopped => Some("stopped"),
            WorkerState::Draining => Some("draining"),
            WorkerState::Live => {
                let has = Resources::from_labels(&node.worker.labels);
                let reads_here = !self.files.is_empty() && !self.needs_upload;
                if reads_here && node.host != host::identity() {
                    Some("it does not see the paths of this machine")
                } else if reads_here && !opens(node, &self.files) {
                    Some("it does not open the job's files (--files)")
                } else if !self.steps.iter().any(|step| runs(node, step)) {
                    Some("its settings forbid the job's programs")
                } else if !self
                    .steps
                    .iter()
                    .any(|step| has.covers(&Resources::from_step(step)))
                {
                    Some("it lacks what the tasks need (--resources)")
                } else {
                    None
                }
            }
        }
    }

    pub fn fit(&self) -> impl Iterator<Item = &NodeView> {
        self.nodes.iter().filter(|node| self.unfit(node).is_none())
    }

    pub fn slots(&self) -> u32 {
        self.fit().map(|node| node.worker.slots).sum()
    }
}
