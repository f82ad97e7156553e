//! Gives checked settings to the library, and finds the setting that it refuses.
//!
//! Making a client sends no request, so no error here is a server's.

use std::str::FromStr;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::client::HttpConnector;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use percent_encoding::{CONTROLS, utf8_percent_encode};

use super::sources::{GCLOUD_FILE, gcloud_file};
use super::values::{self, Form};
use super::{CheckedSettings, Settings, names};
use crate::remote::clients::install_cryptography;
use crate::remote::error::RemoteError;
use crate::remote::location::Scheme;
use crate::remote::web::{CONNECT_TIMEOUT, READ_TIMEOUT};

/// The library's client of one bucket.
pub(in crate::remote) enum Client {
    S3(AmazonS3),
    Google(GoogleCloudStorage),
    Azure(MicrosoftAzure),
}

impl CheckedSettings {
    pub(in crate::remote) fn build(
        &self,
        bucket: &str,
        connector: &(impl HttpConnector + Clone),
    ) -> Result<Client, RemoteError> {
        values::check_bucket(&self.settings, bucket)
            .map_err(|detail| RemoteError::Refused { detail })?;
        let error = match build(&self.settings, bucket, connector.clone()) {
            Ok(client) => return Ok(client),
            Err(error) => error,
        };
        let text = error.to_string();
        if RemoteError::from(error) == RemoteError::no_certificates() {
            return Err(RemoteError::no_certificates());
        }

        // The library's error quotes the value, and does not name the setting. So settings are
        // taken away until the error changes. Backwards, a key goes before the type that needs it.
        let mut rest = self.settings.clone();
        for (key, setting) in self.settings.values.iter().rev() {
            let form = Form::from_key(key);
            if !form.is_parsed_by_library() {
                continue;
            }
            rest.values.remove(key);
            let again = build(&rest, bucket, connector.clone());
            if again.err().is_none_or(|error| error.to_string() != text) {
                return Err(self.settings.error(form.mismatch(setting)));
            }
        }

        let Settings { scheme, origin, .. } = &self.settings;
        Err(self
            .settings
            .error(if *scheme == Scheme::Google && gcloud_file().is_some() {
                format!(
                    "~/{GCLOUD_FILE} has neither a service account's key nor a user's login: run \
                 `gcloud auth application-default login`"
                )
            } else {
                let prefix = names::prefix(*scheme);
                format!("the settings {prefix}* in {origin} do not fit together")
            }))
    }
}

fn build(
    settings: &Settings,
    bucket: &str,
    connector: impl HttpConnector,
) -> object_store::Result<Client> {
    match settings.scheme {
        Scheme::S3 => s3_builder(settings)
            .with_http_connector(connector)
            .with_bucket_name(bucket)
            .build()
            .map(Client::S3),
        Scheme::Google => configure(settings, GoogleCloudStorageBuilder::with_config)
            .with_http_connector(connector)
            .with_retry(no_retries())
            .with_bucket_name(bucket)
            .build()
            .map(Client::Google),
        Scheme::Azure => configure(settings, MicrosoftAzureBuilder::with_config)
            .with_http_connector(connector)
            .with_retry(no_retries())
            .with_container_name(bucket)
            .build()
            .map(Client::Azure),
        Scheme::Web => Err(RemoteError::Unsupported.into()),
    }
}

fn s3_builder(settings: &Settings) -> AmazonS3Builder {
    let builder = configure(settings, AmazonS3Builder::with_config)
        // The library takes a container's URL only with a file of tokens. It gets an empty one, and
        // `ExplainingClient` fills in the token, which may also be in a variable or absent.
        .with_config(
            AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
            "/dev/null",
        )
        .with_retry(no_retries());
    match settings.get("AWS_METADATA_ENDPOINT") {
        Some(url) => builder.with_metadata_endpoint(url.value.trim_end_matches('/')),
        None => builder,
    }
}

/// Returns the builder of any store, with the settings and our timeouts.
fn configure<B: Default, K: FromStr>(settings: &Settings, set: impl Fn(B, K, String) -> B) -> B {
    install_cryptography();
    let timeouts = [
        ("timeout", READ_TIMEOUT),
        ("connect_timeout", CONNECT_TIMEOUT),
    ]
    .map(|(name, time)| (name.to_owned(), format!("{}s", time.as_secs())));
    settings
        .values
        .iter()
        .map(|(key, setting)| (key.to_ascii_lowercase(), library_value(key, &setting.value)))
        .chain(timeouts)
        .filter_map(|(key, value)| Some((key.parse().ok()?, value)))
        .fold(B::default(), |builder, (key, value)| {
            set(builder, key, value)
        })
}

/// The library takes only ASCII in a header, so it gets `Zo%C3%AB` for the user agent `Zoë`.
fn library_value(key: &str, value: &str) -> String {
    if key == "USER_AGENT" {
        utf8_percent_encode(value, CONTROLS).to_string()
    } else {
        value.to_owned()
    }
}

pub(in crate::remote) fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}
