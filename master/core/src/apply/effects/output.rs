//! Outputs that are datasets. Reduce attempts report blocks, and the entry that accepts the last
//! reduce turns the blocks into a dataset. So nothing is visible before that entry, and there is
//! nothing to commit after it.

use std::collections::BTreeSet;

use vivat_shared::attempt::PartOutput;
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::compat;
use vivat_shared::dataset::{
    DatasetFile, DatasetSpec, REPLICAS_DEFAULT, ReplicatedBlock, Shape, part_name,
};
use vivat_shared::ids::{AttemptId, DatasetId, JobId, RoundId, TaskId, TaskKind, WorkerEpoch};
use vivat_shared::job::{InputFormat, OutputLocation};
use vivat_shared::stage::part_suffix;
use vivat_shared::task_settings::{self, KEEP_OTHERS, REUSE, writes_files};

use super::rounds::resume_work;
use super::{Lost, charge_loss, end_job};
use crate::apply::{Context, disk_limit};
use crate::command::Event;
use crate::state::{Active, BlockTable, Dataset, FileList, Job, JobEnd, Lifetime, Sealed, State};

/// Returns the name of a job's output, if the output is a dataset.
pub(in crate::apply) fn output_name(job: &Job) -> Option<String> {
    match &job.spec.output {
        OutputLocation::Dataset { name: Some(name) } => Some(name.clone()),
        OutputLocation::Dataset { name: None } => Some(job.id.to_string()),
        OutputLocation::Directory { .. } | OutputLocation::Objects { .. } => None,
    }
}

/// Ends a job whose output is a dataset, after its last partition was accepted.
pub(in crate::apply) fn finish_output(context: &mut Context<'_>, id: JobId) {
    disk_limit::enforce(context, id, 0);
    let Some(job) = context.state.job(id).filter(|job| job.active().is_some()) else {
        return;
    };
    let Some(name) = output_name(job) else {
        return;
    };
    let Some(mut made) = dataset_of(context.state, job, job.round_id(), Some(&name)) else {
        return;
    };
    let former = context.state.directory.named(&name);
    let overwrite = former.is_some_and(|former| asks_to_replace(context.state, job, former));
    let former = former.map(|known| known.id);
    if let Some(former) = former {
        // The name may have been taken since the job was accepted, possibly by another owner.
        let is_stale = keeps_stale_others(context.state, job, former);
        if !overwrite || is_stale || !may_replace(context.state, former, job) {
            let mut path = job.spec.output.display(job.id);
            if is_stale
                && let FailureCause::OutputConflict(conflict) =
                    FailureCause::table_changed(&path, "another job has written it")
            {
                path = compat::conflict_text(&conflict);
            }
            let end = JobEnd::Failed(Box::new(output_exists(path)));
            end_job(context, id, end);
            return;
        }
        context.state.directory.update(former, |known| {
            if let Some(sealed) = &mut known.sealed {
                sealed.named = false;
            }
        });
        context.state.pass_share_on(former, &mut made);
    }
    let dataset = made.id;
    context.state.directory.insert(made);
    context.events.push(Event::DatasetChanged { dataset });
    end_job(context, id, JobEnd::Succeeded);
    if let Some(former) = former {
        release_dataset(context, former);
    }
}

/// Returns true if a job's flags let it replace a dataset. `--reuse` replaces only a job's result.
pub(in crate::apply) fn asks_to_replace(state: &State, job: &Job, former: &Dataset) -> bool {
    let reuses = has_setting(job, REUSE);
    job.spec.overwrite || state.level >= crate::Level::V0_5 && reuses && former.job.is_some()
}

/// Returns true if `--keep-others` has not read this dataset, and so would drop its results.
fn keeps_stale_others(state: &State, job: &Job, former: DatasetId) -> bool {
    state.level >= crate::Level::V0_5
        && has_setting(job, KEEP_OTHERS)
        && !job.datasets.contains(&former)
}

