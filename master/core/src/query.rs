//! Queries that the leader needs to serve workers: what a worker has to run, how that differs from
//! what it runs, and where blocks and segments are.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use vivat_shared::attempt::{
    Assignment, Broadcast, CombinedFiles, CommittedPart, SegmentLocation, Work,
};
use vivat_shared::compat;
use vivat_shared::dataset::{BlockSummary, Holder, LocatedBlock, ReplicatedBlock};
use vivat_shared::details::{
    Details, DownloadHolder, DownloadSource, Inputs, JobOrigin, RestoredJob, ScheduleAlert,
    ScheduledRun, SideFilePin,
};
use vivat_shared::features::Feature;
use vivat_shared::identity::Name;
use vivat_shared::ids::{
    AttemptId, BlockId, DatasetId, JobId, RoundId, TaskId, TaskKind, WorkerEpoch, WorkerId,
};
use vivat_shared::job::JobSpec;
use vivat_shared::logs::{LogEntry, log_block, log_dataset};
use vivat_shared::notify::{EventId, JobEvent};
use vivat_shared::size_code::SizeCode;
use vivat_shared::stage::{PlanWork, StageWork};
use vivat_shared::view::JobState;

use crate::level::Level;
use crate::scheduler::grant_terms;
use crate::state::{
    Active, Dataset, DatasetOutput, Job, JobEnd, KeptTasks, Life, LogRow, Occasion, Round, State,
    StoredBroadcast,
};

/// How the attempts that a worker runs differ from those granted to it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Reconciliation {
    /// Granted, but the worker doesn't have them. They must be sent to it again.
    pub missing: Vec<AttemptId>,
    /// Not granted, but the worker has them. It must kill them. Attempts whose outcome was accepted
    /// are left out, because their output counts. The worker keeps listing those until it receives
    /// the verdict.
    pub unknown: Vec<AttemptId>,
}

/// Returns the other workers whose plans have downloaded web files for a job.
fn download_sources(state: &State, job: &Job, reader: WorkerId) -> Vec<DownloadSource> {
    let holders = job.reported.lasting.all::<DownloadHolder>();
    holders
        .filter(|holder| holder.retries == job.retries)
        .filter_map(|holder| state.worker(WorkerId(holder.worker)))
        .filter(|holder| holder.id != reader && holder.is_registered())
        .map(|holder| DownloadSource {
            address: holder.info.address.clone(),
        })
        .collect()
}

/// Returns the details that go with the grant of a task to a worker.
fn grant_details(state: &State, job: &Job, task: TaskId, worker: WorkerId) -> Details {
    let mut details = Details::default();
    if matches!(task.kind, TaskKind::Plan | TaskKind::Commit) {
        details = job.details();
        // Below that level, a restore cannot mark its jobs.
        if state.level() >= Level::V0_5 {
            details.add(&JobOrigin {
                submitted_at_ms: job.submitted_at_ms,
            });
        }
    } else if task.kind == TaskKind::Reduce {
        details.extend(job.reported.lasting.all::<RestoredJob>());
    }
    details.extend(grant_terms(state, job, task, worker));
    details.extend(download_sources(state, job, worker));
    details.extend(job.reported.planned::<SideFilePin>());
    details
}

