//! S23: a finished stage has read the latest output of each of its inputs. What a job keeps for a
//! later plan is in the directory (S6), and is bounded (L8).

use super::{Violation, ensure};
use crate::limits::{RESUMABLE_MAX, SURVEYS_MAX};
use crate::state::{Job, State};

pub(super) fn check(state: &State) -> Vec<Violation> {
    let keeping = state
        .jobs()
        .filter(|job| job.active().is_none() && !job.kept_stages.is_empty())
        .count();
    let bound = ensure(keeping <= RESUMABLE_MAX, "L8", || {
        format!("{keeping} ended jobs keep stages")
    });
    state
        .jobs()
        .flat_map(|job| [check_inputs(job), check_kept(state, job)])
        .flatten()
        .chain(bound)
        .collect()
}

fn check_inputs(job: &Job) -> Option<Violation> {
    let stages = &job.active()?.stages;
    let holds = (0..).zip(stages.planned.iter()).all(|(number, spec)| {
        let Some(stage) = job.finished_stage(number) else {
            return true;
        };
        stages
            .written
            .get(&number)
            .is_none_or(|output| *output == stage.output)
            && spec.inputs.iter().all(|input| {
                job.finished_stage(input.stage)
                    .is_some_and(|read| read.round < stage.round)
            })
    });
    ensure(holds, "S23", || {
        format!("{} has {stages:?} with {:?}", job.id, job.kept_stages)
    })
}

fn check_kept(state: &State, job: &Job) -> Option<Violation> {
    let kept = &job.kept_stages;
    let can_go_on =
        job.has_stages(job.round_id()) && (job.active().is_some() || job.resume().is_some());
    let holds = (can_go_on || kept.is_empty())
        && kept.surveys_run <= SURVEYS_MAX
        && kept
            .outputs
            .iter()
            .all(|output| kept.finished.values().any(|stage| stage.output == *output))
        && kept.datasets().all(|dataset| {
            state
                .directory()
                .get(dataset)
                .is_some_and(|known| known.readers.contains(&job.id))
        });
    ensure(holds, "S6", || format!("{} keeps {kept:?}", job.id))
}
