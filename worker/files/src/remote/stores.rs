//! Creates the clients of stores, one for each bucket.

use std::collections::HashMap;
use std::str::FromStr;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::ClientConfigKey;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::http::HttpBuilder;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use parking_lot::Mutex;
use vivat_shared::networks::Networks;

use super::conditions::KnownConditions;
use super::copy::Copier;
use super::error::RemoteError;
use super::location::{Location, Scheme};
use super::object::RemoteObject;
use super::throttle::Throttled;
use super::web::{Connector, Page, check_url};

/// Maximum number of cached clients. Each web URL needs its own; dropped ones are recreated on
/// demand.
const CLIENTS_MAX: usize = 64;
/// Timeout of a whole request. It is long so that slow transfers can finish. The reader detects
/// stalls separately.
const REQUEST_TIMEOUT: &str = "1day";
const CONNECT_TIMEOUT: &str = "5s";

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
    pub(super) conditions: KnownConditions,
    /// For the web: reads the page if the server does not send its size.
    pub(super) page: Option<Page>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The client itself is left out, because it holds credentials.
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl Store {
    fn wrap<S: ObjectStore + MultipartStore>(store: S) -> Self {
        let store = Arc::new(store);
        Self {
            objects: store.clone(),
            multipart: Some(store),
            pages: None,
            copier: None,
            conditions: KnownConditions::default(),
            page: None,
        }
    }

    fn with_pages<S: ObjectStore + MultipartStore + PaginatedListStore + Clone>(store: S) -> Self {
        Self {
            pages: Some(Arc::new(store.clone())),
            ..Self::wrap(store)
        }
    }
}

/// The clients of a worker.
#[derive(Debug, Default)]
pub struct Stores {
    made: Mutex<HashMap<(Scheme, String), Store>>,
    /// The networks that URLs may lead to.
    networks: Networks,
}

impl Stores {
    /// Creates an empty set of stores, which may reach these networks.
    pub fn new(networks: Networks) -> Self {
        Self {
            made: Mutex::default(),
            networks,
        }
    }

    /// Returns stores in which the bucket of a location has this client.
    #[cfg(test)]
    pub(crate) fn with_client(location: &Location, objects: Arc<dyn ObjectStore>) -> Self {
        let store = Store {
            objects,
            multipart: None,
            pages: None,
            copier: None,
            conditions: KnownConditions::default(),
            page: None,
        };
        let stores = Self::default();
        let name = (location.scheme, location.bucket.clone());
        stores.made.lock().insert(name, store);
        stores
    }

    /// Returns the networks that the stores may reach.
    pub fn networks(&self) -> &Networks {
        &self.networks
    }

    /// Returns the client of a location's bucket.
    pub fn store(&self, location: &Location) -> Result<Store, RemoteError> {
        let name = (location.scheme, location.bucket.clone());
        // Creating a client reads the environment and certificates, but makes no request.
        let mut made = self.made.lock();
        if let Some(store) = made.get(&name) {
            return Ok(store.clone());
        }
        let store = make(location, &self.networks)?;
        if made.len() >= CLIENTS_MAX {
            made.clear();
        }
        made.insert(name, store.clone());
        Ok(store)
    }

    /// Returns an object at a location.
    pub fn object(&self, location: &Location) -> Result<RemoteObject, RemoteError> {
        let path = Path::parse(&location.key).map_err(|error| {
            RemoteError::from(object_store::Error::InvalidPath { source: error })
        })?;
        Ok(RemoteObject {
            store: self.store(location)?,
            path,
            scheme: location.scheme,
        })
    }
}

/// Returns true if the environment names credentials for a kind of store. Without them, a request
/// would ask for the machine's role, which takes long to fail on a machine without one.
pub fn has_credentials(scheme: Scheme) -> bool {
    let names: &[&str] = match scheme {
        Scheme::S3 => &["AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE"],
        Scheme::Google => &[
            "GOOGLE_SERVICE_ACCOUNT",
            "GOOGLE_SERVICE_ACCOUNT_KEY",
            "GOOGLE_APPLICATION_CREDENTIALS",
        ],
        Scheme::Azure => &[
            "AZURE_STORAGE_ACCOUNT_KEY",
            "AZURE_CLIENT_SECRET",
            "AZURE_FEDERATED_TOKEN_FILE",
            "AZURE_STORAGE_SAS_TOKEN",
        ],
        Scheme::Web => &[],
    };
    names.iter().any(|name| std::env::var_os(name).is_some())
}

