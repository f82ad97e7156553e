//! Finds the files in which a worker has credentials that no job may read or write.

use std::env;
use std::path::{Path, PathBuf};

use super::OwnCredentials;
use crate::links::followed;

/// The variables that name files with credentials for object stores.
const FILE_VARIABLES: [&str; 9] = [
    "AWS_CONFIG_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AZURE_FEDERATED_TOKEN_FILE",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_SERVICE_ACCOUNT",
    "GOOGLE_SERVICE_ACCOUNT_PATH",
    "SERVICE_ACCOUNT",
];
/// Where the tools of the clouds keep credentials, below the home. The file is often a link.
const IN_HOME: [&str; 4] = [".aws", ".aws/credentials", ".azure", ".config/gcloud"];
/// Where Kubernetes mounts the tokens of a pod.
const POD_TOKENS: &str = "/var/run/secrets";

/// The places of a worker's credentials. The default has none.
#[derive(Debug, Default)]
pub struct SecretPaths(Vec<PathBuf>);

impl SecretPaths {
    /// Creates them from the folder of `--secrets`, and from `--own-credentials`.
    #[must_use]
    pub fn new(folder: Option<&Path>, own: OwnCredentials) -> Self {
        // A link that leads out of the folder is no secret, so its target need not be closed.
        let mut places = Vec::from_iter(folder.map(Path::to_owned));
        if matches!(own, OwnCredentials::Keep) {
            places.push(POD_TOKENS.into());
            places.extend(
                FILE_VARIABLES
                    .iter()
                    .filter_map(env::var_os)
                    .map(PathBuf::from),
            );
            if let Some(home) = env::home_dir() {
                places.extend(IN_HOME.map(|name| home.join(name)));
            }
        }
        Self(places.iter().flat_map(std::path::absolute).collect())
    }

    /// Returns true if the worker keeps nothing from jobs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns their real paths as they are now. Tools rotate keys by redirecting links.
    #[must_use]
    pub fn current(&self) -> Vec<PathBuf> {
        self.0.iter().filter_map(|place| followed(place)).collect()
    }
}
