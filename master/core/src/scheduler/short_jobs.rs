//! Lets short jobs pass long ones.
//!
//! Each worker has a spare slot, in which an attempt may run for a few seconds. A job counts as
//! short while it has little to do and has used little time. That is a guess: a worker stops an
//! attempt that takes too long. Its task then has a loss, so the round waits for ordinary slots.

use vivat_shared::commands::{has_side_effects, runs_commands};
use vivat_shared::compat::{self, Figures};
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::job::{StepKind, StepSpec};
use vivat_shared::resources::Resources;
use vivat_shared::stage::ReplanReason;

use super::input_availability::{InputAvailability, input_availability, retry_availability};
use super::turns::Turns;
use super::{LastTurns, suits};
use crate::command::Grant;
use crate::limits::{SHORT_ELAPSED_US_MAX, SHORT_INPUT_BYTES_MAX, SHORT_TASKS_MAX};
use crate::state::running_limit::GrantBudget;
use crate::state::{Active, Job, Lane, Round, State, Worker};

/// For how many tasks one run searches the workers.
const SEARCHES_MAX: u32 = 256;
/// A survey has many tasks. One that meets a slow moment must not make all of them wait.
const SURVEY_LOSSES_MAX: u8 = 2;

/// A job that is expected to end soon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShortJob {
    /// Whether an attempt may be stopped and run again. Commands that get no backups may not,
    /// because they may have side effects.
    pub may_repeat: bool,
}

/// The free spare slot of a worker that has no other room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpareSlot {
    /// The worker.
    pub worker: WorkerEpoch,
    /// Whether the worker has room for a further command.
    pub takes_commands: bool,
}

/// Returns `None` unless the maps and reduces of the job's current round may run in spare slots.
#[must_use]
pub fn short_job(job: &Job) -> Option<ShortJob> {
    let (active, step) = (job.active()?, job.current_step()?);
    let mut losses = active
        .rounds()
        .flat_map(|round| [&round.maps, &round.reduces])
        .flat_map(|table| (0..table.len()).map(|index| table.losses(index)));
    let losses_max = if active.stages.is_survey() {
        SURVEY_LOSSES_MAX
    } else {
        0
    };
    let replans = compat::replan_reasons(
        &active.stages.reasons,
        &job.reported.lasting,
        job.retries,
        active.round().id.step,
    );

    let qualifies = (is_small(job, active, step) || looks_at_tables(active, step))
        && losses.all(|count| count <= losses_max)
        && !replans.contains(&ReplanReason::OutOfMemory)
        && Resources::from_step(step).is_empty();
    qualifies.then(|| ShortJob {
        may_repeat: !has_side_effects(&job.spec, step),
    })
}

/// Returns true if the job has few tasks, and has used little time.
fn is_small(job: &Job, active: &Active, step: &StepSpec) -> bool {
    let elapsed_us = [TaskKind::Map, TaskKind::Reduce]
        .into_iter()
        .filter_map(|kind| Figures(&job.counters).elapsed_us(kind))
        .fold(0, u64::saturating_add);
    let is_few = |round: &Round| round.maps.len().max(round.reduces.len()) <= SHORT_TASKS_MAX;
    // A query may skip most of its input, but maps read all of it.
    (job.input_bytes <= SHORT_INPUT_BYTES_MAX || step.kind() == StepKind::Query)
        && elapsed_us <= SHORT_ELAPSED_US_MAX
        && active.rounds().all(is_few)
}

/// Returns true for a query's survey, which does the work of a plan, and for a query of one task.
/// `describe` is the one and then the other, however long the survey takes.
fn looks_at_tables(active: &Active, step: &StepSpec) -> bool {
    let stages = &active.stages;
    let is_one_task = matches!(&stages.planned[..], [only] if only.tasks_max == 1);
    step.kind() == StepKind::Query && (stages.is_survey() || is_one_task)
}

/// Chooses grants for spare slots: one for each short job that has no attempt, in the usual turns.
/// Call it when [`super::schedule`] finds nothing to grant.
#[must_use]
pub fn fill_spare_slots(
    state: &State,
    mut free: Vec<SpareSlot>,
    last_turns: &LastTurns,
    age_ms: u64,
) -> Vec<Grant> {
    let mut turns = Turns::new(state, Lane::Work, last_turns);
    let (mut grants, mut searches) = (Vec::<Grant>::new(), 0);
    let mut budget = GrantBudget::new(state);
    while !free.is_empty() && searches < SEARCHES_MAX {
        let had_turn = turns.give(|id| {
            if grants.iter().all(|grant| grant.task.round.job != id)
                && let Some(job) = state.job(id)
                && short_job(job).is_some()
                && let Some(task) = next_task(state, job, age_ms)
                && budget.tasks_left(job, task.kind) > 0
            {
                searches += 1;
                if let Some(place) = choose(state, &free, job, task) {
                    budget.spend(job, task.kind);
                    grants.push(Grant {
                        task,
                        worker: free.swap_remove(place).worker,
                        backup: false,
                    });
                    return true;
                }
            }
            false
        });
        if !had_turn {
            break;
        }
    }
    grants
}

/// Returns the task that could run at once, unless the job has such an attempt already. A survey
/// may use the spare slots of all workers.
fn next_task(state: &State, job: &Job, age_ms: u64) -> Option<TaskId> {
    let active = job.active()?;
    let round = active.round_to_grant();
    let (kind, table, counts) = if round.maps.all_completed() {
        (TaskKind::Reduce, &round.reduces, active.reduce_counts())
    } else {
        (TaskKind::Map, &round.maps, round.maps.counts())
    };
    if active.store_wait.is_some() || counts.running > 0 && !active.stages.is_survey() {
        return None;
    }

    let index = table.next_idle(0)?;
    let input = if kind == TaskKind::Map {
        input_availability(state, job, index, age_ms)
    } else {
        retry_availability(state, job, age_ms)
    };
    match input {
        InputAvailability::Away | InputAvailability::Gone => None,
        InputAvailability::Here | InputAvailability::Elsewhere => Some(TaskId {
            round: round.id,
            kind,
            index,
        }),
    }
}

/// Returns the position of the first spare slot that can take the task.
fn choose(state: &State, free: &[SpareSlot], job: &Job, task: TaskId) -> Option<usize> {
    let can_run =
        |worker: &Worker| state.reliance().takes_work(worker) && suits(state, worker, job, task);
    let active = job.active()?;
    let mut avoided: Vec<WorkerId> = super::avoided(active, task);
    avoided.extend(active.opinions.doubted());
    if !state
        .workers()
        .any(|worker| !avoided.contains(&worker.id) && can_run(worker))
    {
        avoided.clear();
    }

    let has_commands = runs_commands(job.current_step()?);
    let is_of_others = |attempt: &AttemptId| attempt.job() != job.id;
    free.iter().position(|slot| {
        (slot.takes_commands || !has_commands)
            && state.check_worker(slot.worker).is_ok_and(|worker| {
                !avoided.contains(&worker.id)
                    && worker.held() < worker.reduces_held_max(state.level())
                    && worker.running.iter().any(is_of_others)
                    && can_run(worker)
            })
    })
}
