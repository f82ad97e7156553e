//! The secrets of a process, and the part of them that one job may use.
//!
//! Handles hold names, not values. Each use gets what the files say now, and checks the job's owner
//! again. No error and no `Debug` output has a value. This module does not know what stores make of
//! the variables.

mod format;
mod paths;
mod prefix;
mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use vivat_shared::identity::Name;
use vivat_shared::secrets::{Announcement, Owners};

pub use self::paths::SecretPaths;
pub use self::prefix::UrlPrefix;
use self::source::Source;
pub use self::source::caller_name;

/// Each request to a store uses a secret, so most uses must not touch the disk.
const SCAN_INTERVAL: Duration = Duration::from_millis(250);

/// One version of a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    /// What jobs call it.
    pub name: String,
    /// Whose jobs may use it.
    pub owners: Owners,
    /// What it opens. If there are any, the job's code does not get the variables.
    pub urls: Vec<UrlPrefix>,
    /// Its variables.
    pub env: BTreeMap<String, String>,
}

impl Secret {
    pub(crate) fn prefixes_in(
        &self,
        scheme: &str,
        bucket: &str,
    ) -> impl Iterator<Item = &UrlPrefix> {
        self.urls
            .iter()
            .filter(move |prefix| prefix.is_in(scheme, bucket))
    }

    /// Says what it opens, for a job that has asked for something else.
    pub(crate) fn scope(&self) -> String {
        let urls: Vec<String> = self.urls.iter().map(UrlPrefix::to_string).collect();
        format!(
            "the secret `{}` opens only [{}]",
            self.name,
            urls.join(", ")
        )
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Why a secret cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// It is gone, or it is not for the job's owner. A job must not learn which.
    #[error("the worker has no secret `{name}` for the job's owner: check its file and `owners`")]
    Unavailable {
        /// The secret's name.
        name: String,
    },
    /// The caller has neither a variable nor a file of this name.
    #[error("there is no secret `{name}`: export the variable {name}, or write {name}.toml")]
    NotFound {
        /// The secret's name.
        name: String,
    },
    /// A file, a folder or a variable cannot be read or understood.
    #[error("cannot read secrets from {path}: {detail}")]
    Invalid {
        /// Where they should be.
        path: String,
        /// What is wrong.
        detail: String,
    },
    /// Two secrets of a job give one variable different values.
    #[error("the secrets `{first}` and `{second}` both set {variable}: name only one of them")]
    Clash {
        /// The variable's name.
        variable: String,
        /// One secret's name.
        first: String,
        /// The other's.
        second: String,
    },
}

/// Whether jobs may use the credentials of the worker's environment and machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OwnCredentials {
    /// Every job may.
    #[default]
    Share,
    /// Jobs reach object stores only through secrets.
    Keep,
}

impl FromStr for OwnCredentials {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "share" => Ok(Self::Share),
            "keep" => Ok(Self::Keep),
            _ => Err("expected `share` or `keep`".to_owned()),
        }
    }
}

impl fmt::Display for OwnCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Share => "share",
            Self::Keep => "keep",
        })
    }
}

/// Where a process finds secrets. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Secrets(Option<Arc<Source>>);

impl PartialEq for Secrets {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for Secrets {}

impl Secrets {
    /// Reads a worker's folder, which has a file `NAME.toml` for each secret.
    ///
    /// # Errors
    ///
    /// The folder or one of those files cannot be read or understood.
    pub fn from_folder(folder: &Path) -> Result<Self, SecretError> {
        Ok(Self(Some(Arc::new(Source::from_folder(folder)?))))
    }

    /// Finds the secrets of a job without a cluster. Each argument is a path, or else the name of a
    /// variable, of a file `NAME.toml` or of a plain file, in this order.
    ///
    /// # Errors
    ///
    /// One of them is missing, or cannot be read or understood.
    pub fn from_caller(arguments: &[String]) -> Result<Self, SecretError> {
        Ok(Self(Some(Arc::new(Source::from_caller(arguments)?))))
    }

