//! Answers "may I rely on this worker?". Only this module combines the states of a worker.
//!
//! | The worker | Copy lasts | Can be read | May get data | Would run | Is capacity |
//! |---|---|---|---|---|---|
//! | is healthy or impaired | yes | yes | yes | extra work | yes |
//! | is lost | no | no | no | nothing | no |
//! | drains | no | yes | no | nothing | no |
//! | collects the data of others | yes | yes | yes | later | no |
//! | is outside its hours | yes | yes | yes | later | no |
//! | has a disk that fails | no | no | no | as a last resort | no |
//! | is cut off | no | no | no | as a last resort | no |
//! | is unhealthy for stalls | no | yes | no | as a last resort | no |
//! | is full | yes | yes | no | as a last resort | yes |
//! | is on trial | yes | yes | yes | now | yes |
//! | is silent | no | no | no | extra work | yes |
//! | holds up a task | yes | yes | yes | extra work | no |
//!
//! A worker may be in several states. The first row that says no gives the [`Objection`].
//!
//! Hours, room, silence and stalls are the leader's soft state, which it passes as [`Observed`].
//! `apply` cannot know them, so it asks [`State::reliance`]. That answers from the log alone, and
//! its answers may change only with a new level.

mod health;
mod presence;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use vivat_shared::health::{HealthCause, HealthStatus};
use vivat_shared::ids::{JobId, WorkerId};
use vivat_shared::resources::Resources;

pub use self::health::HealthRecords;
pub(crate) use self::health::Overruling;
pub(crate) use self::presence::OWN_DRAIN_DEADLINE_MS;
pub use self::presence::Presence;
use super::{Job, State, Worker};
use crate::level::Level;

/// Why the answer is no. Each is a row of the module's table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Objection {
    /// The worker is unknown, or its epoch has ended.
    Lost,
    /// The worker finishes what it has, and gets nothing new.
    Draining,
    /// The worker is past its time, and only takes the data of others that leave.
    Collecting,
    /// The worker is outside its hours.
    Resting,
    /// The worker is unhealthy, because its own check of its disk fails.
    BadDisk,
    /// The worker is unhealthy, because it and other workers cannot reach each other.
    CutOff,
    /// The worker is unhealthy, because tasks have stalled there.
    Stalling,
    /// The worker's disk is full.
    Full,
    /// The worker was unhealthy, and has not finished a task since.
    OnTrial,
    /// The worker's heartbeat is overdue, although its lease still runs.
    Silent,
    /// A task stands still there, and waits for another worker.
    HoldsUp,
}

impl Objection {
    /// Returns true if the worker is of no use, even if there is no other one.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Lost | Self::Draining)
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lost => "it is lost",
            Self::Draining => "it drains",
            Self::Collecting => "its time is up",
            Self::Resting => "it is outside its hours",
            Self::BadDisk => "its disk fails",
            Self::CutOff => "it is cut off from other workers",
            Self::Stalling => "tasks stall there",
            Self::Full => "its disk is full",
            Self::OnTrial => "it is on trial",
            Self::Silent => "it has not been heard from",
            Self::HoldsUp => "a task stands still there",
        })
    }
}

/// Yes, or no with the reason.
pub type Answer = Result<(), Objection>;

/// How much is asked of a worker. Each asks for more than the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Occasion {
    /// No other worker can run the task. `apply` accepts such a grant.
    LastResort,
    /// The task can wait for this worker.
    Later,
    /// The task should start now.
    Now,
    /// The task is a backup, or comes on top of others.
    Extra,
}

/// What only the leader knows about the workers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observed(BTreeMap<Objection, BTreeSet<WorkerId>>);

static NOTHING_OBSERVED: Observed = Observed(BTreeMap::new());

impl Observed {
    /// Adds the workers that are in a state.
    #[must_use]
    pub fn with(mut self, state: Objection, workers: BTreeSet<WorkerId>) -> Self {
        if !workers.is_empty() {
            self.0.entry(state).or_default().extend(workers);
        }
        self
    }

    fn has(&self, state: Objection, worker: WorkerId) -> bool {
        let workers = self.0.get(&state);
        workers.is_some_and(|workers| workers.contains(&worker))
    }
}

/// Answers the questions of the module's table.
#[derive(Debug, Clone, Copy)]
pub struct Reliance<'a> {
    state: &'a State,
    observed: &'a Observed,
}

impl<'a> Reliance<'a> {
    /// Answers from the log, and from what the leader has observed.
    #[must_use]
    pub fn new(state: &'a State, observed: &'a Observed) -> Self {
        Self { state, observed }
    }

    /// Answers from the log alone.
    pub(super) fn from_log(state: &'a State) -> Self {
        Self::new(state, &NOTHING_OBSERVED)
    }

    /// Does a copy on this worker count towards the wanted ones, so that another may go?
    ///
    /// # Errors
    ///
    /// Returns why it does not.
    pub fn copy_lasts(self, worker: WorkerId) -> Answer {
        use Objection::{BadDisk, CutOff, Draining, Silent, Stalling};
        self.by_id(worker, &[Draining, BadDisk, CutOff, Stalling, Silent])
    }

    /// Can other workers and clients read what this worker has?
    ///
    /// # Errors
    ///
    /// Returns why they cannot.
    pub fn is_readable(self, worker: WorkerId) -> Answer {
        use Objection::{BadDisk, CutOff, Silent};
        self.by_id(worker, &[BadDisk, CutOff, Silent])
    }

