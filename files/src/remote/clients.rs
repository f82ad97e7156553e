//! Creates and caches the clients of stores, one for each bucket and secret.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use object_store::ObjectStore;
use object_store::client::ClientConfigKey;
use object_store::http::HttpBuilder;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use parking_lot::Mutex;
use vivat_shared::networks::Networks;

use super::breaker::{Breaker, Breakers};
use super::conditions::KnownConditions;
use super::copy::Copier;
use super::error::RemoteError;
use super::location::{Location, Scheme};
use super::page::{Page, WebClient};
use super::secret_store::SecretStore;
use super::settings::{Client, ProcessKind, Settings, Source, no_retries};
use super::throttle::Throttled;
use super::web::check_url;
use crate::secrets::Secret;

/// Maximum number of cached clients. Each web URL needs its own; dropped ones are recreated on
/// demand.
const CLIENTS_MAX: usize = 64;

/// A client of one bucket.
#[derive(Clone)]
pub struct Store {
    pub objects: Arc<dyn ObjectStore>,
    /// For uploads of large objects. `None` for the web.
    pub multipart: Option<Arc<dyn MultipartStore>>,
    /// For lists that start after a given name. `None` if the store does not support them.
    pub(super) pages: Option<Arc<dyn PaginatedListStore>>,
    /// For copies in pieces. Only S3 has them.
    pub(super) copier: Option<Arc<Copier>>,
    /// Set if all calls pass through a secret. The copier then comes from its current client.
    pub(super) secret: Option<Arc<SecretStore>>,
    pub(super) conditions: KnownConditions,
    /// For the web: probes the file, and reads it whole.
    pub(super) page: Option<Page>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The client itself is left out, because it holds credentials.
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl Store {
    pub(super) fn new(objects: Arc<dyn ObjectStore>) -> Self {
        Self {
            objects,
            multipart: None,
            pages: None,
            copier: None,
            secret: None,
            conditions: KnownConditions::default(),
            page: None,
        }
    }

    /// Returns the client for uploads in pieces.
    pub(crate) fn uploads(&self) -> Result<&dyn MultipartStore, RemoteError> {
        self.multipart.as_deref().ok_or(RemoteError::Unsupported)
    }

    /// Returns what signs the next piece of a copy. Only S3 has that.
    pub(super) fn copier(
        &self,
        from: &Path,
        to: &Path,
    ) -> Result<Option<Arc<Copier>>, RemoteError> {
        Ok(match &self.secret {
            Some(secret) => secret.for_copy(from, to)?.store.copier,
            None => self.copier.clone(),
        })
    }

    fn wrap<S: ObjectStore + MultipartStore>(store: S) -> Self {
        let store = Arc::new(store);
        Self {
            multipart: Some(store.clone()),
            ..Self::new(store)
        }
    }

    fn with_pages<S: ObjectStore + MultipartStore + PaginatedListStore + Clone>(store: S) -> Self {
        Self {
            pages: Some(Arc::new(store.clone())),
            ..Self::wrap(store)
        }
    }
}

/// The kind of store, the bucket, and the name of the secret.
type ClientKey = (Scheme, String, Option<String>);

#[derive(Debug)]
struct Cached {
    store: Store,
    /// The version that it was made from.
    secret: Option<Arc<Secret>>,
    used: Instant,
}

/// The clients of a process. It does not check who asks for one.
#[derive(Debug)]
pub(super) struct Clients {
    cache: Mutex<HashMap<ClientKey, Cached>>,
    /// Held while a client is made, which reads certificates. Cached ones do not wait for it.
    making: Mutex<()>,
    web: WebClient,
    /// The networks that URLs may lead to.
    pub(super) networks: Networks,
    pub(super) process: ProcessKind,
    breakers: Breakers,
}

impl Clients {
    pub(super) fn new(networks: Networks, process: ProcessKind, breakers: Breakers) -> Self {
        Self {
            cache: Mutex::default(),
            making: Mutex::default(),
            web: WebClient::default(),
            networks,
            process,
            breakers,
        }
    }

    #[cfg(test)]
    pub(super) fn insert(&self, location: &Location, store: Store) {
        let key = (location.scheme, location.bucket.clone(), None);
        let (secret, used) = (None, Instant::now());
        self.cache.lock().insert(
            key,
            Cached {
                store,
                secret,
                used,
            },
        );
    }

