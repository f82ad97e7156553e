//! Moves a step from stage to stage, and back to its plan.
//!
//! The output of a stage becomes a dataset of the job, with the usual copies. So a finished stage
//! runs again only if the whole step is planned again.

use std::sync::Arc;

use vivat_shared::cause::FailureCause;
use vivat_shared::commands::runs_commands;
use vivat_shared::compat;
use vivat_shared::details::DiscardedPlan;
use vivat_shared::ids::{DatasetId, JobId, RoundId};
use vivat_shared::limits::{PLANS_DISCARDED_MAX, STATUS_BYTES_MAX};
use vivat_shared::stage::{ReplanReason, StageSpec};
use vivat_shared::timeline::KillReason;

use super::history::keep_rows;
use super::output::own_output;
use super::rounds::{end_round, end_step, give_up_output, stop_work};
use super::{fail_job, let_go, open_output};
use crate::apply::Context;
use crate::command::Event;
use crate::level::Level;
use crate::limits::RETRY_NUMBER_MAX;
use crate::state::{Active, Job, Phase, Round, Stages, State, Worker};

/// Creates the tasks of the stage that the current round is.
pub(in crate::apply) fn begin_stage(context: &mut Context<'_>, id: JobId) {
    let state = &mut *context.state;
    let active = state.job(id).and_then(Job::active);
    let Some((active, (_, stage))) = active.and_then(|it| Some((it, it.stage()?))) else {
        return;
    };
    let tasks = stage.tasks(partitioned_bytes(state, &active.stages, stage));
    if let Some(active) = state.active_mut(id) {
        active.phase = Phase::Work;
        let round = active.round_mut();
        round.reducers = tasks;
        round.start(Arc::default());
    }
    open_output(context, id);
    context.events.push(Event::JobChanged { job: id });
}

/// Returns the size of the inputs that a stage reads by partition.
fn partitioned_bytes(state: &State, stages: &Stages, stage: &StageSpec) -> u64 {
    let inputs = stage.inputs.iter().filter(|input| !input.is_whole);
    let datasets = inputs.filter_map(|input| stages.written.get(&input.stage));
    let sealed = datasets.filter_map(|it| state.directory.get(*it)?.sealed.as_ref());
    sealed.fold(0, |sum, sealed| sum.saturating_add(sealed.bytes))
}

/// Continues after the last task of a stage: with the next stage, or after the step.
pub(super) fn end_stage(context: &mut Context<'_>, id: JobId) {
    let Some(active) = context.state.job(id).and_then(Job::active) else {
        return;
    };
    let Some((over, _)) = active.stage() else {
        return;
    };
    let metrics = active
        .stage_metrics(context.state.level)
        .unwrap_or_default();
    let goes_on = active.has_later_stage();
    end_round(context, id, &metrics);
    if !goes_on {
        discard(context, id);
        end_step(context, id);
        return;
    }
    stop_work(context, id, KillReason::NotNeeded);
    let wrote = own_output(context, id);
    keep_rows(context.state, id);
    let age_ms = context.state.age_ms;
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    next_round(active, age_ms);
    let Stages {
        planned, written, ..
    } = &mut active.stages;
    written.extend(wrote.map(|wrote| (over, wrote)));
    let later = planned.iter().skip(over as usize + 1);
    let read = later.flat_map(|stage| &stage.inputs);
    let is_done = |stage: &u32, _: &mut DatasetId| !read.clone().any(|it| it.stage == *stage);
    let done: Vec<DatasetId> = written.extract_if(.., is_done).map(|it| it.1).collect();
    for dataset in done {
        let_go(context, id, dataset);
    }
    begin_stage(context, id);
    replan_if_lost(context, id);
}

fn next_round(active: &mut Active, age_ms: u64) {
    let over = active.round().id;
    let round = over.round.saturating_add(1);
    let next = RoundId { round, ..over };
    *active.round_mut() = Round::new(next, 0, age_ms, active.numbers_from);
}

