//! Decides whose credentials open a URL: those of a job's secret, those of the process, or none.

use std::sync::Arc;

use object_store::path::Path;
use parking_lot::Mutex;
use vivat_shared::networks::Networks;

use super::breaker::Breakers;
use super::clients::{Clients, Store};
use super::downloads::Downloads;
use super::error::RemoteError;
use super::location::{Location, Scheme};
use super::object::RemoteObject;
use super::secret_store::SecretStore;
use super::settings::{ProcessKind, Settings};
use crate::secrets::{JobSecrets, OwnCredentials, Secret, Secrets, UrlPrefix};

/// Like the environment, whose credentials it adds to, this belongs to the whole process.
static CLIENT_ACCESS: Mutex<Option<ClientAccess>> = Mutex::new(None);

/// How a command line reaches stores when it looks at a job's files itself.
#[derive(Debug, Clone)]
pub enum ClientAccess {
    /// There is no cluster, and it uses the job's secrets.
    Caller(Secrets),
    /// The job names secrets of a cluster. Without keys of its own, the client makes no request.
    WorkersHaveKeys,
}

/// Sets what [`Stores::for_client`] returns from now on.
pub fn set_client_access(access: ClientAccess) {
    *CLIENT_ACCESS.lock() = Some(access);
}

/// Which credentials of the process a job may use, if none of its secrets has `urls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fallback {
    KeysOrRole,
    Keys,
    Nothing,
}

/// The stores as one job or one client may reach them. Clones share their connections.
#[derive(Debug, Clone)]
pub struct Stores {
    clients: Arc<Clients>,
    secrets: JobSecrets,
    fallback: Fallback,
    pub(crate) downloads: Downloads,
}

impl Stores {
    /// Returns the stores of a worker, for jobs that name no secret.
    pub fn new(networks: Networks, own: OwnCredentials, secrets: &Secrets) -> Self {
        let process = if secrets.are_callers() {
            ProcessKind::Command
        } else {
            ProcessKind::Worker
        };
        let clients = Clients::new(networks, process, Breakers::default());
        Self {
            clients: Arc::new(clients),
            downloads: Downloads::default(),
            secrets: JobSecrets::default(),
            fallback: match own {
                OwnCredentials::Share => Fallback::KeysOrRole,
                OwnCredentials::Keep => Fallback::Nothing,
            },
        }
    }

    /// Returns the stores of a command line.
    pub fn for_client() -> Self {
        let (secrets, fallback) = match CLIENT_ACCESS.lock().clone() {
            None => (JobSecrets::default(), Fallback::KeysOrRole),
            Some(ClientAccess::Caller(secrets)) => (secrets.for_caller(), Fallback::KeysOrRole),
            Some(ClientAccess::WorkersHaveKeys) => (JobSecrets::default(), Fallback::Keys),
        };
        let clients = Clients::new(
            Networks::default(),
            ProcessKind::Command,
            Breakers::for_client(),
        );
        Self {
            clients: Arc::new(clients),
            downloads: Downloads::default(),
            secrets,
            fallback,
        }
    }

    /// Returns the stores of a job with these secrets.
    #[must_use]
    pub fn for_job(&self, secrets: JobSecrets) -> Self {
        Self {
            secrets,
            ..self.clone()
        }
    }

    /// Sets where the copies of web files are kept.
    #[must_use]
    pub fn with_downloads(self, downloads: Downloads) -> Self {
        Self { downloads, ..self }
    }

    /// Returns stores in which the bucket of a location has this client.
    #[cfg(test)]
    pub(crate) fn with_client(
        location: &Location,
        objects: Arc<dyn object_store::ObjectStore>,
    ) -> Self {
        let stores = Self::for_client();
        stores.clients.insert(location, Store::new(objects));
        stores
    }

    /// Returns the networks that the stores may reach.
    pub fn networks(&self) -> &Networks {
        &self.clients.networks
    }

    /// Returns true if a client has keys for a kind of store. Without them, a request would ask for
    /// the machine's role, which takes long to fail on a machine without one.
    pub(crate) fn has_keys_for(&self, scheme: Scheme) -> bool {
        let secrets = self.secrets.current().unwrap_or_default();
        let settings = Settings::from_environment(scheme);
        secrets.iter().any(|secret| !secret.urls.is_empty())
            || settings.has_keys()
            || scheme == Scheme::S3
                && settings
                    .check(self.clients.process)
                    .is_ok_and(|checked| checked.has_keys())
    }

    /// Returns an object at a location.
    pub fn object(&self, location: &Location) -> Result<RemoteObject, RemoteError> {
        let path = Path::parse(&location.key).map_err(object_store::Error::from)?;
        Ok(RemoteObject {
            store: self.store(location, &path)?,
            path,
            scheme: location.scheme,
        })
    }

    fn store(&self, location: &Location, path: &Path) -> Result<Store, RemoteError> {
        if location.scheme != Scheme::Web {
            let secrets = self.secrets.current()?;
            if let Some(secret) = choose(&secrets, location, path)? {
                return SecretStore::open(&self.clients, &self.secrets, secret, location);
            }
            self.check_fallback(location.scheme, &secrets)?;
        }
        self.clients.get(location, None)
    }

    /// Checks that the credentials of the process may open a URL that these secrets do not.
    fn check_fallback(&self, scheme: Scheme, secrets: &[Arc<Secret>]) -> Result<(), RemoteError> {
        let scopes: Vec<String> = secrets
            .iter()
            .filter(|secret| !secret.urls.is_empty())
            .map(|secret| secret.scope())
            .collect();
        // A mistyped URL must not lead to another account, or to another server.
        if !scopes.is_empty() {
            return Err(needs_secret(&scopes.join(", and ")));
        }
        match self.fallback {
            Fallback::Nothing => Err(needs_secret(
                "the worker keeps its own credentials (--own-credentials keep)",
            )),
            Fallback::Keys if Settings::from_environment(scheme).needs_role() => {
                let detail = "only the workers have the job's secrets: to look at it from here, \
                              put keys into this environment";
                Err(RemoteError::Denied {
                    detail: detail.to_owned(),
                })
            }
            Fallback::Keys | Fallback::KeysOrRole => Ok(()),
        }
    }
}

fn needs_secret(reason: &str) -> RemoteError {
    let detail = format!("permission denied: {reason}: name a --secret whose `urls` cover it");
    RemoteError::Denied { detail }
}

/// Returns the secret with the longest prefix of a path.
fn choose<'s>(
    secrets: &'s [Arc<Secret>],
    location: &Location,
    path: &Path,
) -> Result<Option<&'s Arc<Secret>>, RemoteError> {
    let mut opening: Vec<_> = secrets
        .iter()
        .filter_map(|secret| {
            let depths = secret
                .prefixes_in(location.scheme.name(), &location.bucket)
                .filter(|prefix| prefix.opens_folder(path))
                .map(UrlPrefix::depth);
            Some((depths.max()?, secret))
        })
        .collect();
    opening.sort_by_key(|(depth, _)| *depth);
    match opening[..] {
        // They may be for two servers, and a guess could write to the wrong one.
        [.., (depth, first), (same, second)] if depth == same => Err(RemoteError::Refused {
            detail: format!(
                "the secrets `{}` and `{}` both open it: name only one, or give them different \
                 prefixes in `urls`",
                first.name, second.name
            ),
        }),
        [.., (_, secret)] => Ok(Some(secret)),
        [] => Ok(None),
    }
}
