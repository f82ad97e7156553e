//! Scopes the idempotency keys of jobs and datasets by owner.
//!
//! Before [`Level::V0_2`], all owners shared one namespace of keys. Jobs and datasets from
//! that time stay indexed by their plain keys, and lookups fall back to those. The exception is a
//! plain key that contains the separator, which could be mistaken for another owner's key. It is
//! prefixed with its real owner when that level begins.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;

use super::State;
use crate::level::Level;

/// Separates the owner from the key. Names can't contain it, so no owner can forge another's key.
const SEPARATOR: char = '\0';

/// Returns the index key for a new idempotency key of this owner.
pub(crate) fn indexed_key(level: Level, owner: Option<&Name>, key: &str) -> Arc<str> {
    if level < Level::V0_2 {
        return Arc::from(key);
    }
    let owner = owner.map_or("", Name::as_str);
    Arc::from(format!("{owner}{SEPARATOR}{key}"))
}

/// Returns true if a plain key looks like one with an owner.
pub(super) fn looks_owned(key: &str) -> bool {
    key.contains(SEPARATOR)
}

/// Looks up an owner's key in an index. The result may belong to another owner if it dates from
/// before keys were scoped.
pub(super) fn find<T: Copy>(
    index: &BTreeMap<Arc<str>, T>,
    level: Level,
    owner: Option<&Name>,
    key: &str,
) -> Option<T> {
    let owned = index.get(&indexed_key(level, owner, key));
    let plain = || index.get(key).filter(|_| !looks_owned(key));
    owned.or_else(plain).copied()
}

impl State {
    /// Returns the job that this owner submitted with a key.
    #[must_use]
    pub fn job_of_key(&self, owner: Option<&Name>, key: &str) -> Option<JobId> {
        let found = find(&self.keys, self.level, owner, key)?;
        let is_its = self
            .job(found)
            .is_some_and(|job| job.owner.as_ref() == owner);
        (is_its || self.level < Level::V0_2).then_some(found)
    }

    /// Prefixes plain keys that contain the separator with their owner. This must happen when
    /// [`Level::V0_2`] begins.
    pub(crate) fn move_keys_to_owners(&mut self) {
        let level = self.level;
        self.directory.move_keys_to_owners(level);
        let keys = self.keys.iter().filter(|(key, _)| looks_owned(key));
        let moved: Vec<_> = keys.map(|(key, job)| (Arc::clone(key), *job)).collect();
        // Remove all old keys first, because a new key may collide with an old one.
        for (key, _) in &moved {
            self.keys.remove(key);
        }
        for (key, id) in moved {
            let owner = self.jobs.get(&id).and_then(|job| job.owner.as_ref());
            let key = indexed_key(level, owner, &key);
            self.keys.insert(key, id);
        }
    }
}
