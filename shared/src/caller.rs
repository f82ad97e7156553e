//! Who makes a request, and who owns what.
//!
//! There are three kinds of identity ([`Sort`]): masters, workers and clients. A name is unique
//! within its kind, so kind and name together identify a [`Principal`]. What a client creates
//! belongs to its name, whatever its access level.

use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::identity::{Access, Identity, Name, ParseIdentityError, Role};
use crate::joining::Digest;

/// A kind of identity, without its access level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Sort {
    /// Replicas of the control plane.
    Master,
    /// Machines that run attempts and store blocks.
    Worker,
    /// People and programs that call the cluster.
    Client,
}

impl Sort {
    /// Returns its name as text.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Worker => "worker",
            Self::Client => "client",
        }
    }
}

impl From<Role> for Sort {
    fn from(role: Role) -> Self {
        match role {
            Role::Master => Self::Master,
            Role::Worker => Self::Worker,
            Role::Client(_) => Self::Client,
        }
    }
}

/// An identity without its access level: `worker/attic`, `client/alice`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{}/{}", self.sort.word(), self.name)]
pub struct Principal {
    /// The kind of identity. The name is unique within it.
    pub sort: Sort,
    /// The name.
    pub name: Name,
}

impl From<&Identity> for Principal {
    fn from(identity: &Identity) -> Self {
        Self {
            sort: identity.role.into(),
            name: identity.name.clone(),
        }
    }
}

impl FromStr for Principal {
    type Err = ParseIdentityError;

    /// Also accepts the text of an [`Identity`], as certificates have it.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(identity) = text.parse::<Identity>() {
            return Ok(Self::from(&identity));
        }
        let name = text.strip_prefix("client/").and_then(|it| it.parse().ok());
        name.map(|name| Self {
            sort: Sort::Client,
            name,
        })
        .ok_or_else(|| ParseIdentityError {
            text: text.to_owned(),
            expected: "somebody's name like worker/attic or client/alice",
        })
    }
}

/// The holder of a valid certificate. A person can have several keys with the same identity.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Holder {
    /// The identity in the certificate.
    pub identity: Identity,
    /// SHA-256 of the public key in the certificate.
    pub key: Digest,
}

/// Who makes a request.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Caller {
    /// The cluster itself, or anybody when the cluster runs without certificates. It may do
    /// everything, and what it creates has no owner.
    #[default]
    Local,
    /// A caller with a valid certificate.
    Known(Identity),
}

impl Caller {
    /// Returns the owner of what this caller creates.
    #[must_use]
    pub fn owner(&self) -> Option<&Name> {
        match self {
            Self::Known(identity) if Sort::from(identity.role) == Sort::Client => {
                Some(&identity.name)
            }
            Self::Local | Self::Known(_) => None,
        }
    }

    /// Returns true if the caller may access everything, regardless of owner.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        match self {
            Self::Local => true,
            Self::Known(identity) => match identity.role {
                Role::Master | Role::Client(Access::Admin) => true,
                Role::Worker | Role::Client(Access::Read | Access::Submit) => false,
            },
        }
    }

    /// Returns true if the caller may access something that belongs to `owner`. Only admins may
    /// access objects without an owner.
    #[must_use]
    pub fn may_have(&self, owner: Option<&Name>) -> bool {
        self.is_admin() || (owner.is_some() && self.owner() == owner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(text: &str) -> Caller {
        Caller::Known(text.parse().unwrap())
    }

    #[test]
    fn somebody_is_the_same_whatever_it_may_do() {
        let alice: Principal = "client/alice".parse().unwrap();
        assert_eq!("client/admin/alice".parse(), Ok(alice.clone()));
        assert_eq!(alice.to_string(), "client/alice");
        let worker: Principal = "worker/alice".parse().unwrap();
        assert_ne!(worker, alice);
        for text in ["alice", "client/", "client/a/b", "worker", "client/Alice"] {
            assert!(text.parse::<Principal>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_owners_and_admins_may_have_what_is_somebodys() {
        let alice: Name = "alice".parse().unwrap();
        let may = |caller: &Caller| [Some(&alice), None].map(|owner| caller.may_have(owner));
        assert_eq!(may(&Caller::Local), [true, true]);
        assert_eq!(may(&known("client/admin/bob")), [true, true]);
        assert_eq!(may(&known("master/0")), [true, true]);
        assert_eq!(may(&known("client/submit/alice")), [true, false]);
        assert_eq!(may(&known("client/read/alice")), [true, false]);
        assert_eq!(may(&known("client/submit/bob")), [false, false]);
        assert_eq!(may(&known("worker/alice")), [false, false]);
    }
}
