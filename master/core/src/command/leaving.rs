//! The request of a worker that leaves the cluster by itself.

use serde::{Deserialize, Serialize};
use vivat_shared::ids::WorkerEpoch;

/// What a worker wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaveMode {
    /// The worker has no work. It drains only while another worker could take over its data.
    Idle,
    /// The worker's time is up, or it was told to stop. It takes no more work in any case.
    Final,
    /// The worker was idle, but gives up for now and takes work again.
    Stay,
}

/// A worker's request to leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaveRequest {
    /// The worker; its epoch must be current.
    pub worker: WorkerEpoch,
    /// What it wants.
    pub mode: LeaveMode,
    /// The worker has waited long enough for others to take its dispensable blocks.
    pub may_drop: bool,
    /// The worker has or awaits blocks of an open dataset. The directory may not list them yet.
    pub receives_upload: bool,
    /// The other holders of one of its blocks have not shown yet that they are alive.
    pub awaits_holders: bool,
}
