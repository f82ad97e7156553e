//! Chooses the credentials, the region and the server for S3, in the order of AWS's tools.
//!
//! A variable overrides the profile, and the profile overrides the role of a container or machine.
//! Where those tools would take something that Vivat cannot use, this is an error. The next source
//! in the order would be another account or another server. A secret takes nothing from a profile.

use std::net::{Ipv4Addr, Ipv6Addr};

use url::{Host, Url};

use super::profile::{Profile, ProfileCredentials};
use super::sources::{self, Source};
use super::{Mistake, ProcessKind, Setting, Settings, values};

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";
const IDENTITY_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE: &str = "AWS_ROLE_ARN";
const ROLE_SESSION: &str = "AWS_ROLE_SESSION_NAME";
const REGION: &str = "AWS_REGION";
const ENDPOINT: &str = "AWS_ENDPOINT_URL";
const S3_ENDPOINT: &str = "AWS_ENDPOINT_URL_S3";
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";
const IGNORE_ENDPOINTS: &str = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS";
const DUALSTACK: &str = "AWS_USE_DUALSTACK_ENDPOINT";
const FIPS: &str = "AWS_USE_FIPS_ENDPOINT";
const METADATA: &str = "AWS_METADATA_ENDPOINT";
const METADATA_DISABLED: &str = "AWS_EC2_METADATA_DISABLED";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const CONTAINER_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

/// The variables for which a profile has defaults, whatever the credentials are. The first wins.
const PROFILE_DEFAULTS: [(&str, &str); 6] = [
    ("AWS_CA_BUNDLE", "ca_bundle"),
    (METADATA, "ec2_metadata_service_endpoint"),
    (IGNORE_ENDPOINTS, "ignore_configured_endpoint_urls"),
    (DUALSTACK, "s3.use_dualstack_endpoint"),
    (DUALSTACK, "use_dualstack_endpoint"),
    (FIPS, "use_fips_endpoint"),
];

/// The addresses at which ECS and EKS serve the credentials of containers.
const ECS: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);
const EKS: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 23);
const EKS_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23);

pub(super) fn choose(settings: &mut Settings, process: ProcessKind) -> Result<Source, Mistake> {
    settings.merge(&[REGION, "AWS_DEFAULT_REGION"], REGION);
    settings.merge(&[SESSION_TOKEN, "AWS_SECURITY_TOKEN"], SESSION_TOKEN);
    settings.merge(&[METADATA, "AWS_EC2_METADATA_SERVICE_ENDPOINT"], METADATA);

    let profile = if settings.is_secret() {
        Profile::default()
    } else {
        Profile::read(settings, process).map_err(Mistake::Unreadable)?
    };
    for (name, key) in PROFILE_DEFAULTS {
        add_default(settings, name, profile.get(key));
    }

    let source = choose_credentials(settings, &profile)?;
    // A public bucket has nothing to do with the region of the user's account.
    if source != Source::Unsigned {
        add_default(settings, REGION, profile.get("region"));
    }
    choose_endpoints(settings, &profile)?;
    remove_unused(settings, &source);
    Ok(source)
}

/// Returns the first source that exists, and leaves its credentials in the settings.
fn choose_credentials(settings: &mut Settings, profile: &Profile) -> Result<Source, Mistake> {
    if settings.is_unsigned() {
        settings.remove(&[
            KEY_ID,
            SECRET_KEY,
            IDENTITY_FILE,
            CONTAINER_PATH,
            CONTAINER_URL,
        ]);
        return Ok(Source::Unsigned);
    }
    require(settings, KEY_ID, SECRET_KEY)?;
    require(settings, SECRET_KEY, KEY_ID)?;

    let is_from_profile = !settings.has(KEY_ID)
        && add_profile_credentials(settings, profile).map_err(Mistake::Unreadable)?;
    if let Some(source) = sources::keep_first_keys(settings) {
        settings.remove(&[CONTAINER_PATH, CONTAINER_URL]);
        return Ok(if is_from_profile {
            Source::Configured(profile.origin().to_string())
        } else {
            source
        });
    }
    require(settings, IDENTITY_FILE, ROLE)?;

    match container(settings)? {
        Some(source) => Ok(source),
        None => Ok(machine(settings, profile)?),
    }
}

