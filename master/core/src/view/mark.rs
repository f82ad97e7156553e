//! Detects whether a job has changed since it was last read, without copying the job.

use std::sync::{Arc, Weak};

use vivat_shared::ids::JobId;

use crate::state::{Job, State};

/// A job at one moment. Two marks of a job are equal if nothing was written to it between them.
///
/// The state keeps a job in an `Arc` and never modifies it in place while a mark exists: a write
/// moves the job to a new address. Marks are only for readers of the state. `apply` must not use
/// them, because they differ between replicas.
#[derive(Debug, Clone)]
pub struct JobMark {
    job: Weak<Job>,
    has_ended: bool,
}

impl JobMark {
    /// Marks a job; `None` if it is unknown.
    #[must_use]
    pub fn new(state: &State, job: JobId) -> Option<Self> {
        let job = state.jobs.get(&job)?;
        Some(Self {
            job: Arc::downgrade(job),
            has_ended: job.active().is_none(),
        })
    }

    /// Returns true if the job had ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }
}

impl PartialEq for JobMark {
    fn eq(&self, other: &Self) -> bool {
        self.job.ptr_eq(&other.job)
    }
}

impl Eq for JobMark {}
