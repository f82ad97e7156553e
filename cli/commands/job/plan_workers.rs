//! What `job plan` says of the workers: which of them the scheduler would use.

use serde::Serialize;
use vivat_client::{NodeView, host};
use vivat_shared::ids::{JobId, RoundId, TaskId, TaskKind};
use vivat_shared::job::{JobSpec, OutputLocation, Visibility};
use vivat_shared::permission;
use vivat_shared::resources::Resources;
use vivat_shared::secrets;
use vivat_shared::view::WorkerState;
use vivat_view::worker_names::{self, NamedWorker};

/// A worker, and why the job cannot use it.
#[derive(Serialize)]
pub struct Candidate {
    #[serde(flatten)]
    pub worker: NamedWorker,
    pub slots: u32,
    pub fits: bool,
    pub reason: Option<&'static str>,
}

/// Checks each worker. `reads_here` is true if workers would open files of this machine.
pub fn candidates(
    nodes: &[NodeView],
    mut spec: JobSpec,
    reads_here: bool,
    is_for_admin: bool,
) -> Vec<Candidate> {
    if !reads_here {
        // Local files become datasets, which every worker can read.
        spec.inputs
            .retain(|it| it.visibility == Visibility::Everyone);
        spec.side_files
            .retain(|it| it.location.visibility == Visibility::Everyone);
        if let OutputLocation::Directory { visibility, .. } = &spec.output
            && *visibility != Visibility::Everyone
        {
            spec.output = OutputLocation::Dataset { name: None };
        }
    }
    let names = worker_names::from_nodes(nodes);
    let candidate = |node: &NodeView| {
        let settings = permission::WorkerSettings {
            labels: &node.worker.labels,
            is_for_admin,
        };
        let reason = refusal(node, settings, &spec, reads_here);
        Candidate {
            worker: NamedWorker::new(node.worker.worker_id, &names),
            slots: node.worker.slots,
            fits: reason.is_none(),
            reason,
        }
    };
    nodes.iter().map(candidate).collect()
}

/// Returns why the worker can run none of the job's steps.
fn refusal(
    node: &NodeView,
    settings: permission::WorkerSettings<'_>,
    spec: &JobSpec,
    reads_here: bool,
) -> Option<&'static str> {
    if node.worker.state != WorkerState::Live {
        return Some(node.worker.state.word());
    }
    if reads_here && node.host != host::identity() {
        return Some("it does not see the paths of this machine");
    }
    if !secrets::names(spec)
        .iter()
        .all(|name| node.secrets.usable.contains(name))
    {
        return Some("it does not have the job's secrets for you (--secrets)");
    }
    let (labels, job, round) = (&node.worker.labels, JobId(0), 0);
    let refusals = (0..).zip(&spec.steps).map(|(step, _)| {
        let task = TaskId {
            round: RoundId { job, step, round },
            kind: TaskKind::Map,
            index: 0,
        };
        let lacks = !Resources::from_labels(labels).covers(&Resources::for_task(spec, task));
        permission::refusal(settings, spec, task)
            .or(lacks.then_some("it lacks what the tasks need (--resources)"))
    });
    refusals.collect::<Option<Vec<_>>>()?.first().copied()
}
