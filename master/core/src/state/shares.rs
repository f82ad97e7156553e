//! Who may read or change other owners' datasets and jobs.
//!
//! A share belongs to a named dataset or to a job, and disappears with it. Read access to a job
//! extends to the datasets that it writes, including its logs. The right to change a job does not
//! extend to them: users would lose that right when the job is forgotten, even for data that they
//! wrote themselves.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::caller::Caller;
use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::sharing::SharedWith;

use super::{Dataset, Job, State};

/// All shares. What is not listed is not shared.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Shares {
    datasets: BTreeMap<DatasetId, Arc<SharedWith>>,
    jobs: BTreeMap<JobId, Arc<SharedWith>>,
}

impl Shares {
    /// Returns with whom a dataset is shared; `None` if it isn't.
    #[must_use]
    pub fn of_dataset(&self, dataset: DatasetId) -> Option<&SharedWith> {
        self.datasets.get(&dataset).map(Arc::as_ref)
    }

    /// Returns with whom a job is shared; `None` if it isn't.
    #[must_use]
    pub fn of_job(&self, job: JobId) -> Option<&SharedWith> {
        self.jobs.get(&job).map(Arc::as_ref)
    }

    /// Returns true if a dataset's share lets this client change it.
    pub(crate) fn allow_change(&self, client: &Name, dataset: DatasetId) -> bool {
        let with = self.of_dataset(dataset);
        with.is_some_and(|with| with.lets_change(client))
    }

    pub(crate) fn set_dataset(&mut self, dataset: DatasetId, with: Option<SharedWith>) {
        match with {
            Some(with) => self.datasets.insert(dataset, Arc::new(with)),
            None => self.datasets.remove(&dataset),
        };
    }

    pub(crate) fn set_job(&mut self, job: JobId, with: Option<SharedWith>) {
        match with {
            Some(with) => self.jobs.insert(job, Arc::new(with)),
            None => self.jobs.remove(&job),
        };
    }
}

impl State {
    /// Returns with whom datasets and jobs are shared.
    #[must_use]
    pub fn shares(&self) -> &Shares {
        &self.shares
    }

    /// Returns true if a caller may read a dataset: it is theirs, or it is shared with them, or the
    /// job that wrote it is.
    #[must_use]
    pub fn may_read(&self, caller: &Caller, dataset: &Dataset) -> bool {
        // If another owner's job wrote the dataset, that job's share gives no access to it.
        let writer = dataset.job.and_then(|job| self.job(job));
        let writer = writer.filter(|job| job.owner == dataset.owner);
        let of_job = writer.and_then(|job| self.shares.of_job(job.id));
        let mut shared = self.shares.of_dataset(dataset.id).into_iter().chain(of_job);
        caller.may_have(dataset.owner.as_ref()) || shared.any(|with| with.includes(caller))
    }

    /// Returns true if a caller may see a job: it is theirs, or it is shared with them.
    #[must_use]
    pub fn may_see(&self, caller: &Caller, job: &Job) -> bool {
        let shared = self.shares.of_job(job.id);
        caller.may_have(job.owner.as_ref()) || shared.is_some_and(|with| with.includes(caller))
    }

    /// Returns true if a caller may replace or remove a dataset, as its owner or through a share.
    #[must_use]
    pub fn may_change(&self, caller: &Caller, dataset: &Dataset) -> bool {
        let client = caller.owner();
        caller.may_have(dataset.owner.as_ref())
            || client.is_some_and(|name| self.shares.allow_change(name, dataset.id))
    }

    /// Returns true if a caller may cancel and retry a job, as its owner or through a share.
    #[must_use]
    pub fn may_direct(&self, caller: &Caller, job: &Job) -> bool {
        let shared = self.shares.of_job(job.id).zip(caller.owner());
        caller.may_have(job.owner.as_ref())
            || shared.is_some_and(|(with, name)| with.lets_change(name))
    }

    /// Moves the share of a dataset to the one that replaces it. If the share lets the writer
    /// change the dataset, the successor keeps the former owner. If any other user replaces it,
    /// which only an admin can, that user becomes the owner and the share ends.
    pub(crate) fn pass_share_on(&mut self, former: DatasetId, successor: &mut Dataset) {
        let Some(with) = self.shares.datasets.remove(&former) else {
            return;
        };
        let Some(former) = self.directory.get(former) else {
            return;
        };
        let writer = successor.owner.as_ref();
        if writer.is_some_and(|writer| with.lets_change(writer)) {
            successor.owner.clone_from(&former.owner);
        }
        if former.owner == successor.owner {
            self.shares.datasets.insert(successor.id, with);
        }
    }

    /// Returns true if everything that is shared exists. Used by `invariants`.
    pub(crate) fn has_what_it_shares(&self) -> bool {
        let is_named = |dataset: &DatasetId| {
            let known = self.directory.get(*dataset);
            known.is_some_and(|known| known.sealed.as_ref().is_some_and(|sealed| sealed.named))
        };
        self.shares.datasets.keys().all(is_named)
            && self.shares.jobs.keys().all(|job| self.job(*job).is_some())
    }
}
