//! Moves a step from stage to stage, and back to its plan.
//!
//! The output of a stage becomes a dataset of the job, with the usual copies. So a finished stage
//! runs again only if the step is planned again, and `kept_stages` cannot give it to the new plan.

use std::sync::Arc;

use vivat_shared::attempt::{Counters, Metric, Metrics, counters};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::runs_commands;
use vivat_shared::compat;
use vivat_shared::details::DiscardedPlan;
use vivat_shared::ids::{DatasetId, JobId, RoundId};
use vivat_shared::limits::{PLANS_DISCARDED_MAX, STATUS_BYTES_MAX};
use vivat_shared::stage::{ReplanReason, metrics};

use super::early_stages::{begin_early_stages, drop_early_stages, give_up_early_details};
use super::history::{keep_rows, keep_rows_of};
use super::kept_stages::{drop_kept_stages, keep_outputs, keep_survey, note_finished};
use super::output::own_output;
use super::rounds::{end_round, end_step, give_up_output, stop_work};
use super::{fail_job, let_go, open_output};
use crate::apply::Context;
use crate::command::Event;
use crate::level::Level;
use crate::limits::RETRY_NUMBER_MAX;
use crate::state::{Active, Job, Phase, State, TaskTable, Worker};

/// The counters of a survey that stay. Later stages read the same records and bytes again.
const SURVEY_COUNTERS: [&str; 3] = [
    counters::MAP_CPU_US,
    counters::REDUCE_CPU_US,
    counters::REDUCE_ELAPSED_US,
];

/// Creates the tasks of the next stage that has to run, from the current round on.
pub(in crate::apply) fn begin_stage(context: &mut Context<'_>, id: JobId) {
    skip_finished(context, id);
    delete_unread(context, id);
    let state = &mut *context.state;
    let active = state.job(id).and_then(Job::active);
    let Some((active, (_, stage))) = active.and_then(|it| Some((it, it.stage()?))) else {
        return;
    };
    let has_begun_early = active.round().plan.is_some();
    if !has_begun_early {
        let tasks = state.tasks_of(&active.stages, stage);
        if let Some(active) = state.active_mut(id) {
            active.phase = Phase::Work;
            let round = active.round_mut();
            round.reducers = tasks;
            round.start(Arc::default());
        }
        open_output(context, id);
    }
    context.events.push(Event::JobChanged { job: id });
    begin_early_stages(context, id);
}

/// Passes the rounds of finished stages. One that was kept leaves a line in the history. One that
/// has run early has left its line already.
fn skip_finished(context: &mut Context<'_>, id: JobId) {
    while let Some(job) = context.state.job(id)
        && let Some((stage, _)) = job.active().and_then(Active::stage)
        && job.finished_stage(stage).is_some()
    {
        let round = job.round_id();
        if let Some(metrics) = kept_metrics(job) {
            end_round(context, round, &metrics);
            keep_rows_of(context.state, round);
        }
        next_round(context.state, id);
    }
}

/// Returns the line of the current stage, if an earlier plan has finished it.
fn kept_metrics(job: &Job) -> Option<Metrics> {
    let active = job.active()?;
    let (stage, _) = active.stage()?;
    let ran_in = job.finished_stage(stage)?.round;
    if ran_in == active.round().id.round {
        return None;
    }
    let counts = [
        (metrics::STAGE, u64::from(stage) + 1),
        (metrics::STAGES, active.stages.planned.len() as u64),
        (metrics::KEPT_FROM_ROUND, ran_in.into()),
    ];
    Some(
        counts
            .map(|(name, count)| (name.to_owned(), Metric::from(count)))
            .into(),
    )
}

/// Deletes the outputs that no stage will read any more.
fn delete_unread(context: &mut Context<'_>, id: JobId) {
    let read = context
        .state
        .job(id)
        .map(Job::stages_to_read)
        .unwrap_or_default();
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    let unread: Vec<(u32, DatasetId)> = active
        .stages
        .written
        .extract_if(.., |stage, _| !read.contains(stage))
        .collect();
    for (_, dataset) in unread {
        let_go(context, id, dataset);
    }
}

/// Continues after the last task of a stage: with other stages, the next plan, or after the step.
pub(in crate::apply) fn end_stage(context: &mut Context<'_>, round: RoundId) {
    let id = round.job;
    let Some(active) = context.state.job(id).and_then(Job::active) else {
        return;
    };
    let Some((over, _)) = active.stages.in_round(round) else {
        return;
    };
    let metrics = active
        .stage_metrics(round, context.state.level)
        .unwrap_or_default();
    let is_current = round == active.round().id;
    let (goes_on, is_survey) = (active.is_inner_stage(), active.stages.is_survey());
    end_round(context, round, &metrics);
    if !goes_on {
        discard(context, id);
        end_step(context, id);
        return;
    }
    let Some(wrote) = own_output(context, round) else {
        return;
    };
    keep_rows_of(context.state, round);
    if is_survey {
        end_survey(context, id, wrote);
        return;
    }

    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    note_finished(job, round, wrote);
    if let Some(active) = job.active_mut() {
        active.stages.written.insert(over, wrote);
    }
    if is_current {
        next_round(context.state, id);
    }
    begin_stage(context, id);
    replan_if_lost(context, id);
}

fn end_survey(context: &mut Context<'_>, id: JobId, output: DatasetId) {
    keep_survey(context, id, output);
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    job.reported.finish_survey();
    let mut times = job.counters.clone();
    times.retain(|name, _| SURVEY_COUNTERS.contains(&name.as_str()));
    let reasons = discard(context, id);
    begin_plan(context, id, reasons, times);
}

