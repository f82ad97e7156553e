//! Plans a round of maps again, because one of them has guessed wrongly where its records begin.
//!
//! The map before it finds that out, so the wrong one may be accepted already. No reduce has ended,
//! because each needs all maps. The round keeps its id, as in a retry: programs count their rounds.

use vivat_shared::details::DiscardedPlan;
use vivat_shared::ids::{AttemptId, JobId, TaskKind};
use vivat_shared::stage::ReplanReason;
use vivat_shared::timeline::KillReason;

use super::history::keep_rows;
use super::rounds::{give_up_output, open_output, stop_work};
use crate::apply::Context;
use crate::command::Event;
use crate::limits::RETRY_NUMBER_MAX;
use crate::state::{Job, Phase, Round, State};

/// Returns true for a map whose round may begin again. The new plan allows no guesses, so once is
/// enough.
pub(in crate::apply) fn may_plan_maps_again(state: &State, map: AttemptId) -> bool {
    let Some(job) = state.job(map.job()) else {
        return false;
    };
    let plan = discarded_plan(job);
    map.task.kind == TaskKind::Map
        && job
            .active()
            .is_some_and(|active| active.highest_number() <= RETRY_NUMBER_MAX)
        && !job
            .details()
            .all::<DiscardedPlan>()
            .any(|earlier| earlier == plan)
}

fn discarded_plan(job: &Job) -> DiscardedPlan {
    DiscardedPlan::new(job.retries, job.round_id(), 0, &ReplanReason::WrongGuess)
}

/// Discards the current round with all that its tasks have reported. Its next plan finds the reason
/// among the job's details.
pub(in crate::apply) fn plan_maps_again(context: &mut Context<'_>, id: JobId) {
    stop_work(context, id, KillReason::WrongGuess);
    give_up_output(context, id);
    keep_rows(context.state, id);
    let age_ms = context.state.age_ms;
    let Some(job) = context.state.job_mut(id) else {
        return;
    };
    let (plan, numbers) = (discarded_plan(job), job.numbers);
    job.reported.lasting.add(&plan);
    job.reported.discard_plan();
    let Some(active) = job.active_mut() else {
        return;
    };

    // Late reports of the old attempts must not fit the new ones (S4).
    active.numbers_from = numbers;
    active.phase = Phase::Plan;
    let round = active.round_mut();
    let discarded = std::mem::replace(round, Round::new(round.id, round.reducers, age_ms, numbers));
    let before = active.before.clone();
    job.counters = before.counters;
    job.skipped_records = before.skipped_records;
    let files = discarded.plan.iter().flat_map(|plan| &plan.files);
    job.skipped.retain(|record| {
        !files
            .clone()
            .any(|file| file.display.starts_with(&record.display))
    });
    open_output(context, id);
    context.events.push(Event::JobChanged { job: id });
}
