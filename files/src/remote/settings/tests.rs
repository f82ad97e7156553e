//! Gives the library wrong settings of all kinds. No request leaves the process.

use std::fs;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::path::Path;
use object_store::{ClientConfigKey, ClientOptions, ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::{Client, Origin, ProcessKind, Scheme, Settings, names};

/// The names of settings, without their store's prefix. `AZURE_USE_AZURE_CLI` would run a program.
const NAMES: &str = "ACCESS_KEY_ID SECRET_ACCESS_KEY SESSION_TOKEN REGION DEFAULT_REGION BUCKET
    ENDPOINT ENDPOINT_URL_S3 ENDPOINT_URL_STS IMDSV1_FALLBACK VIRTUAL_HOSTED_STYLE_REQUEST
    S3_EXPRESS METADATA_ENDPOINT UNSIGNED_PAYLOAD CHECKSUM_ALGORITHM ROLE_ARN ROLE_SESSION_NAME
    CONTAINER_CREDENTIALS_RELATIVE_URI CONTAINER_CREDENTIALS_FULL_URI WEB_IDENTITY_TOKEN_FILE
    CONTAINER_AUTHORIZATION_TOKEN_FILE SKIP_SIGNATURE COPY_IF_NOT_EXISTS CONDITIONAL_PUT
    DISABLE_TAGGING DISABLE_BULK_DELETE REQUEST_PAYER SERVER_SIDE_ENCRYPTION SSE_KMS_KEY_ID
    SSE_BUCKET_KEY_ENABLED SSE_CUSTOMER_KEY_BASE64 SERVICE_ACCOUNT SERVICE_ACCOUNT_KEY BASE_URL
    APPLICATION_CREDENTIALS BEARER_TOKEN STORAGE_ACCOUNT_NAME STORAGE_ACCOUNT_KEY CLIENT_ID
    CLIENT_SECRET TENANT_ID AUTHORITY_HOST STORAGE_SAS_TOKEN STORAGE_TOKEN STORAGE_USE_EMULATOR
    USE_FABRIC_ENDPOINT MSI_ENDPOINT OBJECT_ID MSI_RESOURCE_ID FEDERATED_TOKEN_FILE CREDENTIAL_TYPE
    FABRIC_TOKEN_SERVICE_URL FABRIC_WORKLOAD_HOST FABRIC_SESSION_TOKEN FABRIC_CLUSTER_IDENTIFIER
    STORAGE_ENCRYPTION_KEY ALLOW_HTTP ALLOW_INVALID_CERTIFICATES DEFAULT_CONTENT_TYPE HTTP1_ONLY
    HTTP2_ONLY HTTP2_KEEP_ALIVE_INTERVAL HTTP2_KEEP_ALIVE_TIMEOUT HTTP2_KEEP_ALIVE_WHILE_IDLE
    HTTP2_MAX_FRAME_SIZE POOL_IDLE_TIMEOUT POOL_MAX_IDLE_PER_HOST PROXY_URL PROXY_CA_CERTIFICATE
    PROXY_EXCLUDES RANDOMIZE_ADDRESSES READ_TIMEOUT TIMEOUT USER_AGENT";
/// Values are made of up to three of these pieces.
const PIECES: &str = "hunter2|true|0|https://|https://hunter2|http:|mailto:|/|:99999|xn--|[|@|?|#|%\
    |\n|\0| |é|<|`|\\|=|.|{}|500000000000y|sse-c|https://a%7Bb";
const CASES_PER_SETUP: usize = 500;
/// Settings that work, with each source of credentials. `FILE` stands for a token's file.
const SETUPS: [(Scheme, &str); 9] = [
    (Scheme::S3, "ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b"),
    (Scheme::S3, "WEB_IDENTITY_TOKEN_FILE=FILE ROLE_ARN=a"),
    (Scheme::S3, "CONTAINER_CREDENTIALS_FULL_URI=https://a"),
    (Scheme::S3, "METADATA_ENDPOINT=https://a"),
    (Scheme::Google, "BEARER_TOKEN=a"),
    (Scheme::Azure, "STORAGE_ACCOUNT_KEY=YQ=="),
    (Scheme::Azure, "STORAGE_SAS_TOKEN=sig=a"),
    (Scheme::Azure, "CLIENT_ID=a TENANT_ID=b CLIENT_SECRET=c"),
    (Scheme::Azure, "MSI_ENDPOINT=https://a"),
];

/// It parses options and URLs as the real client does, and answers every request with 404.
#[derive(Debug, Clone, Default)]
struct Offline {
    seen: Arc<Mutex<Seen>>,
}

#[derive(Debug, Clone, Default)]
struct Seen {
    user_agent: Option<String>,
    urls: Vec<String>,
}

impl HttpConnector for Offline {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        ReqwestConnector::default().connect(&options.clone().with_no_system_certificates(true))?;
        self.seen.lock().user_agent = options.get_config_value(&ClientConfigKey::UserAgent);
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Offline {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let url = url::Url::parse(&request.uri().to_string()).unwrap();
        self.seen.lock().urls.push(url.into());
        let mut answer = HttpResponse::new(String::new().into());
        *answer.status_mut() = reqwest::StatusCode::NOT_FOUND;
        Ok(answer)
    }
}

/// Returns empty settings that do not read the profiles of whoever runs the tests.
fn without_profiles(scheme: Scheme) -> Settings {
    let mut settings = Settings::new(scheme, Origin::Environment);
    settings.set("AWS_CONFIG_FILE", "/dev/null");
    settings.set("AWS_SHARED_CREDENTIALS_FILE", "/dev/null");
    settings
}

/// Makes a client and some requests. Returns the message if the settings are refused.
async fn refusal(settings: Settings) -> Option<String> {
    let built = settings
        .check(ProcessKind::Command)
        .and_then(|checked| checked.build("b", &Offline::default()));
    let store: Box<dyn ObjectStore> = match built {
        Ok(Client::S3(store)) => Box::new(store),
        Ok(Client::Google(store)) => Box::new(store),
        Ok(Client::Azure(store)) => Box::new(store),
        Err(error) => return Some(error.to_string()),
    };
    let path = Path::from("a");
    assert!(store.head(&path).await.is_err());
    assert!(store.put(&path, "a".into()).await.is_err());
    assert!(store.list_with_delimiter(None).await.is_err());
    assert!(store.delete(&path).await.is_err());
    None
}

#[tokio::test]
async fn no_setting_panics_and_a_refusal_names_its_origin_but_not_its_value() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), "token\n").unwrap();
    let long = "a".repeat(70_000);
    let pieces: Vec<&str> = PIECES.split('|').chain([long.as_str()]).collect();
    let mut random = StdRng::seed_from_u64(1);

    for (scheme, setup) in SETUPS {
        let mut working = without_profiles(scheme);
        working.set(names::AZURE_ACCOUNT, "account");
        for (name, value) in setup.split(' ').filter_map(|pair| pair.split_once('=')) {
            let value = value.replace("FILE", file.path().to_str().unwrap());
            working.set(&working.prefixed(name), &value);
        }
        assert_eq!(refusal(working.clone()).await, None, "{setup}");
        let known: Vec<String> = NAMES
            .split_whitespace()
            .map(|name| working.prefixed(name))
            .chain(names::further(scheme).iter().map(|&name| name.to_owned()))
            .filter(|name| names::canonical(scheme, name).is_some())
            .collect();

        for case in 0..CASES_PER_SETUP {
            let mut settings = working.clone();
            for _ in 0..=case % 2 {
                let value: String = (0..=case % 3)
                    .map(|_| *pieces.choose(&mut random).unwrap())
                    .collect();
                settings.set(known.choose(&mut random).unwrap(), &value);
            }
            if let Some(message) = refusal(settings).await {
                let is_named = message.contains(" in the environment") && !message.contains('*');
                assert!(
                    is_named && !message.contains("hunter2"),
                    "{setup}, case {case}: {message}"
                );
            }
        }
    }
}

