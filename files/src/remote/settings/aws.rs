//! Chooses the credentials, the region and the server for S3, mostly as AWS's tools do.
//!
//! Those tools prefer a profile's keys to the role of a container or a machine. Here the profile
//! comes last, so that a job which has always run with a role does not change its account. For
//! the same reason a profile's endpoint counts only with its keys. Each difference gets a remark.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::OnceLock;
use std::time::Duration;

use url::{Host, Url};

use super::build::s3_builder;
use super::profile::{PROFILE_NAMES, Profile};
use super::sources::{self, Source};
use super::{Mistake, Setting, Settings, SettingsRemark, values};
use crate::remote::waiting::block_on_own_runtime;

/// A machine with a role answers within milliseconds. Most others never answer.
const ROLE_TIMEOUT: Duration = Duration::from_secs(2);

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";
const IDENTITY_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ENDPOINT: &str = "AWS_ENDPOINT_URL";
const METADATA: &str = "AWS_METADATA_ENDPOINT";
const METADATA_DISABLED: &str = "AWS_EC2_METADATA_DISABLED";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const CONTAINER_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// The addresses at which ECS and EKS serve the credentials of containers.
const ECS: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);
const EKS: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 23);
const EKS_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23);

pub(super) fn choose(settings: &mut Settings, reads_profiles: bool) -> Result<Source, Mistake> {
    settings.merge(&["AWS_REGION", "AWS_DEFAULT_REGION"], "AWS_REGION");
    settings.merge(&["AWS_ENDPOINT_URL_S3", ENDPOINT], ENDPOINT);
    settings.merge(&[SESSION_TOKEN, "AWS_SECURITY_TOKEN"], SESSION_TOKEN);
    settings.merge(&[METADATA, "AWS_EC2_METADATA_SERVICE_ENDPOINT"], METADATA);

    let given = given_source(settings)?;
    if !settings.has(KEY_ID) {
        settings.take(SESSION_TOKEN);
    }
    if !settings.has(IDENTITY_FILE) {
        settings.remove(&[
            "AWS_ROLE_ARN",
            "AWS_ROLE_SESSION_NAME",
            "AWS_ENDPOINT_URL_STS",
        ]);
    }
    if !settings.has(CONTAINER_URL) {
        settings.remove(&[CONTAINER_TOKEN, CONTAINER_FILE]);
    }
    if given.is_some() || settings.is_on(METADATA_DISABLED) {
        settings.remove(&[METADATA, "AWS_IMDSV1_FALLBACK"]);
    }

    let source = match given {
        Some(source) if reads_profiles => {
            add_profile_to(&source, settings);
            source
        }
        Some(source) => source,
        None if reads_profiles => role_or_profile(settings)?,
        None => {
            let unread = settings
                .first(&PROFILE_NAMES)
                .map(|name| format!("{name} counts only for jobs without a cluster"));
            machine(settings, unread.as_deref())?
        }
    };

    if settings.get(ENDPOINT).is_some_and(values::is_http) && !settings.has(IDENTITY_FILE) {
        settings.take("AWS_CA_BUNDLE");
    }
    remark_on_endpoint_switches(settings);
    Ok(source)
}