/// Adds the profile's credentials, unless a web identity in the variables comes before them.
/// Returns true if it has added any.
fn add_profile_credentials(settings: &mut Settings, profile: &Profile) -> Result<bool, String> {
    profile.check_role()?;
    if settings.has(IDENTITY_FILE) && (settings.has(ROLE) || profile.get("role_arn").is_none()) {
        return Ok(false);
    }
    match profile.credentials()? {
        Some(ProfileCredentials::WebIdentity(file)) => {
            add_default(settings, IDENTITY_FILE, Some(file));
            add_default(settings, ROLE, profile.get("role_arn"));
            add_default(settings, ROLE_SESSION, profile.get("role_session_name"));
        }
        Some(ProfileCredentials::Keys { id, secret, token }) => {
            settings.insert(KEY_ID, id);
            settings.insert(SECRET_KEY, secret);
            // A token in the environment belongs to other keys.
            settings.take(SESSION_TOKEN);
            add_default(settings, SESSION_TOKEN, token);
        }
        None => return Ok(false),
    }
    Ok(true)
}

/// Chooses the servers of S3 and of STS, which exchanges a web identity for keys.
fn choose_endpoints(settings: &mut Settings, profile: &Profile) -> Result<(), String> {
    if settings.is_on(IGNORE_ENDPOINTS) {
        settings.remove(&[S3_ENDPOINT, STS_ENDPOINT, ENDPOINT]);
    } else {
        let for_all = settings.get(ENDPOINT).cloned();
        add_default(
            settings,
            STS_ENDPOINT,
            for_all.or_else(|| profile.endpoint("sts")),
        );
        settings.merge(&[S3_ENDPOINT, ENDPOINT], ENDPOINT);
        if let Some(endpoint) = profile.endpoint("s3").filter(|_| !settings.has(ENDPOINT)) {
            // A profile has no other way to allow it.
            if values::is_http(&endpoint) && !settings.has("AWS_ALLOW_HTTP") {
                settings.set("AWS_ALLOW_HTTP", "true");
            }
            settings.insert(ENDPOINT, endpoint);
        }
    }

    // These switches only choose among the servers of AWS. Any other value than true means no.
    if settings.has(ENDPOINT) || !settings.is_on(DUALSTACK) {
        settings.take(DUALSTACK);
    }
    match settings.take(FIPS) {
        Some(fips) if values::is_true(&fips.value) && !settings.has(ENDPOINT) => Err(format!(
            "{fips} asks for a server that Vivat cannot derive: name it in {S3_ENDPOINT}"
        )),
        Some(_) | None => Ok(()),
    }
}

/// Drops the settings of the sources that were not chosen.
fn remove_unused(settings: &mut Settings, source: &Source) {
    if !settings.has(KEY_ID) {
        settings.take(SESSION_TOKEN);
    }
    if !settings.has(IDENTITY_FILE) {
        settings.remove(&[ROLE, ROLE_SESSION, STS_ENDPOINT]);
        if settings.get(ENDPOINT).is_some_and(values::is_http) {
            settings.take("AWS_CA_BUNDLE");
        }
    }
    if !settings.has(CONTAINER_URL) {
        settings.remove(&[CONTAINER_TOKEN, CONTAINER_FILE]);
    }
    if !matches!(source, Source::Machine { .. }) {
        settings.remove(&[METADATA, "AWS_IMDSV1_FALLBACK"]);
    }
}

/// Returns the role of the container, if the variables name one.
fn container(settings: &mut Settings) -> Result<Option<Source>, String> {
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

fn add_default(settings: &mut Settings, name: &str, default: Option<Setting>) {
    if let Some(default) = default.filter(|_| !settings.has(name)) {
        settings.insert(name, default);
    }
}

fn machine(settings: &Settings, profile: &Profile) -> Result<Source, String> {
    let mut advice = sources::advice(settings.scheme);
    if profile.is_chosen() {
        advice = format!("{advice}; {} has no keys", profile.origin());
    }
    if settings.is_on(METADATA_DISABLED) {
        return Err(format!(
            "there are no credentials, and {METADATA_DISABLED} in the environment forbids the \
             machine's role: {advice}"
        ));
    }
    Ok(Source::Machine { advice })
}
