//! Fields that the types inside commands have gained since level 1.
//!
//! postcard writes no names, so a type that gains a field would change the bytes of old entries.
//! Such a field has `#[serde(skip)]` instead, and a default that means "not said". It travels as a
//! variant of [`Added`], in a list after the proposal. Only this module knows that.

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{MapDigest, Outcome};

use super::Command;

/// The most bytes that the position of a command takes in the list.
const POSITION_BYTES: usize = 5;

/// The value of such a field. Add new variants at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Added {
    MapDigest(MapDigest),
}

impl Command {
    /// Returns the added fields that do not have their default.
    pub(super) fn added(&self) -> impl Iterator<Item = Added> {
        let digest = match self {
            Self::FinishAttempt {
                outcome: Outcome::Mapped { digest, .. },
                ..
            } => *digest,
            _ => MapDigest::Unknown,
        };
        let is_said = digest != MapDigest::Unknown;
        is_said.then_some(Added::MapDigest(digest)).into_iter()
    }

    /// Sets an added field. Returns `None` if this command has no such field.
    pub(super) fn set(&mut self, added: Added) -> Option<()> {
        let Added::MapDigest(value) = added;
        let Self::FinishAttempt {
            outcome: Outcome::Mapped { digest, .. },
            ..
        } = self
        else {
            return None;
        };
        *digest = value;
        Some(())
    }

    /// Returns how many bytes it takes in an entry, at most.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        let added = self.added().map(|added| POSITION_BYTES + bytes(&added));
        added.fold(bytes(self), usize::saturating_add)
    }
}

fn bytes(value: &impl Serialize) -> usize {
    postcard::experimental::serialized_size(value).unwrap_or(usize::MAX)
}