    /// Returns the client of a bucket, with the credentials of a secret or else of the process.
    pub(super) fn get(
        &self,
        location: &Location,
        secret: Option<&Arc<Secret>>,
    ) -> Result<Store, RemoteError> {
        let name = secret.map(|secret| secret.name.clone());
        let key = (location.scheme, location.bucket.clone(), name);
        if let Some(store) = self.cached(&key, secret) {
            return Ok(store);
        }
        let _alone = self.making.lock();
        if let Some(store) = self.cached(&key, secret) {
            return Ok(store);
        }

        // Endpoints of object stores are not checked: the worker's owner sets them.
        check_url(&location.bucket, &self.networks).map_err(|closed| RemoteError::from(&closed))?;
        install_cryptography();
        let breaker = self
            .breakers
            .get(location, secret.map(|secret| secret.name.as_str()));
        let store = match (location.scheme, secret) {
            (Scheme::Web, _) => self.make_for_web(&location.bucket, breaker)?,
            (_, secret) => self.make(location, secret.map(Arc::as_ref), breaker)?,
        };

        let (mut cache, used) = (self.cache.lock(), Instant::now());
        cache.insert(
            key,
            Cached {
                store: store.clone(),
                secret: secret.cloned(),
                used,
            },
        );
        if cache.len() > CLIENTS_MAX {
            let oldest = cache.values().map(|cached| cached.used).min();
            cache.retain(|_, cached| Some(cached.used) != oldest);
        }
        Ok(store)
    }

    fn cached(&self, key: &ClientKey, secret: Option<&Arc<Secret>>) -> Option<Store> {
        let mut cache = self.cache.lock();
        let cached = cache.get_mut(key)?;
        cached.used = Instant::now();
        (cached.secret.as_ref() == secret).then(|| cached.store.clone())
    }

    /// Makes a client from the variables of a secret alone, or else from the environment.
    fn make(
        &self,
        location: &Location,
        secret: Option<&Secret>,
        breaker: Arc<Breaker>,
    ) -> Result<Store, RemoteError> {
        let settings = Arc::new(match secret {
            Some(secret) => Settings::from_secret(location.scheme, secret)?.check(self.process)?,
            None => Settings::from_environment(location.scheme).check(self.process)?,
        });

        let connector = Throttled::new(settings.clone(), breaker);
        Ok(match settings.build(&location.bucket, &connector)? {
            Client::S3(store) => {
                // Without credentials, signing a copy would ask for the machine's role.
                let is_signed = settings.source != Source::Unsigned;
                let copier = connector
                    .client()
                    .filter(|_| is_signed)
                    .map(|client| Copier {
                        store: store.clone(),
                        client,
                        bucket: location.bucket.clone(),
                    });
                Store {
                    copier: copier.map(Arc::new),
                    ..Store::with_pages(store)
                }
            }
            Client::Google(store) => Store::with_pages(store),
            Client::Azure(store) => Store::wrap(store),
        })
    }

    fn make_for_web(&self, url: &str, breaker: Arc<Breaker>) -> Result<Store, RemoteError> {
        let page = self.web.page(url, &self.networks, breaker)?;
        let builder = HttpBuilder::new()
            .with_http_connector(page.clone())
            // A URL with `http://` is used as the user wrote it.
            .with_config(ClientConfigKey::AllowHttp, "true")
            .with_retry(no_retries());
        Ok(Store {
            page: Some(page),
            ..Store::new(Arc::new(builder.with_url(url).build()?))
        })
    }
}

pub(super) fn install_cryptography() {
    // An error means that a provider is installed already. It is always the same one.
    let _taken = vivat_identity::cryptography().install_default();
}

#[cfg(test)]
mod tests {
    use std::str::FromStr;

    use object_store::aws::AmazonS3ConfigKey;
    use object_store::azure::AzureConfigKey;
    use object_store::gcp::GoogleConfigKey;

    fn is_read(variable: &str) -> bool {
        let key = variable.to_ascii_lowercase();
        match variable.split_once('_') {
            Some(("AWS", _)) => AmazonS3ConfigKey::from_str(&key).is_ok(),
            Some(("AZURE", _)) => AzureConfigKey::from_str(&key).is_ok(),
            Some(("GOOGLE", _)) => GoogleConfigKey::from_str(&key).is_ok(),
            _ => panic!("{variable} belongs to no store"),
        }
    }

    #[test]
    fn manual_tells_which_variables_stores_read_and_which_they_do_not() {
        let manual = include_str!("../../../docs/store-settings.md");
        let (read, rest) = manual.split_once("does not read").unwrap();
        let (not_read, _) = rest.split_once("\n\n").unwrap();
        for (text, expected, count) in [(read, true, 18), (not_read, false, 3)] {
            let words = text.split(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
            let variables: Vec<&str> = words
                .filter(|word| word.len() > 1 && word.contains('_'))
                .collect();
            assert!(variables.len() >= count, "{variables:?}");
            for variable in variables {
                assert_eq!(is_read(variable), expected, "{variable}");
            }
        }
    }
}
