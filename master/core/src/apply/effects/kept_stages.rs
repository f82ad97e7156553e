//! Keeps the finished stages and the surveys of a step, and gives them to its next plan.
//!
//! That plan may follow a discarded one, or a retry. It finds the stages by their keys. They are
//! dropped when the step ends, when a retry finds other inputs, and with a failed job's tasks.

use std::sync::Arc;

use vivat_shared::attempt::PlanFindings;
use vivat_shared::details::Observations;
use vivat_shared::ids::{DatasetId, JobId, RoundId};

use super::let_go;
use super::reuse::forbids_keeping;
use crate::apply::Context;
use crate::limits::RESUMABLE_MAX;
use crate::state::{FinishedStage, Job, JobEnd, Life, State};

/// Remembers the stage that has just finished in an open round, if it has a key. An early stage
/// always has one, and is no longer open afterwards.
pub(super) fn note_finished(job: &mut Job, id: RoundId, output: DatasetId) {
    let Life::Active(active) = &mut job.life else {
        return;
    };
    let stage = active.stages.in_round(id);
    let Some(key) = stage.and_then(|(number, _)| active.stages.key(number)) else {
        return;
    };
    let early = active.stages.take_early(id);
    let (round, details) = match &early {
        Some(early) => {
            job.reported.add_early_stage(&early.details);
            (&early.round, early.details.clone())
        }
        None => (active.round(), job.reported.finish_stage()),
    };
    let finished = FinishedStage {
        round: id.round,
        retries: job.retries,
        tasks: round.reducers,
        output,
        observed: Observations {
            counters: round.repeats.reduce_counters.clone(),
            details,
        },
    };
    job.kept_stages.finished.insert(key, Arc::new(finished));
}

/// Keeps the output of the survey that has just finished.
pub(super) fn keep_survey(context: &mut Context<'_>, id: JobId, output: DatasetId) {
    let lost = context.state.job_mut(id).and_then(|job| {
        let key = job.active()?.stages.key(0)?;
        job.kept_stages.surveys_run += 1;
        job.kept_stages.surveys.insert(key, output)
    });
    if let Some(lost) = lost {
        let_go(context, id, lost);
    }
}

/// Takes the outputs away from a plan that ends, so that they are not deleted with it.
pub(super) fn keep_outputs(state: &mut State, id: JobId) {
    if let Some(job) = state.job_mut(id)
        && let Life::Active(active) = &mut job.life
        && active.stages.identity.is_some()
    {
        let written = std::mem::take(&mut active.stages.written);
        job.kept_stages.outputs.extend(written.into_values());
    }
}

/// Gives a plan that was just accepted the stages that it can use, and drops the others.
pub(in crate::apply) fn reuse_stages(context: &mut Context<'_>, id: JobId, found: PlanFindings) {
    let reuse = context.state.job(id).map(|job| &job.reuse);
    if reuse.is_some_and(|reuse| reuse.checks_input && reuse.fingerprint != found.fingerprint) {
        drop_kept_stages(context, id);
    }
    let Some(job) = context.state.job(id) else {
        return;
    };
    let Some(stages) = job
        .active()
        .map(|active| &active.stages)
        .filter(|stages| !stages.is_survey())
    else {
        return;
    };
    let (keys, basis) = stages
        .identity
        .as_ref()
        .map(|identity| (identity.keys.clone(), identity.basis))
        .unwrap_or_default();
    let usable = job
        .kept_stages
        .usable(context.state, &stages.planned, &keys);

    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    let mut unused = std::mem::take(&mut job.kept_stages.outputs);
    job.kept_stages.finished.clear();
    job.kept_stages.basis = basis;
    let mut tasks_reused = 0;
    for (number, stage) in usable {
        job.add_kept_stage(&stage);
        if stage.retries < job.retries {
            tasks_reused += stage.tasks;
        }
        if unused.remove(&stage.output)
            && let Some(active) = job.active_mut()
        {
            active.stages.written.insert(number, stage.output);
        }
        job.kept_stages
            .finished
            .insert(keys[number as usize], stage);
    }
    job.reuse.tasks_reused = job.reuse.tasks_reused.max(tasks_reused);
    for dataset in unused {
        let_go(context, id, dataset);
    }
}

/// Drops the stages of a job that has just ended, unless a retry can use them. Drops those of the
/// oldest job, if too many jobs keep some.
pub(super) fn bound_kept_stages(context: &mut Context<'_>, id: JobId, end: &JobEnd) {
    let can_check_inputs = context
        .state
        .job(id)
        .is_some_and(|job| job.reuse.fingerprint.is_some());
    if forbids_keeping(end) || !can_check_inputs {
        drop_kept_stages(context, id);
        return;
    }
    let state = &*context.state;
    let oldest = state
        .ended
        .iter()
        .rev()
        .filter_map(|id| state.job(*id))
        .filter(|job| !job.kept_stages.is_empty())
        .nth(RESUMABLE_MAX);
    if let Some(oldest) = oldest.map(|job| job.id) {
        drop_kept_stages(context, oldest);
    }
}

/// Forgets a job's finished stages and surveys, and deletes their outputs. No running plan may
/// rely on them.
pub(in crate::apply) fn drop_kept_stages(context: &mut Context<'_>, id: JobId) {
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    for dataset in std::mem::take(&mut job.kept_stages).datasets() {
        let_go(context, id, dataset);
    }
}