    /// May this worker get blocks and segments?
    ///
    /// # Errors
    ///
    /// Returns why it may not.
    pub fn may_get_data(self, worker: &Worker) -> Answer {
        use Objection::{BadDisk, CutOff, Draining, Full, Silent, Stalling};
        self.first(worker, &[Draining, BadDisk, CutOff, Stalling, Full, Silent])
    }

    /// Would this worker run a task that suits it? The scheduler says which tasks do.
    ///
    /// # Errors
    ///
    /// Returns why it would not.
    pub fn would_run(self, worker: &Worker, occasion: Occasion) -> Answer {
        use Objection::{BadDisk, Collecting, CutOff, Draining, Full, OnTrial, Resting, Stalling};
        match occasion {
            Occasion::LastResort => self.first(worker, &[Draining]),
            Occasion::Later => self.first(worker, &[Draining, BadDisk, CutOff, Stalling, Full]),
            Occasion::Now => self.first(
                worker,
                &[
                    Draining, Collecting, Resting, BadDisk, CutOff, Stalling, Full,
                ],
            ),
            Occasion::Extra => self
                .would_run(worker, Occasion::Now)
                .and_then(|()| self.first(worker, &[OnTrial])),
        }
    }

    /// Returns true if this worker would run a task that no other one can.
    #[must_use]
    pub fn takes_work(self, worker: &Worker) -> bool {
        self.would_run(worker, Occasion::LastResort).is_ok()
    }

    /// Do this worker's slots count for whoever starts and stops workers?
    ///
    /// # Errors
    ///
    /// Returns why they do not.
    pub fn is_capacity(self, worker: &Worker) -> Answer {
        use Objection::{BadDisk, Collecting, CutOff, Draining, HoldsUp, Resting, Stalling};
        let states = [
            Draining, Collecting, Resting, BadDisk, CutOff, Stalling, HoldsUp,
        ];
        self.first(worker, &states)
    }

    /// Returns the workers that would run a task on this occasion, in the order of their ids.
    pub fn runners(self, occasion: Occasion) -> impl Iterator<Item = &'a Worker> {
        let workers = self.state.workers();
        workers.filter(move |worker| self.would_run(worker, occasion).is_ok())
    }

    /// Returns the workers whose attempts should move to others.
    pub(crate) fn unhealthy(self) -> impl Iterator<Item = &'a Worker> {
        let marked = self.state.health.iter();
        marked
            .filter(|(_, health)| health.status == HealthStatus::Unhealthy)
            .filter_map(move |(worker, _)| self.state.worker(worker))
    }

    /// Returns true if a worker would run a task of this job: it also sees the job's files, and has
    /// its secrets.
    #[must_use]
    pub fn would_run_for(self, worker: &Worker, job: &Job, occasion: Occasion) -> bool {
        self.would_run(worker, occasion).is_ok()
            && worker.can_read_for(job)
            && (self.state.level < Level::V0_5 || worker.has_secrets_for(job))
    }

    /// Returns true if the tasks of a job can read what a worker has.
    ///
    /// That includes a worker whose data others cannot read, if only such workers may run the job.
    /// Its tasks then run there, and read their own disks as far as they can.
    pub(crate) fn serves(self, holder: WorkerId, job: Option<JobId>) -> bool {
        match self.is_readable(holder) {
            Ok(()) => true,
            Err(Objection::Lost) => false,
            Err(Objection::BadDisk) if self.state.level < Level::V0_7 => true,
            Err(_) => job
                .and_then(|job| self.state.job(job))
                .is_some_and(|job| self.must_run_on(holder, job)),
        }
    }

    fn must_run_on(self, holder: WorkerId, job: &Job) -> bool {
        // Only the scheduler knows what workers permit.
        let is_chosen = job
            .active()
            .is_some_and(|active| active.unreadable_runner == Some(holder));
        is_chosen || !self.has_runner(job, Occasion::Later)
    }

    /// Returns true if some worker would run the current step of a job, and has its resources.
    pub(crate) fn has_runner(self, job: &Job, occasion: Occasion) -> bool {
        let needs = job
            .current_step()
            .map(Resources::from_step)
            .unwrap_or_default();
        self.state.workers().any(|worker| {
            self.would_run_for(worker, job, occasion)
                && Resources::from_labels(&worker.info.labels).covers(&needs)
        })
    }

    fn by_id(self, worker: WorkerId, states: &[Objection]) -> Answer {
        self.first(self.state.worker(worker).ok_or(Objection::Lost)?, states)
    }

    /// Returns the first of these states that a worker is in. A lost one is in no other.
    fn first(self, worker: &Worker, states: &[Objection]) -> Answer {
        if !worker.is_registered() {
            return Err(Objection::Lost);
        }
        let health = self.health_state(worker.id);
        let is_in = |state: &&Objection| {
            worker.presence_state() == Some(**state)
                || health == Some(**state)
                || self.observed.has(**state, worker.id)
        };
        states
            .iter()
            .find(is_in)
            .map_or(Ok(()), |state| Err(*state))
    }

    fn health_state(self, worker: WorkerId) -> Option<Objection> {
        let health = self.state.health.get(worker)?;
        match (health.status, health.cause) {
            (HealthStatus::Impaired, _) => None,
            (HealthStatus::OnTrial, _) => Some(Objection::OnTrial),
            (HealthStatus::Unhealthy, HealthCause::Disk) => Some(Objection::BadDisk),
            (HealthStatus::Unhealthy, HealthCause::Unreachable) => Some(Objection::CutOff),
            (
                HealthStatus::Unhealthy,
                HealthCause::Stalled
                | HealthCause::Overruled
                | HealthCause::StuckThreads
                | HealthCause::Unknown,
            ) => Some(Objection::Stalling),
        }
    }
}
