//! What each owner's jobs use, and which of an owner's jobs has the next turn.
//!
//! The scheduler looks at owners before it looks at jobs. So somebody who submits a thousand jobs
//! delays their own jobs and not those of others. Everything here can be derived from the jobs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;

use super::job::{Job, Phase};

/// The slots that a job's next task needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lane {
    /// Control slots, for plan, close and commit tasks.
    Control,
    /// Ordinary slots, for map and reduce tasks.
    Work,
}

/// A job's place in the order in which the scheduler considers its owner's jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Turn {
    /// Control and work slots are filled from separate queues.
    pub lane: Lane,
    /// Highest priority first.
    pub urgency: Reverse<u8>,
    /// Fewest granted attempts first.
    pub running: u32,
    /// Older jobs first.
    pub job: JobId,
}

/// Returns a job's place in the scheduler's order, if it has a task that can be granted.
pub(crate) fn turn_of(job: &Job) -> Option<Turn> {
    let active = job.active().filter(|active| active.has_grantable())?;
    let lane = match active.phase {
        Phase::Plan | Phase::Close | Phase::Commit => Lane::Control,
        Phase::Work => Lane::Work,
    };
    Some(Turn {
        lane,
        urgency: Reverse(job.spec.priority),
        running: active.running,
        job: job.id,
    })
}

/// The resources that active jobs use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Usage {
    /// Number of jobs.
    pub jobs: u32,
    /// Granted attempts.
    pub running: u32,
    /// Tasks of their current rounds.
    pub tasks: u64,
    /// Bytes of their specifications.
    pub spec_bytes: u64,
    /// Slots of their granted maps and reduces. It is derived when a snapshot is read.
    #[serde(skip)]
    pub slots: u64,
}

impl Usage {
    pub(crate) fn from_job(job: &Job) -> Self {
        let Some(active) = job.active() else {
            return Self::default();
        };
        let round = active.round();
        Self {
            jobs: 1,
            running: active.running,
            tasks: u64::from(round.maps.len()) + u64::from(active.reduce_counts().total),
            spec_bytes: u64::from(job.spec_bytes),
            slots: job.slots_held(),
        }
    }

    fn change(&mut self, less: Self, more: Self) {
        self.jobs = self.jobs + more.jobs - less.jobs;
        self.running = self.running + more.running - less.running;
        self.tasks = self.tasks + more.tasks - less.tasks;
        self.spec_bytes = self.spec_bytes + more.spec_bytes - less.spec_bytes;
        self.slots = self.slots + more.slots - less.slots;
    }
}

/// What one owner's jobs use, and their turns.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct OwnerUsage {
    pub(crate) usage: Usage,
    pub(crate) turns: BTreeSet<Turn>,
}

/// The owners of jobs that have not ended. All jobs without an owner share one entry.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Owners(BTreeMap<Option<Name>, OwnerUsage>);

impl Owners {
    /// Returns what an owner's jobs use. Resources released in the current entry still count.
    #[must_use]
    pub fn usage(&self, owner: &Option<Name>) -> Usage {
        self.0.get(owner).map_or_else(Usage::default, |it| it.usage)
    }

    /// Returns an owner's turns in order.
    pub(crate) fn turns(&self, owner: &Option<Name>) -> impl Iterator<Item = &Turn> {
        self.0.get(owner).into_iter().flat_map(|it| &it.turns)
    }

    /// Returns those in one lane.
    pub(crate) fn turns_in<'a>(
        &'a self,
        owner: &Option<Name>,
        lane: Lane,
    ) -> impl Iterator<Item = Turn> + use<'a> {
        let first = Turn {
            lane,
            urgency: Reverse(u8::MAX),
            running: 0,
            job: JobId(0),
        };
        let part = self.0.get(owner).into_iter();
        part.flat_map(move |part| part.turns.range(first..).copied())
            .take_while(move |turn| turn.lane == lane)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (&Option<Name>, &OwnerUsage)> {
        self.0.iter()
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &OwnerUsage> {
        self.0.values()
    }

    pub(crate) fn change(&mut self, owner: &Option<Name>, less: Usage, more: Usage) {
        if less == more {
            return;
        }
        self.with(owner, |part| part.usage.change(less, more));
    }

    pub(crate) fn add_turn(&mut self, owner: &Option<Name>, turn: Turn) {
        self.with(owner, |part| part.turns.insert(turn));
    }

    pub(crate) fn remove_turn(&mut self, owner: &Option<Name>, turn: &Turn) {
        self.with(owner, |part| part.turns.remove(turn));
    }

    /// Changes an owner's part. Empty parts are removed.
    fn with<T>(&mut self, owner: &Option<Name>, write: impl FnOnce(&mut OwnerUsage) -> T) {
        if let Some(part) = self.0.get_mut(owner) {
            write(part);
            if *part == OwnerUsage::default() {
                self.0.remove(owner);
            }
            return;
        }
        let mut part = OwnerUsage::default();
        write(&mut part);
        if part != OwnerUsage::default() {
            self.0.insert(owner.clone(), part);
        }
    }

    /// Adds the slots of a job that was read from a snapshot.
    pub(crate) fn add_slots(&mut self, job: &Job) {
        if let Some(part) = self.0.get_mut(&job.owner) {
            part.usage.slots += job.slots_held();
        }
    }

    /// Computes this index from the jobs. Used by `invariants`.
    pub(crate) fn derived<'a>(jobs: impl Iterator<Item = &'a Job>) -> Self {
        let mut owners = Self::default();
        for job in jobs {
            owners.change(&job.owner, Usage::default(), Usage::from_job(job));
            if let Some(turn) = turn_of(job) {
                owners.add_turn(&job.owner, turn);
            }
        }
        owners
    }
}
