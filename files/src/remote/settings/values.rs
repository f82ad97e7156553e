//! Checks the values of settings, and the files that they name, wherever they came from.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use object_store::client::{HttpRequest, HttpRequestBody};
use parking_lot::Mutex;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use url::Url;

use super::{Mistake, Setting, Settings};
use crate::remote::location::Scheme;

/// With these limits a URL stays below the library's 64 KiB, even if every byte is escaped.
const TEXT_BYTES_MAX: usize = 2 << 10;
const TOKEN_BYTES_MAX: usize = 16 << 10;
/// A system's whole bundle of certificates has a twentieth of this.
const FILE_BYTES_MAX: u64 = 8 << 20;
/// A longer time could overflow the clock.
const TIME_DIGITS_MAX: usize = 9;
const HTTP2_FRAME_BYTES: RangeInclusive<u32> = 16_384..=16_777_215;

/// What the value of a setting must look like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Text,
    /// It is sent in a header.
    Token,
    TokenFile,
    Switch,
    /// It becomes a part of a host name.
    Name,
    Host,
    Url,
    /// A URL to which the library appends a path.
    BaseUrl,
    Time,
    FrameSize,
    Certificate,
    GoogleKey,
    GoogleKeyFile,
    /// The library parses it when it makes a client. The text says what it expects.
    Parsed(&'static str),
    /// It is never a part of a request.
    Any,
}

impl Form {
    /// Returns the form of the setting with this canonical name.
    pub(super) fn from_key(key: &str) -> Self {
        match key {
            "AWS_ACCESS_KEY_ID" | "AWS_SSE_KMS_KEY_ID" | "DEFAULT_CONTENT_TYPE" => Self::Token,
            "AWS_REGION" | "AZURE_STORAGE_ACCOUNT_NAME" | "AZURE_STORAGE_TENANT_ID" => Self::Name,
            "GCE_METADATA_HOST" | "GCE_METADATA_IP" | "GCE_METADATA_ROOT" => Self::Host,
            "AWS_ENDPOINT"
            | "AWS_METADATA_ENDPOINT"
            | "GOOGLE_BASE_URL"
            | "AZURE_STORAGE_AUTHORITY_HOST" => Self::BaseUrl,
            "AWS_ENDPOINT_URL_STS"
            | "AWS_CONTAINER_CREDENTIALS_FULL_URI"
            | "AZURE_STORAGE_ENDPOINT"
            | "AZURE_MSI_ENDPOINT"
            | "AZURE_FABRIC_TOKEN_SERVICE_URL"
            | "AZURITE_BLOB_STORAGE_URL" => Self::Url,
            "HTTP2_MAX_FRAME_SIZE" => Self::FrameSize,
            "PROXY_CA_CERTIFICATE" => Self::Certificate,
            "GOOGLE_SERVICE_ACCOUNT_KEY" => Self::GoogleKey,
            "GOOGLE_SERVICE_ACCOUNT" | "GOOGLE_APPLICATION_CREDENTIALS" => Self::GoogleKeyFile,
            "PROXY_URL" => Self::Parsed("a URL like http://HOST:PORT"),
            "POOL_MAX_IDLE_PER_HOST" => Self::Parsed("a number"),
            "AWS_CHECKSUM_ALGORITHM" => Self::Parsed("an algorithm like sha256"),
            "AWS_CONDITIONAL_PUT" => Self::Parsed("etag or disabled"),
            "AWS_COPY_IF_NOT_EXISTS" => Self::Parsed("multipart, or header:NAME:VALUE"),
            "AWS_REQUEST_PAYER" => Self::Parsed("requester, true or false"),
            "AWS_S3_EXPRESS" => Self::Parsed("false, or true for a bucket like NAME--ZONE--x-s3"),
            "AWS_SERVER_SIDE_ENCRYPTION" => {
                Self::Parsed("AES256, aws:kms, aws:kms:dsse, or sse-c with a customer's key")
            }
            "AWS_SSE_CUSTOMER_KEY_BASE64" | "AZURE_STORAGE_ENCRYPTION_KEY" => {
                Self::Parsed("32 bytes in base64")
            }
            "AZURE_STORAGE_ACCOUNT_KEY" => Self::Parsed("a key in base64"),
            "AZURE_STORAGE_SAS_KEY" => Self::Parsed("a query like sv=...&sig=..."),
            "AZURE_CREDENTIAL_TYPE" => Self::Parsed("auto, or a type whose settings are complete"),
            "PROXY_EXCLUDES"
            | "AZURE_STORAGE_ACCOUNT"
            | "AZURE_STORAGE_KEY"
            | "AZURE_STORAGE_CONNECTION_STRING" => Self::Any,
            _ if SWITCHES.iter().any(|end| key.ends_with(end)) => Self::Switch,
            _ if key.ends_with("_TOKEN") => Self::Token,
            _ if key.ends_with("_TOKEN_FILE") => Self::TokenFile,
            _ if key.ends_with("_TIMEOUT") || key.ends_with("_INTERVAL") => Self::Time,
            _ => Self::Text,
        }
    }

