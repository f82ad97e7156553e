//! How much memory and disk a worker gives to a task, and which workers have more.

use std::fmt;

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{TaskId, WorkerId};
use vivat_shared::settings::{COMMAND_MEMORY_LABEL, DISK_LABEL, MEMORY_LABEL};

use super::{Job, State, Worker};

/// What a task has lacked on a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shortage {
    /// The memory of a slot.
    SlotMemory,
    /// The memory that a command may have.
    CommandMemory,
    /// Room on the disk.
    Disk,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SlotMemory => "of memory for each slot (--memory, --slots)",
            Self::CommandMemory => "of memory for each command (--command-memory)",
            Self::Disk => "of disk (--disk)",
        })
    }
}

impl Worker {
    /// Returns how many bytes of something this worker has for a task, or 0 if it does not tell.
    pub(crate) fn size(&self, kind: Shortage) -> u64 {
        let (label, shares) = match kind {
            Shortage::SlotMemory => (MEMORY_LABEL, self.info.slots.max(1)),
            Shortage::CommandMemory => (COMMAND_MEMORY_LABEL, 1),
            Shortage::Disk => (DISK_LABEL, 1),
        };
        let bytes = self
            .info
            .labels
            .get(label)
            .and_then(|text| text.parse().ok());
        bytes.unwrap_or(0_u64) / u64::from(shares)
    }
}

/// Returns the [size](Worker::size) of a worker, or 0 if the worker is forgotten.
pub(crate) fn worker_size(state: &State, worker: WorkerId, kind: Shortage) -> u64 {
    state.worker(worker).map_or(0, |worker| worker.size(kind))
}

/// Returns what a task has lacked last, and the most of it that was too little.
pub(crate) fn shortage_of(state: &State, job: &Job, task: TaskId) -> Option<(Shortage, u64)> {
    let table = job.active()?.table(task)?;
    let (_, kind) = table.shortages(task.index).last()?;
    let workers = table
        .shortages(task.index)
        .filter(|(_, other)| *other == kind)
        .filter_map(|(worker, _)| state.worker(worker));
    Some((kind, workers.map(|worker| worker.size(kind)).max()?))
}
