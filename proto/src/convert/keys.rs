//! What masters tell about the keys of jobs.

use vivat_shared::ids::JobId;
use vivat_shared::keys::{KeyRecord, KeyUsage};

use super::view::job_state;
use crate::error::WireError;
use crate::v1;

impl From<KeyRecord> for v1::KeyRecord {
    fn from(record: KeyRecord) -> Self {
        Self {
            job: record.job.0,
            is_same_request: record.is_same_request,
            is_forgotten: record.is_forgotten,
            state: v1::JobState::from(record.state).into(),
            ended_at_ms: record.ended_at_ms,
        }
    }
}

impl TryFrom<v1::KeyRecord> for KeyRecord {
    type Error = WireError;

    fn try_from(record: v1::KeyRecord) -> Result<Self, WireError> {
        Ok(Self {
            job: JobId(record.job),
            is_same_request: record.is_same_request,
            is_forgotten: record.is_forgotten,
            state: job_state(record.state)?,
            ended_at_ms: record.ended_at_ms,
        })
    }
}

impl From<KeyUsage> for v1::KeyUsage {
    fn from(usage: KeyUsage) -> Self {
        Self {
            owner: usage.owner,
            keys: usage.keys,
            oldest_age_ms: usage.oldest_age_ms,
            is_cut_short: usage.is_cut_short,
        }
    }
}

impl From<v1::KeyUsage> for KeyUsage {
    fn from(usage: v1::KeyUsage) -> Self {
        Self {
            owner: usage.owner,
            keys: usage.keys,
            oldest_age_ms: usage.oldest_age_ms,
            is_cut_short: usage.is_cut_short,
        }
    }
}
