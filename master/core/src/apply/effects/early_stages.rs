//! Begins the stages of a query before their turn, so that free slots have work.
//!
//! A stage may begin once all that it reads is written. It waits until the open stages run short of
//! tasks. Otherwise all scans of a query would come first, and their outputs would fill the disks
//! together. The last stage writes the step's output, and never begins early.
//!
//! Behind a slow task, early stages finish and wait on the disks. So they get only a part of those.
//! If a job would still fail for lack of room, the query begins again without early stages.

use std::sync::Arc;

use vivat_shared::compat;
use vivat_shared::ids::{JobId, RoundId};
use vivat_shared::job::StepKind;
use vivat_shared::stage::ReplanReason;

use super::kept_stages::drop_kept_stages;
use super::stages::{has_lost_input, plan_again};
use crate::apply::Context;
use crate::command::Event;
use crate::level::Level;
use crate::limits::{EARLY_DISK_DIVISOR, EARLY_STAGES_MAX, OPEN_TASKS_PER_SLOT};
use crate::state::open_rounds::EarlyStage;
use crate::state::{DatasetOutput, Job, Life, Occasion, Round, Shortage, State};

/// Begins as many stages as the job needs to fill the slots for which it was planned.
pub(in crate::apply) fn begin_early_stages(context: &mut Context<'_>, id: JobId) {
    let state = &mut *context.state;
    while let Some((round, tasks)) = state.job(id).and_then(|job| next_early_stage(state, job)) {
        let dataset = state.directory.mint_output(id);
        let age_ms = state.age_ms;
        let Some(active) = state.active_mut(id) else {
            return;
        };
        let mut stage = EarlyStage {
            round: Round::new(round, tasks, age_ms, active.numbers_from),
            output: Some(DatasetOutput::new(dataset)),
            mishaps: Vec::new(),
            run_times: Default::default(),
            details: Default::default(),
        };
        stage.round.start(Arc::default());
        let stages = &mut active.stages;
        let at = stages.early.partition_point(|other| other.round.id < round);
        stages.early.insert(at, stage);
        stages.last_early_round = stages.last_early_round.max(round.round);
        context.events.push(Event::JobChanged { job: id });
    }
}

/// Returns the round and the number of tasks of the first stage that should begin now.
fn next_early_stage(state: &State, job: &Job) -> Option<(RoundId, u32)> {
    let active = job.active()?;
    let (current, _) = active.stage()?;
    let stages = &active.stages;
    // Only stages with keys are remembered when they have finished.
    let slots = stages.identity.as_ref()?.basis.slots;
    let counts = active.reduce_counts();
    if state.level < Level::V0_7
        || job.current_kind() != Some(StepKind::Query)
        || stages.early.len() >= EARLY_STAGES_MAX
        || counts.idle + counts.running >= slots.saturating_mul(OPEN_TASKS_PER_SLOT)
        || (state.level >= Level::V0_8 && !has_room_for_early_stages(state, job, current))
    {
        return None;
    }

    let (_last, inner) = stages.planned.split_last()?;
    let mut later = (0..).zip(inner).skip(current as usize + 1);
    later.find_map(|(number, stage)| {
        let round = RoundId {
            round: stages.first_round + number,
            ..active.round().id
        };
        let mut inputs = stage.inputs.iter();
        let may_begin = inputs.all(|input| stages.written.contains_key(&input.stage))
            && job.finished_stage(number).is_none()
            && active.open_round(round).is_none()
            && !has_lost_input(state, active, round);
        may_begin.then(|| (round, state.tasks_of(stages, stage)))
    })
}

/// Returns false if the job must run in order, or its early stages have taken their part of the
/// disks. `current` is the number of its first unfinished stage.
fn has_room_for_early_stages(state: &State, job: &Job, current: u32) -> bool {
    let Some(stages) = job.active().map(|active| &active.stages) else {
        return false;
    };
    if stages.runs_in_order() {
        return false;
    }
    let outputs = stages.written.range(current..);
    let waiting_bytes: u64 = outputs
        .filter_map(|(_, dataset)| state.directory.get(*dataset))
        .map(|dataset| dataset.blocks.bytes_before(u32::MAX))
        .sum();
    if waiting_bytes == 0 {
        return true;
    }
    let workers = state.reliance().runners(Occasion::Later);
    let disk_bytes = workers.fold(0, |sum: u64, worker| {
        sum.saturating_add(worker.size(Shortage::Disk))
    });
    // Workers of release 0.7.0 do not tell the size of their disks.
    disk_bytes == 0 || waiting_bytes < disk_bytes / EARLY_DISK_DIVISOR
}

/// Returns true if a query may need more disk now than with its stages in order: one has begun
/// before its turn, or an earlier plan has left the output of a later one.
pub(in crate::apply) fn is_out_of_order(job: &Job) -> bool {
    let Some(active) = job.active() else {
        return false;
    };
    let stages = &active.stages;
    active.stage().is_some_and(|(current, _)| {
        let has_early_stage = stages.last_early_round >= active.round().id.round.max(1);
        let has_later_output = stages.written.range(current..).next().is_some();
        !stages.runs_in_order() && (has_early_stage || has_later_output)
    })
}

/// Begins a query again, with its stages in order. No finished stage is kept: an early one has
/// deleted its inputs, and making those again beside other outputs could need more room.
pub(in crate::apply) fn plan_in_order(context: &mut Context<'_>, id: JobId) {
    let Some(active) = context.state.job(id).and_then(Job::active) else {
        return;
    };
    let round = active.round().id;
    plan_again(
        context,
        round,
        &compat::replan_text(&ReplanReason::EarlyStages),
    );
    drop_kept_stages(context, id);
}

/// Gives a job the details of the early stages that will not finish.
pub(super) fn give_up_early_details(state: &mut State, id: JobId) {
    if let Some(job) = state.job_mut(id)
        && let Life::Active(active) = &mut job.life
    {
        for stage in &mut active.stages.early {
            let details = std::mem::take(&mut stage.details);
            job.reported.add_early_stage(&details);
        }
    }
}

/// Drops the early stages of a plan that is discarded. The next plan gets a round after theirs.
pub(super) fn drop_early_stages(state: &mut State, id: JobId) {
    let Some(active) = state.active_mut(id) else {
        return;
    };
    active.round_mut().id = active.last_begun_round();
    let early = std::mem::take(&mut active.stages.early);
    for output in early.into_iter().filter_map(|stage| stage.output) {
        state.directory.close_output(output.dataset);
    }
}