    /// Returns true if the library may refuse a value that has passed the checks here.
    pub(super) fn is_parsed_by_library(self) -> bool {
        matches!(
            self,
            Self::Parsed(_) | Self::Time | Self::GoogleKey | Self::GoogleKeyFile
        )
    }

    /// Returns the message for a setting that lacks this form.
    pub(super) fn mismatch(self, setting: &Setting) -> String {
        let expected = match self {
            Self::Text | Self::Any => "one line of UTF-8 text, of at most 2 KiB",
            Self::Token => "one line of ASCII text, of at most 16 KiB",
            Self::TokenFile => "a file with one line of ASCII text, of at most 16 KiB",
            Self::Switch => "true or false",
            Self::Name => "a name of letters, digits and `-`",
            Self::Host => "HOST or HOST:PORT",
            Self::Url | Self::BaseUrl => "a URL like https://HOST:PORT",
            Self::Time => "a time like 30s",
            Self::FrameSize => "a number from 16384 to 16777215",
            Self::Certificate => "a certificate in PEM form",
            Self::GoogleKey => "the JSON text of a service account's key",
            Self::GoogleKeyFile => "the JSON file of a service account's key, or of a user's login",
            Self::Parsed(expected) => expected,
        };
        format!("{setting} has the wrong form: it must be {expected}")
    }
}

/// The ends of the names of the settings that are true or false.
const SWITCHES: [&str; 18] = [
    "ALLOW_HTTP",
    "ALLOW_INVALID_CERTIFICATES",
    "BUCKET_KEY_ENABLED",
    "DISABLE_BULK_DELETE",
    "DISABLE_SYSTEM_CERTIFICATES",
    "DISABLE_TAGGING",
    "HTTP1_ONLY",
    "HTTP2_KEEP_ALIVE_WHILE_IDLE",
    "HTTP2_ONLY",
    "IMDSV1_FALLBACK",
    "RANDOMIZE_ADDRESSES",
    "SKIP_SIGNATURE",
    "UNSIGNED_PAYLOAD",
    "USE_AZURE_CLI",
    "USE_DUALSTACK_ENDPOINT",
    "USE_EMULATOR",
    "USE_FABRIC_ENDPOINT",
    "VIRTUAL_HOSTED_STYLE_REQUEST",
];

/// Returns true for what the library takes as true.
pub(in crate::remote) fn is_true(value: impl AsRef<str>) -> bool {
    ["1", "true", "on", "yes", "y"].contains(&value.as_ref().to_ascii_lowercase().as_str())
}

fn is_false(value: &str) -> bool {
    ["0", "false", "off", "no", "n"].contains(&value.to_ascii_lowercase().as_str())
}

pub(super) fn is_http(url: &Setting) -> bool {
    url.value.to_ascii_lowercase().starts_with("http://")
}

pub(super) fn check_all(settings: &Settings) -> Result<(), Mistake> {
    let allow_http = settings.prefixed("ALLOW_HTTP");
    for name in [
        "AWS_ENDPOINT",
        "GOOGLE_BASE_URL",
        "AZURE_ENDPOINT",
        "AZURE_AUTHORITY_HOST",
    ] {
        if let Some(url) = settings.get(name)
            && is_http(url)
            && !settings.is_on(&allow_http)
        {
            let problem = format!("{url} is http://, which needs {allow_http}=true");
            return Err(
                if settings.scheme == Scheme::S3 && url.name != "AWS_ENDPOINT_URL_S3" {
                    Mistake::Unreadable(problem)
                } else {
                    Mistake::Unreachable(problem)
                },
            );
        }
    }

    for (key, setting) in &settings.values {
        let form = Form::from_key(key);
        let is_valid =
            has_form(setting, form)? || key == "AWS_REGION" && is_ceph_region(settings, setting);
        if !is_valid {
            return Err(form.mismatch(setting).into());
        }
    }

    match settings.get("AWS_ENDPOINT_URL_STS") {
        Some(url) if is_http(url) => Err(format!("{url} must be a URL with https://").into()),
        Some(_) | None => Ok(()),
    }
}

/// Returns an error if the setting names a file that cannot be used.
fn has_form(setting: &Setting, form: Form) -> Result<bool, String> {
    let value = setting.value.as_str();
    Ok(match form {
        // Nothing would be left for the library to read.
        Form::TokenFile | Form::GoogleKeyFile if is_pipe(Path::new(value)) => true,
        Form::Text | Form::Parsed(_) => is_line(value),
        Form::Token => is_token(value),
        Form::TokenFile => read_token(setting).map(|_| true)?,
        Form::Switch => is_true(value) || is_false(value),
        Form::Name => is_name(value),
        Form::Host => is_base_url(&format!("http://{value}")),
        Form::Url => is_url(value),
        Form::BaseUrl => is_base_url(value),
        Form::Time => value.bytes().filter(u8::is_ascii_digit).count() <= TIME_DIGITS_MAX,
        Form::FrameSize => value
            .parse::<u32>()
            .is_ok_and(|bytes| HTTP2_FRAME_BYTES.contains(&bytes)),
        Form::Certificate => parse_authorities(value).is_some(),
        Form::GoogleKey => is_google_key(value),
        Form::GoogleKeyFile => is_google_key(&read_file(setting)?),
        Form::Any => true,
    })
}

