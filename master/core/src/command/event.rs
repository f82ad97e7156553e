//! The changes that `apply` reports. Add new variants at the end: the chained hash has their
//! positions.

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{AttemptId, DatasetId, JobId, TaskId, WorkerEpoch};

/// A change that `apply` made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A new leader's term began.
    TermOpened {
        /// Raft term.
        term: u64,
    },
    /// A job is new, or its state, phase, step or round changed.
    JobChanged {
        /// The job.
        job: JobId,
    },
    /// A job that had ended continues, or its retry goes back to the first step.
    JobRetried {
        /// The job.
        job: JobId,
    },
    /// A job ended. Workers may delete its files.
    JobEnded {
        /// The job.
        job: JobId,
    },
    /// A worker registered.
    WorkerRegistered {
        /// Its new epoch.
        worker: WorkerEpoch,
    },
    /// A worker was declared lost, or registered again.
    WorkerExpired {
        /// The epoch that ended.
        worker: WorkerEpoch,
        /// Why.
        reason: String,
    },
    /// An attempt was granted.
    AttemptGranted {
        /// The attempt.
        attempt: AttemptId,
        /// The worker.
        worker: WorkerEpoch,
    },
    /// An attempt is no longer granted. The worker that runs it must stop it.
    AttemptRevoked {
        /// The attempt.
        attempt: AttemptId,
        /// The worker that had it.
        worker: WorkerEpoch,
    },
    /// The outcome of a granted attempt was recorded.
    AttemptFinished {
        /// The attempt.
        attempt: AttemptId,
        /// The worker that ran it.
        worker: WorkerEpoch,
        /// Whether its output is now the task's output.
        accepted: bool,
    },
    /// A task is idle again and needs another attempt.
    TaskIdle {
        /// The task.
        task: TaskId,
    },
    /// A map task's segments can be fetched.
    SegmentsLocated {
        /// The map attempt.
        map: AttemptId,
        /// The worker that has them.
        holder: WorkerEpoch,
    },
    /// A completed map task's segments are gone. The task runs again.
    SegmentsLost {
        /// The map attempt.
        map: AttemptId,
    },
    /// A segment is suspected: the leader must probe its holder.
    SegmentSuspected {
        /// The map attempt.
        map: AttemptId,
        /// The worker to probe.
        holder: WorkerEpoch,
    },
    /// A dataset was opened, extended, sealed, abandoned or removed, or one of its blocks gained or
    /// lost a holder. Cached locations of its blocks are now stale.
    DatasetChanged {
        /// The dataset.
        dataset: DatasetId,
    },
    /// A drained worker's epoch ended, and nothing on it was still needed. Replaces
    /// [`Event::WorkerExpired`] from [`crate::Level::V0_2`] on.
    WorkerStopped {
        /// The epoch that ended.
        worker: WorkerEpoch,
    },
    /// The retry of a job took over the tasks that had finished before.
    TasksReused {
        /// The job.
        job: JobId,
    },
}