fn next_round(state: &mut State, id: JobId) {
    let age_ms = state.age_ms;
    if let Some(job) = state.job_mut(id)
        && let Some(details) = job
            .active_mut()
            .and_then(|active| active.next_round(age_ms))
    {
        job.reported.continue_stage(details);
    }
}

/// Drops the stages and deletes the datasets that no later plan can use. Returns why earlier plans
/// were discarded.
fn discard(context: &mut Context<'_>, id: JobId) -> Vec<String> {
    keep_outputs(context.state, id);
    let active = context.state.active_mut(id);
    let stages = active.map(|active| std::mem::take(&mut active.stages));
    let stages = stages.unwrap_or_default();
    for dataset in stages.owned() {
        let_go(context, id, dataset);
    }
    stages.reasons
}

/// Reads the reason for a new plan, as far as the cluster's level knows it.
pub(in crate::apply) fn known_reason(state: &State, text: &str) -> ReplanReason {
    [
        ReplanReason::WrongGuess,
        ReplanReason::DiskFull,
        ReplanReason::TableChanged,
        ReplanReason::EarlyStages,
    ]
    .into_iter()
    .find(|reason| state.level >= Level::V0_5 && text == compat::replan_text(reason))
    .unwrap_or_else(|| compat::replan_reason(text))
}

/// Discards the plan of the current step because of an open round, and plans it again. Fails the
/// job if that has happened too often.
pub(in crate::apply) fn plan_again(context: &mut Context<'_>, round: RoundId, reason: &str) {
    let id = round.job;
    let reason = &reason[..reason.floor_char_boundary(STATUS_BYTES_MAX)];
    let Some((job, active)) = context
        .state
        .job(id)
        .and_then(|it| Some((it, it.active()?)))
    else {
        return;
    };
    // A query in order must have as many plans as one that never ran otherwise.
    let known = known_reason(context.state, reason);
    let plans = active.stages.reasons.len() - usize::from(active.stages.runs_in_order());
    let has_no_plan_left = plans >= PLANS_DISCARDED_MAX && known != ReplanReason::EarlyStages;
    if has_no_plan_left || job.numbers.max(active.highest_number()) > RETRY_NUMBER_MAX {
        let detail = format!("{} plans were discarded, the last for {reason}", plans + 1);
        fail_job(context, id, FailureCause::Program { detail });
        return;
    }

    // A worker of this release has told of the plan already, and its detail stays.
    let stage = active
        .stages
        .in_round(round)
        .map_or(0, |(number, _)| number);
    let plan = DiscardedPlan::new(job.retries, round, stage, &known);
    give_up_early_details(context.state, id);
    if let Some(reported) = context.state.reported_mut(id) {
        reported.lasting.add(&plan);
        reported.discard_plan();
    }
    stop_work(context, id, plan.reason());
    give_up_output(context, id);
    keep_rows(context.state, id);
    drop_early_stages(context.state, id);
    let mut reasons = discard(context, id);
    reasons.push(reason.to_owned());
    // The files of parts have the attempt's number in their names, but not its round.
    let numbers = context.state.job(id).map_or(0, |job| job.numbers);
    if let Some(active) = context.state.active_mut(id) {
        active.numbers_from = numbers;
    }
    if known == ReplanReason::TableChanged {
        forget_reads(context, id);
    }
    begin_plan(context, id, reasons, Counters::new());
}

/// Takes back a commit that can never succeed, with the versions and the stages that it relied on.
fn forget_reads(context: &mut Context<'_>, id: JobId) {
    drop_kept_stages(context, id);
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    job.reported.begin_again(true);
    job.counters.clear();
    if let Some(active) = job.active_mut() {
        active.commit = TaskTable::new(1, active.numbers_from);
    }
}

/// Begins the next plan of the step. The job's counters go back to the step's start, except for
/// those in `staying`.
fn begin_plan(context: &mut Context<'_>, id: JobId, reasons: Vec<String>, staying: Counters) {
    let keeps_versions = context.state.level >= Level::V0_4;
    let age_ms = context.state.age_ms;
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    job.forget_outline(job.round_id().step);
    let Some(active) = job.active_mut() else {
        return;
    };
    active.next_round(age_ms);
    active.phase = Phase::Plan;
    active.stages.reasons = reasons;
    let before = active.before.clone();
    let discarded = std::mem::replace(&mut job.counters, before.counters);
    job.counters.extend(staying);
    job.skipped_records = before.skipped_records;
    if keeps_versions {
        job.counters.extend(compat::version_counters(discarded));
    }
    open_output(context, id);
    context.events.push(Event::JobChanged { job: id });
}

/// Plans each query again of which a running stage reads an output that no registered worker has.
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
    let reader = job.active().and_then(|active| {
        let mut rounds = active.rounds().map(|round| round.id);
        rounds.find(|round| has_lost_input(state, active, *round))
    });
    if let Some(round) = reader
        && !job.current_step().is_some_and(runs_commands)
        && state.workers().any(Worker::is_registered)
    {
        let reason = compat::replan_text(&ReplanReason::LostStage);
        plan_again(context, round, &reason);
    }
}

/// Returns true if the stage of a round reads a block of the job's own that no worker serves.
pub(in crate::apply) fn has_lost_input(state: &State, active: &Active, round: RoundId) -> bool {
    let Some((_, stage)) = active.stages.in_round(round) else {
        return false;
    };
    let read = active.stages.read_by(stage).into_values();
    let datasets = read.chain(active.stages.plan.dataset());
    let datasets = datasets.filter_map(|dataset| state.directory.get(dataset));
    let mut rows = datasets.flat_map(|dataset| dataset.blocks.rows());
    let job = Some(round.job);
    rows.any(|row| {
        !row.workers
            .iter()
            .any(|holder| state.reliance().serves(*holder, job))
    })
}