/// Returns what a worker needs to run a granted attempt; `None` if the attempt is not granted.
#[must_use]
pub fn assignment(state: &State, attempt: AttemptId) -> Option<Assignment> {
    let job = state.job(attempt.job())?;
    if attempt.task.kind == TaskKind::Notify {
        return notify_work(state, job, attempt);
    }
    let active = job.active()?;
    let TaskId { kind, index, .. } = attempt.task;
    let granted = active
        .table(attempt.task)?
        .live(index)
        .iter()
        .find(|running| running.number == attempt.number)?;
    let round = active.round();
    let has_stages = job.has_stages(round.id);
    let details = grant_details(state, job, attempt.task, granted.worker.worker);
    let work = match kind {
        TaskKind::Plan if has_stages => Work::PlanStages(PlanWork {
            datasets: job.datasets.clone(),
            previous: job.step_read(),
            slots: slots_for(state, job),
            output: active.close_output?,
            reasons: active
                .stages
                .reasons
                .iter()
                .cloned()
                .chain(compat::version_texts(&details))
                .collect(),
            basis: job.kept_stages.next_basis(state),
            surveys: state.surveys_for(job),
            may_survey: state.may_survey(job),
            may_split_dialects: all_have(state, job, Feature::DialectSplits),
            may_cut_anywhere: may_cut_anywhere(state, job),
        }),
        TaskKind::Reduce if has_stages => stage_work(state, job, active, attempt.task.round)?,
        TaskKind::Plan => Work::Plan {
            datasets: job.datasets.clone(),
            previous: job.step_read(),
            may_combine: state.level() >= Level::V0_2
                && !state
                    .older_workers
                    .iter()
                    .any(|older| state.is_registered(*older)),
            may_split_dialects: all_have(state, job, Feature::DialectSplits),
            may_cut_anywhere: may_cut_anywhere(state, job),
            slots: slots_for(state, job),
        },
        TaskKind::Map => map_work(state, active, index)?,
        TaskKind::Reduce => Work::Reduce {
            maps: round.maps.len(),
            output: active.output.as_ref().map(|output| output.dataset),
            broadcast: broadcast(state, &active.handed_on),
        },
        TaskKind::Close => close_work(state, job, active)?,
        TaskKind::Commit => commit_work(state, active)?,
        TaskKind::Notify => return None,
    };
    Some(Assignment {
        attempt,
        work,
        details,
    })
}

/// Returns the number of slots that can run a job's maps.
fn slots_for(state: &State, job: &Job) -> u32 {
    let workers = state.reliance().runners(Occasion::LastResort);
    workers
        .filter(|worker| worker.can_work_for(job))
        .fold(0, |sum, worker| sum.saturating_add(worker.info.slots))
}

/// Returns true if all workers find the records of CSV themselves, and all masters know what to do
/// after a wrong guess.
fn may_cut_anywhere(state: &State, job: &Job) -> bool {
    state.level() >= Level::V0_5 && all_have(state, job, Feature::CsvAnywhere)
}

/// Returns true if no worker that might run a job's tasks lacks a feature. Lost workers count,
/// because they may come back while the job runs.
fn all_have(state: &State, job: &Job, feature: Feature) -> bool {
    state.workers().all(|worker| {
        worker.has(feature) || !worker.can_read_for(job) || worker.is_too_old_for_secrets(job)
    })
}

/// Returns what to report about a job's end, or about the run that it holds up.
fn notify_work(state: &State, job: &Job, attempt: AttemptId) -> Option<Assignment> {
    let notice = job.notice.as_ref()?;
    let (live, _) = notice.live(job.id)?;
    let inputs: Inputs = job.details().sums();
    let (reason, at_ms) = match &job.life {
        Life::Active(_) => {
            let reason = format!("the next run is overdue, because {} has not ended", job.id);
            (reason, state.now_ms)
        }
        Life::Ended(ended) => match &ended.end {
            JobEnd::Failed(failure) => (job.with_doubt(failure.describe(job.id)), ended.at_ms),
            JobEnd::Succeeded if inputs.failed > 0 => {
                let reason = format!("it has left out {} of its inputs", inputs.failed);
                (reason, ended.at_ms)
            }
            JobEnd::Succeeded | JobEnd::Cancelled => (job.with_doubt(String::new()), ended.at_ms),
        },
    };
    let event = JobEvent {
        id: EventId {
            cluster: state.cluster()?,
            job: job.id,
            ending: notice.ending,
        },
        name: job.spec.name.clone(),
        state: job.state(),
        reason,
        at_ms,
        output: job.spec.output.display(job.id),
    };
    let notify = job.spec.notify.clone()?;
    let work = Work::Notify { notify, event };
    let mut details: Details = job.reported.lasting.all::<ScheduledRun>().collect();
    details.extend(job.reported.lasting.all::<ScheduleAlert>());
    if inputs.failed > 0 {
        details.add(&inputs);
    }
    (live == attempt).then_some(Assignment {
        attempt,
        work,
        details,
    })
}

