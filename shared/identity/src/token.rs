//! The token with which a process joins a cluster.
//!
//! ```text
//! vivat1.worker/attic.Wq3...x8A@one:7070,two:7070
//!        role, name   secret    masters
//! ```
//!
//! The secret part is URL-safe base64. It contains the authority's fingerprint, the token's number,
//! its secret, and a checksum of four bytes. The checksum detects a mistyped token before any
//! master is asked.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use vivat_shared::identity::{Identity, Name, Role};
use vivat_shared::joining::{Digest, TokenId};

use crate::certificate::Fingerprint;
use crate::digest::sha256;

const VERSION: &str = "vivat1";
const CHECK_BYTES: usize = 4;
/// Fingerprint, number, secret, check.
const PAYLOAD_BYTES: usize = 32 + 8 + 16 + CHECK_BYTES;

/// 128 random bits. They are printed only as part of a token's text.
#[derive(derive_more::Debug, Clone, Copy, PartialEq, Eq)]
#[debug("Secret(..)")]
pub struct Secret([u8; 16]);

impl Secret {
    /// Returns a new secret.
    #[must_use]
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// Returns its bytes, to be sent to a master.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns its digest, which is what the log stores.
    #[must_use]
    pub fn digest(&self) -> Digest {
        sha256(&self.0)
    }
}

/// A token for joining. Its text is secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The role of the process that joins.
    pub role: Role,
    /// The only name that may join, or `None` for any.
    pub name: Option<Name>,
    /// The authority to trust.
    pub authority: Fingerprint,
    /// The token's id in that cluster.
    pub token: TokenId,
    /// The secret that proves the right to join.
    pub secret: Secret,
    /// Masters to ask, `HOST:PORT`.
    pub masters: Vec<String>,
}

/// A text that isn't a token. Errors don't quote it, because it may contain most of a valid token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseTokenError {
    /// It doesn't begin like a token.
    #[error("this is not a Vivat token: tokens begin with `{VERSION}.`")]
    NoToken,
    /// A part is missing or mistyped.
    #[error("the token is damaged: copy it whole, from `{VERSION}.` to the last port")]
    Damaged,
}

impl JoinToken {
    fn head(&self) -> String {
        let name = self.name.as_ref();
        let name = name.map_or_else(String::new, |name| format!("/{name}"));
        format!("{VERSION}.{}{name}", self.role)
    }

    /// Returns the token's text. There is no `Display`, so that nothing prints it by accident.
    #[must_use]
    pub fn to_text(&self) -> String {
        let (head, masters) = (self.head(), self.masters.join(","));
        let number = self.token.0.to_be_bytes();
        let mut payload = [&self.authority.0[..], &number, &self.secret.0].concat();
        payload.extend(check(&head, &payload, &masters));
        format!("{head}.{}@{masters}", URL_SAFE_NO_PAD.encode(payload))
    }
}

fn check(head: &str, payload: &[u8], masters: &str) -> [u8; CHECK_BYTES] {
    let parts = [head.as_bytes(), &[0], payload, masters.as_bytes()].concat();
    let mut check = [0; CHECK_BYTES];
    check.copy_from_slice(&sha256(&parts).0[..CHECK_BYTES]);
    check
}

impl FromStr for JoinToken {
    type Err = ParseTokenError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let rest = text
            .strip_prefix(VERSION)
            .and_then(|it| it.strip_prefix('.'));
        let rest = rest.ok_or(ParseTokenError::NoToken)?;
        let parts = || {
            let (before, masters) = rest.split_once('@')?;
            // A name may contain dots, the payload can't.
            let (who, payload) = before.rsplit_once('.')?;
            let payload = URL_SAFE_NO_PAD.decode(payload).ok()?;
            let payload: [u8; PAYLOAD_BYTES] = payload.try_into().ok()?;
            let (content, summed) = payload.split_at(PAYLOAD_BYTES - CHECK_BYTES);
            let head = format!("{VERSION}.{who}");
            if check(&head, content, masters) != summed {
                return None;
            }
            let (role, name) = whose(who)?;
            let (authority, rest) = content.split_first_chunk::<32>()?;
            let (token, secret) = rest.split_first_chunk::<8>()?;
            Some(Self {
                role,
                name,
                authority: Fingerprint(*authority),
                token: TokenId(u64::from_be_bytes(*token)),
                secret: Secret(secret.try_into().ok()?),
                masters: masters.split(',').map(str::to_owned).collect(),
            })
        };
        parts().ok_or(ParseTokenError::Damaged)
    }
}

/// Reads role and name from `worker`, `worker/attic`, `client/submit` or `client/submit/alice`.
fn whose(text: &str) -> Option<(Role, Option<Name>)> {
    if let Ok(identity) = text.parse::<Identity>() {
        return Some((identity.role, Some(identity.name)));
    }
    let anybody: Identity = format!("{text}/x").parse().ok()?;
    Some((anybody.role, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(role: &str, name: Option<&str>) -> JoinToken {
        let (role, _) = whose(role).unwrap();
        JoinToken {
            role,
            name: name.map(|name| name.parse().unwrap()),
            authority: Fingerprint([7; 32]),
            token: TokenId(3),
            secret: Secret::random(),
            masters: vec!["one:7070".to_owned(), "[::1]:7071".to_owned()],
        }
    }

    #[test]
    fn token_reads_back_from_its_text() {
        for (role, name) in [
            ("worker", None),
            ("worker", Some("attic.2")),
            ("client/submit", None),
            ("client/admin", Some("alice")),
            ("master", Some("1")),
        ] {
            let token = token(role, name);
            assert_eq!(token.to_text().parse(), Ok(token.clone()));
            assert_eq!(format!(" {}\n", token.to_text()).parse(), Ok(token));
        }
    }

    #[test]
    fn mistyped_token_is_told_from_a_wrong_one_wherever_the_mistake_is() {
        let text = token("worker", None).to_text();
        assert_eq!("hello".parse::<JoinToken>(), Err(ParseTokenError::NoToken));
        for at in VERSION.len() + 1..text.len() {
            assert!(text[..at].parse::<JoinToken>().is_err(), "cut at {at}");
            let mut other = text.clone().into_bytes();
            other[at] = if other[at] == b'a' { b'b' } else { b'a' };
            let other = String::from_utf8(other).unwrap();
            assert!(other.parse::<JoinToken>().is_err(), "{other}");
        }
    }

    #[test]
    fn secret_is_printed_in_no_other_way() {
        let token = token("worker", None);
        let hidden = URL_SAFE_NO_PAD.encode(token.secret.bytes());
        assert!(!format!("{token:?}").contains(&hidden));
        assert!(!format!("{token:?}").contains(&format!("{:?}", token.secret.bytes())));
    }
}