fn has_setting(job: &Job, name: &str) -> bool {
    let mut steps = job.spec.steps.iter();
    steps.any(|step| task_settings::has(step, name))
}

/// Returns true if the owner of a job may replace a dataset.
fn may_replace(state: &State, former: DatasetId, job: &Job) -> bool {
    let Some(owner) = &job.owner else {
        return true;
    };
    let known = state.directory.get(former);
    known.is_some_and(|known| known.owner == job.owner)
        || state.shares.allow_change(owner, former)
        || state.admission.is_admin(owner)
}

fn output_exists(path: String) -> JobFailure {
    JobFailure {
        cause: FailureCause::OutputExists { path },
        attempt: None,
        worker: None,
        input: None,
        failures: 0,
        output_tail: String::new(),
    }
}

/// Makes a dataset of what an open round wrote. Without a name, it belongs to the job.
fn dataset_of(state: &State, job: &Job, round: RoundId, name: Option<&str>) -> Option<Dataset> {
    let open = job.active()?.open_round(round)?;
    let output = open.output?;
    let mut blocks = BlockTable::default();
    for block in output.parts.values().flatten() {
        blocks.push(block);
    }
    let mut dataset = owned(state, job.id, output.dataset, blocks, REPLICAS_DEFAULT);
    // Later steps read the lines of all parts one after another, as one file.
    let Some(name) = name else {
        return Some(dataset);
    };
    let files: Vec<DatasetFile> = (0..)
        .zip(&open.round.outputs)
        .map(|(partition, part)| DatasetFile {
            name: part_name(partition) + part_suffix(&job.spec),
            bytes: part.bytes,
            crc32c: part.crc32c,
        })
        .collect();
    if let Some(sealed) = &mut dataset.sealed {
        sealed.file_count = files.len() as u64;
        sealed.files = FileList::Listed(files);
        sealed.named = true;
        // The last task has written the list of the files, with a record for each.
        if let Some(list) = open
            .round
            .outputs
            .last()
            .filter(|_| writes_files(&job.spec))
        {
            let blocks = output.parts.values().next_back().map_or(0, Vec::len);
            sealed.files = FileList::InBlocks(u32::try_from(blocks).ok()?);
            sealed.file_count = list.records;
            sealed.bytes = sealed.bytes.saturating_sub(list.bytes);
        }
    }
    name.clone_into(&mut dataset.spec.name);
    dataset.spec.shape = Shape::Directory;
    dataset.readers.clear();
    dataset.lifetime = job.result_lifetime;
    Some(dataset)
}

/// Makes an unnamed dataset of blocks that a job wrote. Only the job reads it, and it is deleted
/// with the job. Its blocks are one file.
pub(super) fn owned(
    state: &State,
    job: JobId,
    id: DatasetId,
    blocks: BlockTable,
    replicas: u8,
) -> Dataset {
    let bytes = blocks.bytes_before(u32::MAX);
    let file = DatasetFile {
        name: part_name(0),
        bytes,
        // The file needs no checksum, because each block has one and nobody reads it as a file.
        crc32c: 0,
    };
    Dataset {
        id,
        key: None,
        owner: state.job(job).and_then(|job| job.owner.clone()),
        spec: DatasetSpec {
            name: format!("{job}.{id}"),
            format: InputFormat::Text,
            shape: Shape::File,
            replicas,
        },
        created_at_ms: state.now_ms,
        job: Some(job),
        sealed: Some(Sealed {
            file_count: 1,
            bytes,
            files: FileList::Listed(vec![file]),
            named: false,
        }),
        blocks,
        readers: BTreeSet::from([job]),
        lifetime: Lifetime::Permanent,
    }
}

