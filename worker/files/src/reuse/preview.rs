//! Says what `--reuse` would run, without a job.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::spawn_blocking;
use vivat_client::LeaderClient;
use vivat_engine::Executable;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{ClusterId, DatasetId, JobId};
use vivat_shared::job::{JobSpec, OutputLocation};

use super::{Earlier, Reason, named_inputs};
use crate::results::Recipe;
use crate::sink::OutputPaths;
use crate::sink::objects::{ObjectOutput, Owner};
use crate::source::{files_of, waiting};

/// Counts the inputs of a job by the reason why they would run, or would not. `program` is that of
/// its only step, and `replaced` the dataset that has the output's name. Side files must be local.
///
/// # Errors
///
/// An input, a side file or the earlier result cannot be read.
pub async fn preview_reuse(
    spec: JobSpec,
    program: Box<dyn Executable>,
    leader: Option<&LeaderClient>,
    replaced: Option<DatasetId>,
) -> Result<BTreeMap<Reason, u64>, FailureCause> {
    let mut listed = Vec::new();
    for pattern in &spec.inputs {
        listed.push((pattern.clone(), files_of(pattern, leader).await?));
    }
    let mut earlier = Earlier::default();
    if let Some((leader, dataset)) = leader.zip(replaced) {
        earlier =
            Earlier::from_dataset(dataset, &crate::datasets::manifest(leader, dataset).await?);
    }
    let (waiting, cluster, job) = (waiting(), ClusterId(0), JobId(0));
    let count = move || {
        let mut counts = BTreeMap::new();
        let (Some(step), Some(program)) = (spec.steps.first(), program.as_per_file()) else {
            return Ok(counts);
        };
        let mut earlier = match &spec.output {
            OutputLocation::Directory { .. } => {
                Earlier::from_store(&OutputPaths::new(&spec.output, cluster, job)?, |_| true)?
            }
            OutputLocation::Objects { url } => {
                let output =
                    ObjectOutput::new(&Arc::default(), url, Owner { cluster, job }, waiting);
                Earlier::from_store(&output?, |_| true)?
            }
            OutputLocation::Dataset { .. } => earlier,
        };
        let side_files = spec.side_files.iter();
        let side_files = side_files.map(|it| (it.name.clone(), it.location.path.clone().into()));
        let recipe = Recipe::new(step, program, &side_files.collect())?;
        for input in named_inputs(listed, &spec.output) {
            let reason = earlier.take(&input, &recipe).err();
            *counts
                .entry(reason.unwrap_or(Reason::UpToDate))
                .or_default() += 1;
        }
        counts.insert(Reason::Gone, earlier.left());
        Ok(counts)
    };
    // Stores can be waited for only on a thread that is not the runtime's.
    let counted = spawn_blocking(|| std::thread::spawn(count).join().ok()).await;
    let detail = "reading the earlier result panicked".to_owned();
    counted
        .ok()
        .flatten()
        .ok_or(FailureCause::Internal { detail })?
}
