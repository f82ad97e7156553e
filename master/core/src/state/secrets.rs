//! Which workers have a job's secrets. The state has names and owners, never values.
//!
//! Unlike a worker's other settings, this rule is hard: no other worker gets a task of the job,
//! which waits. Older workers announce no secrets. In logs before level 4, a job's list of secrets
//! is a parameter like any other.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivat_shared::features::Features;
use vivat_shared::job::StepSpec;
use vivat_shared::notify::Notify;
use vivat_shared::secrets::{self, Announcement};
use vivat_shared::task_settings::SECRETS;

use super::{Job, Occasion, Reliance, State, Worker};

/// The newest announcement of a worker's epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AnnouncedSecrets {
    /// 0 before the first.
    pub(crate) sequence: u64,
    pub(crate) list: Arc<Announcement>,
}

impl Worker {
    /// Returns the secrets that it has announced. Workers with equal lists share one.
    #[must_use]
    pub fn secrets(&self) -> &Arc<Announcement> {
        &self.secrets.list
    }

    /// Returns true if it has all secrets that a job names, for the job's owner.
    #[must_use]
    pub fn has_secrets_for(&self, job: &Job) -> bool {
        self.secrets.list.covers(&job.spec, job.owner.as_ref())
    }

    /// Returns true if a job's secrets let it send the notification. A webhook uses none, and must
    /// also tell of a job that has timed out for lack of one.
    pub(crate) fn has_secrets_to_notify(&self, job: &Job) -> bool {
        match job.spec.notify {
            Some(Notify::Webhook { .. }) => !self.is_too_old_for_secrets(job),
            Some(Notify::Command { .. }) | None => self.has_secrets_for(job),
        }
    }

    /// Returns true if a job names secrets, and the worker's release knows none.
    pub(crate) fn is_too_old_for_secrets(&self, job: &Job) -> bool {
        if !secrets::are_named(&job.spec) {
            return false;
        }
        // The job's own steps may ask for more, like tables.
        let mut step = StepSpec::once("", 1);
        step.parameters.insert(SECRETS.to_owned(), String::new());
        !Features::from_labels(&self.info.labels).knows_settings(&step)
    }

    /// Returns true if it can read for a job, and has its secrets.
    #[must_use]
    pub fn can_work_for(&self, job: &Job) -> bool {
        self.can_read_for(job) && self.has_secrets_for(job)
    }
}

impl State {
    /// Returns what the log alone says about relying on workers.
    #[must_use]
    pub fn reliance(&self) -> Reliance<'_> {
        Reliance::from_log(self)
    }

    /// Returns true if `apply` lets a worker take new tasks of a job: it also has its secrets.
    pub(crate) fn may_grant_to(&self, worker: &Worker, job: &Job) -> bool {
        self.reliance()
            .would_run_for(worker, job, Occasion::LastResort)
    }

    /// Returns the workers that have made an announcement, grouped by it.
    #[must_use]
    pub fn workers_by_secrets(&self) -> BTreeMap<&Arc<Announcement>, Vec<&Worker>> {
        let workers: Vec<&Worker> = self
            .workers()
            .filter(|worker| worker.secrets.sequence > 0)
            .collect();
        let mut groups: BTreeMap<_, Vec<&Worker>> = BTreeMap::new();
        // Comparing long lists is slow, so neighbours that share one are added together.
        for run in workers.chunk_by(|left, right| Arc::ptr_eq(left.secrets(), right.secrets())) {
            groups
                .entry(run[0].secrets())
                .or_default()
                .extend_from_slice(run);
        }
        groups
    }

    /// Returns the equal list of another worker, if there is one. Most workers of a large cluster
    /// mount the same folder.
    pub(crate) fn intern_secrets(&self, list: Announcement) -> Arc<Announcement> {
        let mut previous = None;
        for known in self.workers().map(Worker::secrets) {
            let is_compared = previous.is_some_and(|previous| Arc::ptr_eq(previous, known));
            if !is_compared && **known == list {
                return known.clone();
            }
            previous = Some(known);
        }
        Arc::new(list)
    }
}