/// Drops the stages and deletes their datasets. Returns why earlier plans were discarded.
fn discard(context: &mut Context<'_>, id: JobId) -> Vec<String> {
    let active = context.state.active_mut(id);
    let stages = active.map(|active| std::mem::take(&mut active.stages));
    let stages = stages.unwrap_or_default();
    for dataset in stages.owned() {
        let_go(context, id, dataset);
    }
    stages.reasons
}

/// Discards the stages of the current step and all that they did, and plans it again. Fails the job
/// if that has happened too often.
pub(in crate::apply) fn plan_again(context: &mut Context<'_>, id: JobId, reason: &str) {
    let reason = &reason[..reason.floor_char_boundary(STATUS_BYTES_MAX)];
    let Some((job, active)) = context
        .state
        .job(id)
        .and_then(|it| Some((it, it.active()?)))
    else {
        return;
    };
    let plans = active.stages.reasons.len();
    if plans >= PLANS_DISCARDED_MAX || job.numbers.max(active.highest_number()) > RETRY_NUMBER_MAX {
        let detail = format!("{} plans were discarded, the last for {reason}", plans + 1);
        fail_job(context, id, FailureCause::Program { detail });
        return;
    }

    // A worker of this release has told of the plan already, and its detail stays.
    let stage = active.stage().map_or(0, |(number, _)| number);
    let plan = DiscardedPlan::new(
        job.retries,
        job.round_id(),
        stage,
        &compat::replan_reason(reason),
    );
    if let Some(reported) = context.state.reported_mut(id) {
        reported.lasting.add(&plan);
        reported.discard_plan();
    }
    stop_work(context, id, plan.reason());
    give_up_output(context, id);
    keep_rows(context.state, id);
    let mut reasons = discard(context, id);
    reasons.push(reason.to_owned());
    let keeps_versions = context.state.level >= Level::V0_4;
    let age_ms = context.state.age_ms;
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    job.forget_outline(job.round_id().step);
    let numbers = job.numbers;
    let Some(active) = job.active_mut() else {
        return;
    };
    // The files of parts have the attempt's number in their names, but not its round.
    active.numbers_from = numbers;
    next_round(active, age_ms);
    active.phase = Phase::Plan;
    active.stages.reasons = reasons;
    let before = active.before.clone();
    let discarded = std::mem::replace(&mut job.counters, before.counters);
    job.skipped_records = before.skipped_records;
    if keeps_versions {
        job.counters.extend(compat::version_counters(discarded));
    }
    open_output(context, id);
    context.events.push(Event::JobChanged { job: id });
}

/// Plans each query again whose current stage reads an output that no registered worker has.
pub(in crate::apply) fn replan_lost_stages(context: &mut Context<'_>) {
    let jobs: Vec<JobId> = context.state.active.iter().copied().collect();
    for job in jobs {
        replan_if_lost(context, job);
    }
}

fn replan_if_lost(context: &mut Context<'_>, id: JobId) {
    let state = &*context.state;
    let Some(job) = state.job(id).filter(|_| state.level >= Level::V0_4) else {
        return;
    };
    // Commands wait for the holders instead, because a new plan would run all of them again. And
    // without workers nothing is gained: the first one that returns may have the output.
    if job
        .active()
        .is_some_and(|active| has_lost_input(state, active))
        && !job.current_step().is_some_and(runs_commands)
        && state.workers().any(Worker::is_registered)
    {
        plan_again(context, id, &compat::replan_text(&ReplanReason::LostStage));
    }
}

/// Returns true if the current stage reads a block of the job's own that no registered worker has.
pub(in crate::apply) fn has_lost_input(state: &State, active: &Active) -> bool {
    let Some((_, stage)) = active.stage() else {
        return false;
    };
    let read = active.stages.read_by(stage).into_values();
    let datasets = read.chain(active.stages.plan.dataset());
    let datasets = datasets.filter_map(|dataset| state.directory.get(dataset));
    let mut rows = datasets.flat_map(|dataset| dataset.blocks.rows());
    rows.any(|row| !row.workers.iter().any(|it| state.is_registered(*it)))
}
