//! What the log keeps of tokens and passwords for joining the cluster, and why a join is refused.
//!
//! The log never contains a token's secret or a password. For a token it has the SHA-256 of 128
//! random bits, which can't be reversed. For the party's password it has the argon2id key, which is
//! enough to join.

use std::fmt;
use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ids::ParseIdError;

/// A SHA-256 digest of a token's secret, a public key or a certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({self})")
    }
}

impl FromStr for Digest {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits = text.as_bytes();
        let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let value = |byte: u8| {
            if byte <= b'9' {
                byte - b'0'
            } else {
                byte - b'a' + 10
            }
        };
        let mut digest = Self([0; 32]);
        if digits.len() != digest.0.len() * 2 || !digits.iter().all(is_digit) {
            return Err(ParseIdError {
                text: text.to_owned(),
                expected: "a digest of 64 digits 0-9 and a-f",
            });
        }
        for (byte, pair) in digest.0.iter_mut().zip(digits.as_chunks::<2>().0) {
            *byte = value(pair[0]) * 16 + value(pair[1]);
        }
        Ok(digest)
    }
}

/// The id of a token for joining the cluster. The id isn't secret.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("token-{_0}")]
pub struct TokenId(pub u64);

impl FromStr for TokenId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits = text.strip_prefix("token-");
        digits
            .and_then(|digits| digits.parse().ok())
            .map(Self)
            .filter(|id| id.to_string() == text)
            .ok_or_else(|| ParseIdError {
                text: text.to_owned(),
                expected: "a token's id like token-3",
            })
    }
}

/// Why somebody may not join, or may not stay.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    thiserror::Error,
)]
pub enum JoinRefusal {
    /// There is no such token, or its secret is wrong. The answer doesn't say which, so that
    /// guessing doesn't help.
    #[error("the token is not known here")]
    WrongToken,
    /// The token has expired.
    #[error("the token has expired")]
    Expired,
    /// The token was used as often as allowed.
    #[error("the token is used up")]
    UsedUp,
    /// An admin revoked the token.
    #[error("the token was revoked")]
    Revoked,
    /// The token is for another role or another name.
    #[error("the token is for somebody else")]
    ForAnother,
    /// Somebody with another key has this name.
    #[error("the name is taken")]
    NameTaken,
    /// The identity with this name was revoked.
    #[error("that name was revoked")]
    ShutOut,
    /// The party's password is wrong, or there is no party.
    #[error("the party's password is wrong")]
    WrongPassword,
    /// The party has a list of invited names, and this one isn't on it.
    #[error("the name is not invited")]
    NotInvited,
    /// There were too many tries to join recently.
    #[error("too many tries to join: try again in a minute")]
    TooManyTries,
}

impl JoinRefusal {
    /// Every reason.
    pub const ALL: [Self; 10] = [
        Self::WrongToken,
        Self::Expired,
        Self::UsedUp,
        Self::Revoked,
        Self::ForAnother,
        Self::NameTaken,
        Self::ShutOut,
        Self::WrongPassword,
        Self::NotInvited,
        Self::TooManyTries,
    ];

    /// Returns the word used in metrics, logs and errors.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::WrongToken => "wrong-token",
            Self::Expired => "expired",
            Self::UsedUp => "used-up",
            Self::Revoked => "revoked",
            Self::ForAnother => "for-another",
            Self::NameTaken => "name-taken",
            Self::ShutOut => "shut-out",
            Self::WrongPassword => "wrong-password",
            Self::NotInvited => "not-invited",
            Self::TooManyTries => "too-many-tries",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_has_one_text() {
        assert_eq!("token-3".parse(), Ok(TokenId(3)));
        for text in ["3", "token-", "token-03", "token-+3", "token-x"] {
            assert!(text.parse::<TokenId>().is_err(), "{text}");
        }
    }

    #[test]
    fn digest_has_one_text() {
        let digest = Digest([0xa7; 32]);
        let text = digest.to_string();
        assert_eq!(text.parse(), Ok(digest));
        for text in [
            "",
            &text[1..],
            &text.to_uppercase(),
            &text.replace("a7", "+7"),
        ] {
            assert!(text.parse::<Digest>().is_err(), "{text}");
        }
    }

    #[test]
    fn refusals_have_words_of_their_own() {
        let mut words = JoinRefusal::ALL.map(JoinRefusal::word).to_vec();
        words.sort_unstable();
        words.dedup();
        assert_eq!(words.len(), JoinRefusal::ALL.len());
    }
}
