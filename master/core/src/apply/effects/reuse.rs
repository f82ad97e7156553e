//! Keeps the finished tasks of a job that ends without a result, and gives them to its retry.
//!
//! A retry plans its round again. That plan tells whether the inputs and side files are still the
//! same. If they are, the old plan and its tasks replace the new ones. If not, the job begins anew,
//! so that no result is made from two versions of a file.

use vivat_shared::attempt::PlanFindings;
use vivat_shared::cause::FailureCause;
use vivat_shared::features::Feature;
use vivat_shared::ids::{DatasetId, JobId, RoundId, WorkerId};

use super::history::keep_rows;
use super::output::{drop_part, lost_parts};
use super::rounds::stranded_maps;
use super::workers::lose_all_unreadable;
use super::{drop_kept_stages, end_work, let_go, open_output};
use crate::apply::Context;
use crate::command::Event;
use crate::level::Level;
use crate::limits::{KEPT_TASKS_BYTES_MAX, RESUMABLE_MAX};
use crate::state::{Active, Job, JobEnd, KeptTasks, Life, Phase, Reuse, State, Worker};

/// Keeps the tasks of a job that has just ended, if a retry can use them. `active` is what the job
/// was until then.
pub(super) fn keep_tasks(context: &mut Context<'_>, id: JobId, active: Active, end: &JobEnd) {
    let is_useful = is_useful(context.state, id, &active, end);
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    if *end == JobEnd::Succeeded {
        job.reuse.fingerprint = None;
    }
    if !is_useful {
        return;
    }
    let is_taken = matches!(cause_of(end), Some(FailureCause::OutputExists { .. }));
    let trusts_parts = active.phase != Phase::Commit || is_taken;
    let kept = KeptTasks::new(active, job.sums(), trusts_parts);
    job.reuse.kept = Some(Box::new(kept));
    job.reported.keep_round();
    bound_kept_tasks(context);
}

fn cause_of(end: &JobEnd) -> Option<&FailureCause> {
    match end {
        JobEnd::Failed(failure) => Some(&failure.cause),
        JobEnd::Succeeded | JobEnd::Cancelled => None,
    }
}

/// Returns true if a job that ends so must keep none of its work.
pub(super) fn forbids_keeping(end: &JobEnd) -> bool {
    // Kept segments would keep a full disk full, and kept tasks would hide their bad records.
    let is_harmful = matches!(
        cause_of(end),
        Some(FailureCause::DiskFull { .. } | FailureCause::TooManySkipped { .. })
    );
    *end == JobEnd::Succeeded || is_harmful
}

fn is_useful(state: &State, id: JobId, active: &Active, end: &JobEnd) -> bool {
    let round = active.round();
    let can_keep = |worker: &Worker| worker.has(Feature::KeptTasks) || !worker.is_registered();
    !forbids_keeping(end)
        && round.finished_tasks() > 0
        // Only whole stages are kept, by `kept_stages`.
        && state.job(id).is_some_and(|job| !job.has_stages(round.id))
        // A close replaces the broadcast that the tasks have read.
        && !round.close.all_completed()
        && state.job(id).is_some_and(|it| it.reuse.fingerprint.is_some())
        && state.workers().all(can_keep)
}

/// Drops the tasks of older jobs for which there is no room beside those of the newer ones.
fn bound_kept_tasks(context: &mut Context<'_>) {
    let (mut jobs, mut bytes, mut beyond) = (0, 0, Vec::new());
    for id in context.state.ended.iter().rev() {
        let Some(kept) = context.state.job(*id).and_then(Job::kept_tasks) else {
            continue;
        };
        if jobs < RESUMABLE_MAX && bytes + kept.bytes <= KEPT_TASKS_BYTES_MAX {
            jobs += 1;
            bytes += kept.bytes;
        } else {
            beyond.push(*id);
        }
    }
    for id in beyond {
        drop_kept_tasks(context, id);
    }
}

/// Forgets the tasks that a job keeps. Workers may then delete their files, unless it runs again.
pub(in crate::apply) fn drop_kept_tasks(context: &mut Context<'_>, id: JobId) {
    // A retry may have come before the order to drop them, and its plan relies on its stages.
    if context
        .state
        .job(id)
        .is_some_and(|job| job.active().is_none())
    {
        drop_kept_stages(context, id);
    }
    if context.state.job(id).and_then(Job::kept_tasks).is_none() {
        return;
    }
    let kept = context.state.job_mut(id).and_then(|job| {
        job.reported.drop_kept_round();
        job.reuse.kept.take()
    });
    if let Some(output) = kept.and_then(|kept| kept.output) {
        context.state.directory.close_output(output.dataset);
    }
}

