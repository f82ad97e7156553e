//! Keeps a round's result from mixing two outputs of one map (S16).
//!
//! A map may write other records when it runs again. Reduces that have read the old records then
//! do not fit those that read the new ones: some records would be lost and others doubled. So the
//! entry that accepts such a map begins all reduces of the round again. A reduce that is granted
//! later is told only of the new segments.

use vivat_shared::attempt::{Counters, MapDigest};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, JobId, TaskId, TaskKind};
use vivat_shared::timeline::KillReason;

use super::output::drop_part;
use super::{fail_job, revoke};
use crate::apply::Context;
use crate::command::Event;
use crate::level::Level;
use crate::state::{Job, State};

/// Records the digest of a map that is about to be accepted. Returns true if the map was accepted
/// before, and may have written other records then.
pub(in crate::apply) fn supersedes(state: &mut State, map: TaskId, digest: MapDigest) -> bool {
    let is_checked = state.level >= Level::V0_3;
    let Some(active) = state.active_mut(map.round.job).filter(|_| is_checked) else {
        return false;
    };
    let round = active.round_mut();
    let is_same = round.repeats.record(map.index, digest);
    round.maps.was_completed(map.index) && !is_same
}

/// Remembers what a reduce has added to its job's counters, so that a reset can take it back.
pub(super) fn note_counters(state: &mut State, task: TaskId, counters: &Counters) {
    if task.kind != TaskKind::Reduce || state.level < Level::V0_3 {
        return;
    }
    let Some(job) = state.job_mut(task.round.job) else {
        return;
    };
    // The job drops names beyond its limits, which also bounds these sums.
    let is_kept = |(name, _): &(&String, &u64)| job.counters.contains_key(*name);
    let kept = Vec::from_iter(counters.iter().filter(is_kept));
    let Some(open) = job
        .active_mut()
        .and_then(|active| active.open_round_mut(task.round))
    else {
        return;
    };
    let sums = &mut open.round.repeats.reduce_counters;
    for (name, count) in kept {
        let sum = sums.entry(name.clone()).or_default();
        *sum = sum.saturating_add(*count);
    }
}

/// Makes all reduces of a job's round idle, and drops their parts. No task is charged with a loss:
/// the map that ran again was, so resets are bounded.
pub(in crate::apply) fn reset_reduces(context: &mut Context<'_>, id: JobId) {
    let Some(active) = context.state.active_mut(id) else {
        return;
    };
    let round = active.round_mut();
    round.repeats.maps_vary = true;
    let has_begun = round.reduces.counts().idle < round.reducers;
    // A lost worker may have had many maps. Only the first of them finds something to reset.
    if !has_begun && round.repeats.reduce_counters.is_empty() {
        return;
    }
    if round.reduces.highest_granted() == u16::MAX {
        let detail = "maps wrote other records until the reduces' attempt numbers were used up";
        let detail = detail.to_owned();
        fail_job(context, id, FailureCause::Internal { detail });
        return;
    }
    let (round, reducers) = (round.id, round.reducers);
    for index in 0..reducers {
        let kind = TaskKind::Reduce;
        reset_reduce(context, TaskId { round, kind, index });
    }
    if let Some(job) = context.state.job_mut(id) {
        job.reduce_resets = job.reduce_resets.saturating_add(u32::from(has_begun));
        job.take_back_reduce_counters();
    }
    context
        .events
        .extend(has_begun.then_some(Event::JobChanged { job: id }));
}

fn reset_reduce(context: &mut Context<'_>, task: TaskId) {
    let active = context.state.job(task.round.job).and_then(Job::active);
    let live = active.map_or_else(Vec::new, |it| it.round().reduces.live(task.index).to_vec());
    for running in &live {
        let number = running.number;
        revoke(
            context,
            AttemptId { task, number },
            running.worker,
            KillReason::MapChanged,
        );
    }
    let dropped = drop_part(context.state, task.round, task.index);
    if dropped.is_some() || !live.is_empty() {
        context.events.push(Event::TaskIdle { task });
    }
}
