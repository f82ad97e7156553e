//! Collects and checks the settings of a store, from the environment, an AWS profile or a secret.
//!
//! The library panics on a value that fits into no header or URL, and asks for the machine's role
//! whenever it finds its credentials incomplete. So it gets only settings that were checked here.
//! An error names a setting and where it came from, and never its value.
//!
//! `sources` and `aws` choose the credentials, and drop the settings that are then unused. `values`
//! checks the others, and `build` gives them to the library.

mod aws;
mod build;
mod names;
#[cfg(test)]
mod order_tests;
mod profile;
mod sources;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;
use std::{env, fmt};

use rustls::pki_types::CertificateDer;
use vivat_shared::details::WrongSetup;

pub(super) use self::build::{Client, no_retries};
pub(super) use self::sources::Source;
pub(super) use self::values::is_true;
use super::error::RemoteError;
use super::location::Scheme;
use crate::secrets::Secret;

/// AWS's tools print these beside the keys.
const IGNORED_IN_SECRETS: [&str; 2] = ["AWS_CREDENTIAL_EXPIRATION", "AWS_EC2_METADATA_DISABLED"];
/// Google's empty token means "anonymous", and the library reads the emulator's URL itself.
const KEPT_IF_EMPTY: [&str; 2] = ["GOOGLE_BEARER_TOKEN", "AZURITE_BLOB_STORAGE_URL"];

/// For whom a process reaches stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcessKind {
    /// It works for the user who has started it.
    Command,
    /// It runs the jobs of a cluster's users.
    Worker,
}

/// Where a setting came from.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Origin {
    Environment,
    Profile(String),
    Secret(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Environment => f.write_str("the environment"),
            Self::Profile(name) => write!(f, "the AWS profile `{name}`"),
            Self::Secret(name) => write!(f, "the secret `{name}`"),
        }
    }
}

/// One setting. It is displayed as its name and origin: "AWS_REGION in the environment".
#[derive(Clone)]
struct Setting {
    /// The name as the user wrote it.
    name: String,
    value: String,
    origin: Origin,
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.name, self.origin)
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The settings for one kind of store, as they were given.
#[derive(Debug, Clone)]
pub(super) struct Settings {
    scheme: Scheme,
    origin: Origin,
    /// The keys come from [`names::canonical`].
    values: BTreeMap<String, Setting>,
}

/// Settings from which a client may be made.
#[derive(Debug)]
pub(super) struct CheckedSettings {
    settings: Settings,
    pub(super) source: Source,
    /// The certificate authorities that are trusted beside those of the system.
    pub(super) authorities: Vec<CertificateDer<'static>>,
}

impl Settings {
    fn new(scheme: Scheme, origin: Origin) -> Self {
        Self {
            scheme,
            origin,
            values: BTreeMap::new(),
        }
    }

    pub(super) fn from_environment(scheme: Scheme) -> Self {
        let mut settings = Self::new(scheme, Origin::Environment);
        for (name, value) in env::vars_os() {
            let value = value.to_string_lossy();
            // Templates leave unused variables empty.
            if !value.trim().is_empty() || KEPT_IF_EMPTY.iter().any(|kept| name == *kept) {
                settings.set(&name.to_string_lossy(), &value);
            }
        }
        settings
    }

    /// Takes those variables of a secret that are for one kind of store.
    pub(super) fn from_secret(scheme: Scheme, secret: &Secret) -> Result<Self, RemoteError> {
        let mut settings = Self::new(scheme, Origin::Secret(secret.name.clone()));
        for (name, value) in &secret.env {
            let is_empty = value.trim().is_empty();
            // Templates leave the token empty for keys that do not expire.
            if !name.starts_with(names::prefix(scheme))
                || IGNORED_IN_SECRETS.contains(&name.as_str())
                || is_empty && name == "AWS_SESSION_TOKEN"
            {
                continue;
            }
            // A misspelled or empty endpoint would send the requests to another server.
            let origin = &settings.origin;
            if !names::is_allowed_in_secret(scheme, name) {
                let problem = format!("{origin} cannot set {name}: correct or remove it");
                return Err(settings.error(problem));
            }
            if is_empty {
                let problem = format!("{name} in {origin} is empty: give it a value or remove it");
                return Err(settings.error(problem));
            }
            settings.set(name, value);
        }
        Ok(settings)
    }

    /// Chooses the credentials, and checks every setting that the client will use.
    pub(super) fn check(mut self, process: ProcessKind) -> Result<CheckedSettings, RemoteError> {
        let source = sources::choose(&mut self, process).map_err(|mistake| self.error(mistake))?;
        values::check_all(&self).map_err(|mistake| self.error(mistake))?;
        let bundle = self.get("AWS_CA_BUNDLE").map(values::read_authorities);
        let authorities = bundle
            .transpose()
            .map_err(|mistake| self.error(mistake))?
            .unwrap_or_default();
        Ok(CheckedSettings {
            settings: self,
            source,
            authorities,
        })
    }

