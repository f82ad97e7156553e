//! Knows which settings each kind of store has. Most have several names.

use std::str::FromStr;

use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::client::ClientConfigKey;
use object_store::gcp::GoogleConfigKey;

use crate::remote::location::Scheme;

pub(super) const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";

pub(super) fn prefix(scheme: Scheme) -> &'static str {
    match scheme {
        Scheme::S3 => "AWS_",
        Scheme::Google => "GOOGLE_",
        Scheme::Azure => "AZURE_",
        Scheme::Web => "HTTP_",
    }
}

/// Returns the sets of variables that are credentials, in the library's order of preference.
pub(super) fn key_sets(scheme: Scheme) -> &'static [&'static [&'static str]] {
    match scheme {
        Scheme::S3 => &[
            &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
        ],
        Scheme::Google => &[
            &["GOOGLE_BEARER_TOKEN"],
            &["GOOGLE_SERVICE_ACCOUNT_KEY"],
            &["GOOGLE_SERVICE_ACCOUNT"],
            &["GOOGLE_APPLICATION_CREDENTIALS"],
        ],
        Scheme::Azure => &[
            &["AZURE_STORAGE_TOKEN"],
            &["AZURE_STORAGE_ACCOUNT_KEY"],
            &[
                "AZURE_FEDERATED_TOKEN_FILE",
                "AZURE_CLIENT_ID",
                "AZURE_TENANT_ID",
            ],
            &["AZURE_CLIENT_SECRET", "AZURE_CLIENT_ID", "AZURE_TENANT_ID"],
            &["AZURE_STORAGE_SAS_TOKEN"],
        ],
        Scheme::Web => &[],
    }
}

/// Returns the credentials that messages suggest.
pub(super) fn usual_keys(scheme: Scheme) -> &'static str {
    match scheme {
        Scheme::S3 => "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        Scheme::Google => "GOOGLE_SERVICE_ACCOUNT_KEY",
        Scheme::Azure => "AZURE_STORAGE_ACCOUNT_KEY",
        Scheme::Web => "",
    }
}

/// Returns the variables that matter beside the keys of the library's builders.
pub(super) fn further(scheme: Scheme) -> &'static [&'static str] {
    match scheme {
        Scheme::S3 => &[
            "AWS_CA_BUNDLE",
            "AWS_CONFIG_FILE",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN",
            "AWS_DEFAULT_PROFILE",
            "AWS_EC2_METADATA_DISABLED",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
            "AWS_PROFILE",
            "AWS_SECURITY_TOKEN",
            "AWS_SHARED_CREDENTIALS_FILE",
            "AWS_USE_FIPS_ENDPOINT",
        ],
        Scheme::Google => &[
            "GCE_METADATA_HOST",
            "GCE_METADATA_IP",
            "GCE_METADATA_ROOT",
            "SERVICE_ACCOUNT",
        ],
        Scheme::Azure => &[
            "AZURE_STORAGE_ACCOUNT",
            "AZURE_STORAGE_CONNECTION_STRING",
            "AZURE_STORAGE_KEY",
            "AZURITE_BLOB_STORAGE_URL",
            "IDENTITY_ENDPOINT",
            "IDENTITY_HEADER",
        ],
        Scheme::Web => &[],
    }
}

/// Returns one name for all names of a setting, or `None` if the store has no such setting.
///
/// `AWS_ENDPOINT_URL` becomes `AWS_ENDPOINT`. The settings of connections, which all stores have,
/// lose their prefix: `AWS_ALLOW_HTTP` becomes `ALLOW_HTTP`.
pub(super) fn canonical(scheme: Scheme, name: &str) -> Option<String> {
    if further(scheme).contains(&name) {
        return Some(name.to_owned());
    }
    if !name.starts_with(prefix(scheme)) {
        return None;
    }
    match scheme {
        Scheme::S3 => name_in_library::<AmazonS3ConfigKey>(name),
        Scheme::Google => name_in_library::<GoogleConfigKey>(name),
        Scheme::Azure => name_in_library::<AzureConfigKey>(name),
        Scheme::Web => None,
    }
}

fn name_in_library<K: FromStr + AsRef<str>>(name: &str) -> Option<String> {
    let key: K = name.to_ascii_lowercase().parse().ok()?;
    Some(key.as_ref().to_ascii_uppercase())
}

/// Returns false for unknown variables, and for those that choose the machine's credentials.
pub(super) fn is_allowed_in_secret(scheme: Scheme, name: &str) -> bool {
    match canonical(scheme, name).as_deref() {
        Some("ALLOW_HTTP" | "ALLOW_INVALID_CERTIFICATES" | "PROXY_URL" | "AWS_CA_BUNDLE") => true,
        Some("AZURE_CREDENTIAL_TYPE" | "AZURE_STORAGE_USE_EMULATOR") | None => false,
        Some(key) => {
            !further(scheme).contains(&key) && name_in_library::<ClientConfigKey>(key).is_none()
        }
    }
}
