//! Says what `--reuse` would run, without a job.

use std::collections::BTreeMap;

use vivat_client::LeaderClient;
use vivat_engine::Executable;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::job::JobSpec;
use vivat_shared::task_settings::{self, KEEP_OTHERS};

use super::{Earlier, Listing, Reason, named_inputs};
use crate::output::{Layout, Output, Owner};
use crate::remote::{Stores, off_runtime};
use crate::results::Recipe;
use crate::source::{OwnOutput, empty_folders, files_of, waiting};

/// Counts the inputs of a job by the reason why they would run, or would not. `program` is that of
/// its only step, `programs` is [`Recipe::programs`], and `replaced` the dataset that has the
/// output's name. Side files must be local.
///
/// # Errors
///
/// An input, a side file or the earlier result cannot be read.
pub async fn preview_reuse(
    spec: JobSpec,
    own: &OwnOutput,
    program: Box<dyn Executable>,
    programs: Option<String>,
    leader: Option<&LeaderClient>,
    replaced: Option<DatasetId>,
) -> Result<BTreeMap<Reason, u64>, FailureCause> {
    let mut listed = Vec::new();
    for pattern in &spec.inputs {
        listed.push((pattern.clone(), files_of(pattern, own, leader).await?));
    }
    let mut earlier = Earlier::default();
    if let Some((leader, dataset)) = leader.zip(replaced) {
        earlier =
            Earlier::from_dataset(dataset, &crate::datasets::manifest(leader, dataset).await?);
    }
    let output = Output::new(
        &spec.output,
        Owner::NOBODY,
        Layout::Files,
        &Stores::for_client(),
        waiting(),
    )?;
    let count = move || {
        let mut counts = BTreeMap::new();
        let (Some(step), Some(program)) = (spec.steps.first(), program.as_per_file()) else {
            return Ok(counts);
        };
        if let Some(output) = output {
            earlier = Earlier::from_output(&output, output.contents()?, |_| true)?;
        }
        let side_files = spec.side_files.iter();
        let side_files = side_files.map(|it| (it.name.clone(), it.location.path.clone().into()));
        let recipe = Recipe {
            programs,
            ..Recipe::new(step, program, &side_files.collect())?
        };
        let mut inputs = named_inputs(listed);
        let listing = Listing {
            patterns: spec.inputs.clone(),
            uploaded: Vec::new(),
            empty_folders: empty_folders(&spec.inputs)?,
            failed: Vec::new(),
            keeps_all: task_settings::has(step, KEEP_OTHERS),
            output: spec.output.display(JobId(0)),
            may_look: &|_| true,
        };
        let others = earlier.take_others(&mut Vec::from_iter(&mut inputs), &listing)?;
        counts.insert(Reason::Other, others.records.len() as u64);
        for input in inputs {
            let reason = earlier.take(&input, &recipe).err();
            *counts
                .entry(reason.unwrap_or(Reason::UpToDate))
                .or_default() += 1;
        }
        counts.insert(Reason::Gone, earlier.left());
        Ok(counts)
    };
    off_runtime(count).await
}