fn make(location: &Location, open: &Networks) -> Result<Store, RemoteError> {
    // Endpoints of object stores are not checked: the owner sets them in the worker's environment.
    check_url(&location.bucket, open).map_err(|closed| RemoteError::from(&closed))?;
    // An error means that a provider is installed already. It is always the same one.
    let _taken = rustls::crypto::ring::default_provider().install_default();
    let bucket = &location.bucket;
    Ok(match location.scheme {
        Scheme::S3 => make_s3(bucket)?,
        Scheme::Google => {
            let builder = client_settings()
                .fold(
                    GoogleCloudStorageBuilder::from_env(),
                    |builder, (key, value)| {
                        builder.with_config(GoogleConfigKey::Client(key), value)
                    },
                )
                .with_http_connector(Throttled::default())
                .with_retry(no_retries());
            Store::with_pages(builder.with_bucket_name(bucket).build()?)
        }
        Scheme::Azure => {
            let builder = client_settings()
                .fold(
                    MicrosoftAzureBuilder::from_env(),
                    |builder, (key, value)| builder.with_config(AzureConfigKey::Client(key), value),
                )
                .with_http_connector(Throttled::default())
                .with_retry(no_retries());
            Store::wrap(builder.with_container_name(bucket).build()?)
        }
        Scheme::Web => {
            let builder = HttpBuilder::new()
                .with_http_connector(Connector {
                    networks: open.clone(),
                })
                // A URL with `http://` is used as the user wrote it.
                .with_config(ClientConfigKey::AllowHttp, "true")
                .with_retry(no_retries());
            Store {
                objects: Arc::new(builder.with_url(bucket).build()?),
                multipart: None,
                pages: None,
                copier: None,
                conditions: KnownConditions::default(),
                page: Some(Page::new(bucket, open)),
            }
        }
    })
}

fn make_s3(bucket: &str) -> Result<Store, RemoteError> {
    let (builder, connector) = (AmazonS3Builder::from_env(), Throttled::default());
    check_endpoint(&builder)?;
    // Without credentials, signing a copy would ask for the machine's role.
    let is_signed = builder
        .get_config_value(&AmazonS3ConfigKey::SkipSignature)
        .is_none_or(|skips| skips == "false");
    let store = client_settings()
        .fold(builder, |builder, (key, value)| {
            builder.with_config(AmazonS3ConfigKey::Client(key), value)
        })
        .with_http_connector(connector.clone())
        .with_retry(no_retries())
        .with_bucket_name(bucket)
        .build()?;
    let copier = connector
        .client()
        .filter(|_| is_signed)
        .map(|client| Copier {
            store: store.clone(),
            client,
            bucket: bucket.to_owned(),
        });
    Ok(Store {
        copier: copier.map(Arc::new),
        ..Store::with_pages(store)
    })
}

fn client_settings() -> impl Iterator<Item = (ClientConfigKey, &'static str)> {
    [
        (ClientConfigKey::Timeout, REQUEST_TIMEOUT),
        (ClientConfigKey::ConnectTimeout, CONNECT_TIMEOUT),
    ]
    .into_iter()
}

fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

/// Returns an error for the most common mistake with a private S3 endpoint.
fn check_endpoint(builder: &AmazonS3Builder) -> Result<(), RemoteError> {
    let value = |key: AmazonS3ConfigKey| builder.get_config_value(&key).unwrap_or_default();
    let allowed = AmazonS3ConfigKey::from_str("aws_allow_http").map(value);
    let endpoint = value(AmazonS3ConfigKey::Endpoint);
    if endpoint.starts_with("http://") && allowed.is_ok_and(|allowed| allowed != "true") {
        return Err(RemoteError::Refused {
            detail: "the worker's AWS_ENDPOINT is http://, which needs AWS_ALLOW_HTTP=true"
                .to_owned(),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let manual = include_str!("../../../../docs/object-stores.md");
        let (read, rest) = manual.split_once("does not read").unwrap();
        let (not_read, _) = rest.split_once("To use a profile").unwrap();
        for (text, expected, count) in [(read, true, 18), (not_read, false, 4)] {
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
