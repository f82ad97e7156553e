//! Sends the requests of one bucket's client. It limits how many wait for an answer at once, and
//! lowers that number when the store asks for it. It also sees the region that S3 names.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use object_store::client::{
    ClientConfigKey, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest,
    HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{Certificate, ClientOptions};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::breaker::{Breaker, GuardedClient};
use super::copy::{is_answered_early, with_true_status};
use super::credentials::ExplainingClient;
use super::error::{RemoteError, has_unreadable_headers};
use super::settings::{CheckedSettings, is_true};
use super::web::{READ_TIMEOUT, lenient_builder};

/// With fewer, requests would wait here until their time is up.
const REQUESTS_MIN: usize = 4;
const REQUESTS_MAX: usize = 96;
/// A larger upload takes its time for the bytes. Other requests must not wait behind it.
const COUNTED_BYTES_MAX: usize = 1 << 20;
/// The same holds for a copy, or the end of an upload, that takes longer.
const COUNTED_COPY_TIME: Duration = Duration::from_secs(1);
const REGION_BYTES_MAX: usize = 32;

#[derive(Debug, Clone)]
pub(super) struct Throttled {
    last: Arc<Mutex<Option<LastClient>>>,
    settings: Arc<CheckedSettings>,
    breaker: Arc<Breaker>,
}

#[derive(Debug)]
struct LastClient {
    client: HttpClient,
    /// Cleared when the builder makes another one.
    is_for_store: Arc<AtomicBool>,
}

impl Throttled {
    pub(super) fn new(settings: Arc<CheckedSettings>, breaker: Arc<Breaker>) -> Self {
        Self {
            last: Arc::default(),
            settings,
            breaker,
        }
    }

    /// Returns the bucket's client. A builder makes it last, after those that fetch credentials.
    pub(super) fn client(&self) -> Option<HttpClient> {
        self.last.lock().as_ref().map(|last| last.client.clone())
    }
}

impl HttpConnector for Throttled {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = if self.settings.is_secret() {
            without_redirects(options, &self.settings)
                .map_err(|error| RemoteError::of_request(&error))?
        } else {
            let mut options = options.clone();
            for authority in &self.settings.authorities {
                options = options.with_root_certificate(Certificate::from_der(authority)?);
            }
            HttpClient::new(UsualClient {
                client: ReqwestConnector::default().connect(&options)?,
                lenient: OnceLock::new(),
                options,
                settings: self.settings.clone(),
            })
        };
        let client = HttpClient::new(Throttle {
            client,
            settings: self.settings.clone(),
            permits: Semaphore::new(REQUESTS_MAX),
            limit: Mutex::new(Limit {
                requests: REQUESTS_MAX,
                answers: 0,
            }),
        });

        let is_for_store = Arc::new(AtomicBool::new(true));
        let client = HttpClient::new(GuardedClient {
            client,
            breaker: self.breaker.clone(),
            is_for_store: is_for_store.clone(),
        });
        let client = HttpClient::new(ExplainingClient {
            client,
            settings: self.settings.clone(),
            breaker: self.breaker.clone(),
            is_for_store: is_for_store.clone(),
        });
        let last = LastClient {
            client: client.clone(),
            is_for_store,
        };
        if let Some(earlier) = self.last.lock().replace(last) {
            earlier.is_for_store.store(false, Ordering::Relaxed);
        }
        Ok(client)
    }
}

/// The library's client, which knows all of its settings. It cannot be told to take odd headers. So
/// after the first of them, the next tries use a client like that of a secret.
#[derive(Debug)]
struct UsualClient {
    client: HttpClient,
    lenient: OnceLock<HttpClient>,
    options: ClientOptions,
    settings: Arc<CheckedSettings>,
}

#[async_trait]
impl HttpService for UsualClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let client = self.lenient.get().unwrap_or(&self.client);
        let answer = client.execute(request).await;
        if answer
            .as_ref()
            .is_err_and(|error| has_unreadable_headers(error))
            && let Ok(lenient) = without_redirects(&self.options, &self.settings)
        {
            self.lenient.get_or_init(|| lenient);
        }
        answer
    }
}

