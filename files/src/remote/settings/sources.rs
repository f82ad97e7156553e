//! Chooses where a client gets its credentials, and drops the settings that it will not use.
//!
//! A mistake in an unused setting must not fail a job: other programs share the environment.

use std::path::PathBuf;
use std::{env, fmt};

use super::names::{self, AZURE_ACCOUNT};
use super::{Mistake, ProcessKind, Settings, aws};
use crate::remote::location::Scheme;

pub(super) const GCLOUD_FILE: &str = ".config/gcloud/application_default_credentials.json";

/// Where a client gets its credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::remote) enum Source {
    Unsigned,
    /// The setting or the file with this description has them, or leads to them.
    Configured(String),
    /// The machine's role. The advice is for a machine without one.
    Machine {
        advice: String,
    },
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unsigned => "no credentials",
            Self::Configured(setting) => setting,
            Self::Machine { .. } => "the machine's role",
        })
    }
}

pub(super) fn choose(settings: &mut Settings, process: ProcessKind) -> Result<Source, Mistake> {
    // URLs name the buckets, and Vivat has timeouts of its own.
    for name in ["BUCKET", "CONTAINER_NAME", "TIMEOUT", "CONNECT_TIMEOUT"] {
        settings.take(&settings.prefixed(name));
    }
    if !settings.has(&settings.prefixed("PROXY_URL")) {
        settings.take(&settings.prefixed("PROXY_CA_CERTIFICATE"));
    }
    if settings.is_secret() && !settings.is_unsigned() && !settings.has_keys() {
        let (origin, usual) = (&settings.origin, names::usual_keys(settings.scheme));
        return Err(format!("{origin} has no complete credentials: set {usual}").into());
    }

    match settings.scheme {
        Scheme::S3 => aws::choose(settings, process),
        Scheme::Google => Ok(choose_for_google(settings)?),
        Scheme::Azure => Ok(choose_for_azure(settings)?),
        Scheme::Web => Ok(Source::Unsigned),
    }
}

/// Keeps the first complete set of credentials, if there is one, and drops the other sets.
pub(super) fn keep_first_keys(settings: &mut Settings) -> Option<Source> {
    let chosen = settings.key_set()?;
    for name in names::key_sets(settings.scheme).concat() {
        if !chosen.contains(&name) {
            settings.take(name);
        }
    }
    Some(Source::Configured(settings.first(chosen)?.to_string()))
}

fn machine(settings: &Settings) -> Source {
    let advice = advice(settings.scheme);
    Source::Machine { advice }
}

/// Returns what to do without any credentials.
pub(super) fn advice(scheme: Scheme) -> String {
    let usual = names::usual_keys(scheme);
    format!("name a --secret whose `urls` cover this URL, or set {usual} where the job runs")
}

pub(super) fn gcloud_file() -> Option<PathBuf> {
    let path = PathBuf::from(env::var_os("HOME")?).join(GCLOUD_FILE);
    path.exists().then_some(path)
}

fn choose_for_google(settings: &mut Settings) -> Result<Source, String> {
    const FILE: &str = "GOOGLE_SERVICE_ACCOUNT";
    const KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
    const TOKEN: &str = "GOOGLE_BEARER_TOKEN";

    settings.merge(&[FILE, "SERVICE_ACCOUNT"], FILE);
    if let (Some(file), Some(key)) = (settings.get(FILE), settings.get(KEY)) {
        return Err(format!(
            "{} and {key} exclude each other: remove one",
            file.name
        ));
    }
    let others = settings.first(&[KEY, FILE, "GOOGLE_APPLICATION_CREDENTIALS"]);
    if others.is_some()
        && settings
            .get(TOKEN)
            .is_some_and(|token| token.value.is_empty())
    {
        settings.take(TOKEN);
    }
    if settings.is_secret() && settings.is_unsigned() {
        // Its writes are signed in any case, and would take the machine's credentials.
        settings.set(TOKEN, "none");
    }
    if !settings.is_secret() && !settings.has("GOOGLE_ALLOW_HTTP") {
        // This is the library's default for Google alone.
        settings.set("GOOGLE_ALLOW_HTTP", "true");
    }

    // A service account stays beside a token, because it may name the server.
    if settings.first(&[TOKEN, KEY, FILE]).is_some() {
        settings.take("GOOGLE_APPLICATION_CREDENTIALS");
    }
    let described = match settings.key_set().and_then(|set| settings.first(set)) {
        Some(setting) => setting.to_string(),
        None if gcloud_file().is_some() => format!("~/{GCLOUD_FILE}"),
        None => return Ok(machine(settings)),
    };
    settings.remove(names::further(Scheme::Google));
    Ok(Source::Configured(described))
}

fn choose_for_azure(settings: &mut Settings) -> Result<Source, String> {
    const EMULATOR: &str = "AZURE_STORAGE_USE_EMULATOR";
    const IDENTITY: &str = "AZURE_MSI_ENDPOINT";

    settings.merge(&["IDENTITY_ENDPOINT", IDENTITY], IDENTITY);
    if settings.is_on(EMULATOR) {
        settings.remove(&["AZURE_STORAGE_ENDPOINT", IDENTITY]);
        return Ok(Source::Configured("the emulator's key".to_owned()));
    }
    settings.take("AZURITE_BLOB_STORAGE_URL");
    if !settings.has(AZURE_ACCOUNT) {
        let unread = settings
            .first(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_CONNECTION_STRING"])
            .map(|setting| format!("; Vivat does not read {}", setting.name))
            .unwrap_or_default();
        let origin = &settings.origin;
        return Err(format!(
            "{origin} names no account: set {AZURE_ACCOUNT}{unread}"
        ));
    }

    // With these, the library does not go by the usual order.
    let chooser = settings.first(&["AZURE_CREDENTIAL_TYPE", "AZURE_FABRIC_SESSION_TOKEN"]);
    if let Some(chooser) = chooser {
        return Ok(Source::Configured(chooser.to_string()));
    }
    if let Some(source) = keep_first_keys(settings) {
        settings.remove(&[IDENTITY, "IDENTITY_HEADER"]);
        if !settings.has("AZURE_TENANT_ID") {
            settings.take("AZURE_AUTHORITY_HOST");
        }
        return Ok(source);
    }

    let unusable = unusable_azure_credentials(settings);
    settings.remove(&[
        "AZURE_FEDERATED_TOKEN_FILE",
        "AZURE_TENANT_ID",
        "AZURE_AUTHORITY_HOST",
    ]);
    Ok(if settings.is_unsigned() {
        Source::Unsigned
    } else if settings.is_on("AZURE_USE_AZURE_CLI") {
        Source::Configured("the login of `az`".to_owned())
    } else if let Some(problem) = unusable {
        // The machine's identity would be another one than the user has chosen.
        return Err(format!(
            "{problem}, or unset it to use the machine's identity"
        ));
    } else {
        machine(settings)
    })
}

/// Describes what looks like credentials in settings that have no complete set.
fn unusable_azure_credentials(settings: &Settings) -> Option<String> {
    if let Some(key) = settings.first(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_CONNECTION_STRING"]) {
        return Some(format!("{key} is not read: use AZURE_STORAGE_ACCOUNT_KEY"));
    }
    let part = settings.first(&["AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE"])?;
    Some(format!(
        "{part} is incomplete: set both AZURE_CLIENT_ID and AZURE_TENANT_ID"
    ))
}