/// Handles what the accepted plan of a round has found.
pub(in crate::apply) fn use_findings(
    context: &mut Context<'_>,
    round: RoundId,
    found: PlanFindings,
) {
    let id = round.job;
    let is_known = context.state.level >= Level::V0_3;
    let Some(job) = context.state.job_mut(id).filter(|_| is_known) else {
        return;
    };
    let is_first = round == first_round(id);
    if !std::mem::take(&mut job.reuse.checks_input) && !is_first {
        return;
    }
    let before = std::mem::replace(&mut job.reuse.fingerprint, found.fingerprint);
    match before.zip(found.fingerprint) {
        Some((before, now)) if before == now => reuse_tasks(context, id, found.staging_is_new),
        Some(_) => {
            job.reuse.input_changed = true;
            job.skipped.clear();
            drop_kept_tasks(context, id);
            if !is_first {
                begin_anew(context, id);
            }
        }
        // Finished steps still count. Their input may have been removed on purpose.
        None => drop_kept_tasks(context, id),
    }
}

fn first_round(job: JobId) -> RoundId {
    RoundId {
        job,
        step: 0,
        round: 0,
    }
}

/// Discards all that a job has done, and begins its first round.
fn begin_anew(context: &mut Context<'_>, id: JobId) {
    drop_kept_stages(context, id);
    keep_rows(context.state, id);
    let age_ms = context.state.age_ms;
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    let Some(active) = job.active() else {
        return;
    };
    let owned: Vec<DatasetId> = active.owned().collect();
    let outputs: Vec<DatasetId> = active.outputs().collect();
    let mut first = Active::new(first_round(id), &job.spec, age_ms, job.numbers);
    first.unsettled = active.unsettled;
    job.life = Life::Active(Box::new(first));
    job.history.forget_from(first_round(id));
    job.counters.clear();
    job.reported.begin_again(false);
    job.skipped_records = 0;
    job.reuse = Reuse {
        input_changed: true,
        ..Reuse::default()
    };
    for output in outputs {
        context.state.directory.close_output(output);
    }
    for dataset in owned {
        let_go(context, id, dataset);
    }
    open_output(context, id);
    context.events.push(Event::JobRetried { job: id });
}

/// Replaces the tasks of a round that was just planned by the kept ones.
fn reuse_tasks(context: &mut Context<'_>, id: JobId, staging_is_new: bool) {
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    let Some(kept) = job.reuse.kept.take() else {
        return;
    };
    job.counters = kept.sums.counters;
    job.reported.reuse_kept_round();
    job.skipped_records = kept.sums.skipped_records;
    let Some(active) = job.active_mut() else {
        return;
    };
    let has_parts = kept.trusts_parts && (kept.output.is_some() || !staging_is_new);
    active.before = kept.before;
    active.round_mut().take_over(kept.round, kept.repeats);
    if let Some(unused) = std::mem::replace(&mut active.output, kept.output) {
        context.state.directory.close_output(unused.dataset);
    }
    context.events.push(Event::TasksReused { job: id });
    give_up_lost(context, id, has_parts);
    lose_all_unreadable(context);
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    let Some(round) = job.active().map(Active::round) else {
        return;
    };
    let is_done = round.reduces.all_completed();
    job.reuse.tasks_reused = round.finished_tasks();
    if is_done {
        end_work(context, id);
    }
}

/// Makes the tasks idle whose output was lost while the job had ended. This charges no loss.
fn give_up_lost(context: &mut Context<'_>, id: JobId, has_parts: bool) {
    let state = &mut *context.state;
    let Some(active) = state.job(id).and_then(Job::active) else {
        return;
    };
    let blocks = active
        .output
        .iter()
        .flat_map(|it| it.parts.values().flatten());
    let holders = blocks.flat_map(|block| block.workers.iter().copied());
    let forgotten: Vec<WorkerId> = holders.filter(|it| state.worker(*it).is_none()).collect();
    let lost = match has_parts {
        true => lost_parts(state, id),
        false => std::iter::repeat(active.round().id)
            .zip(0..active.round().reducers)
            .collect(),
    };
    for (round, partition) in lost {
        let task = drop_part(state, round, partition).map(|attempt| attempt.task);
        context
            .events
            .extend(task.map(|task| Event::TaskIdle { task }));
    }
    let stranded = stranded_maps(context, id);
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    if let Some(output) = &mut active.output {
        forgotten.iter().for_each(|worker| output.forget(*worker));
    }
    let round = active.round_mut();
    for (map, _) in stranded {
        if round.needs_segments() && round.has_segments(map.task.index) {
            round.maps.lose(map.task.index, true);
            context.events.push(Event::SegmentsLost { map });
        }
    }
}
