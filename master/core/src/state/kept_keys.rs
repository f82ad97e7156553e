//! The keys that have outlived their jobs (S5).
//!
//! Only a request that has succeeded is kept, because any other may run again. One hash covers key
//! and request. So a key that was used for two requests protects both. `ForgetJob` stores the hash.
//! It expires by the cluster's age, so a clock that jumps drops none.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::caller::Caller;
use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;
use vivat_shared::keys::{KEPT_FOR_MS, KeyRecord, KeyUsage};
use vivat_shared::view::JobState;
use xxhash_rust::xxh3::xxh3_128;

use crate::limits::{KEPT_KEYS_MAX, OWNER_KEPT_KEYS_MAX};

/// The hash of a key and a request. Each owner has its own map, so a forged collision harms nobody
/// else.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyHash([u8; 16]);

impl KeyHash {
    #[must_use]
    pub fn new(key: &str, request: &[u8]) -> Self {
        let length = (key.len() as u64).to_le_bytes();
        Self(xxh3_128(&[length.as_slice(), key.as_bytes(), request].concat()).to_le_bytes())
    }
}

/// Times are in seconds, so that a record has 16 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    job: JobId,
    ended_at_s: u32,
    /// By the cluster's age, so that a clock that jumps drops no key.
    kept_since_s: u32,
}

impl Record {
    fn kept_for_ms(&self, age_ms: u64) -> u64 {
        age_ms.saturating_sub(u64::from(self.kept_since_s) * 1_000)
    }

    fn has_expired(&self, age_ms: u64) -> bool {
        self.kept_for_ms(age_ms) >= KEPT_FOR_MS
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct OwnerKeys {
    records: BTreeMap<KeyHash, Record>,
    oldest_first: VecDeque<KeyHash>,
    last_dropped: Option<Record>,
}

impl OwnerKeys {
    fn oldest(&self) -> Option<&Record> {
        self.records.get(self.oldest_first.front()?)
    }

    fn drop_oldest(&mut self) {
        if let Some(hash) = self.oldest_first.pop_front() {
            self.last_dropped = self.records.remove(&hash);
        }
    }
}

/// The kept keys of all owners.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KeptKeys(BTreeMap<Option<Name>, Arc<OwnerKeys>>);

impl KeptKeys {
    /// Returns the forgotten job that has succeeded with this key and request.
    #[must_use]
    pub fn find(&self, owner: Option<&Name>, hash: KeyHash, age_ms: u64) -> Option<KeyRecord> {
        let record = self.0.get(&owner.cloned())?.records.get(&hash)?;
        if record.has_expired(age_ms) {
            return None;
        }
        Some(KeyRecord {
            job: record.job,
            is_same_request: Some(true),
            is_forgotten: true,
            state: JobState::Succeeded,
            ended_at_ms: Some(u64::from(record.ended_at_s) * 1_000),
        })
    }

    /// Counts the keys of each owner that the caller may see.
    #[must_use]
    pub fn usage(&self, caller: &Caller, age_ms: u64) -> Vec<KeyUsage> {
        self.0
            .iter()
            .filter(|(owner, _)| caller.may_have(owner.as_ref()))
            .map(|(owner, keys)| KeyUsage {
                owner: owner.as_ref().map(Name::to_string).unwrap_or_default(),
                keys: keys.records.len() as u64,
                oldest_age_ms: keys.oldest().map_or(0, |oldest| oldest.kept_for_ms(age_ms)),
                is_cut_short: keys
                    .last_dropped
                    .is_some_and(|dropped| !dropped.has_expired(age_ms)),
            })
            .collect()
    }

    /// Keeps the key of a job that has succeeded. At a bound, the owner with the most keys loses
    /// the oldest one.
    pub fn insert(
        &mut self,
        owner: Option<Name>,
        hash: KeyHash,
        ended_at_ms: u64,
        job: JobId,
        age_ms: u64,
    ) {
        self.drop_expired(age_ms);
        let record = Record {
            job,
            ended_at_s: seconds(ended_at_ms),
            kept_since_s: seconds(age_ms),
        };
        let keys = Arc::make_mut(self.0.entry(owner).or_default());
        if keys.records.insert(hash, record).is_none() {
            keys.oldest_first.push_back(hash);
        }

        let own = keys.records.len();
        let all: usize = self.0.values().map(|keys| keys.records.len()).sum();
        if (own > OWNER_KEPT_KEYS_MAX || all > KEPT_KEYS_MAX)
            && let Some(largest) = self.0.values_mut().max_by_key(|keys| keys.records.len())
        {
            Arc::make_mut(largest).drop_oldest();
        }
    }

    fn drop_expired(&mut self, age_ms: u64) {
        self.0.retain(|_, keys| {
            while keys
                .oldest()
                .is_some_and(|oldest| oldest.has_expired(age_ms))
            {
                Arc::make_mut(keys).drop_oldest();
            }
            !keys.records.is_empty()
        });
    }
}

fn seconds(ms: u64) -> u32 {
    u32::try_from(ms / 1_000).unwrap_or(u32::MAX)
}