    /// Returns the absolute path of a worker's folder.
    #[must_use]
    pub fn folder(&self) -> Option<&Path> {
        self.0.as_ref()?.folder()
    }

    /// Returns the caller's files that commands must not read, because they have keys for stores.
    #[must_use]
    pub fn callers_key_files(&self) -> Vec<PathBuf> {
        self.0
            .as_deref()
            .map_or_else(Vec::new, Source::callers_key_files)
    }

    /// Returns true if the process works for its caller, without a cluster.
    #[must_use]
    pub fn are_callers(&self) -> bool {
        self.0.is_some() && self.folder().is_none()
    }

    /// Returns all secrets by name. It is the same allocation until one of them changes.
    #[must_use]
    pub fn all(&self) -> Arc<BTreeMap<String, Arc<Secret>>> {
        self.no_older_than(SCAN_INTERVAL)
    }

    /// Returns their names and owners, for the masters.
    #[must_use]
    pub fn announcement(&self) -> Announcement {
        self.all()
            .values()
            .map(|secret| (secret.name.clone(), secret.owners.clone()))
            .collect()
    }

    fn no_older_than(&self, age_max: Duration) -> source::Snapshot {
        match &self.0 {
            Some(source) => source.snapshot(Instant::now(), age_max),
            None => source::NO_SECRETS.clone(),
        }
    }

    /// Returns the handle of a job that names these secrets.
    #[must_use]
    pub fn for_job(&self, names: Vec<String>, owner: Option<Name>) -> JobSecrets {
        JobSecrets {
            source: self.clone(),
            names: names.into(),
            owner,
        }
    }

    /// Returns the handle of a job that names all of the caller's secrets.
    #[must_use]
    pub fn for_caller(&self) -> JobSecrets {
        self.for_job(self.all().keys().cloned().collect(), None)
    }
}

/// The secrets that one job names.
#[derive(Debug, Clone, Default)]
pub struct JobSecrets {
    source: Secrets,
    names: Arc<[String]>,
    owner: Option<Name>,
}

impl JobSecrets {
    /// Returns true if the job names none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns their current versions.
    ///
    /// # Errors
    ///
    /// One of them is gone, or is not for the job's owner.
    pub fn current(&self) -> Result<Vec<Arc<Secret>>, SecretError> {
        self.names.iter().map(|name| self.get(name)).collect()
    }

    /// Returns the variables for the job's code: those of the secrets without `urls`.
    ///
    /// # Errors
    ///
    /// Those of [`Self::current`], or two secrets disagree about a variable.
    pub fn variables(&self) -> Result<BTreeMap<String, String>, SecretError> {
        let secrets = self.current()?;
        let mut found = BTreeMap::new();
        for secret in secrets.iter().filter(|secret| secret.urls.is_empty()) {
            for (variable, value) in &secret.env {
                if let Some((first, earlier)) = found.insert(variable, (&secret.name, value))
                    && earlier != value
                {
                    return Err(SecretError::Clash {
                        variable: variable.clone(),
                        first: first.clone(),
                        second: secret.name.clone(),
                    });
                }
            }
        }
        Ok(found
            .into_iter()
            .map(|(variable, (_, value))| (variable.clone(), value.clone()))
            .collect())
    }

    /// Returns the current version of one of them.
    pub(crate) fn get(&self, name: &str) -> Result<Arc<Secret>, SecretError> {
        self.source
            .all()
            .get(name)
            .filter(|secret| secret.owners.admits(self.owner.as_ref()))
            .cloned()
            .ok_or_else(|| SecretError::Unavailable {
                name: name.to_owned(),
            })
    }

    /// Looks at the files at once, and returns true if this version is no longer current.
    pub(crate) fn is_outdated(&self, secret: &Arc<Secret>) -> bool {
        self.source.no_older_than(Duration::ZERO).get(&secret.name) != Some(secret)
    }
}