    fn error(&self, mistake: impl Into<Mistake>) -> RemoteError {
        let prefix = WrongSetup::SETTING;
        match mistake.into() {
            Mistake::Unreachable(problem) if !self.is_secret() => RemoteError::WrongSetup {
                detail: format!("{prefix}{problem}"),
            },
            Mistake::Unreachable(problem) | Mistake::Unreadable(problem) => RemoteError::Refused {
                detail: format!("{prefix}{problem}"),
            },
        }
    }

    /// Returns true if they have a complete set of credentials.
    pub(super) fn has_keys(&self) -> bool {
        self.key_set().is_some()
    }

    /// Returns true if a client with these settings may ask for a role.
    pub(super) fn needs_role(&self) -> bool {
        // Google's client signs its writes in any case.
        let is_unsigned = self.scheme != Scheme::Google && self.is_unsigned();
        !is_unsigned && !self.has_keys()
    }

    /// Returns the names of the first complete set of credentials.
    fn key_set(&self) -> Option<&'static [&'static str]> {
        let mut sets = names::key_sets(self.scheme).iter().copied();
        sets.find(|set| set.iter().all(|name| self.has(name)))
    }

    fn is_unsigned(&self) -> bool {
        self.is_on(&self.prefixed("SKIP_SIGNATURE"))
    }

    fn is_secret(&self) -> bool {
        matches!(self.origin, Origin::Secret(_))
    }

    /// Returns this store's name for a setting that all stores have.
    fn prefixed(&self, name: &str) -> String {
        format!("{}{name}", names::prefix(self.scheme))
    }

    /// Returns a setting by any of its names.
    fn get(&self, name: &str) -> Option<&Setting> {
        self.values.get(&names::canonical(self.scheme, name)?)
    }

    fn first(&self, names: &[&str]) -> Option<&Setting> {
        names.iter().find_map(|name| self.get(name))
    }

    fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    fn is_on(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|setting| is_true(&setting.value))
    }

    /// Sets a value without the white space around it, such as the line end that `echo` adds.
    fn set(&mut self, name: &str, value: &str) {
        // The library reads these from the environment itself, so they are checked as they are.
        let is_raw = name.starts_with("GCE_") || name == "IDENTITY_HEADER";
        let value = if is_raw { value } else { value.trim() };
        let setting = Setting {
            name: name.to_owned(),
            value: value.to_owned(),
            origin: self.origin.clone(),
        };
        self.insert(name, setting);
    }

    /// Keeps a setting, unless this kind of store has none of that name.
    fn insert(&mut self, name: &str, setting: Setting) {
        if let Some(key) = names::canonical(self.scheme, name) {
            self.values.insert(key, setting);
        }
    }

    fn take(&mut self, name: &str) -> Option<Setting> {
        self.values.remove(&names::canonical(self.scheme, name)?)
    }

    fn remove(&mut self, names: &[&str]) {
        for name in names {
            self.take(name);
        }
    }

    /// Keeps only the first of these settings that is present, under the name `target`.
    fn merge(&mut self, names: &[&str], target: &str) {
        if let Some(setting) = self.first(names).cloned() {
            self.remove(names);
            self.insert(target, setting);
        }
    }
}

impl CheckedSettings {
    pub(super) fn is_secret(&self) -> bool {
        self.settings.is_secret()
    }

    pub(super) fn has_keys(&self) -> bool {
        self.settings.has_keys()
    }

    /// Returns true if the library asks for the machine's role again after a refusal.
    pub(super) fn falls_back_to_imdsv1(&self) -> bool {
        self.settings.is_on("AWS_IMDSV1_FALLBACK")
    }

    /// Returns the current token for the service that has a container's credentials.
    pub(super) fn container_token(&self) -> Result<Option<String>, RemoteError> {
        aws::container_token(&self.settings).map_err(|problem| self.settings.error(problem))
    }

    /// Returns the end of a sentence that tells the user to set another region.
    pub(super) fn place_of_region(&self) -> String {
        match self.settings.get("AWS_REGION") {
            _ if self.is_secret() => "below [env]".to_owned(),
            Some(region) if region.origin != Origin::Environment => {
                format!("to override {region}")
            }
            Some(_) | None => "where the job runs".to_owned(),
        }
    }
}

/// What is wrong with the settings. Scripts rely on the exit codes of release 0.5.0, which differ.
#[derive(Debug)]
enum Mistake {
    /// An input counts as out of reach.
    Unreachable(String),
    /// An input counts as unreadable. So it does after any mistake in a secret.
    Unreadable(String),
}

impl From<String> for Mistake {
    fn from(problem: String) -> Self {
        Self::Unreachable(problem)
    }
}
