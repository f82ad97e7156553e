//! Moves a job from round to round and from step to step. Each move happens in the entry that
//! causes it, so a leader can't die between two rounds.
//!
//! A closed round never runs again. It leaves a line in the history, and its broadcast stays while
//! a round may still read it. Only the output of a step's last round is kept. It becomes an
//! intermediate dataset or the job's output.

use std::sync::Arc;

use vivat_shared::attempt::{ClosedBroadcast, Metrics};
use vivat_shared::cause::{FailureCause, JobFailure};
use vivat_shared::dataset::REPLICAS_DEFAULT;
use vivat_shared::ids::{AttemptId, DatasetId, JobId, RoundId, TaskId, TaskKind, WorkerEpoch};
use vivat_shared::job::{JobSpec, OutputLocation, StepInput, StepSpec};
use vivat_shared::limits::CLOSE_BLOCKS_MAX;
use vivat_shared::timeline::KillReason;

use super::history::keep_rows;
use super::output::{own_output, owned, release_dataset};
use super::reading::nothing_recognised;
use super::stages::end_stage;
use super::{drop_kept_stages, end_job, finish_output, lose_map, revoke};
use crate::apply::Context;
use crate::command::Event;
use crate::state::job::writes_dataset;
use crate::state::{
    BlockTable, DatasetOutput, Job, JobEnd, Phase, Round, StoredBroadcast, SumsBefore,
};

/// Continues a job after the last partition of its current round was accepted.
pub(in crate::apply) fn end_work(context: &mut Context<'_>, id: JobId) {
    if let Some(cause) = nothing_recognised(context.state, id) {
        fail_job(context, id, cause);
        return;
    }
    let Some(job) = context.state.job(id) else {
        return;
    };
    let round = job.round_id();
    if job.current_step().is_some_and(StepSpec::has_stages) {
        end_stage(context, round);
        return;
    }
    if job.current_step().is_some_and(|step| step.closes) {
        begin_close(context, id);
        return;
    }
    end_round(context, round, &Metrics::new());
    end_step(context, id);
}

/// Revokes the attempts of a round that is over or discarded, such as reruns of maps.
pub(super) fn stop_work(context: &mut Context<'_>, id: JobId, reason: KillReason) {
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    active.round_mut().suspicions.clear();
    for (attempt, worker) in active.live() {
        revoke(context, attempt, worker, reason);
    }
}

fn begin_close(context: &mut Context<'_>, id: JobId) {
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    active.phase = Phase::Close;
    let parts = active
        .output
        .iter()
        .flat_map(|output| output.parts.values());
    let blocks: usize = parts.map(Vec::len).sum();
    let has_place = active.close_output.is_some();
    stop_work(context, id, KillReason::NotNeeded);
    if blocks > CLOSE_BLOCKS_MAX {
        let detail = format!(
            "the round wrote {blocks} blocks, of {CLOSE_BLOCKS_MAX} that one close can read"
        );
        fail_job(context, id, FailureCause::PlanTooLarge { detail });
        return;
    }
    if !has_place {
        let dataset = context.state.directory.mint_output(id);
        if let Some(active) = context.state.active_mut(id) {
            active.close_output = Some(dataset);
        }
    }
    context.events.push(Event::JobChanged { job: id });
}

/// Fails a job for a reason that is not the fault of one attempt.
pub(in crate::apply) fn fail_job(context: &mut Context<'_>, id: JobId, cause: FailureCause) {
    let failure = JobFailure {
        cause,
        attempt: None,
        worker: None,
        input: None,
        failures: 0,
        output_tail: String::new(),
    };
    end_job(context, id, JobEnd::Failed(Box::new(failure)));
}

/// Ends the current round after its close, and starts the next round or step.
pub(in crate::apply) fn close_round(
    context: &mut Context<'_>,
    id: JobId,
    broadcast: &ClosedBroadcast,
    metrics: &Metrics,
    again: bool,
) {
    hand_on(context, id, broadcast);
    if let Some(round) = context.state.job(id).map(Job::round_id) {
        end_round(context, round, metrics);
    }
    let Some(job) = context.state.job(id) else {
        return;
    };
    let (Some(step), Some(active)) = (job.current_step(), job.active()) else {
        return;
    };
    if again && active.round().id.round + 1 < step.rounds_max {
        repeat_round(context, id);
    } else {
        end_step(context, id);
    }
}

/// Replaces the previous broadcast with the one from the close.
fn hand_on(context: &mut Context<'_>, id: JobId, broadcast: &ClosedBroadcast) {
    let handed_on = keep_broadcast(context, id, broadcast);
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    if let Some(former) = std::mem::replace(&mut active.handed_on, handed_on).dataset() {
        let_go(context, id, former);
    }
}

