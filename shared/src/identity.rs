//! An identity as a certificate states it: a role and a name.
//!
//! The text form is used in tables, in the log and, as a URI (`spiffe://vivat/worker/attic`), in
//! certificates. Other modules decide what a role may do.

use std::fmt;
use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

/// Prefix of every identity's URI. It doesn't name the cluster, because each cluster has an
/// authority of its own and trusts no other.
const URI_PREFIX: &str = "spiffe://vivat/";
/// Longest name, in bytes: what fits a DNS label.
pub const NAME_BYTES_MAX: usize = 63;
/// The owner of the datasets in which masters store ended jobs.
pub const JOBS_OWNER: &str = "vivat-jobs";

/// A text that isn't an identity or a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not {expected}")]
pub struct ParseIdentityError {
    /// The text.
    pub text: String,
    /// The expected form, with an example.
    pub expected: &'static str,
}

/// A user-chosen name: 1 to 63 characters from `a-z`, `0-9`, `-`, `_` and `.`, beginning with a
/// letter or a digit. This makes it safe in paths, URIs and logs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[serde(try_from = "String", into = "String")]
#[display("{_0}")]
pub struct Name(String);

impl Name {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Name {
    type Err = ParseIdentityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
        let known = |byte: u8| letter(byte) || b"-_.".contains(&byte);
        let fits = text.len() <= NAME_BYTES_MAX
            && text.bytes().next().is_some_and(letter)
            && text.bytes().all(known);
        match fits {
            true => Ok(Self(text.to_owned())),
            false => Err(ParseIdentityError {
                text: text.to_owned(),
                expected: "a name of 1 to 63 of a-z, 0-9, `-`, `_` and `.`, like attic-2",
            }),
        }
    }
}

impl TryFrom<String> for Name {
    type Error = ParseIdentityError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        name.0
    }
}

/// How much a client may do. Each level includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Access {
    /// View the cluster and the client's own objects.
    Read,
    /// Submit jobs, write datasets and values, and cancel or remove the client's own.
    Submit,
    /// Do everything, regardless of owner.
    Admin,
}

impl Access {
    const ALL: [Self; 3] = [Self::Read, Self::Submit, Self::Admin];

    /// Returns its name as text.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Submit => "submit",
            Self::Admin => "admin",
        }
    }
}

impl FromStr for Access {
    type Err = ParseIdentityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|access| access.word() == text);
        found.ok_or_else(|| ParseIdentityError {
            text: text.to_owned(),
            expected: "read, submit or admin",
        })
    }
}

/// A member's role in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// A replica of the control plane.
    Master,
    /// A machine that runs attempts and stores blocks.
    Worker,
    /// A person or a program that calls the cluster.
    Client(Access),
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Master => f.write_str("master"),
            Self::Worker => f.write_str("worker"),
            Self::Client(access) => write!(f, "client/{}", access.word()),
        }
    }
}

/// A role and a name: `worker/attic`, `client/admin/alice`, `master/0`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{role}/{name}")]
pub struct Identity {
    /// The role.
    pub role: Role,
    /// The name. A master's name is its `--id`. A client's name owns the objects that the client
    /// creates.
    pub name: Name,
}

impl Identity {
    /// Returns the form used in certificates.
    #[must_use]
    pub fn uri(&self) -> String {
        format!("{URI_PREFIX}{self}")
    }

    /// Reads the form used in certificates.
    ///
    /// # Errors
    ///
    /// Returns an error if the URI isn't an identity of Vivat.
    pub fn from_uri(uri: &str) -> Result<Self, ParseIdentityError> {
        match uri.strip_prefix(URI_PREFIX) {
            Some(text) => text.parse(),
            None => Err(not_an_identity(uri)),
        }
    }
}

impl FromStr for Identity {
    type Err = ParseIdentityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split('/');
        let role = match parts.next() {
            Some("master") => Role::Master,
            Some("worker") => Role::Worker,
            Some("client") => {
                let access = parts.next().and_then(|word| word.parse().ok());
                Role::Client(access.ok_or_else(|| not_an_identity(text))?)
            }
            _ => return Err(not_an_identity(text)),
        };
        let name = parts.next().and_then(|name| name.parse().ok());
        match (name, parts.next()) {
            (Some(name), None) => Ok(Self { role, name }),
            _ => Err(not_an_identity(text)),
        }
    }
}

fn not_an_identity(text: &str) -> ParseIdentityError {
    ParseIdentityError {
        text: text.to_owned(),
        expected: "an identity like worker/attic or client/submit/alice",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_reads_back_from_its_text_and_from_its_uri() {
        for text in [
            "master/0",
            "worker/attic-2",
            "client/admin/alice",
            "client/read/b.o_b",
        ] {
            let identity: Identity = text.parse().unwrap();
            assert_eq!(identity.to_string(), text);
            assert_eq!(Identity::from_uri(&identity.uri()).unwrap(), identity);
        }
    }

    #[test]
    fn text_that_names_nobody_is_refused() {
        for text in [
            "",
            "master",
            "master/",
            "master/0/1",
            "worker/Attic",
            "worker/../etc",
            "worker/.",
            "client/alice",
            "client/root/alice",
            "admin/alice",
            &format!("worker/{}", "a".repeat(64)),
        ] {
            assert!(text.parse::<Identity>().is_err(), "{text}");
        }
        assert!(Identity::from_uri("spiffe://other/worker/attic").is_err());
        assert!(Identity::from_uri("worker/attic").is_err());
    }
}