/// Returns the client of a secret. That of the library would take tokens wherever a redirect leads.
fn without_redirects(
    options: &ClientOptions,
    settings: &CheckedSettings,
) -> reqwest::Result<HttpClient> {
    let is_on = |key| options.get_config_value(&key).is_some_and(is_true);
    let mut builder = lenient_builder()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(READ_TIMEOUT)
        .http1_only()
        .https_only(!is_on(ClientConfigKey::AllowHttp))
        .danger_accept_invalid_certs(is_on(ClientConfigKey::AllowInvalidCertificates));
    if let Some(proxy) = options.get_config_value(&ClientConfigKey::ProxyUrl) {
        builder = builder.proxy(reqwest::Proxy::all(proxy)?);
    }
    for authority in &settings.authorities {
        builder = builder.tls_certs_merge([reqwest::Certificate::from_der(authority)?]);
    }
    // A user's own binary may turn these features on, and they would change the sizes of objects.
    let builder = builder.no_gzip().no_brotli().no_zstd().no_deflate();
    Ok(HttpClient::new(builder.build()?))
}

#[derive(Debug)]
struct Throttle {
    settings: Arc<CheckedSettings>,
    client: HttpClient,
    permits: Semaphore,
    limit: Mutex<Limit>,
}

#[derive(Debug)]
struct Limit {
    requests: usize,
    /// The good answers since it was last raised.
    answers: usize,
}

#[async_trait]
impl HttpService for Throttle {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let permit = self.permits.acquire().await.expect("it is never closed");
        let mut permit = (request.body().content_length() <= COUNTED_BYTES_MAX).then_some(permit);
        let signature = request.headers().get("authorization").cloned();
        let answer = if is_answered_early(&request) {
            let mut copy =
                pin!(async { with_true_status(self.client.execute(request).await?).await });
            match tokio::time::timeout(COUNTED_COPY_TIME, &mut copy).await {
                Ok(answer) => answer?,
                Err(_elapsed) => {
                    permit = None;
                    copy.await?
                }
            }
        } else {
            self.client.execute(request).await?
        };

        // Each refusal takes one request away, and a round of good answers adds one.
        let mut limit = self.limit.lock();
        if matches!(answer.status().as_u16(), 429 | 503) {
            if limit.requests > REQUESTS_MIN
                && let Some(permit) = permit.or_else(|| self.permits.try_acquire().ok())
            {
                limit.requests -= 1;
                permit.forget();
            }
        } else if limit.requests < REQUESTS_MAX {
            limit.answers += 1;
            if limit.answers >= limit.requests {
                (limit.requests, limit.answers) = (limit.requests + 1, 0);
                self.permits.add_permits(1);
            }
        }

        let signature = signature
            .as_ref()
            .and_then(|signature| signature.to_str().ok());
        let detail = if let Some(region) = wrong_region(&answer, signature.unwrap_or_default()) {
            let place = self.settings.place_of_region();
            format!("the bucket is in the region {region}: set AWS_REGION={region} {place}")
        } else if self.settings.is_secret()
            && matches!(answer.status().as_u16(), 301..=303 | 307 | 308)
        {
            "requests with a secret do not follow redirects: set the final endpoint".to_owned()
        } else {
            return Ok(answer);
        };
        Err(HttpError::new(
            HttpErrorKind::Unknown,
            RemoteError::Refused { detail },
        ))
    }
}

fn wrong_region(answer: &HttpResponse, signature: &str) -> Option<String> {
    let region = answer.headers().get("x-amz-bucket-region")?.to_str().ok()?;
    let is_wrong = matches!(answer.status().as_u16(), 301 | 400)
        && !signature.contains(&format!("/{region}/"));
    let is_name = region.len() <= REGION_BYTES_MAX
        && region
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (is_wrong && is_name).then(|| region.to_owned())
}
