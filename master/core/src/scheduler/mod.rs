//! Chooses the next task for each worker.
//!
//! This is a pure function of the state and of what the leader knows about the workers. Its view
//! may be old or wrong, because `apply` checks every grant. Owners take turns, and so do the jobs
//! of each owner: those with the highest priority first, then those with the fewest granted
//! attempts, then the oldest. Each turn places one task. Only workers with a waiting pull get
//! tasks, and never so many at once that a slow worker could delay the end of a round. A worker
//! whose own settings forbid a task gets it only if no live worker permits it. When nothing is left
//! to place, [`fill_spare_slots`] lets short jobs pass, and [`backups`] looks for stragglers.
//! [`rescues`] finds other workers for attempts that have stalled.

mod backup;
mod candidates;
mod capacity;
mod grant_run;
mod input_availability;
mod large_tasks;
mod large_workers;
mod last_turns;
mod locality;
mod next_control;
mod overtaking;
mod permission;
mod restoring;
mod second_opinion;
mod short_jobs;
mod stalls;
mod turns;

use std::collections::BTreeMap;
use std::sync::Arc;

use vivat_shared::ids::{AttemptId, Epoch, JobId, WorkerId};

use crate::command::Grant;
use crate::health::{LastReaders, StillAttempts};
use crate::state::{Lane, Observed, Reliance, State, Worker};
pub use backup::backups;
pub(crate) use backup::jobs_at_work;
pub(crate) use capacity::trial_tasks_left;
use grant_run::GrantRun;
pub(crate) use input_availability::{
    InputAvailability, input_availability, missing_holders, retry_availability,
};
pub(crate) use large_tasks::awaits_several_slots;
pub(crate) use large_workers::{large_enough, larger_workers};
pub use last_turns::LastTurns;
pub(crate) use locality::holders;
pub use next_control::{grant_ahead, next_control};
pub use overtaking::overtaken;
pub(crate) use permission::{has_resources, permits_for_job, settings_for};
pub use permission::{permits, suits};
pub(crate) use restoring::awaited_holder;
pub use second_opinion::is_doubted;
pub(crate) use second_opinion::{avoided, best_witnesses, grant_terms};
pub use short_jobs::{ShortJob, SpareSlot, fill_spare_slots, short_job};
pub use stalls::{Rescues, may_need_rescues, rescues};
pub(crate) use stalls::{has_stalled, holding_up};

/// What the leader knows about the workers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LivenessView {
    /// Workers whose lease is valid.
    pub workers: BTreeMap<WorkerId, WorkerLiveness>,
    /// Attempts that occupy a slot, as reported by their workers.
    pub attempts: BTreeMap<AttemptId, AttemptLiveness>,
    /// The cluster's age when the current leader began to watch.
    pub since_age_ms: u64,
    /// The workers that are outside their hours, or full.
    pub observed: Observed,
    /// When each owner last got a task.
    pub last_turns: LastTurns,
    /// The running attempts that make no progress.
    pub still: Arc<StillAttempts>,
    /// Which worker has read each place lately.
    pub readers: Arc<LastReaders>,
}

/// The progress of an attempt that occupies a slot. Ages are the cluster's, see [`crate::age`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AttemptLiveness {
    /// When it was first reported.
    pub since_age_ms: u64,
    /// Bytes done at that time.
    pub bytes_at_first: u64,
    /// Bytes done by its worker's last report.
    pub bytes: u64,
    /// When the number of bytes last grew.
    pub moved_age_ms: u64,
}

impl AttemptLiveness {
    /// Returns the progress at the first report.
    #[must_use]
    pub fn first(age_ms: u64, bytes: u64) -> Self {
        Self {
            since_age_ms: age_ms,
            bytes_at_first: bytes,
            bytes,
            moved_age_ms: age_ms,
        }
    }

    /// Returns the progress after another report.
    #[must_use]
    pub fn then(mut self, age_ms: u64, bytes: u64) -> Self {
        if bytes > self.bytes {
            self.bytes = bytes;
            self.moved_age_ms = age_ms;
        }
        self
    }
}

/// A worker whose lease is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WorkerLiveness {
    /// Its registration.
    pub epoch: Epoch,
    /// How many attempts its waiting pull can still take; 0 without a pull. Reduces that are only
    /// fetching hold no slot and must not lower this number.
    pub want: u32,
    /// Whether a pull is waiting and the control slot is free.
    pub control_free: bool,
    /// Whether it has pulled since it registered. It only does so after it has reported which
    /// segments it still has.
    pub pulled: bool,
}

impl LivenessView {
    /// Returns a view in which every registered worker is alive and has no waiting pull. This is
    /// all that replicas other than the leader know.
    #[must_use]
    pub fn from_registered(state: &State) -> Self {
        let idle = |worker: &Worker| WorkerLiveness {
            epoch: worker.epoch,
            want: 0,
            control_free: false,
            pulled: true,
        };
        Self {
            workers: state
                .workers()
                .filter(|worker| worker.is_registered())
                .map(|worker| (worker.id, idle(worker)))
                .collect(),
            ..Self::default()
        }
    }

    /// Returns the answers about workers that follow from a state and this view.
    #[must_use]
    pub fn reliance<'a>(&'a self, state: &'a State) -> Reliance<'a> {
        Reliance::new(state, &self.observed)
    }

    /// Returns a worker's liveness; `None` if the view doesn't have the worker's current epoch.
    #[must_use]
    pub fn get(&self, worker: &Worker) -> Option<WorkerLiveness> {
        self.workers
            .get(&worker.id)
            .copied()
            .filter(|seen| worker.is_registered() && seen.epoch == worker.epoch)
    }
}

/// A summary of pending work, so that an idle leader need not look at its workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Demand {
    /// A plan, close or commit task can be granted, or a notification is due.
    pub control: bool,
    /// A map or reduce can be granted.
    pub work: bool,
    /// Some attempts are granted.
    pub running: bool,
    /// There are several jobs, so one may wait for slots that another holds.
    pub several_jobs: bool,
}

/// Returns what there is to schedule. The cost grows with the owners of jobs and the jobs whose end
/// must be reported, but not with workers or tasks.
#[must_use]
pub fn demand(state: &State, age_ms: u64) -> Demand {
    let age_ms = age_ms.max(state.age_ms);
    let is_due = |job: &JobId| {
        let notice = state.job(*job).and_then(|known| known.notice.as_ref());
        notice.is_some_and(|notice| notice.is_due(age_ms))
    };
    let mut demand = Demand {
        control: state.owed.iter().any(is_due),
        ..Demand::default()
    };
    let mut jobs = 0;
    for part in state.owners.parts() {
        // Turns are in the order of their lanes.
        demand.control |= part
            .turns
            .first()
            .is_some_and(|it| it.lane == Lane::Control);
        demand.work |= part.turns.last().is_some_and(|it| it.lane == Lane::Work);
        demand.running |= part.usage.running > 0;
        jobs += part.usage.jobs;
    }
    demand.several_jobs = jobs > 1;
    demand
}

/// Chooses up to `limit` grants. A map whose segments may still be restored waits a little for its
/// worker, by the cluster's age.
#[must_use]
pub fn schedule(state: &State, liveness: &LivenessView, age_ms: u64, limit: usize) -> Vec<Grant> {
    let mut grant_run = GrantRun::open(state, liveness, age_ms, limit);
    grant_run.fill(Lane::Control);
    grant_run.place_notifications();
    grant_run.fill(Lane::Work);
    grant_run.into_grants()
}