/// Keeps a broadcast in the state, or in the dataset that was reserved for it, so that its blocks
/// are replicated and can be found like others.
pub(in crate::apply) fn keep_broadcast(
    context: &mut Context<'_>,
    id: JobId,
    broadcast: &ClosedBroadcast,
) -> StoredBroadcast {
    let active = context.state.active_mut(id);
    let place = active.and_then(|active| active.close_output.take());
    if let Some(place) = place {
        context.state.directory.close_output(place);
    }
    match (broadcast, place) {
        (ClosedBroadcast::Inline(bytes), _) if bytes.is_empty() => StoredBroadcast::Nothing,
        (ClosedBroadcast::Inline(bytes), _) => StoredBroadcast::Inline(Arc::from(bytes.as_slice())),
        (ClosedBroadcast::Stored(blocks), Some(dataset)) => {
            let mut table = BlockTable::default();
            for block in blocks {
                table.push(block);
            }
            let made = owned(context.state, id, dataset, table, REPLICAS_DEFAULT);
            context.state.directory.insert(made);
            context.events.push(Event::DatasetChanged { dataset });
            StoredBroadcast::Stored(dataset)
        }
        (ClosedBroadcast::Stored(_), None) => StoredBroadcast::Nothing,
    }
}

/// Removes a job from the readers of one of its own datasets, which deletes the dataset if no other
/// job reads it.
pub(in crate::apply) fn let_go(context: &mut Context<'_>, id: JobId, dataset: DatasetId) {
    context
        .state
        .directory
        .update(dataset, |known| known.readers.remove(&id));
    release_dataset(context, dataset);
}

/// Adds the line of an open round to its job's history.
pub(super) fn end_round(context: &mut Context<'_>, round: RoundId, metrics: &Metrics) {
    let state = &mut *context.state;
    let id = round.job;
    let elapsed_ms = state
        .job(id)
        .and_then(|job| state.timeline.round_elapsed_ms(job, round, state.age_ms));
    if let (Some(elapsed_ms), Some(job)) = (elapsed_ms, state.job_mut(id)) {
        job.history.add(round, elapsed_ms, metrics);
    }
}

/// Starts the next round of the step with the same plan.
fn repeat_round(context: &mut Context<'_>, id: JobId) {
    let age_ms = context.state.age_ms;
    give_up_output(context, id);
    keep_rows(context.state, id);
    let active = context.state.job(id).and_then(Job::active);
    let skipped_before = active.map_or(0, |active| active.before.skipped_records);
    read_again(context, id, skipped_before);
    let before = finish_sums(context, id);
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    let next = active.round().next(age_ms);
    *active.round_mut() = next;
    active.before = before;
    active.phase = Phase::Work;
    active.local_age_ms = age_ms;
    open_output(context, id);
    context.events.push(Event::JobChanged { job: id });
}

/// Returns the sums with which the next round begins. A retry of that round keeps them, and the
/// details so far.
fn finish_sums(context: &mut Context<'_>, id: JobId) -> SumsBefore {
    let Some(job) = context.state.job_mut(id) else {
        return SumsBefore::default();
    };
    job.reported.finish_round();
    job.sums()
}

/// Drops the output of the current round, which is no longer needed.
pub(super) fn give_up_output(context: &mut Context<'_>, id: JobId) {
    let output = context
        .state
        .active_mut(id)
        .and_then(|active| active.output.take());
    if let Some(output) = output {
        context.state.directory.close_output(output.dataset);
    }
}

/// Reserves an id for what the new round writes into a dataset: its output, or a plan of stages.
pub(in crate::apply) fn open_output(context: &mut Context<'_>, id: JobId) {
    let Some((job, active)) = context
        .state
        .job(id)
        .and_then(|it| Some((it, it.active()?)))
    else {
        return;
    };
    let has_stages = job.current_step().is_some_and(StepSpec::has_stages);
    let plans_stages = has_stages && active.phase == Phase::Plan;
    let step = usize::from(active.round().id.step);
    if !plans_stages && !active.is_inner_stage() && !writes_dataset(&job.spec, step) {
        return;
    }
    let dataset = context.state.directory.mint_output(id);
    match context.state.active_mut(id) {
        Some(active) if plans_stages => active.close_output = Some(dataset),
        Some(active) => active.output = Some(DatasetOutput::new(dataset)),
        None => {}
    }
}