/// Asks a store of S3 for an object, under one further setting.
async fn ask_with(name: &str, value: &str) -> Result<Seen, String> {
    let mut settings = without_profiles(Scheme::S3);
    settings.set("AWS_ACCESS_KEY_ID", "a");
    settings.set("AWS_SECRET_ACCESS_KEY", "b");
    settings.set("AWS_REGION", "eu-west-1");
    settings.set(name, value);
    let settings = settings
        .check(ProcessKind::Command)
        .map_err(|error| error.to_string())?;
    let offline = Offline::default();
    let Ok(Client::S3(store)) = settings.build("b", &offline) else {
        panic!("{name}={value} gives no client of S3");
    };
    assert!(store.head(&Path::from("a")).await.is_err());
    let seen = offline.seen.lock().clone();
    Ok(seen)
}

#[tokio::test]
async fn switches_of_endpoints_are_followed_or_refused() {
    let (dualstack, fips) = ("AWS_USE_DUALSTACK_ENDPOINT", "AWS_USE_FIPS_ENDPOINT");
    let seen = ask_with(dualstack, "true").await.unwrap();
    assert_eq!(
        seen.urls,
        ["https://s3.dualstack.eu-west-1.amazonaws.com/b/a"]
    );
    assert!(ask_with(fips, "true").await.unwrap_err().contains(fips));
    for name in [dualstack, fips] {
        let seen = ask_with(name, "no switch").await.unwrap();
        assert_eq!(seen.urls, ["https://s3.eu-west-1.amazonaws.com/b/a"]);
    }
}

