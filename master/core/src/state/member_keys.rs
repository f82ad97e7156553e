//! The keys of members, so that a lost key can be revoked while the others stay valid.
//!
//! A member gets a further key when it joins again, or when somebody issues an identity with the
//! authority's file. The cluster learns of such a key when it is used. The list is bounded: a new
//! key evicts the least recently used one. A revoked key is never forgotten.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivat_shared::caller::{Principal, Sort};
use vivat_shared::identity::Role;
use vivat_shared::joining::Digest;

use super::admission::{Admission, Member};
use crate::limits::{KEY_USE_MS, MEMBER_KEYS_MAX};

/// A key of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberKey {
    /// SHA-256 of the public key.
    pub key: Digest,
    /// When the member joined with it or was first seen using it, in milliseconds since 1970.
    pub since_ms: u64,
    /// When it was last used, which may lag by up to [`KEY_USE_MS`]; `None` if it wasn't used since
    /// `since_ms`.
    pub used_ms: Option<u64>,
    /// Whether calls with it are refused.
    pub revoked: bool,
}

impl MemberKey {
    pub(crate) fn last_seen_ms(&self) -> u64 {
        self.used_ms.unwrap_or(self.since_ms)
    }

    /// Returns true if its last recorded use is so old that another one should be recorded.
    fn is_stale(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_seen_ms()) >= KEY_USE_MS
    }
}

impl Member {
    /// Returns true if this key was revoked.
    #[must_use]
    pub fn has_revoked(&self, key: Digest) -> bool {
        self.keys
            .iter()
            .any(|known| known.revoked && known.key == key)
    }

    /// Returns true if the name belongs to this key. A name belongs to the key that joined under
    /// it. If no key did, it belongs to every key that has used it, so a removed worker that comes
    /// back can join again.
    pub(crate) fn is_held_by(&self, key: Digest) -> bool {
        match self.key {
            Some(joined) => joined == key,
            None => {
                let mut used = self.keys.iter().filter(|known| known.used_ms.is_some());
                used.any(|known| known.key == key)
            }
        }
    }

    /// Returns true for the key that joined last. For a worker, a key that was first seen even
    /// later counts, too: a restored backup has forgotten that it joined.
    #[must_use]
    pub fn may_renew(&self, role: Role, key: Digest) -> bool {
        let since_ms = |key| {
            self.keys
                .iter()
                .find(|it| it.key == key)
                .map(|it| it.since_ms)
        };
        // A full list may have dropped an old key, which would then look new.
        let is_whole = role == Role::Worker && self.keys.len() < MEMBER_KEYS_MAX;
        let joined_ms = self.key.map(|it| since_ms(it).unwrap_or(self.since_ms));
        self.key == Some(key) || is_whole && joined_ms.is_some() && since_ms(key) > joined_ms
    }

    /// Returns the number of revoked keys.
    pub(crate) fn revoked_keys(&self) -> usize {
        self.keys.iter().filter(|known| known.revoked).count()
    }

    /// Returns a key for writing, after adding it if it is new. If the list is full, evicts the
    /// least recently used key that is not revoked.
    pub(crate) fn list_key(&mut self, key: Digest, now_ms: u64) -> &mut MemberKey {
        let known = self.keys.iter().position(|known| known.key == key);
        let at = known.unwrap_or_else(|| {
            if self.keys.len() >= MEMBER_KEYS_MAX {
                let valid = self.keys.iter().enumerate().filter(|(_, it)| !it.revoked);
                let oldest = valid.min_by_key(|(_, it)| it.last_seen_ms());
                // Revoked keys can fill only a part of the list, so there is always a valid key to
                // evict.
                let oldest = oldest.map_or(0, |(at, _)| at);
                self.keys.remove(oldest);
            }
            self.keys.push(MemberKey {
                key,
                since_ms: now_ms,
                used_ms: None,
                revoked: false,
            });
            self.keys.len() - 1
        });
        &mut self.keys[at]
    }

    /// Returns true if a use of this key should be recorded. A new key doesn't replace one that is
    /// in use. Otherwise a member with many keys would cause a command at every call.
    fn wants_use(&self, key: Digest, now_ms: u64) -> bool {
        match self.keys.iter().find(|known| known.key == key) {
            Some(known) => known.used_ms.is_none() || known.is_stale(now_ms),
            None => {
                let is_free = |known: &MemberKey| !known.revoked && known.is_stale(now_ms);
                self.keys.len() < MEMBER_KEYS_MAX || self.keys.iter().any(is_free)
            }
        }
    }
}

impl Admission {
    /// Returns true if the use of a key should be recorded. This is true at most once per
    /// [`KEY_USE_MS`], and only for members.
    #[must_use]
    pub fn wants_key_use(&self, who: &Principal, key: Digest, now_ms: u64) -> bool {
        let known = self.member(who).filter(|_| who.sort != Sort::Master);
        known.is_some_and(|known| known.wants_use(key, now_ms))
    }

    /// Records the use of a key, if that should be recorded.
    pub(crate) fn note_key(&mut self, who: &Principal, key: Digest, now_ms: u64) {
        if self.wants_key_use(who, key, now_ms)
            && let Some(member) = self.member_mut(who, now_ms)
        {
            member.list_key(key, now_ms).used_ms = Some(now_ms);
        }
    }

    /// Backfills the key lists of members that joined before the cluster kept such lists.
    pub(crate) fn list_joined_keys(&mut self) {
        for (who, member) in self.members_mut() {
            if let Some(key) = member.key.filter(|_| who.sort != Sort::Master) {
                let since_ms = member.since_ms;
                member.list_key(key, since_ms);
            }
        }
    }

    /// Returns the keys of the members that have any, for a snapshot.
    pub(crate) fn member_keys(&self) -> BTreeMap<Principal, Vec<MemberKey>> {
        let members = self.members(None);
        let with_keys = members.filter(|(_, member)| !member.keys.is_empty());
        with_keys
            .map(|(who, member)| (who.clone(), member.keys.clone()))
            .collect()
    }

    /// Sets the keys of the members, from a snapshot.
    pub(crate) fn set_member_keys(&mut self, mut keys: BTreeMap<Principal, Vec<MemberKey>>) {
        for (who, member) in self.members_mut() {
            member.keys = keys.remove(who).unwrap_or_default();
        }
    }
}
