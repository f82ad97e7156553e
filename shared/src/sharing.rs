//! Who may read a shared dataset or job, and who may also change it.
//!
//! Users, scripts and messages write this as two lists: names of clients, or `all` for every
//! client. Empty lists mean that it isn't shared. A client whose name is `all` can't be named
//! alone.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::caller::Caller;
use crate::identity::Name;
use crate::job::SpecError;
use crate::limits::SHARED_PEOPLE_MAX;

/// The word for every client.
pub const ALL: &str = "all";

/// Every client, or some.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Clients {
    /// Every client of the cluster.
    All,
    /// These clients, at least one.
    People(BTreeSet<Name>),
}

impl Clients {
    /// Reads a list of names. Returns `None` if it is empty.
    fn from_names(names: BTreeSet<Name>) -> Option<Self> {
        if names.iter().any(|name| name.as_str() == ALL) {
            return Some(Self::All);
        }
        match names.is_empty() {
            true => None,
            false => Some(Self::People(names)),
        }
    }

    fn names(&self) -> Vec<String> {
        match self {
            Self::All => vec![ALL.to_owned()],
            Self::People(people) => people.iter().map(Name::to_string).collect(),
        }
    }

    fn include(&self, name: &Name) -> bool {
        match self {
            Self::All => true,
            Self::People(people) => people.contains(name),
        }
    }
}

/// The clients that may read something that belongs to somebody else. Some of them may also change
/// it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedWith {
    /// 1 to [`SHARED_PEOPLE_MAX`] clients, or all.
    readers: Clients,
    /// The readers that may also change it. `None` if it is shared read-only.
    changers: Option<Clients>,
}

impl SharedWith {
    /// Reads two lists of names: who may read it, and who may read and change it. Returns `None` if
    /// both are empty.
    #[must_use]
    pub fn of(readers: BTreeSet<Name>, changers: BTreeSet<Name>) -> Option<Self> {
        let readers = readers.into_iter().chain(changers.iter().cloned());
        Some(Self {
            readers: Clients::from_names(readers.collect())?,
            changers: Clients::from_names(changers),
        })
    }

    /// Returns the names of all who may read it.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.readers.names()
    }

    /// Returns the names of those who may also change it.
    #[must_use]
    pub fn changers(&self) -> Vec<String> {
        self.changers.as_ref().map_or_else(Vec::new, Clients::names)
    }

    /// Returns true if the caller may read it.
    #[must_use]
    pub fn includes(&self, caller: &Caller) -> bool {
        let name = caller.owner();
        name.is_some_and(|name| self.readers.include(name))
    }

    /// Returns true if a client may change it.
    #[must_use]
    pub fn lets_change(&self, client: &Name) -> bool {
        let changers = self.changers.as_ref();
        changers.is_some_and(|changers| changers.include(client))
    }

    /// Checks the number of readers, which includes everyone who may change it.
    ///
    /// # Errors
    ///
    /// Returns an error that says how many are allowed.
    pub fn validate(&self) -> Result<(), SpecError> {
        let fits = match &self.readers {
            Clients::All => true,
            Clients::People(people) => (1..=SHARED_PEOPLE_MAX).contains(&people.len()),
        };
        if fits {
            return Ok(());
        }
        Err(SpecError {
            field: "with".to_owned(),
            problem: format!("1 to {SHARED_PEOPLE_MAX} names, or `{ALL}` for everybody"),
        })
    }
}

impl fmt::Display for SharedWith {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(", "))?;
        let changers = self.changers();
        if changers.is_empty() {
            return Ok(());
        }
        write!(f, "; {} may change it", changers.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(names: &[&str]) -> BTreeSet<Name> {
        names.iter().map(|name| name.parse().unwrap()).collect()
    }

    fn of(readers: &[&str]) -> Option<SharedWith> {
        SharedWith::of(set(readers), BTreeSet::new())
    }

    #[test]
    fn list_of_names_reads_back_and_all_includes_every_name() {
        assert_eq!(of(&[]), None);
        assert_eq!(of(&["all", "bob"]), of(&["all"]));
        for names in [&["all"][..], &["alice", "bob"]] {
            assert_eq!(of(names).unwrap().names(), names);
        }
    }

    #[test]
    fn only_those_who_are_named_for_it_may_change_it_and_they_may_read_it() {
        let bob: Name = "bob".parse().unwrap();
        let carol: Name = "carol".parse().unwrap();
        let to_read = of(&["bob", "carol"]).unwrap();
        assert!(!to_read.lets_change(&bob));
        assert_eq!(to_read.to_string(), "bob, carol");
        let with = SharedWith::of(set(&["carol"]), set(&["bob"])).unwrap();
        assert_eq!(with.names(), ["bob", "carol"]);
        assert_eq!(with.changers(), ["bob"]);
        assert!(with.lets_change(&bob) && !with.lets_change(&carol));
        assert_eq!(with.to_string(), "bob, carol; bob may change it");
        let with = SharedWith::of(BTreeSet::new(), set(&["all"])).unwrap();
        assert!(with.lets_change(&carol));
    }

    #[test]
    fn only_clients_are_included_and_only_those_that_are_named() {
        let included = |with: &[&str]| {
            let with = of(with).unwrap();
            ["client/read/bob", "client/submit/carol", "worker/bob"]
                .map(|text| with.includes(&Caller::Known(text.parse().unwrap())))
        };
        assert_eq!(included(&["alice", "bob"]), [true, false, false]);
        assert_eq!(included(&["all"]), [true, true, false]);
    }

    #[test]
    fn number_of_people_is_bounded() {
        let people = |count: usize| {
            let names = (0..count).map(|number| format!("p{number}").parse().unwrap());
            SharedWith::of(BTreeSet::new(), names.collect()).unwrap()
        };
        assert_eq!(people(SHARED_PEOPLE_MAX).validate(), Ok(()));
        assert!(people(SHARED_PEOPLE_MAX + 1).validate().is_err());
    }
}
