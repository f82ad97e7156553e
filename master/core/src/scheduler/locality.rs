//! Sends maps to workers that have their blocks.
//!
//! The scheduler goes through a job's idle maps in order and takes the first one whose first block
//! is on a worker with room. The maps before it are passed over and wait for their workers. They
//! stop waiting when no map of the job has been placed on such a worker for [`LOCALITY_WAIT_MS`],
//! and then go anywhere. A map doesn't wait if all its holders are lost, are draining, or have
//! failed it.
//!
//! One run passes over at most [`LOOK_AHEAD`] maps. With evenly spread blocks, that is enough for
//! each worker to find a local map, unless there are hundreds of workers. So there is no index of
//! tasks by worker, which would have to change with every copied and every lost block.

use std::collections::VecDeque;

use vivat_shared::ids::WorkerId;
use vivat_shared::job::Policy;

use super::input_availability::input_rows;
use crate::limits::LOCALITY_WAIT_MS;
use crate::state::{Active, Job, State};

/// How many maps one run may pass over to wait for a holder.
const LOOK_AHEAD: usize = 256;

/// The maps of one job that this run passed over.
#[derive(Default)]
pub(super) struct PassedOver {
    /// In order.
    maps: VecDeque<u32>,
}

impl PassedOver {
    /// Returns true if no more maps may be passed over.
    pub(super) fn is_full(&self) -> bool {
        self.maps.len() >= LOOK_AHEAD
    }

    pub(super) fn push(&mut self, map: u32) {
        self.maps.push_back(map);
    }

    /// Returns the first of them.
    pub(super) fn first(&self) -> Option<u32> {
        self.maps.front().copied()
    }

    /// Removes the first, which has been placed.
    pub(super) fn pop(&mut self) {
        self.maps.pop_front();
    }
}

/// Returns true if a job's maps no longer wait for the workers that have their blocks.
pub(super) fn has_waited(active: &Active, age_ms: u64) -> bool {
    age_ms.saturating_sub(active.local_age_ms) >= LOCALITY_WAIT_MS
}

/// Returns the workers that have the first block of a map's split. Empty if the split is not in a
/// dataset, or if the job's policy is not locality.
pub(crate) fn holders<'a>(state: &'a State, job: &Job, map: u32) -> &'a [WorkerId] {
    if job.spec.policy != Policy::Locality {
        return &[];
    }
    let first = input_rows(state, job, map).and_then(|mut rows| rows.next());
    first.unwrap_or(&[])
}