/// Returns up to `limit` attempts of a job that failed or left a log, starting at `from`, with the
/// blocks that hold their texts. The flag says whether there are more. `None` if the job is
/// unknown.
#[must_use]
pub fn logs(state: &State, job: JobId, from: usize, limit: usize) -> Option<(Vec<LogEntry>, bool)> {
    let rows = state.job(job)?.logs.rows();
    let texts = state.directory().get(log_dataset(job));
    let block = |attempt: AttemptId, number: u16| {
        let texts = texts?;
        let position = texts.blocks.position(log_block(attempt, number).index)?;
        locate_block(state, texts, position)
    };
    let entry = |row: &LogRow| LogEntry {
        attempt: row.attempt,
        worker: row.worker,
        at_ms: row.at_ms,
        end: row.end,
        bytes: row.bytes,
        truncated: row.truncated,
        problem: row.problem.clone(),
        tail: row.tail.clone(),
        blocks: (0..row.blocks)
            .filter_map(|number| block(row.attempt, number))
            .collect(),
    };
    let page = rows.iter().skip(from).take(limit).map(entry).collect();
    Some((page, rows.len() > from.saturating_add(limit)))
}

fn stage_work(state: &State, job: &Job, active: &Active, round: RoundId) -> Option<Work> {
    let open = active.open_round(round)?;
    let (stage, spec) = active.stages.in_round(round)?;
    Some(Work::Stage(StageWork {
        stage,
        tasks: open.round.reducers,
        plan: broadcast(state, &active.stages.plan),
        datasets: job
            .step_read()
            .map_or_else(|| job.datasets.clone(), |it| vec![it]),
        written: active.stages.read_by(spec),
        output: open.output.map(|output| output.dataset),
    }))
}

/// Returns a broadcast with the places of its blocks.
fn broadcast(state: &State, stored: &StoredBroadcast) -> Broadcast {
    match stored {
        StoredBroadcast::Nothing => Broadcast::None,
        StoredBroadcast::Inline(bytes) => Broadcast::Inline(Arc::clone(bytes)),
        StoredBroadcast::Stored(dataset) => {
            let (blocks, _) = locate_range(state, *dataset, 0..u64::MAX);
            Broadcast::Stored {
                bytes: blocks.iter().map(|block| block.summary.bytes).sum(),
                blocks,
            }
        }
    }
}

fn map_work(state: &State, active: &Active, index: u32) -> Option<Work> {
    let round = active.round();
    let plan = round.plan.as_ref()?;
    let split = *plan.splits.get(index as usize)?;
    let (file, more) = plan.files_of(index).split_first()?;
    let file = file.clone();
    let (blocks, blocks_start) = match plan.dataset_range(index) {
        Some((dataset, range)) => locate_range(state, dataset, range),
        None => (Vec::new(), 0),
    };
    Some(Work::Map {
        file,
        combined: CombinedFiles {
            more: more.to_vec(),
            of_round: if plan.combines_files() {
                u32::try_from(plan.files.len()).unwrap_or(u32::MAX)
            } else {
                0
            },
        },
        split,
        splits: round.maps.len(),
        blocks,
        blocks_start,
        broadcast: broadcast(state, &active.handed_on),
    })
}

/// Returns the blocks that contain a range of a dataset's bytes, and the offset at which the first
/// of them begins.
#[must_use]
pub fn locate_range(
    state: &State,
    dataset: DatasetId,
    range: Range<u64>,
) -> (Vec<LocatedBlock>, u64) {
    let Some(known) = state.directory().get(dataset) else {
        return (Vec::new(), 0);
    };
    let positions = known.blocks.spanning(range.start, range.end);
    let start = known.blocks.bytes_before(positions.start);
    let located = positions.filter_map(|position| locate_block(state, known, position));
    (located.collect(), start)
}

/// Returns the block at a position of a dataset, with the workers that can serve it now.
#[must_use]
pub fn locate_block(state: &State, dataset: &Dataset, position: u32) -> Option<LocatedBlock> {
    let row = dataset.blocks.rows().get(position as usize)?;
    let summary = dataset.blocks.summary(dataset.id, position)?;
    Some(located(state, summary, &row.workers))
}

fn located(state: &State, summary: BlockSummary, workers: &[WorkerId]) -> LocatedBlock {
    let mut holders: Vec<Holder> = workers
        .iter()
        .filter_map(|worker| state.worker(*worker))
        .filter(|worker| worker.is_registered())
        .map(|worker| Holder {
            worker: worker.id,
            address: worker.info.address.clone(),
        })
        .collect();
    // Readers would wait for the others in vain. But the only holder is worth a try.
    let is_readable = |holder: &Holder| state.reliance().is_readable(holder.worker).is_ok();
    if holders.iter().any(is_readable) {
        holders.retain(is_readable);
    }
    LocatedBlock { summary, holders }
}