/// Continues after the last round of a step: starts the next step or makes the job's output
/// visible.
pub(super) fn end_step(context: &mut Context<'_>, id: JobId) {
    let Some(job) = context.state.job(id) else {
        return;
    };
    let Some(active) = job.active() else {
        return;
    };
    if job.spec.steps.len() > usize::from(active.round().id.step) + 1 {
        let spec = Arc::clone(&job.spec);
        begin_step(context, id, &spec);
        return;
    }
    match &job.spec.output {
        OutputLocation::Dataset { .. } => finish_output(context, id),
        OutputLocation::Directory { .. } | OutputLocation::Objects { .. } => {
            begin_commit(context, id);
        }
    }
}

/// Starts the step after the current one. The current step's output is kept while a later step
/// reads it.
fn begin_step(context: &mut Context<'_>, id: JobId, spec: &JobSpec) {
    let age_ms = context.state.age_ms;
    stop_work(context, id, KillReason::NotNeeded);
    let Some(last) = context.state.job(id).map(Job::round_id) else {
        return;
    };
    let over = last.step;
    drop_kept_stages(context, id);
    let next = over + 1;
    let wrote = if is_read_from(spec, next, over) {
        own_output(context, last)
    } else {
        give_up_output(context, id);
        None
    };
    keep_rows(context.state, id);
    let step = spec.steps.get(usize::from(next));
    if step.is_some_and(|step| step.input == StepInput::Job) {
        read_again(context, id, 0);
    }
    let sums = finish_sums(context, id);
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    active.before = sums;
    let round = RoundId {
        job: id,
        step: next,
        round: 0,
    };
    let reducers = step.map_or(1, |step| step.reducers);
    *active.round_mut() = Round::new(round, reducers, age_ms, active.numbers_from);
    active.phase = Phase::Plan;
    active.kept.extend(wrote.map(|wrote| (over, wrote)));
    let done = |written: &u16, _: &mut DatasetId| !is_read_from(spec, next, *written);
    let done: Vec<DatasetId> = active.kept.extract_if(.., done).map(|it| it.1).collect();
    for dataset in done {
        let_go(context, id, dataset);
    }
    open_output(context, id);
    context.events.push(Event::JobChanged { job: id });
}

/// Returns true if any step from `from` on reads the output of the step `written`.
fn is_read_from(spec: &JobSpec, from: u16, written: u16) -> bool {
    let later = spec.steps.iter().skip(usize::from(from));
    let mut inputs = later.map(|step| step.input);
    inputs.any(|input| input == StepInput::Step(written))
}

/// Resets the number of skipped records before the same input is read again, so that the same bad
/// records don't count twice.
fn read_again(context: &mut Context<'_>, id: JobId, skipped_before: u64) {
    if let Some(job) = context.state.job_mut(id) {
        job.skipped_records = skipped_before;
    }
}

/// Starts the commit, which copies the output if the rounds wrote it into a dataset.
fn begin_commit(context: &mut Context<'_>, id: JobId) {
    stop_work(context, id, KillReason::NotNeeded);
    let last = context.state.job(id).map(Job::round_id);
    let written = last.and_then(|last| own_output(context, last));
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    active.phase = Phase::Commit;
    active.written = written;
    context.events.push(Event::JobChanged { job: id });
}

/// Goes from the close back to work, because a block of the round's output is lost. The reduce that
/// wrote it runs again, and so do the maps whose segments were lost after the reduces had finished.
pub(in crate::apply) fn resume_work(context: &mut Context<'_>, id: JobId) {
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    if active.phase != Phase::Close {
        return;
    }
    active.phase = Phase::Work;
    for (attempt, worker) in active.live() {
        revoke(context, attempt, worker, KillReason::PartLost);
    }
    for (map, holder) in stranded_maps(context, id) {
        lose_map(context, map, holder, true);
    }
    context.events.push(Event::JobChanged { job: id });
}

/// Returns the completed maps of the current round whose segments are lost.
pub(super) fn stranded_maps(context: &Context<'_>, id: JobId) -> Vec<(AttemptId, WorkerEpoch)> {
    let Some(active) = context.state.job(id).and_then(Job::active) else {
        return Vec::new();
    };
    let round = active.round();
    let stranded = |index: u32| {
        let accepted = round.maps.accepted(index)?;
        let task = TaskId {
            round: round.id,
            kind: TaskKind::Map,
            index,
        };
        let number = accepted.number;
        let is_gone = context.state.check_worker(accepted.worker).is_err();
        is_gone.then_some((AttemptId { task, number }, accepted.worker))
    };
    (0..round.maps.len()).filter_map(stranded).collect()
}
