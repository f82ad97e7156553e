//! Moves ended jobs to a dataset before the masters forget them.
//!
//! Masters have no blocks and write no data. So the program that runs this master asks for the jobs
//! that are due, writes one line for each through a client, and calls this module to seal the
//! dataset. The entry that seals it also removes the jobs from the state. A leader that dies before
//! that leaves an open dataset, which is abandoned like any other, and the next leader begins
//! again.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, MutexGuard};
use vivat_core::command::{DataCommand, DatasetSeal, Rejection};
use vivat_core::{Level, State, duties};
use vivat_shared::dataset::DatasetFile;
use vivat_shared::ids::{DatasetId, JobId};

use super::{Leader, LeaderError};

/// What the leader remembers about storing jobs.
#[derive(Debug, Default)]
pub(super) struct Storing(Mutex<Tries>);

#[derive(Debug, Default)]
struct Tries {
    /// The jobs that are being stored.
    jobs: BTreeSet<JobId>,
    /// Why the last finished try failed; `None` if it succeeded.
    problem: Option<String>,
}

/// Ended jobs that stay in the state because they could not be stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnstoredJobs {
    /// The jobs, in the order in which they ended.
    pub jobs: Vec<JobId>,
    /// Why the last try failed.
    pub problem: String,
}

impl Leader {
    /// Returns the ended jobs that are past the retention limits, the oldest first.
    #[must_use]
    pub fn unstored_jobs(&self) -> Vec<JobId> {
        let (retention, now_ms) = (
            self.settings.retention,
            self.raft.environment().clock.now_ms(),
        );
        self.raft
            .read(|state| duties::forgettable(state, retention, now_ms))
    }

    /// Makes a dataset of one block and one file visible, and forgets the jobs that it describes.
    /// `jobs` has each job's end time as written in the file, in milliseconds since 1970.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`]. It is `Rejected` if one of the jobs was retried or forgotten
    /// meanwhile, or if the block is lost. Then nothing has changed.
    pub async fn store_jobs(
        &self,
        dataset: DatasetId,
        file: DatasetFile,
        jobs: BTreeMap<JobId, u64>,
    ) -> Result<(), LeaderError> {
        // Masters of the previous release cannot read the command.
        if self.raft.level() < Level::V0_2 {
            return Err(Rejection::NeedsLevel(Level::V0_2).into());
        }
        let seal = DatasetSeal {
            blocks: 1,
            list_blocks: 0,
            file_count: 1,
            bytes: file.bytes,
            files: vec![file],
        };
        let store = DataCommand::StoreJobs {
            dataset,
            seal,
            jobs,
        };
        self.propose_one(store.into()).await?;
        Ok(())
    }

    /// Marks jobs as being stored. They are not forgotten until [`Self::note_storing`] is called.
    pub fn begin_storing(&self, jobs: &[JobId]) {
        self.storing().jobs = jobs.iter().copied().collect();
    }

    /// Records how the last try to store jobs ended.
    pub fn note_storing(&self, problem: Option<String>) {
        *self.storing() = Tries {
            jobs: BTreeSet::new(),
            problem,
        };
    }

    /// Returns the jobs that wait because the last try to store them failed.
    #[must_use]
    pub fn stuck_jobs(&self) -> Option<UnstoredJobs> {
        let problem = self.storing().problem.clone()?;
        let jobs = self.unstored_jobs();
        (!jobs.is_empty()).then_some(UnstoredJobs { jobs, problem })
    }

    /// Returns the ended jobs that may be forgotten now.
    pub(super) fn forgettable(&self, state: &State, now_ms: u64) -> Vec<JobId> {
        let retention = self.settings.retention;
        if !self.settings.stores_jobs {
            return duties::forgettable(state, retention, now_ms);
        }
        let storing = self.storing();
        duties::without_room(state, retention, now_ms, &storing.jobs)
    }

    fn storing(&self) -> MutexGuard<'_, Tries> {
        // Nothing panics while the lock is held.

        self.storing.0.lock()
    }

    /// Logs a warning if jobs are forgotten without having been stored.
    pub(super) fn report_lost(&self, forgotten: &[JobId]) {
        if let Some(oldest) = forgotten.first().filter(|_| self.settings.stores_jobs) {
            let count = forgotten.len();
            tracing::warn!(job_id = %oldest, count, "ended jobs are forgotten and not stored");
        }
    }
}