/// Counts the holders of a block that count towards the wanted replicas.
#[must_use]
pub fn lasting_holders(state: &State, workers: &[WorkerId]) -> usize {
    let lasts = |worker: &&WorkerId| state.reliance().copy_lasts(**worker).is_ok();
    workers.iter().filter(lasts).count()
}

/// Returns true if a block has enough replicas without the one on this worker.
#[must_use]
pub fn is_surplus(state: &State, block: BlockId, worker: WorkerId) -> bool {
    let Some(known) = state.directory().get(block.dataset) else {
        return false;
    };
    let others: Vec<WorkerId> = known
        .blocks
        .position(block.index)
        .and_then(|position| known.blocks.rows().get(position as usize))
        .map(|row| {
            row.workers
                .iter()
                .copied()
                .filter(|holder| *holder != worker)
        })
        .into_iter()
        .flatten()
        .collect();
    known.sealed.is_some() && lasting_holders(state, &others) >= usize::from(known.spec.replicas)
}

fn close_work(state: &State, job: &Job, active: &Active) -> Option<Work> {
    let round = active.round();
    let output = active.output.as_ref()?;
    let part = |partition: u32| {
        let blocks = output.parts.get(&partition)?.iter();
        let located = blocks.map(|block| located(state, block.summary, &block.workers));
        Some(located.collect())
    };
    Some(Work::Close {
        parts: (0..round.reducers).map(part).collect::<Option<_>>()?,
        outputs: round.outputs.clone(),
        round: round.id.round,
        rounds_max: job.current_step()?.rounds_max,
        broadcast: broadcast(state, &active.handed_on),
        output: active.close_output?,
    })
}

fn commit_work(state: &State, active: &Active) -> Option<Work> {
    let round = active.round();
    let part = |partition: u32| {
        Some(CommittedPart {
            attempt: round.reduces.accepted(partition)?.number,
            output: *round.outputs.get(partition as usize)?,
        })
    };
    let blocks = match active.written {
        None => Vec::new(),
        Some(written) => {
            let mut parts = vec![Vec::new(); round.reducers as usize];
            for block in locate_range(state, written, 0..u64::MAX).0 {
                let part = DatasetOutput::part_of(block.summary.id)?;
                parts.get_mut(part as usize)?.push(block);
            }
            parts
        }
    };
    Some(Work::Commit {
        parts: (0..round.reducers).map(part).collect::<Option<_>>()?,
        blocks,
        replaces: active.replaces.clone(),
    })
}

/// Returns the dataset of each of a job's side files, in their order; `None` for a side file that
/// is not in a dataset.
#[must_use]
pub fn side_datasets(job: &Job) -> Vec<Option<DatasetId>> {
    let mut datasets = job.side_datasets.iter().copied();
    let files = job.spec.side_files.iter();
    files
        .map(|file| file.location.dataset().and_then(|_| datasets.next()))
        .collect()
}

/// Returns true if a worker with this name runs an attempt of a job that reads the dataset.
#[must_use]
pub fn works_with(state: &State, name: &Name, dataset: &Dataset) -> bool {
    let mut workers = state.workers();
    workers.any(|worker| {
        let mut running = worker.running.iter();
        worker.name.as_ref() == Some(name)
            && running.any(|attempt| dataset.readers.contains(&attempt.job()))
    })
}

/// Returns true if a worker with this name runs an attempt that may write to the dataset, which
/// must be its job's output, broadcast or logs.
#[must_use]
pub fn writes_to(state: &State, name: &Name, dataset: DatasetId) -> bool {
    let is_written_by = |job: JobId| {
        let active = state.job(job).and_then(Job::active);
        let is_output =
            active.is_some_and(|active| active.outputs().any(|output| output == dataset));
        is_output || log_dataset(job) == dataset
    };
    let mut workers = state.workers();
    workers.any(|worker| {
        let mut running = worker.running.iter();
        worker.name.as_ref() == Some(name) && running.any(|attempt| is_written_by(attempt.job()))
    })
}

/// Returns true if workers must show tickets to one another: all masters issue tickets, and all
/// known workers show them. Lost workers count too, because they may come back.
#[must_use]
pub fn workers_need_tickets(state: &State) -> bool {
    state.level() >= Level::V0_2 && !state.workers.is_empty() && state.older_workers.is_empty()
}