/// Checks the name of a bucket in S3, which the library puts into URLs as it is.
pub(super) fn check_bucket(settings: &Settings, bucket: &str) -> Result<(), String> {
    let is_in_host = settings.is_on("AWS_S3_EXPRESS")
        || settings.is_on("AWS_VIRTUAL_HOSTED_STYLE_REQUEST") && !settings.has("AWS_ENDPOINT");
    let is_valid = if is_in_host {
        is_name(bucket)
    } else {
        is_base_url(&format!("https://host/{bucket}"))
    };
    if is_valid || settings.scheme != Scheme::S3 {
        return Ok(());
    }
    Err("the name of a bucket must consist of letters, digits, `.` and `-`".to_owned())
}

/// Returns true for a region like `zone:placement`, if it becomes no part of a host name.
fn is_ceph_region(settings: &Settings, region: &Setting) -> bool {
    settings.has("AWS_ENDPOINT")
        && !settings.has("AWS_WEB_IDENTITY_TOKEN_FILE")
        && !settings.is_on("AWS_S3_EXPRESS")
        && is_name(&region.value.replace(':', "-"))
}

fn is_line(value: &str) -> bool {
    value.len() <= TEXT_BYTES_MAX
        && !value.contains(char::is_control)
        && !value.contains(char::REPLACEMENT_CHARACTER)
}

fn is_token(value: &str) -> bool {
    value.len() <= TOKEN_BYTES_MAX && value.is_ascii() && !value.contains(char::is_control)
}

fn is_name(value: &str) -> bool {
    value
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
        && is_url(&format!("https://{value}.example"))
}

fn is_base_url(value: &str) -> bool {
    is_url(value) && !value.contains(['?', '#'])
}

/// The library hands a URL back and forth between two parsers, and panics if either refuses it.
fn is_url(value: &str) -> bool {
    let Ok(url) = Url::parse(value) else {
        return false;
    };
    is_line(value)
        && matches!(url.scheme(), "http" | "https")
        && is_request_uri(value)
        && is_request_uri(url.as_str())
}

fn is_request_uri(value: &str) -> bool {
    // The library does not export the type of this parser.
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    let Ok(uri) = value.parse() else {
        return false;
    };
    *request.uri_mut() = uri;
    request.uri().scheme().is_some()
}

fn is_google_key(text: &str) -> bool {
    serde_json::from_str::<serde_json::Value>(text)
        .is_ok_and(|key| key.is_object() && key["gcs_base_url"].as_str().is_none_or(is_base_url))
}

fn is_pipe(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.file_type().is_fifo())
}

/// Reads a file. The text of a pipe, as from `<(pass aws)`, is kept for the next client.
pub(super) fn read_text(path: &Path) -> io::Result<String> {
    static PIPES: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
    if !is_pipe(path) {
        return read_bounded(path);
    }
    let mut pipes = PIPES.lock();
    if let Some(text) = pipes.get(path) {
        return Ok(text.clone());
    }
    let text = read_bounded(path)?;
    pipes.insert(path.to_owned(), text.clone());
    Ok(text)
}

fn read_bounded(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    // Comments may have any encoding.
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads the file of a setting. The error lacks the path, which may be a key in the wrong variable.
fn read_file(setting: &Setting) -> Result<String, String> {
    read_text(Path::new(&setting.value))
        .map_err(|error| format!("{setting} names a file that cannot be read: {error}"))
}

pub(super) fn read_token(file: &Setting) -> Result<String, String> {
    let text = read_file(file)?;
    if text.len() > TOKEN_BYTES_MAX || !is_token(text.trim()) {
        return Err(Form::TokenFile.mismatch(file));
    }
    Ok(text.trim().to_owned())
}

pub(super) fn read_authorities(file: &Setting) -> Result<Vec<CertificateDer<'static>>, String> {
    parse_authorities(&read_file(file)?)
        .ok_or_else(|| format!("{file} must name a file with certificates in PEM form"))
}

/// Returns the usable certificates of a bundle, if it has any. Large ones often have outdated ones.
fn parse_authorities(text: &str) -> Option<Vec<CertificateDer<'static>>> {
    let usable: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes())
        .map_while(Result::ok)
        .filter(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok())
        .collect();
    (!usable.is_empty()).then_some(usable)
}
