//! The last sources of credentials for S3: the machine's role, and then a profile in `~/.aws`.
//!
//! AWS's tools prefer the profile. Here it comes last, so that a job which has always run with the
//! role does not change its account. A process decides once.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{env, fs, io};

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider};

use super::clients::{install_cryptography, no_retries};
use super::error::RemoteError;
use super::location::Scheme;
use super::settings::{self, Variables};
use super::waiting::block_on_own_runtime;

/// A machine with a role answers within milliseconds. Most others never answer.
const ROLE_TIMEOUT: Duration = Duration::from_secs(2);
/// With one of these, even an incomplete one, the user has chosen another source.
const OTHER_SOURCES: [&str; 4] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
];
/// A profile with one of these gets its keys from a service or a program.
const INDIRECT: [&str; 4] = [
    "role_arn",
    "sso_session",
    "sso_start_url",
    "credential_process",
];
const EXPORT: &str = "run eval \"$(aws configure export-credentials --format env)\" first";

/// The machine's role, with an error that says what else to use.
#[derive(Debug)]
pub(super) struct MachineRole(AwsCredentialProvider);

impl MachineRole {
    /// Returns true if the environment names no other source.
    pub(super) fn is_next() -> bool {
        settings::environment_needs_role(Scheme::S3)
            && OTHER_SOURCES.iter().all(|name| env::var_os(name).is_none())
    }

    pub(super) fn new() -> object_store::Result<Self> {
        install_cryptography();
        // The library makes its providers only as parts of a client.
        let client = AmazonS3Builder::from_env()
            .with_bucket_name("unused")
            .with_s3_express(false)
            .with_retry(no_retries())
            .build()?;
        Ok(Self(client.credentials().clone()))
    }

    fn exists() -> bool {
        if env::var("AWS_EC2_METADATA_DISABLED").is_ok_and(settings::is_true) {
            return false;
        }
        let asked =
            block_on_own_runtime(ROLE_TIMEOUT, async { Self::new()?.get_credential().await });
        matches!(asked, Some(Ok(_)))
    }
}

#[async_trait]
impl CredentialProvider for MachineRole {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.0.get_credential().await.map_err(|error| {
            let detail = format!(
                "asking for the machine's role failed ({}): if it has none, name a --secret whose \
                 `urls` cover this URL, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY where \
                 the job runs",
                RemoteError::from(error)
            );
            RemoteError::Temporary { detail }.into()
        })
    }
}

/// Returns what the caller's profile adds to the environment, if no other source has credentials.
pub(super) fn in_use() -> Result<Option<&'static Variables>, RemoteError> {
    static FOUND: OnceLock<Result<Option<Variables>, String>> = OnceLock::new();
    let found = FOUND.get_or_init(|| {
        if !MachineRole::is_next() {
            return Ok(None);
        }
        let profile = read();
        if profile == Ok(None) || MachineRole::exists() {
            return Ok(None);
        }
        profile
    });
    match found {
        Ok(variables) => Ok(variables.as_ref()),
        Err(detail) => Err(RemoteError::Refused {
            detail: detail.clone(),
        }),
    }
}

fn read() -> Result<Option<Variables>, String> {
    let config = read_file("AWS_CONFIG_FILE", "config")?;
    let credentials = read_file("AWS_SHARED_CREDENTIALS_FILE", "credentials")?;
    let chosen = env::var("AWS_PROFILE").ok().filter(|name| !name.is_empty());
    let name = chosen.as_deref().unwrap_or("default");

    let mut profile = section(&config, &format!("profile {name}"));
    if name == "default" {
        profile.extend(section(&config, name));
    }
    profile.extend(section(&credentials, name));
    if let Some(services) = profile.get("services") {
        profile.extend(section(&config, &format!("services {services}")));
    }

    let found = match variables(&profile) {
        Ok(None) if chosen.is_some() => {
            Err("it has no keys: check AWS_PROFILE, or run `aws configure`".to_owned())
        }
        found => found,
    };
    found.map_err(|problem| format!("cannot use the AWS profile `{name}`: {problem}"))
}

fn read_file(variable: &str, name: &str) -> Result<String, String> {
    let in_home = || Some(env::home_dir()?.join(".aws").join(name));
    let Some(path) = env::var_os(variable).map(PathBuf::from).or_else(in_home) else {
        return Ok(String::new());
    };
    match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        read => read.map_err(|error| format!("cannot read {}: {error}", path.display())),
    }
}

/// Returns the settings of one section. Those indented below `s3 =` are called `s3.NAME`.
fn section(text: &str, title: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut is_inside = false;
    let mut parent: Option<(String, usize)> = None;
    for line in text.lines() {
        let content = line.trim_start();
        let indent = line.len() - content.len();
        if let Some((heading, _)) = content
            .strip_prefix('[')
            .and_then(|rest| rest.split_once(']'))
        {
            is_inside = heading
                .replace('"', "")
                .split_whitespace()
                .eq(title.split_whitespace());
            parent = None;
        } else if is_inside
            && !content.starts_with(['#', ';'])
            && let Some((key, value)) = content.split_once('=')
        {
            let (key, value) = (key.trim().to_ascii_lowercase(), value.trim().to_owned());
            parent = parent.filter(|(_, outer)| indent > *outer);
            if let Some((parent, _)) = &parent {
                found.insert(format!("{parent}.{key}"), value);
            } else if value.is_empty() {
                parent = Some((key, indent));
            } else {
                found.insert(key, value);
            }
        }
    }
    found
}

/// Translates a profile. The region and the endpoint of the environment come first.
fn variables(profile: &BTreeMap<String, String>) -> Result<Option<Variables>, String> {
    let has_keys =
        profile.contains_key("aws_access_key_id") && profile.contains_key("aws_secret_access_key");
    // Keys beside a role only serve to assume it.
    if !has_keys || profile.contains_key("role_arn") {
        return match INDIRECT.iter().find(|key| profile.contains_key(**key)) {
            Some(key) => Err(format!("Vivat reads only keys, and not `{key}`: {EXPORT}")),
            None => Ok(None),
        };
    }

    let lacks = |names: &[&str]| names.iter().all(|name| env::var_os(name).is_none());
    let region = profile
        .get("region")
        .filter(|_| lacks(&["AWS_REGION", "AWS_DEFAULT_REGION"]));
    let endpoint = profile
        .get("s3.endpoint_url")
        .or_else(|| profile.get("endpoint_url"))
        .filter(|_| lacks(&["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"]));
    let mut variables = Variables::new();
    for (name, value) in [
        ("AWS_ACCESS_KEY_ID", profile.get("aws_access_key_id")),
        (
            "AWS_SECRET_ACCESS_KEY",
            profile.get("aws_secret_access_key"),
        ),
        ("AWS_SESSION_TOKEN", profile.get("aws_session_token")),
        ("AWS_REGION", region),
        ("AWS_ENDPOINT_URL", endpoint),
    ] {
        if let Some(value) = value {
            settings::check_value(name, value)?;
            variables.insert(name.to_owned(), value.clone());
        }
    }
    // A profile has no other way to allow it.
    if endpoint.is_some_and(|url| url.starts_with("http://")) && lacks(&["AWS_ALLOW_HTTP"]) {
        variables.insert("AWS_ALLOW_HTTP".to_owned(), "true".to_owned());
    }
    Ok(Some(variables))
}
