//! Finds the job of a key, also after that job is forgotten.

use vivat_shared::caller::Caller;
use vivat_shared::keys::{KeyRecord, KeyUsage};

use crate::state::{KeyHash, Life, State};

/// Returns the job that a submission with this key and request would meet.
#[must_use]
pub fn find_key(
    state: &State,
    caller: &Caller,
    key: &str,
    request: &[u8],
    age_ms: u64,
) -> Option<KeyRecord> {
    let owner = caller.owner();
    if let Some(kept) = state
        .kept_keys
        .find(owner, KeyHash::new(key, request), age_ms)
    {
        return Some(kept);
    }
    let job = state
        .job(state.job_of_key(owner, key)?)
        .filter(|job| job.owner.as_ref() == owner)?;
    Some(KeyRecord {
        job: job.id,
        is_same_request: job.request().map(|hash| hash == request),
        is_forgotten: false,
        state: job.state(),
        ended_at_ms: match &job.life {
            Life::Active(_) => None,
            Life::Ended(ended) => Some(ended.at_ms),
        },
    })
}

/// Counts the keys that have outlived their jobs, for each owner that the caller may see.
#[must_use]
pub fn key_usage(state: &State, caller: &Caller, age_ms: u64) -> Vec<KeyUsage> {
    state.kept_keys.usage(caller, age_ms)
}