/// Returns the source that the variables themselves name, if any.
fn given_source(settings: &mut Settings) -> Result<Option<Source>, String> {
    if settings.is_unsigned() {
        settings.remove(&[
            KEY_ID,
            SECRET_KEY,
            IDENTITY_FILE,
            CONTAINER_PATH,
            CONTAINER_URL,
        ]);
        return Ok(Some(Source::Unsigned));
    }
    require(settings, KEY_ID, SECRET_KEY)?;
    require(settings, SECRET_KEY, KEY_ID)?;
    if let Some(source) = sources::keep_first_keys(settings) {
        settings.remove(&[CONTAINER_PATH, CONTAINER_URL]);
        return Ok(Some(source));
    }
    require(settings, IDENTITY_FILE, "AWS_ROLE_ARN")?;

    if let Some(mut path) = settings.take(CONTAINER_PATH) {
        if !path.value.starts_with('/') {
            return Err(format!("{path} must be a path that begins with `/`"));
        }
        path.value = format!("http://{ECS}{}", path.value);
        settings.insert(CONTAINER_URL, path);
    }
    let Some(url) = settings.get(CONTAINER_URL) else {
        return Ok(None);
    };
    // With a file of tokens, Vivat has always taken any host.
    if !settings.has(CONTAINER_FILE) && !is_safe_for_credentials(&url.value) {
        return Err(format!(
            "{url} must be a URL with https://, or one of this machine or of the container's agent"
        ));
    }
    container_token(settings)?;
    Ok(Some(Source::Configured(url.to_string())))
}

/// Returns an error if one setting lacks the other one that it needs.
fn require(settings: &Settings, name: &str, needed: &str) -> Result<(), String> {
    match settings.get(name) {
        Some(setting) if !settings.has(needed) => Err(format!(
            "{setting} needs {needed}, which is missing or empty"
        )),
        Some(_) | None => Ok(()),
    }
}

fn is_safe_for_credentials(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| match url.host() {
        _ if url.scheme() == "https" => true,
        Some(Host::Ipv4(address)) => address.is_loopback() || [ECS, EKS].contains(&address),
        Some(Host::Ipv6(address)) => address.is_loopback() || address == EKS_V6,
        Some(Host::Domain(name)) => name == "localhost",
        None => false,
    })
}

/// Returns a container's token. Its file is read each time, because Kubernetes replaces it.
pub(super) fn container_token(settings: &Settings) -> Result<Option<String>, String> {
    match settings.get(CONTAINER_FILE) {
        Some(file) => values::read_token(file).map(Some),
        None => Ok(settings
            .get(CONTAINER_TOKEN)
            .map(|token| token.value.clone())),
    }
}

/// Adds what a profile says beside credentials from the environment, which work without it.
fn add_profile_to(source: &Source, settings: &mut Settings) {
    let profile = match Profile::read(settings) {
        Ok(profile) => profile,
        Err(problem) => {
            let text = format!("no AWS profile is used: {problem}");
            settings.remarks.push(SettingsRemark::new(text));
            return;
        }
    };
    if settings.has(CONTAINER_URL) && !matches!(profile.keys(), Ok(None)) {
        let instead = format!("{}: unset {source}", profile.origin());
        settings
            .remarks
            .push(role_comes_first("container", &instead));
    } else if *source != Source::Unsigned {
        // A public bucket has nothing to do with the region of the user's account.
        add_region(settings, &profile);
    }
    add_connection(settings, &profile);
}

/// Chooses between the last two sources.
fn role_or_profile(settings: &mut Settings) -> Result<Source, Mistake> {
    let is_named = settings.first(&PROFILE_NAMES).is_some();
    let read = Profile::read(settings);
    let mistake = match &read {
        Ok(profile) if !is_named && profile.indirect_key().is_none() => Mistake::Unreachable,
        Ok(_) | Err(_) => Mistake::Unreadable,
    };
    let read = read.and_then(|profile| Ok((profile.keys()?, profile)));
    let (keys, profile) = match read {
        Ok(read) => read,
        Err(problem) if is_named || !machine_has_role(settings)? => return Err(mistake(problem)),
        Err(problem) => return machine(settings, Some(&problem)),
    };

    let origin = profile.origin();
    let Some(keys) = keys else {
        if is_named && !machine_has_role(settings)? {
            return Err(Mistake::Unreadable(format!(
                "cannot use {origin}: it has no keys: run `aws configure`"
            )));
        }
        add_region(settings, &profile);
        add_connection(settings, &profile);
        return machine(settings, None);
    };
    if machine_has_role(settings)? {
        let instead = format!("{origin}: set {METADATA_DISABLED}=true");
        settings.remarks.push(role_comes_first("machine", &instead));
        add_connection(settings, &profile);
        return machine(settings, None);
    }

    settings.insert(KEY_ID, keys.id);
    settings.insert(SECRET_KEY, keys.secret);
    add_default(settings, SESSION_TOKEN, keys.token);
    add_region(settings, &profile);
    if let Some(endpoint) = profile.endpoint().filter(|_| !settings.has(ENDPOINT)) {
        // A profile has no other way to allow it.
        if values::is_http(&endpoint) && !settings.has("AWS_ALLOW_HTTP") {
            settings.set("AWS_ALLOW_HTTP", "true");
        }
        settings.insert(ENDPOINT, endpoint);
    }
    add_connection(settings, &profile);
    Ok(Source::Configured(origin.to_string()))
}

