//! Named values, and the answers to the last writes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::identity::Name;

use crate::limits::VALUE_ANSWERS_MAX;

/// A named value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// Its bytes.
    pub bytes: Arc<[u8]>,
    /// Its owner; `None` in an unsecured cluster.
    pub owner: Option<Name>,
    /// Its version. A version is never used twice, not even by values with other names. So a value
    /// that was removed and written again has a new version.
    pub version: u64,
    /// When it was written, in milliseconds since 1970.
    pub written_at_ms: u64,
}

/// What to write under a name.
pub(crate) struct ValueWrite<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) owner: Option<Name>,
    /// In milliseconds since 1970.
    pub(crate) at_ms: u64,
}

/// All named values.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Values {
    named: BTreeMap<Arc<str>, Value>,
    last_version: u64,
    bytes: u64,
    /// The number of each owner's values, and their size including names.
    owned: BTreeMap<Name, (u32, u64)>,
    /// The answer to each of the last writes, by idempotency key: the value's version, or 0 if it
    /// was removed. A writer that lost the answer can repeat the write while it is remembered (S5).
    answers: BTreeMap<Arc<str>, u64>,
    /// An index: the keys of `answers`, oldest first.
    answered: VecDeque<Arc<str>>,
}

impl Values {
    /// Returns a value.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.named.get(name)
    }

    /// Returns the values in the order of their names, after the given name.
    pub fn after<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, &'a Value)> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.named
            .range::<str, _>((Excluded(name), Unbounded))
            .map(|(name, value)| (name.as_ref(), value))
    }

    /// Returns the number of values.
    #[must_use]
    pub fn len(&self) -> usize {
        self.named.len()
    }

    /// Returns true if there are no values.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.named.is_empty()
    }

    /// Returns the size of all values and their names.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of an owner's values, and their size including names.
    #[must_use]
    pub fn owned_by(&self, owner: &Name) -> (u32, u64) {
        self.owned.get(owner).copied().unwrap_or_default()
    }

    /// Returns the answer to an earlier write with this key, if it is remembered.
    pub(crate) fn answer(&self, key: &str) -> Option<u64> {
        self.answers.get(key).copied()
    }

    pub(crate) fn put(&mut self, key: &str, name: &str, written: ValueWrite<'_>) -> u64 {
        self.take(name);
        self.last_version += 1;
        let value = Value {
            bytes: Arc::from(written.bytes),
            owner: written.owner,
            version: self.last_version,
            written_at_ms: written.at_ms,
        };
        let charged = charge(name, value.bytes.len());
        self.bytes += charged;
        if let Some(owner) = &value.owner {
            let (count, bytes) = self.owned.entry(owner.clone()).or_default();
            *count += 1;
            *bytes += charged;
        }
        self.named.insert(Arc::from(name), value);
        self.remember(key, self.last_version);
        self.last_version
    }

    pub(crate) fn remove(&mut self, key: &str, name: &str) {
        self.take(name);
        self.remember(key, 0);
    }

    fn take(&mut self, name: &str) {
        let Some(former) = self.named.remove(name) else {
            return;
        };
        let charged = charge(name, former.bytes.len());
        self.bytes -= charged;
        if let Some(owner) = &former.owner
            && let Some((count, bytes)) = self.owned.get_mut(owner)
        {
            *count -= 1;
            *bytes -= charged;
            if *count == 0 {
                self.owned.remove(owner);
            }
        }
    }

    fn remember(&mut self, key: &str, version: u64) {
        let key: Arc<str> = Arc::from(key);
        self.answers.insert(Arc::clone(&key), version);
        self.answered.push_back(key);
        if self.answered.len() > VALUE_ANSWERS_MAX
            && let Some(oldest) = self.answered.pop_front()
        {
            self.answers.remove(&oldest);
        }
    }

    /// Returns true if the indexes match the values. Used by `invariants`.
    pub(crate) fn is_consistent(&self) -> bool {
        let bytes = |(name, value): (&Arc<str>, &Value)| charge(name, value.bytes.len());
        let mut owned: BTreeMap<Name, (u32, u64)> = BTreeMap::new();
        for (name, value) in &self.named {
            if let Some(owner) = &value.owner {
                let (count, sum) = owned.entry(owner.clone()).or_default();
                *count += 1;
                *sum += bytes((name, value));
            }
        }
        self.bytes == self.named.iter().map(bytes).sum::<u64>()
            && self.owned == owned
            && self.answers.len() == self.answered.len()
            && self
                .answered
                .iter()
                .all(|key| self.answers.contains_key(key))
            && self
                .named
                .values()
                .all(|value| value.version <= self.last_version)
    }
}

/// Returns how many bytes of the limits a value uses: its size plus that of its name.
pub(crate) fn charge(name: &str, bytes: usize) -> u64 {
    (name.len() + bytes) as u64
}
