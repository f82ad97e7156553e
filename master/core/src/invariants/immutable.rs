//! S14: specification, plan and number of partitions never change after their commit, and the tasks
//! match the plan. Appended stages last until their step ends or is planned again.

use std::collections::BTreeSet;

use super::{Violation, ensure};
use crate::limits::EARLY_STAGES_MAX;
use crate::state::open_rounds::EarlyStage;
use crate::state::{Job, Phase, State};

pub(super) fn check(state: &State) -> Vec<Violation> {
    let checks = |job| [check_job(job), check_stages(job), check_early(job)];
    state.jobs().flat_map(checks).flatten().collect()
}

fn check_job(job: &Job) -> Option<Violation> {
    let active = job.active()?;
    let round = active.round();
    let expected = match &round.plan {
        None => (0, 0, 0),
        Some(plan) => {
            let reducers = round.reducers as usize;
            (plan.splits.len(), reducers, plan.splits.len() * reducers)
        }
    };
    let found = (
        round.maps.len() as usize,
        round.reduces.len() as usize,
        round.sizes.len(),
    );
    let planned = round.plan.is_some() != (active.phase == Phase::Plan);
    ensure(expected == found && planned, "S14", || {
        format!(
            "{} in phase {:?} has tasks {found:?}, its plan {expected:?}",
            job.id, active.phase
        )
    })
}

/// A step with stages works on one of them, and has the outputs that it and the later ones read.
/// Otherwise there are no stages, and nothing of theirs is kept.
fn check_stages(job: &Job) -> Option<Violation> {
    let active = job.active()?;
    let (round, stages) = (active.round(), &active.stages);
    let works = job.has_stages(round.id) && active.phase == Phase::Work;
    let holds = match active.stage() {
        None => !works && stages.planned.is_empty() && stages.owned().next().is_none(),
        Some((number, stage)) => {
            let is_done = |stage: u32| stage < number || job.finished_stage(stage).is_some();
            let later = (0..)
                .zip(stages.planned.iter())
                .filter(|(stage, _)| !is_done(*stage));
            let read = later
                .flat_map(|(_, stage)| &stage.inputs)
                .map(|input| input.stage);
            let read: BTreeSet<u32> = read.filter(|stage| is_done(*stage)).collect();
            works
                && round.maps.is_empty()
                && round.reducers <= stage.tasks_max
                && stages.written.keys().eq(&read)
                && active.is_inner_stage() <= active.output.is_some()
        }
    };
    ensure(holds, "S14", || format!("{} has {stages:?}", round.id))
}

/// An early stage comes after the current one and before the last. It is unfinished, and all that
/// it reads is there.
fn check_early(job: &Job) -> Option<Violation> {
    let active = job.active()?;
    let stages = &active.stages;
    let is_sound = |early: &EarlyStage| {
        let round = &early.round;
        stages.in_round(round.id).is_some_and(|(number, stage)| {
            let mut inputs = stage.inputs.iter();
            number as usize + 1 < stages.planned.len()
                && round.id.round <= stages.last_early_round
                && round.reducers <= stage.tasks_max
                && !round.reduces.all_completed()
                && early.output.is_some()
                && job.finished_stage(number).is_none()
                && inputs.all(|input| stages.written.contains_key(&input.stage))
        })
    };
    let holds = active.rounds().is_sorted_by(|one, next| one.id < next.id)
        && stages.early.len() <= EARLY_STAGES_MAX
        && stages.early.iter().all(is_sound);
    ensure(holds, "S14", || format!("{} has {stages:?}", job.id))
}

fn keeps_stages(old: &Job, new: &Job) -> bool {
    let (Some(was), Some(is)) = (old.active(), new.active()) else {
        return true;
    };
    let is_new_plan = old.retries != new.retries
        || old.reuse.input_changed != new.reuse.input_changed
        || old.kept_stages.surveys_run < new.kept_stages.surveys_run
        || was.stages.reasons != is.stages.reasons;
    let is_over = was.round().id.step != is.round().id.step || is.phase == Phase::Commit;
    let (was, is) = (&was.stages, &is.stages);
    let is_same =
        (&was.planned, was.first_round, &was.plan) == (&is.planned, is.first_round, &is.plan);
    was.planned.is_empty() || is_same || is_new_plan || is_over
}

pub(super) fn check_step(before: &State, after: &State) -> Vec<Violation> {
    let level = ensure(before.level <= after.level, "S14", || {
        format!("{} after {}", after.level, before.level)
    });
    let jobs = before
        .jobs()
        .filter_map(|old| Some((old, after.job(old.id)?)))
        .filter_map(|(old, new)| {
            let asked = old.spec == new.spec && old.key == new.key;
            let has_stages = new.has_stages(new.round_id());
            let same_plan = match (old.active(), new.active()) {
                (Some(old), Some(new)) => {
                    let (old, new) = (old.round(), new.round());
                    old.id != new.id
                        || new.replaces(old)
                        || old.plan.is_none() && (old.reducers == new.reducers || has_stages)
                        || old.reducers == new.reducers && old.plan == new.plan
                }
                (None | Some(_), None) | (None, Some(_)) => true,
            };
            ensure(asked && same_plan && keeps_stages(old, new), "S14", || {
                format!("{} is not what was submitted or planned", old.id)
            })
        });
    level.into_iter().chain(jobs).collect()
}
