//! A worker in the replicated state. It is either registered or lost.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use vivat_shared::features::{Feature, Features};
use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, Epoch, WorkerEpoch, WorkerId};
use vivat_shared::limits::{PREFETCH_PER_SLOT_MAX, prefetch_max};
use vivat_shared::notify::Notify;

use super::credit::SlotEnds;
use super::job::Job;
use super::reliance::Presence;
use super::secrets::AnnouncedSecrets;
use super::throughput::Throughput;
use crate::command::WorkerInfo;
use crate::level::Level;
use crate::limits::EARLY_REDUCES_PER_SLOT;

/// A worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    /// Its id.
    pub id: WorkerId,
    /// The epoch of its last registration.
    pub epoch: Epoch,
    /// What it reported about itself then.
    pub info: WorkerInfo,
    /// The name of the only identity that may act as this worker; `None` in an unsecured cluster.
    pub name: Option<Name>,
    /// Whether it is registered or lost.
    pub(crate) presence: Presence,
    /// The cluster's age when it registered.
    pub registered_age_ms: u64,
    /// The cluster's age at which a drain revokes the attempts that still run.
    pub drained_by_age_ms: Option<u64>,
    /// The attempts granted to it. An index over the jobs' tables.
    pub running: BTreeSet<AttemptId>,
    /// How fast it runs maps.
    pub throughput: Throughput,
    /// Until when its slots have got credit. Snapshots have it in their list of added fields.
    #[serde(skip)]
    pub(crate) slot_ends: SlotEnds,
    /// Snapshots have these in their list of added fields, too.
    #[serde(skip)]
    pub(crate) secrets: AnnouncedSecrets,
}

impl Worker {
    /// Returns its id and epoch.
    #[must_use]
    pub fn current(&self) -> WorkerEpoch {
        WorkerEpoch {
            worker: self.id,
            epoch: self.epoch,
        }
    }

    /// Returns how many attempts it may hold in addition to the running ones.
    #[must_use]
    pub fn prefetch_max(&self, level: Level) -> u32 {
        if level >= Level::V0_4 {
            prefetch_max(self.info.slots)
        } else {
            self.info.slots.saturating_mul(PREFETCH_PER_SLOT_MAX)
        }
    }

    /// Returns the maximum number of attempts that it may hold: running and prefetched attempts,
    /// reduces that are only fetching, and one control task.
    #[must_use]
    pub fn held_max(&self, level: Level) -> u32 {
        let started = self.info.slots.saturating_mul(1 + EARLY_REDUCES_PER_SLOT);
        started
            .saturating_add(self.prefetch_max(level))
            .saturating_add(1)
    }

    /// Returns the limit on held attempts that applies when granting a reduce. The rest of
    /// [`Self::held_max`] is for maps, because reduces that wait for a lost map must leave room for
    /// that map to run again.
    #[must_use]
    pub fn reduces_held_max(&self, level: Level) -> u32 {
        self.held_max(level)
            .saturating_sub(self.info.slots.saturating_add(1))
    }

    /// Returns the number of attempts granted to it.
    #[must_use]
    pub fn held(&self) -> u32 {
        u32::try_from(self.running.len()).unwrap_or(u32::MAX)
    }

    /// Returns true if it can read what a job reads: it sees the paths that the job names, and can
    /// run multi-file tasks if the job has any.
    #[must_use]
    pub fn can_read_for(&self, job: &Job) -> bool {
        let sees_paths = job.host.as_ref().is_none_or(|host| *host == self.info.host);
        sees_paths && (self.has(Feature::CombinedFiles) || !job.combines_files())
    }

    /// Returns true if it has announced a feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        Features::from_labels(&self.info.labels).has(feature)
    }

    /// Returns true if it can send the notification about a job's end. Any worker can call a URL,
    /// but a command needs one that sees the job's paths.
    #[must_use]
    pub fn may_tell_of(&self, job: &Job) -> bool {
        match job.spec.notify {
            Some(Notify::Webhook { .. }) => true,
            Some(Notify::Command { .. }) | None => self.can_read_for(job),
        }
    }
}