fn role_comes_first(owner: &str, instead: &str) -> SettingsRemark {
    SettingsRemark::new(format!(
        "the {owner}'s role is used, although AWS's tools would take {instead} to use the profile"
    ))
}

fn add_default(settings: &mut Settings, name: &str, default: Option<Setting>) {
    if let Some(default) = default.filter(|_| !settings.has(name)) {
        settings.insert(name, default);
    }
}

/// Adds a profile's region beside keys. A job with a role keeps the region that it has always had.
fn add_region(settings: &mut Settings, profile: &Profile) {
    let Some(region) = profile
        .get("region")
        .filter(|_| !settings.has("AWS_REGION"))
    else {
        return;
    };
    if settings.has(KEY_ID) {
        settings.insert("AWS_REGION", region);
    } else if region.value != "us-east-1" {
        let text = format!("{region} does not count with a role: set AWS_REGION");
        settings.remarks.push(SettingsRemark::new(text));
    }
}

/// Adds a profile's certificate authorities, and remarks on an endpoint that was not taken.
fn add_connection(settings: &mut Settings, profile: &Profile) {
    add_default(settings, "AWS_CA_BUNDLE", profile.get("ca_bundle"));
    if let Some(endpoint) = profile.endpoint().filter(|_| !settings.has(ENDPOINT)) {
        settings.remarks.push(SettingsRemark::new(format!(
            "{endpoint} counts only with that profile's own keys, so requests go to AWS: set \
             {ENDPOINT} to use that server"
        )));
    }
}

/// Remarks on the variables with which AWS's tools would choose another server.
fn remark_on_endpoint_switches(settings: &mut Settings) {
    let switches: &[&str] = if settings.has(ENDPOINT) {
        &["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"]
    } else {
        &["AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT"]
    };
    for name in switches {
        if settings.is_on(name) {
            let text = format!("Vivat does not follow {name}: choose the server with {ENDPOINT}");
            settings.remarks.push(SettingsRemark::new(text));
        }
    }
}

fn machine(settings: &mut Settings, unread: Option<&str>) -> Result<Source, Mistake> {
    if settings.is_on(METADATA_DISABLED) {
        return Err(format!(
            "there are no credentials, and {METADATA_DISABLED} in the environment forbids the \
             machine's role: {}",
            sources::advice(settings.scheme, unread)
        )
        .into());
    }
    Ok(sources::machine(settings, unread))
}

/// Asks for the machine's role, unless that is forbidden. A process asks once.
fn machine_has_role(settings: &Settings) -> Result<bool, Mistake> {
    static HAS_ROLE: OnceLock<bool> = OnceLock::new();
    if settings.is_on(METADATA_DISABLED) {
        return Ok(false);
    }
    values::check_all(settings)?;
    Ok(*HAS_ROLE.get_or_init(|| {
        // The library makes its providers only as parts of a client.
        let builder = s3_builder(settings)
            .with_bucket_name("unused")
            .with_s3_express(false);
        let asking = async { builder.build()?.credentials().get_credential().await };
        matches!(block_on_own_runtime(ROLE_TIMEOUT, asking), Some(Ok(_)))
    }))
}
