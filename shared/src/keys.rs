//! What masters tell about the keys under which jobs were submitted.

use crate::ids::JobId;
use crate::view::JobState;

/// For how long a key outlives its job: 90 days of the cluster's age. `apply` uses it, so it
/// changes only with a new level.
pub const KEPT_FOR_MS: u64 = 90 * 24 * 60 * 60 * 1_000;

/// The job that has a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRecord {
    /// The job.
    pub job: JobId,
    /// Whether it came from the same request; `None` if it was submitted without one.
    pub is_same_request: Option<bool>,
    /// True if only the key is left. The job has then succeeded, and the request is the same.
    pub is_forgotten: bool,
    /// The job's state.
    pub state: JobState,
    /// When it ended, in milliseconds since 1970.
    pub ended_at_ms: Option<u64>,
}

/// The keys of one owner that have outlived their jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyUsage {
    /// Empty if the cluster runs without certificates.
    pub owner: String,
    /// Their number.
    pub keys: u64,
    /// For how long the oldest one has been kept.
    pub oldest_age_ms: u64,
    /// True if a bound has dropped a key that would still be kept.
    pub is_cut_short: bool,
}
