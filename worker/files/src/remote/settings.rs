//! Checks the variables from which the client of a store is made.
//!
//! Whenever the library finds its credentials incomplete, it asks for the machine's role. So a
//! secret is refused here unless it has a complete set. Errors name variables, and never values.

use std::collections::BTreeMap;
use std::env;

use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::client::ClientConfigKey;
use object_store::gcp::GoogleConfigKey;
use url::Url;

use super::location::Scheme;

/// AWS's tools print these beside the keys.
const IGNORED: [&str; 2] = ["AWS_CREDENTIAL_EXPIRATION", "AWS_EC2_METADATA_DISABLED"];
const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";

pub(super) type Variables = BTreeMap<String, String>;

/// Returns the sets of variables that are credentials, the most usual one first.
fn key_sets(scheme: Scheme) -> &'static [&'static [&'static str]] {
    match scheme {
        Scheme::S3 => &[
            &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
        ],
        Scheme::Google => &[
            &["GOOGLE_SERVICE_ACCOUNT_KEY"],
            &["GOOGLE_SERVICE_ACCOUNT"],
            &["GOOGLE_APPLICATION_CREDENTIALS"],
            &["GOOGLE_BEARER_TOKEN"],
        ],
        Scheme::Azure => &[
            &["AZURE_STORAGE_ACCOUNT_KEY"],
            &["AZURE_STORAGE_SAS_TOKEN"],
            &["AZURE_STORAGE_TOKEN"],
            &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_CLIENT_SECRET"],
            &[
                "AZURE_CLIENT_ID",
                "AZURE_TENANT_ID",
                "AZURE_FEDERATED_TOKEN_FILE",
            ],
        ],
        Scheme::Web => &[],
    }
}

fn family(scheme: Scheme) -> &'static str {
    match scheme {
        Scheme::S3 => "AWS_",
        Scheme::Google => "GOOGLE_",
        Scheme::Azure => "AZURE_",
        Scheme::Web => "HTTP_",
    }
}

/// Returns true for what the library takes as true.
pub(super) fn is_true(value: impl AsRef<str>) -> bool {
    ["1", "true", "on", "yes", "y"].contains(&value.as_ref().to_ascii_lowercase().as_str())
}

fn has_keys(scheme: Scheme, is_set: impl Fn(&str) -> bool) -> bool {
    key_sets(scheme)
        .iter()
        .any(|set| set.iter().all(|name| is_set(name)))
}

pub(super) fn environment_has_keys(scheme: Scheme) -> bool {
    has_keys(scheme, |name| env::var(name).is_ok())
}

/// Returns true if a client from the environment may ask for a role.
pub(super) fn environment_needs_role(scheme: Scheme) -> bool {
    // Google's client signs its writes in any case.
    let is_unsigned = scheme != Scheme::Google
        && env::var(format!("{}SKIP_SIGNATURE", family(scheme))).is_ok_and(is_true);
    !is_unsigned && !environment_has_keys(scheme)
}

/// Returns those variables of a secret that are for one kind of store, or what is wrong with them.
pub(super) fn from_secret(scheme: Scheme, all: &Variables) -> Result<Variables, String> {
    let family = family(scheme);
    let mut variables: Variables = all
        .iter()
        .filter(|(name, _)| name.starts_with(family) && !IGNORED.contains(&name.as_str()))
        .map(|(name, value)| (name.clone(), value.trim().to_owned()))
        .collect();
    // Templates leave this empty for keys that do not expire.
    variables.retain(|name, value| name != "AWS_SESSION_TOKEN" || !value.is_empty());
    let is_on = |name: &str| {
        variables
            .get(&format!("{family}{name}"))
            .is_some_and(is_true)
    };
    let (allows_http, is_unsigned) = (is_on("ALLOW_HTTP"), is_on("SKIP_SIGNATURE"));

    for (name, value) in &variables {
        // A misspelled endpoint would send the requests to another server.
        if !is_supported(scheme, name) {
            return Err(format!("a secret cannot set {name}: correct or remove it"));
        }
        check_value(name, value)?;
        if is_endpoint(name) && value.starts_with("http://") && !allows_http {
            return Err(format!(
                "{name} is http://, which needs {family}ALLOW_HTTP = \"true\""
            ));
        }
    }
    if scheme == Scheme::Azure && !variables.contains_key(AZURE_ACCOUNT) {
        return Err(format!("it names no account: set {AZURE_ACCOUNT}"));
    }
    if !is_unsigned && !has_keys(scheme, |name| variables.contains_key(name)) {
        let usual = key_sets(scheme).first().copied().unwrap_or_default();
        return Err(format!(
            "it has no complete credentials: set {}",
            usual.join(" and ")
        ));
    }
    if is_unsigned && scheme == Scheme::Google {
        // Its writes are signed in any case, and would take the machine's credentials.
        variables.insert("GOOGLE_BEARER_TOKEN".to_owned(), "none".to_owned());
    }
    Ok(variables)
}

/// Returns false for unknown variables, and for those that choose the machine's credentials.
fn is_supported(scheme: Scheme, name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let of_connection = match scheme {
        Scheme::S3 => match name.parse() {
            Ok(AmazonS3ConfigKey::Client(key)) => key,
            other => return other.is_ok(),
        },
        Scheme::Google => match name.parse() {
            Ok(GoogleConfigKey::Client(key)) => key,
            other => return other.is_ok(),
        },
        Scheme::Azure => match name.parse() {
            Ok(AzureConfigKey::Client(key)) => key,
            Ok(AzureConfigKey::CredentialType | AzureConfigKey::UseEmulator) => return false,
            other => return other.is_ok(),
        },
        Scheme::Web => return false,
    };
    matches!(
        of_connection,
        ClientConfigKey::AllowHttp
            | ClientConfigKey::AllowInvalidCertificates
            | ClientConfigKey::ProxyUrl
    )
}

fn is_endpoint(name: &str) -> bool {
    name.contains("_ENDPOINT") && !name.contains("_USE_") || name.ends_with("_BASE_URL")
}

/// Refuses what fits into no header or URL. The library would panic.
pub(super) fn check_value(name: &str, value: &str) -> Result<(), String> {
    let has_only = |signs: &str| {
        value
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || signs.contains(letter))
    };
    let (is_valid, expected) = if is_endpoint(name) {
        let is_web = value.starts_with("http://") || value.starts_with("https://");
        let is_url = is_web && has_only("-._~:/[]") && Url::parse(value).is_ok();
        (is_url, "a URL like https://HOST:PORT")
    } else if name.ends_with("_REGION") || name == AZURE_ACCOUNT {
        (has_only("-_."), "a name of letters, digits and `-`")
    } else {
        let is_json = name == "GOOGLE_SERVICE_ACCOUNT_KEY";
        (
            is_json || !value.contains(char::is_control),
            "one line of text",
        )
    };
    if is_valid && !value.is_empty() {
        Ok(())
    } else {
        Err(format!("{name} must be {expected}"))
    }
}
