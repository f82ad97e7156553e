//! The names of secrets, and who may use them.
//!
//! A job names its secrets in the setting [`SECRETS`] of its steps. A worker announces which ones
//! it has, and for whom. Masters match the two, and never see a value.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::binary;
use crate::identity::Name;
use crate::job::{JobSpec, SpecError};
use crate::limits::NAME_BYTES_MAX;
use crate::task_settings::SECRETS;

/// The most secrets that one job may name.
pub const JOB_SECRETS_MAX: usize = 32;
/// The most bytes of an [`Announcement`], which must fit into one entry of the log.
pub const ANNOUNCEMENT_BYTES_MAX: usize = 48 * 1024;

/// A text that cannot name a secret. It is not quoted, because it may be a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name of a secret has 1 to {NAME_BYTES_MAX} of A-Z, a-z, 0-9, `_`, `-` and `.`, \
     and does not begin with `-` or `.`"
)]
pub struct InvalidName;

/// Checks that a text can name a secret, and so also a file.
///
/// # Errors
///
/// Returns an error if it cannot.
pub fn check_name(name: &str) -> Result<(), InvalidName> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with(['-', '.'])
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    if is_valid { Ok(()) } else { Err(InvalidName) }
}

/// Returns the secrets that a job names, sorted. Those of one step count for the whole job.
#[must_use]
pub fn names(spec: &JobSpec) -> Vec<String> {
    let distinct: BTreeSet<&str> = names_in_steps(spec).collect();
    distinct.into_iter().map(str::to_owned).collect()
}

/// Returns true if a job names any secret.
#[must_use]
pub fn are_named(spec: &JobSpec) -> bool {
    names_in_steps(spec).next().is_some()
}

fn names_in_steps(spec: &JobSpec) -> impl Iterator<Item = &str> {
    spec.steps
        .iter()
        .filter_map(|step| step.parameters.get(SECRETS))
        .flat_map(|list| list.split(','))
}

/// Adds secrets to those that a job names, and writes all of them into every step.
pub fn add(spec: &mut JobSpec, added: &[String]) {
    let all: BTreeSet<&str> = names_in_steps(spec)
        .chain(added.iter().map(String::as_str))
        .collect();
    if all.is_empty() {
        return;
    }
    let list = Vec::from_iter(all).join(",");
    for step in &mut spec.steps {
        step.parameters.insert(SECRETS.to_owned(), list.clone());
    }
}

/// Checks the secrets that a job names.
///
/// # Errors
///
/// Returns an error if a name is invalid, or if there are too many.
pub fn check(spec: &JobSpec) -> Result<(), SpecError> {
    let problem = match names_in_steps(spec).try_for_each(check_name) {
        Err(error) => error.to_string(),
        Ok(()) if names(spec).len() > JOB_SECRETS_MAX => format!("at most {JOB_SECRETS_MAX}"),
        Ok(()) => return Ok(()),
    };
    Err(SpecError {
        field: "secret".to_owned(),
        problem,
    })
}

/// Whose jobs may use a secret.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Owners {
    /// Every job, also one without an owner.
    All,
    /// The jobs of these clients.
    Names(BTreeSet<Name>),
}

impl Owners {
    /// Returns true if a job of this owner may use the secret. Jobs have no owner in a cluster
    /// without certificates.
    #[must_use]
    pub fn admits(&self, owner: Option<&Name>) -> bool {
        match self {
            Self::All => true,
            Self::Names(names) => owner.is_some_and(|owner| names.contains(owner)),
        }
    }
}

/// What a worker tells the masters of its secrets: the owners of each, by its name.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Announcement(pub BTreeMap<String, Owners>);

impl Announcement {
    /// Returns true if the worker has this secret for this owner.
    #[must_use]
    pub fn offers(&self, name: &str, owner: Option<&Name>) -> bool {
        self.0.get(name).is_some_and(|owners| owners.admits(owner))
    }

    /// Returns true if the worker has all secrets of a job for its owner.
    #[must_use]
    pub fn covers(&self, spec: &JobSpec, owner: Option<&Name>) -> bool {
        names_in_steps(spec).all(|name| self.offers(name, owner))
    }

    /// Removes the secrets that exceed [`ANNOUNCEMENT_BYTES_MAX`], and returns their names.
    pub fn remove_excess(&mut self) -> Vec<String> {
        let (mut room, mut removed) = (ANNOUNCEMENT_BYTES_MAX, Vec::new());
        self.0.retain(|name, owners| {
            let left = room.checked_sub(binary::size(&(name, &*owners)));
            match left {
                Some(left) => room = left,
                None => removed.push(name.clone()),
            }
            left.is_some()
        });
        removed
    }
}

impl FromIterator<(String, Owners)> for Announcement {
    fn from_iter<T: IntoIterator<Item = (String, Owners)>>(secrets: T) -> Self {
        Self(secrets.into_iter().collect())
    }
}
