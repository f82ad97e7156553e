//! `AddReplicas` and `DropReplicas`: change which workers hold a block. A worker's report counts
//! only if it names the worker's current epoch.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, DatasetId, JobId, WorkerEpoch, WorkerId};

use super::Context;
use super::effects::{lose_outputs, replan_lost_stages};
use crate::command::{Event, Rejection, Reply};
use crate::level::Level;
use crate::query;
use crate::state::{DatasetOutput, State};

pub(super) fn add(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    blocks: &[BlockSummary],
) -> Result<Reply, Rejection> {
    // A worker may have lost its disk since an earlier registration.
    context.state.check_worker(worker)?;
    let mut wanted: BTreeMap<DatasetId, Vec<u32>> = BTreeMap::new();
    for block in blocks {
        if let Some(position) = position_of(context.state, block) {
            let positions = wanted.entry(block.id.dataset).or_default();
            positions.push(position);
        } else if context.state.level >= Level::V0_3
            && let Some((_, output)) = output_of(context.state, block.id)
        {
            output.add_holder(*block, worker.worker);
        }
    }
    for (dataset, positions) in wanted {
        let changed = context.state.directory.update(dataset, |known| {
            let add = |position| known.blocks.add_holder(position, worker.worker);
            positions
                .into_iter()
                .map(add)
                .filter(|added| *added)
                .count()
        });
        if changed.is_some_and(|changed| changed > 0) {
            context.events.push(Event::DatasetChanged { dataset });
        }
    }
    Ok(Reply::Done)
}

/// Returns the position of a block, if the directory has it with the same size and checksum.
fn position_of(state: &State, block: &BlockSummary) -> Option<u32> {
    let known = state.directory.get(block.id.dataset)?;
    let position = known.blocks.position(block.id.index)?;
    (known.blocks.summary(known.id, position) == Some(*block)).then_some(position)
}

pub(super) fn drop(
    context: &mut Context<'_>,
    worker: WorkerEpoch,
    blocks: &[BlockId],
    surplus: bool,
) -> Result<Reply, Rejection> {
    context.state.check_worker(worker)?;
    let mut changed: BTreeSet<DatasetId> = BTreeSet::new();
    let mut outputs: BTreeMap<JobId, BTreeSet<u32>> = BTreeMap::new();
    for block in blocks {
        // Check each block again. Otherwise two of three holders could be dropped at once, each
        // because the other seemed to stay.
        if surplus && !query::is_surplus(context.state, *block, worker.worker) {
            continue;
        }
        if drop_one(context.state, *block, worker.worker) {
            changed.insert(block.dataset);
        } else if !surplus {
            let of_output = drop_of_output(context.state, *block, worker.worker);
            if let Some((job, part)) = of_output {
                outputs.entry(job).or_default().insert(part);
            }
        }
    }
    for dataset in changed {
        context.events.push(Event::DatasetChanged { dataset });
    }
    for (job, parts) in outputs {
        lose_outputs(context, job, worker, Some(&parts));
    }
    if !surplus {
        replan_lost_stages(context);
    }
    Ok(Reply::Done)
}

fn drop_one(state: &mut State, block: BlockId, worker: WorkerId) -> bool {
    let dropped = state.directory.update(block.dataset, |known| {
        let position = known.blocks.position(block.index);
        position.is_some_and(|at| known.blocks.drop_holder(at, worker))
    });
    dropped == Some(true)
}

/// Removes a holder from a block of an output that is not visible yet. Returns the block's job and
/// partition.
fn drop_of_output(state: &mut State, block: BlockId, worker: WorkerId) -> Option<(JobId, u32)> {
    let (job, output) = output_of(state, block)?;
    output.drop_holder(block, worker);
    Some((job, DatasetOutput::part_of(block)?))
}

/// Returns the output that a block belongs to, with its job, if it is not a dataset yet.
fn output_of(state: &mut State, block: BlockId) -> Option<(JobId, &mut DatasetOutput)> {
    let job = state.directory.writer(block.dataset)?;
    Some((job, state.job_mut(job)?.output_mut(block.dataset)?))
}
