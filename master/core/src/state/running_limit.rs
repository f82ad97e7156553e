//! The limits on granted maps and reduces: a job's `--max-running`, and its owner's slots (S26).
//!
//! Every granted attempt counts: one in a worker's queue or spare slot, and a backup. So a new
//! leader needs only the log to keep the limits, and workers need not know them. The scheduler and
//! `apply` both ask [`GrantBudget`].
//!
//! Under a limit, reduces are granted after the last map. If a map is lost later, they may hold all
//! of the owner's slots while they wait for it. So each lends its slot to one map of its own job.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use vivat_shared::identity::Name;
use vivat_shared::ids::{JobId, TaskKind};
use vivat_shared::resources::{CORES, Resources};
use vivat_shared::task_settings;

use super::State;
use super::job::Job;

impl Job {
    /// Returns the limit of the current step.
    pub(crate) fn running_max(&self) -> Option<NonZeroU32> {
        task_settings::running_max(self.current_step()?)
    }

    /// Returns how many of its owner's slots each map or reduce of the current step takes.
    pub(crate) fn slots_per_task(&self) -> u64 {
        let cores = self
            .current_step()
            .map_or(0, |step| Resources::from_step(step).get(CORES));
        // The upper bound keeps sums from overflowing.
        cores.clamp(1, u64::from(u32::MAX))
    }

    /// Returns how many of its owner's slots the job holds.
    pub(crate) fn slots_held(&self) -> u64 {
        let Some(active) = self.active() else {
            return 0;
        };
        let maps = active.round().maps.running_tasks();
        let reduces: u32 = active
            .rounds()
            .map(|round| round.reduces.running_tasks())
            .sum();
        if maps == 0 && reduces == 0 {
            return 0;
        }
        let shared = maps.min(reduces);
        u64::from(active.running.saturating_sub(shared)) * self.slots_per_task()
    }

    /// Returns how many more attempts of this kind the job's own limit allows now.
    pub(crate) fn grants_left(&self, kind: TaskKind) -> u32 {
        let (Some(limit), Some(active)) = (self.running_max(), self.active()) else {
            return u32::MAX;
        };
        let left = limit.get().saturating_sub(active.running);
        let maps = &active.round().maps;
        match kind {
            // All granted reduces may be waiting for a lost map, so one map can always run (L1).
            TaskKind::Map if maps.counts().running == 0 => left.max(1),
            // A reduce that only fetches would take the place of a map.
            TaskKind::Reduce if !maps.all_completed() => 0,
            TaskKind::Map | TaskKind::Reduce => left,
            TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => u32::MAX,
        }
    }
}

/// Counts the grants that both limits allow, while one run of the scheduler chooses some.
pub(crate) struct GrantBudget<'a> {
    state: &'a State,
    /// How many attempts of each job and kind were chosen.
    chosen: BTreeMap<(JobId, TaskKind), u32>,
    /// The slots that were chosen or are kept free, for owners with a limit.
    reserved: BTreeMap<&'a Option<Name>, u64>,
}

impl<'a> GrantBudget<'a> {
    pub(crate) fn new(state: &'a State) -> Self {
        Self {
            state,
            chosen: BTreeMap::new(),
            reserved: BTreeMap::new(),
        }
    }

    /// Returns how many more idle tasks of this kind may be granted.
    pub(crate) fn tasks_left(&self, job: &Job, kind: TaskKind) -> u32 {
        self.attempts_left(job, kind, lendable_reduces(job, kind))
    }

    /// Returns how many more backups of this kind may be granted.
    pub(crate) fn backups_left(&self, job: &Job, kind: TaskKind) -> u32 {
        self.attempts_left(job, kind, 0)
    }

    /// Returns how many attempts of this kind were chosen.
    pub(crate) fn chosen(&self, job: &Job, kind: TaskKind) -> u32 {
        self.chosen.get(&(job.id, kind)).copied().unwrap_or(0)
    }

    /// Records that an attempt was chosen.
    pub(crate) fn spend(&mut self, job: &'a Job, kind: TaskKind) {
        *self.chosen.entry((job.id, kind)).or_default() += 1;
        if !kind.is_control() {
            self.reserve(job);
        }
    }

    /// Withholds the slots for one task of this job from further grants to its owner.
    pub(crate) fn reserve(&mut self, job: &'a Job) {
        if owner_slots_max(self.state, job).is_some() {
            *self.reserved.entry(&job.owner).or_default() += job.slots_per_task();
        }
    }

    /// Returns how many more attempts fit, if they may use the slots of `lent` waiting reduces.
    fn attempts_left(&self, job: &Job, kind: TaskKind, lent: u32) -> u32 {
        let chosen = self.chosen(job, kind);
        let own_left = job.grants_left(kind).saturating_sub(chosen);
        let (Some(limit), Some(active)) = (owner_slots_max(self.state, job), job.active()) else {
            return own_left;
        };
        if kind.is_control() {
            return own_left;
        }
        let maps = &active.round().maps;
        if kind == TaskKind::Reduce && !maps.all_completed() {
            return 0;
        }

        let per_task = job.slots_per_task();
        let reserved = self.reserved.get(&job.owner).copied().unwrap_or(0);
        let taken = (owner_slots_held(self.state, job) + reserved)
            .saturating_sub(u64::from(lent) * per_task);
        let mut left = u32::try_from(limit.saturating_sub(taken) / per_task).unwrap_or(u32::MAX);
        // After the limit was lowered, the waiting reduces of two jobs may each use it up (L1).
        if limit > 0 && lent > 0 && chosen == 0 && maps.running_tasks() == 0 {
            left = left.max(1);
        }
        left.min(own_left)
    }
}

/// Returns the limit on the slots of a job's owner.
pub(crate) fn owner_slots_max(state: &State, job: &Job) -> Option<u64> {
    state.owner_limits.slots_max(job.owner.as_ref())
}

/// Returns the slots that all jobs of this job's owner hold, also in the middle of an entry.
pub(crate) fn owner_slots_held(state: &State, job: &Job) -> u64 {
    let mut slots = state.owners.usage(&job.owner).slots;
    for (id, counted) in &state.touched {
        if let Some(changed) = state.job(*id).filter(|other| other.owner == job.owner) {
            slots = slots + changed.slots_held() - counted.slots;
        }
    }
    slots
}

/// Returns how many granted reduces have a slot that a task of this kind could use while they wait.
fn lendable_reduces(job: &Job, kind: TaskKind) -> u32 {
    if kind != TaskKind::Map {
        return 0;
    }
    let Some(active) = job.active() else {
        return 0;
    };
    let round = active.round();
    round
        .reduces
        .running_tasks()
        .saturating_sub(round.maps.running_tasks())
}
