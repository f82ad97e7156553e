//! Finds the runs that wait for something that only a person can provide.

use std::collections::BTreeMap;

use vivat_shared::health::describe_ms;
use vivat_shared::ids::JobId;
use vivat_shared::view::WaitReason;

use crate::command::{Command, ScheduleCommand};
use crate::level::Level;
use crate::limits::BLOCKED_AFTER_MS;
use crate::scheduler::LivenessView;
use crate::state::{Schedule, State};
use crate::view::wait_reason;

const NEED_A_PERSON: [WaitReason; 6] = [
    WaitReason::NoWorkers,
    WaitReason::NoWorkerSeesPaths,
    WaitReason::AllDraining,
    WaitReason::NoResources,
    WaitReason::NoSecrets,
    WaitReason::WorkersTooOld,
];

/// Since when each such run has waited. This is the leader's soft state: a new one counts anew.
#[derive(Debug, Default)]
pub struct Waits {
    since_ms: BTreeMap<JobId, u64>,
}

impl Waits {
    /// Returns false if no run can be blocked, so that [`Self::update`] has nothing to do.
    #[must_use]
    pub fn are_possible(state: &State) -> bool {
        state.level >= Level::V0_7 && active_runs(state).next().is_some()
    }

    /// Returns the commands that note which runs are blocked, or no longer are.
    pub fn update(&mut self, state: &State, liveness: &LivenessView, age_ms: u64) -> Vec<Command> {
        let former = std::mem::take(&mut self.since_ms);
        let mut commands = Vec::new();
        for (job, schedule) in active_runs(state) {
            let wait = wait_reason(state, job, liveness).filter(|own| NEED_A_PERSON.contains(own));
            let since_ms = former.get(&job).copied().unwrap_or(age_ms);
            if wait.is_some() {
                self.since_ms.insert(job, since_ms);
            }

            let is_long = age_ms.saturating_sub(since_ms) >= BLOCKED_AFTER_MS;
            let reason = match (wait, &schedule.memory.blocked_by) {
                (Some(wait), None) if is_long => Some(format!(
                    "{job} has waited for over {} ({}): {}",
                    describe_ms(BLOCKED_AFTER_MS),
                    wait.word(),
                    wait.hint()
                )),
                (None, Some(_)) => None,
                (Some(_), _) | (None, None) => continue,
            };
            commands.push(Command::Schedule {
                name: schedule.spec.name.clone(),
                command: ScheduleCommand::NoteBlocked { job, reason },
            });
        }
        commands
    }
}

fn active_runs(state: &State) -> impl Iterator<Item = (JobId, &Schedule)> {
    state.active.iter().filter_map(|job| {
        let origin = state.schedules.origins.get(job)?;
        let schedule = state.schedules.get(&origin.schedule)?;
        (schedule.active?.job == *job).then_some((*job, schedule.as_ref()))
    })
}
