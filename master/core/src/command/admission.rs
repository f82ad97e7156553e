//! Commands about who may join and whose calls are refused.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use vivat_shared::caller::Principal;
use vivat_shared::identity::{Identity, Name, Role};
use vivat_shared::joining::{Digest, TokenId};

use super::Command;

/// A change to the tokens, the party, the members or the revocations. Add new variants at the end,
/// because a variant's position is its encoding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdmissionCommand {
    /// Creates a token, with which others can join. The same secret gives the same token.
    CreateToken {
        /// SHA-256 of the secret, which the caller generated.
        secret: Digest,
        /// The role of those who join with it.
        role: Role,
        /// The only name that may join with it, even if a member with another key has that name.
        name: Option<Name>,
        /// How often it can be used.
        uses: u32,
        /// How long it is valid, in milliseconds of the cluster's age.
        ttl_ms: u64,
    },
    /// Revokes a token.
    RevokeToken {
        /// The token.
        token: TokenId,
    },
    /// Allows joining with a password, or stops allowing it.
    SetParty {
        /// `None` if nobody may join with a password any more.
        party: Option<Party>,
    },
    /// Records a new member under its name. A repetition with the same key does not use up the
    /// token again.
    Join {
        /// How it proved that it may join.
        shown: JoinProof,
        /// The name and role that it asks for.
        identity: Identity,
        /// SHA-256 of its public key.
        key: Digest,
    },
    /// Refuses all calls of a member, or accepts them again.
    ShutOut {
        /// The member.
        who: Principal,
        /// True to refuse its calls.
        shut_out: bool,
    },
    /// Refuses all calls that are made with one key of a member, or accepts them again. Since
    /// [`crate::Level::V0_2`].
    RevokeKey {
        /// The member.
        who: Principal,
        /// SHA-256 of the public key.
        key: Digest,
        /// True to refuse its calls.
        revoked: bool,
    },
    /// Records that members have just used these keys. Since [`crate::Level::V0_2`].
    NoteKeys {
        /// The members, each with the SHA-256 of a public key.
        used: BTreeSet<(Principal, Digest)>,
    },
    /// Frees a name that no worker in the state has, so that a new key can join under it. Only
    /// proposed from [`Level::V0_2`] on.
    ///
    /// [`Level::V0_2`]: crate::level::Level::V0_2
    FreeName {
        /// The name.
        name: Name,
    },
    /// Gives a lost worker's name to a new key whose holder knows the party's password. Revokes the
    /// lost worker's keys. Only proposed from [`Level::V0_2`] on.
    ///
    /// [`Level::V0_2`]: crate::level::Level::V0_2
    ReplaceLost {
        /// The name.
        name: Name,
        /// SHA-256 of the new worker's public key.
        key: Digest,
        /// How long the old worker must have been lost, in milliseconds of the cluster's age.
        after_ms: u64,
    },
}

impl From<AdmissionCommand> for Command {
    fn from(command: AdmissionCommand) -> Self {
        Self::Admission(command)
    }
}

/// How a joining process proved that it may join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinProof {
    /// A token.
    Token {
        /// The token's id.
        token: TokenId,
        /// SHA-256 of the secret that was sent with it.
        secret: Digest,
    },
    /// The party's password. The leader has checked it.
    Password,
}

impl JoinProof {
    /// Returns the token's id, if it was a token.
    #[must_use]
    pub fn token(self) -> Option<TokenId> {
        match self {
            Self::Token { token, .. } => Some(token),
            Self::Password => None,
        }
    }
}

/// The argon2id hash of a password. Anybody who has it can join, so it is never shown. Masters may
/// store it: their disks hold the authority's key anyway.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verifier(pub [u8; 32]);

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Verifier(..)")
    }
}

/// The group of those who may join with a password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Party {
    /// The salt of the password.
    pub salt: [u8; 16],
    /// The argon2id hash of the salted password.
    pub verifier: Verifier,
    /// The only names that may join. If empty, everybody who knows the password may.
    pub invited: BTreeSet<Name>,
}
