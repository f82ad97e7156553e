//! Checks which credentials, region and servers win for S3. No request is made.

use std::fs;

use super::{Origin, ProcessKind, Scheme, Settings};

const KEYS: &str = "ACCESS_KEY_ID=own SECRET_ACCESS_KEY=b";
const IDENTITY: &str = "WEB_IDENTITY_TOKEN_FILE=/dev/null ROLE_ARN=own";
const CONTAINER: &str = "CONTAINER_CREDENTIALS_FULL_URI=https://container";
const CONFIG: &str = "
[default]
region = usual-1
[profile work]
region = work-1
endpoint_url = https://work
aws_access_key_id = in-config
aws_secret_access_key = b
aws_session_token = of-other-keys
[profile split]
services = split
[services split]
s3 =
  endpoint_url = https://files
sts =
  endpoint_url = https://tokens
[profile pod]
web_identity_token_file = /dev/null
role_arn = pod
[profile assumed]
role_arn = other
source_profile = work
[profile login]
sso_account_id = 1
[profile program]
credential_process = false
aws_access_key_id = in-config
aws_secret_access_key = b
[profile lost]
services = typo
";
const CREDENTIALS: &str = "
[work]
aws_access_key_id = work
aws_secret_access_key = b
[login]
aws_access_key_id = stale
aws_secret_access_key = b
";

/// Returns the chosen values in one line, or the error. Variables are given without `AWS_`.
fn choose(variables: &str, config: &str) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let mut settings = Settings::new(Scheme::S3, Origin::Environment);
    for (name, text) in [
        ("AWS_CONFIG_FILE", config),
        ("AWS_SHARED_CREDENTIALS_FILE", CREDENTIALS),
    ] {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        settings.set(name, path.to_str().unwrap());
    }
    for (name, value) in variables.split(' ').filter_map(|pair| pair.split_once('=')) {
        settings.set(&settings.prefixed(name), value);
    }

    let checked = settings
        .check(ProcessKind::Worker)
        .map_err(|error| error.to_string())?;
    let names = "ACCESS_KEY_ID SESSION_TOKEN ROLE_ARN CONTAINER_CREDENTIALS_FULL_URI REGION \
                 ENDPOINT_URL ENDPOINT_URL_STS";
    let values = names
        .split(' ')
        .filter_map(|name| checked.settings.get(&format!("AWS_{name}")))
        .map(|setting| setting.value.trim_start_matches("https://"));
    Ok(Vec::from_iter(values).join(" "))
}

#[test]
fn variables_come_before_the_profile_and_the_profile_before_roles() {
    for (credentials, others, expected) in [
        ("", "", "usual-1"),
        (CONTAINER, "", "container usual-1"),
        ("", "PROFILE=work", "work work-1 work"),
        (
            CONTAINER,
            "DEFAULT_PROFILE=work SESSION_TOKEN=stray",
            "work work-1 work",
        ),
        (KEYS, "PROFILE=work", "own work-1 work"),
        (
            KEYS,
            "PROFILE=work DEFAULT_REGION=r ENDPOINT_URL=https://e",
            "own r e",
        ),
        (
            KEYS,
            "PROFILE=work IGNORE_CONFIGURED_ENDPOINT_URLS=true",
            "own work-1",
        ),
        (KEYS, "PROFILE=assumed", "own"),
        (IDENTITY, "PROFILE=work", "own work-1 work work"),
        (IDENTITY, "PROFILE=split", "own files tokens"),
        (IDENTITY, "ENDPOINT_URL_S3=https://e", "own usual-1 e"),
        (CONTAINER, "PROFILE=pod", "pod"),
        ("SKIP_SIGNATURE=true", "PROFILE=work", "work"),
    ] {
        let variables = format!("{credentials} {others}");
        assert_eq!(
            choose(&variables, CONFIG).as_deref(),
            Ok(expected),
            "{variables}"
        );
    }
}

#[test]
fn profile_that_cannot_be_used_is_an_error_although_other_credentials_exist() {
    for (credentials, others, expected) in [
        (IDENTITY, "PROFILE=assumed", "has `role_arn`"),
        (CONTAINER, "PROFILE=login", "has `sso_account_id`"),
        (CONTAINER, "PROFILE=program", "has `credential_process`"),
        (KEYS, "PROFILE=typo", "a profile that does not exist"),
        (KEYS, "PROFILE=lost", "a section that does not exist"),
        (
            KEYS,
            "PROFILE=work DEFAULT_PROFILE=pod",
            "different profiles",
        ),
    ] {
        let error = choose(&format!("{credentials} {others}"), CONFIG).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    for (config, expected) in [
        ("[default]\nsso_session = firm", "has `sso_session`"),
        ("[default]\n[profile other\nregion = a", "line 2 of"),
    ] {
        let error = choose(CONTAINER, config).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