/// Turns the output of an open round into an intermediate dataset of the job. Returns `None` if
/// the round doesn't write into a dataset.
pub(super) fn own_output(context: &mut Context<'_>, round: RoundId) -> Option<DatasetId> {
    let made = dataset_of(context.state, context.state.job(round.job)?, round, None)?;
    let dataset = made.id;
    let active = context.state.active_mut(round.job)?;
    *active.open_round_mut(round)?.output = None;
    context.state.directory.close_output(dataset);
    context.state.directory.insert(made);
    context.events.push(Event::DatasetChanged { dataset });
    Some(dataset)
}

/// Deletes an unnamed dataset if no job reads it.
pub(in crate::apply) fn release_dataset(context: &mut Context<'_>, dataset: DatasetId) {
    let unwanted = context.state.directory.get(dataset).is_some_and(|known| {
        let is_unnamed = known.sealed.as_ref().is_some_and(|sealed| !sealed.named);
        known.readers.is_empty() && (is_unnamed || known.lifetime == Lifetime::Upload)
    });
    if unwanted {
        if context.state.level >= crate::Level::V0_5 {
            context.state.shares.set_dataset(dataset, None);
        }
        context.state.directory.remove(dataset);
        context.events.push(Event::DatasetChanged { dataset });
    }
}

/// Completed -> Idle for reduce tasks if all replicas of a block of their output are lost. Checks
/// all partitions, or only those in `among`.
pub(in crate::apply) fn lose_outputs(
    context: &mut Context<'_>,
    job: JobId,
    holder: WorkerEpoch,
    among: Option<&BTreeSet<u32>>,
) {
    let mut lost = lost_parts(context.state, job);
    lost.retain(|(_, partition)| among.is_none_or(|among| among.contains(partition)));
    if lost.is_empty() {
        return;
    }
    for (round, partition) in lost {
        lose_reduce(context, round, partition, holder);
    }
    resume_work(context, job);
}

/// Returns the partitions of a job's open rounds that have a block which no worker serves.
pub(super) fn lost_parts(state: &State, job: JobId) -> Vec<(RoundId, u32)> {
    let is_lost = |block: &ReplicatedBlock| {
        let mut workers = block.workers.iter();
        !workers.any(|worker| state.reliance().serves(*worker, Some(job)))
    };
    let active = state.job(job).and_then(Job::active);
    let mut lost = Vec::new();
    for open in active.into_iter().flat_map(Active::open_rounds) {
        let parts = open.output.into_iter().flat_map(|output| &output.parts);
        let parts = parts.filter(|(_, blocks)| blocks.iter().any(is_lost));
        lost.extend(parts.map(|(partition, _)| (open.round.id, *partition)));
    }
    lost
}

/// Completed -> Idle for a reduce task whose output is gone. Counts the loss.
fn lose_reduce(context: &mut Context<'_>, round: RoundId, partition: u32, holder: WorkerEpoch) {
    let Some(attempt) = drop_part(context.state, round, partition) else {
        return;
    };
    let lost = Lost {
        attempt,
        worker: holder,
        loss: None,
    };
    if !charge_loss(context, lost) {
        context.events.push(Event::TaskIdle { task: attempt.task });
    }
}

/// Completed -> Idle for a reduce task, and forgets its part. Returns the attempt that wrote the
/// part; `None` if the task was not completed.
pub(super) fn drop_part(state: &mut State, id: RoundId, partition: u32) -> Option<AttemptId> {
    let open = state.active_mut(id.job)?.open_round_mut(id)?;
    let round = open.round;
    let number = round.reduces.accepted(partition)?.number;
    let task = TaskId {
        round: round.id,
        kind: TaskKind::Reduce,
        index: partition,
    };
    round.reduces.lose(partition, false);
    round.outputs[partition as usize] = PartOutput::default();
    if let Some(output) = open.output
        && let Some(blocks) = output.parts.remove(&partition)
    {
        let dataset = output.dataset;
        state
            .directory
            .change_output(dataset, 0, blocks.len() as u64);
    }
    Some(AttemptId { task, number })
}