#[tokio::test]
async fn credentials_of_azure_that_cannot_be_used_do_not_lead_to_the_machines_identity() {
    for name in [
        "AZURE_STORAGE_KEY",
        "AZURE_STORAGE_CONNECTION_STRING",
        "AZURE_CLIENT_SECRET",
    ] {
        let mut settings = Settings::new(Scheme::Azure, Origin::Environment);
        settings.set(names::AZURE_ACCOUNT, "account");
        settings.set(name, "a");
        assert!(
            refusal(settings)
                .await
                .is_some_and(|message| message.contains(name)),
            "{name}"
        );
    }
}

#[tokio::test]
async fn user_agent_may_have_letters_beyond_ascii() {
    let seen = ask_with("AWS_USER_AGENT", "Zoë's loader").await.unwrap();
    assert_eq!(seen.user_agent.as_deref(), Some("Zo%C3%AB's loader"));
}

#[test]
fn no_text_of_a_profile_panics_or_is_quoted() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut settings = Settings::new(Scheme::S3, Origin::Environment);
    settings.set("AWS_EC2_METADATA_DISABLED", "true");
    settings.set("AWS_SHARED_CREDENTIALS_FILE", "/dev/null");
    settings.set("AWS_CONFIG_FILE", file.path().to_str().unwrap());
    let pieces: Vec<&str> = PIECES.split('|').collect();
    let mut random = StdRng::seed_from_u64(1);

    let starts = ["", "[", "region=", "endpoint_url=", "ca_bundle=", "s3=\n "];
    for start in starts.iter().cycle().take(CASES_PER_SETUP) {
        let mut text = format!("[default]\naws_access_key_id=a\naws_secret_access_key=b\n{start}");
        text.extend((0..3).map(|_| *pieces.choose(&mut random).unwrap()));
        fs::write(file.path(), &text).unwrap();
        if let Err(error) = settings.clone().check(ProcessKind::Command) {
            let message = error.to_string();
            let is_named = ["profile `default`", "AWS_CONFIG_FILE"]
                .iter()
                .any(|name| message.contains(name));
            assert!(
                is_named && !message.contains("hunter2"),
                "{text}: {message}"
            );
        }
    }
}

#[test]
fn manual_names_only_settings_that_exist() {
    let manual = include_str!("../../../../docs/store-settings.md");
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    for scheme in [Scheme::S3, Scheme::Google, Scheme::Azure] {
        for word in manual.split(|letter: char| !is_in_name(letter)) {
            if word.starts_with(names::prefix(scheme)) {
                assert!(names::canonical(scheme, word).is_some(), "{word}");
            }
        }
    }
}