/// Returns a job's specification.
#[must_use]
pub fn job_spec(state: &State, job: JobId) -> Option<&JobSpec> {
    state.job(job).map(|job| job.spec.as_ref())
}

/// Compares the attempts that a worker runs with those granted to it. Nothing is granted to an
/// epoch that is not current. The cost grows with that worker's attempts.
#[must_use]
pub fn reconcile(state: &State, worker: WorkerEpoch, held: &[AttemptId]) -> Reconciliation {
    let nothing = BTreeSet::new();
    let granted = state
        .worker(worker.worker)
        .filter(|known| known.is_registered() && known.epoch == worker.epoch)
        .map_or(&nothing, |known| &known.running);
    let held: BTreeSet<AttemptId> = held.iter().copied().collect();
    let unknown = held.difference(granted).copied();
    Reconciliation {
        missing: granted.difference(&held).copied().collect(),
        unknown: unknown
            .filter(|attempt| !has_the_outcome(state, worker, *attempt))
            .collect(),
    }
}

/// Returns true if the attempt's outcome was accepted for its task, or ended the job.
#[must_use]
pub fn has_the_outcome(state: &State, worker: WorkerEpoch, attempt: AttemptId) -> bool {
    let Some(job) = state.job(attempt.job()) else {
        return false;
    };
    if attempt.task.kind == TaskKind::Commit && job.state() == JobState::Succeeded {
        return true;
    }
    let accepted = job
        .active()
        .and_then(|active| active.table(attempt.task))
        .and_then(|table| table.accepted(attempt.task.index));
    let kept = job.kept_tasks().map(KeptTasks::round);
    let kept = kept.filter(|round| round.id == attempt.task.round);
    let kept = kept.and_then(|round| match attempt.task.kind {
        TaskKind::Map => round.maps.accepted(attempt.task.index),
        TaskKind::Reduce => round.reduces.accepted(attempt.task.index),
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => None,
    });
    accepted.or(kept).is_some_and(|accepted| {
        accepted.number == attempt.number && accepted.worker.worker == worker.worker
    })
}

/// Returns where the segments of a partition are: one for each completed map of the round, in
/// order, including empty ones. Returns nothing if the round is over.
#[must_use]
pub fn locations(state: &State, round: RoundId, partition: u32) -> Vec<SegmentLocation> {
    locations_among(state, round, partition, 0..u32::MAX)
}

/// Like [`locations`], for some of the maps.
#[must_use]
pub fn locations_among(
    state: &State,
    round: RoundId,
    partition: u32,
    maps: Range<u32>,
) -> Vec<SegmentLocation> {
    let Some(round) = current_round(state, round) else {
        return Vec::new();
    };
    (maps.start..maps.end.min(round.maps.len()))
        .filter_map(|map| locate(round, map, partition))
        .collect()
}

/// Returns where the segment of a map attempt is, if that attempt is the accepted one.
#[must_use]
pub fn location(state: &State, map: AttemptId, partition: u32) -> Option<SegmentLocation> {
    let round = current_round(state, map.task.round)?;
    if map.task.kind != TaskKind::Map {
        return None;
    }
    locate(round, map.task.index, partition).filter(|there| there.attempt == map.number)
}

fn current_round(state: &State, id: RoundId) -> Option<&Round> {
    let round = state.job(id.job).and_then(Job::active)?.round();
    (round.id == id).then_some(round)
}

fn locate(round: &Round, map: u32, partition: u32) -> Option<SegmentLocation> {
    let there = round.maps.accepted(map)?;
    let size = *round.sizes_of(map).get(partition as usize)?;
    Some(SegmentLocation {
        map,
        attempt: there.number,
        holder: there.worker,
        size: SizeCode(size),
    })
}

/// Returns the blocks of outputs that are no datasets yet: those of running jobs, and those that
/// failed jobs keep for a retry.
pub(crate) fn output_blocks(state: &State) -> impl Iterator<Item = &ReplicatedBlock> {
    state
        .directory()
        .outputs()
        .flat_map(move |output| blocks_of_output(state, output))
}

/// Returns the blocks of an output that is not visible yet.
pub(crate) fn blocks_of_output(
    state: &State,
    output: DatasetId,
) -> impl Iterator<Item = &ReplicatedBlock> {
    state
        .directory()
        .writer(output)
        .and_then(|job| state.job(job))
        .and_then(|job| job.output(output))
        .into_iter()
        .flat_map(|output| output.parts.values().flatten())
}
