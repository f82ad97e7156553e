//! Records the outcome of a plan attempt: the splits that it has sent, or the stages that it
//! appends.

use std::sync::Arc;

use vivat_shared::attempt::{Counters, OutputIdentity, PlanFindings};
use vivat_shared::cause::FailureCause;
use vivat_shared::compat;
use vivat_shared::ids::{AttemptId, JobId, TaskKind, WorkerEpoch};
use vivat_shared::run_time::RunReport;
use vivat_shared::stage::StagedPlan;

use super::Context;
use super::effects::{accept, begin_stage, keep_broadcast, reuse_stages, use_findings};
use super::finish_attempt::{contradiction, expect_kind};
use super::finish_close::checked_broadcast;
use crate::command::Event;
use crate::level::Level;
use crate::limits::{OWNER_TASKS_MAX, SEGMENTS_MAX};
use crate::state::{Phase, Plan, PlanDraft, PlanRelease, State};

/// What the outcome of a plan attempt says about its chunks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Seal {
    pub chunks: u32,
    pub files: u32,
    pub splits: u32,
    pub crc32c: u32,
}

impl Seal {
    fn from_draft(draft: &PlanDraft) -> Self {
        let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        Self {
            chunks: count(draft.chunks.len()),
            files: count(draft.files.len()),
            splits: count(draft.splits.len()),
            crc32c: draft.crc32c,
        }
    }
}

/// Returns how many tasks the owner of a job has in all jobs; 0 if the job has no owner.
fn owned_tasks(state: &State, job: JobId) -> u64 {
    let owner = state.job(job).map(|job| &job.owner);
    owner
        .filter(|owner| owner.is_some())
        .map_or(0, |owner| state.owners.usage(owner).tasks)
}

fn check_tasks(owned: u64, splits: u32, reducers: u32) -> Result<(), FailureCause> {
    if owned + u64::from(splits) + u64::from(reducers) <= OWNER_TASKS_MAX || owned == 0 {
        return Ok(());
    }
    let detail = format!(
        "{splits} splits beside the {owned} tasks of other jobs of the same owner make more than \
         {OWNER_TASKS_MAX}"
    );
    Err(FailureCause::PlanTooLarge { detail })
}

pub(super) fn finish_plan(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    seal: Seal,
    replaces: Option<&OutputIdentity>,
    findings: PlanFindings,
    run: &RunReport,
) -> Result<(), FailureCause> {
    expect_plan(context.state, attempt, false)?;
    let age_ms = context.state.age_ms;
    let owned_tasks = owned_tasks(context.state, attempt.job());
    let Some(active) = context.state.active_mut(attempt.job()) else {
        return Ok(());
    };
    let round = active.round_mut();
    let segments = u64::from(seal.splits) * u64::from(round.reducers);
    if segments > SEGMENTS_MAX {
        let detail = format!(
            "{} splits for {} reducers make more than {SEGMENTS_MAX} segments",
            seal.splits, round.reducers
        );
        return Err(FailureCause::PlanTooLarge { detail });
    }
    check_tasks(owned_tasks, seal.splits, round.reducers)?;
    let mut draft = round.drafts.remove(&attempt.number).unwrap_or_default();
    if Seal::from_draft(&draft) != seal {
        return Err(contradiction("the plan's seal does not fit its chunks"));
    }
    draft.splits.shrink_to_fit();
    let input_bytes = draft.input_bytes;
    round.start(Arc::new(Plan {
        files: draft.files,
        splits: draft.splits,
        input_bytes,
    }));
    active.phase = Phase::Work;
    active.local_age_ms = age_ms;
    note_first_plan(context.state, attempt, input_bytes, replaces);
    let sums = if context.state.level >= Level::V0_4 {
        compat::plan_counters(findings)
    } else {
        Counters::new()
    };
    accept(context, attempt, worker, &sums, run);
    let job = attempt.job();
    context.events.push(Event::JobChanged { job });
    use_findings(context, attempt.task.round, findings);
    Ok(())
}

pub(super) fn finish_stages(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    staged: &StagedPlan,
    run: &RunReport,
) -> Result<(), FailureCause> {
    expect_plan(context.state, attempt, true)?;
    if !staged.is_sound() {
        return Err(contradiction("stages that cannot run"));
    }
    let (id, round) = (attempt.job(), attempt.task.round);
    let identity = staged.identity.clone();
    if identity.as_ref().is_some_and(|identity| identity.is_survey)
        && context
            .state
            .job(id)
            .is_none_or(|job| !context.state.may_survey(job))
    {
        return Err(contradiction("the step may have no further survey"));
    }
    let identity = identity.filter(|_| context.state.level >= Level::V0_5);
    let tasks = staged.stages.iter().map(|stage| stage.tasks_max).max();
    check_tasks(owned_tasks(context.state, id), tasks.unwrap_or(0), 0)?;
    let plan = checked_broadcast(context.state, attempt, 0, &staged.plan)?;
    let replaces = staged.replaces.as_ref();
    note_first_plan(context.state, attempt, staged.input_bytes, replaces);
    accept(context, attempt, worker, &staged.counters, run);
    let plan = keep_broadcast(context, id, &plan);
    let planner = context.state.worker(worker.worker);
    let release = planner.map(PlanRelease::from_planner).unwrap_or_default();
    if let Some(active) = context.state.active_mut(id) {
        active.stages.release = release;
        active.stages.planned = staged.stages.as_slice().into();
        active.stages.first_round = round.round;
        active.stages.plan = plan;
        active.stages.identity = identity;
    }
    if context.state.level >= Level::V0_4
        && let Some(job) = context.state.job_mut(id)
    {
        job.keep_outline(round, staged);
    }
    reuse_stages(context, id, staged.findings);
    begin_stage(context, id);
    use_findings(context, round, staged.findings);
    Ok(())
}

/// Checks that the attempt is a plan, and that its step has stages just if the outcome has.
fn expect_plan(state: &State, attempt: AttemptId, has_stages: bool) -> Result<(), FailureCause> {
    expect_kind(attempt, TaskKind::Plan)?;
    let job = state.job(attempt.job());
    if job.is_some_and(|job| job.has_stages(attempt.task.round) == has_stages) {
        return Ok(());
    }
    Err(contradiction("the plan is one of another kind of step"))
}

/// Only the first step's plan reads the job's own input and checks the destination of its output.
fn note_first_plan(
    state: &mut State,
    attempt: AttemptId,
    input_bytes: u64,
    replaces: Option<&OutputIdentity>,
) {
    let is_first = attempt.task.round.step == 0;
    let Some(job) = state.job_mut(attempt.job()).filter(|_| is_first) else {
        return;
    };
    job.input_bytes = input_bytes;
    if let Some(active) = job.active_mut() {
        active.replaces = replaces.cloned();
    }
}
