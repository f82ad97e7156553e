//! Says whose credentials a store has refused, or why none could be fetched.
//!
//! The library reports a 404 of a token service like one of the store, and a refused `HEAD` has no
//! body that could tell an expired key from a missing right.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{GetOptions, GetRange, HeaderValue};
use reqwest::Method;
use reqwest::header::AUTHORIZATION;

use super::answer::Answer;
use super::breaker::Breaker;
use super::error::RemoteError;
use super::object::{RemoteObject, soon};
use super::settings::{CheckedSettings, Source};
use super::tries::Reply;

/// Returns the error of a refused `HEAD` with its reason, for which it requests one byte.
pub(super) async fn explain_head(object: &RemoteObject, error: RemoteError) -> RemoteError {
    if !matches!(
        error,
        RemoteError::Denied { .. } | RemoteError::Refused { .. }
    ) {
        return error;
    }
    let options = GetOptions {
        range: Some(GetRange::Bounded(0..1)),
        ..GetOptions::default()
    };
    match soon(object.store.objects.get_opts(&object.path, options)).await {
        Err(reason @ (RemoteError::Denied { .. } | RemoteError::Refused { .. })) => reason,
        Ok(_) | Err(_) => error,
    }
}

/// A client of the library whose errors name the source of its credentials.
#[derive(Debug)]
pub(super) struct ExplainingClient {
    pub(super) client: HttpClient,
    pub(super) settings: Arc<CheckedSettings>,
    /// That of the store. Without credentials, the store is away.
    pub(super) breaker: Arc<Breaker>,
    /// False for a client that fetches credentials.
    pub(super) is_for_store: Arc<AtomicBool>,
}

#[async_trait]
impl HttpService for ExplainingClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.is_for_store.load(Ordering::Relaxed) {
            let judge = |fetched: &Result<_, Unfetched>| fetched.as_ref().err()?.reply.clone();
            let fetched = self.breaker.send(self.fetch_credentials(request), judge);
            let fetched = fetched.await.map_err(pass_on)?;
            return fetched.map_err(|unfetched| pass_on(unfetched.error));
        }
        let answer = self.client.execute(request).await?;
        let status = answer.status().as_u16();
        // A secret adds its own name to all errors.
        if !matches!(status, 400 | 401 | 403) || self.settings.is_secret() {
            return Ok(answer);
        }

        let (head, body) = answer.into_parts();
        let body = body.bytes().await?;
        match Answer::new(status, &String::from_utf8_lossy(&body)).key_problem() {
            Some(problem) => {
                let detail = format!("{problem}, with {}", self.settings.source);
                Err(pass_on(RemoteError::Denied { detail }))
            }
            None => Ok(HttpResponse::from_parts(head, body.into())),
        }
    }
}

/// Why a service has given no credentials.
struct Unfetched {
    error: RemoteError,
    /// `None` unless the service is busy or away.
    reply: Option<Reply>,
}

impl From<RemoteError> for Unfetched {
    fn from(error: RemoteError) -> Self {
        Self { error, reply: None }
    }
}

impl ExplainingClient {
    async fn fetch_credentials(&self, mut request: HttpRequest) -> Result<HttpResponse, Unfetched> {
        self.add_container_token(&mut request)?;
        let is_machine = matches!(self.settings.source, Source::Machine { .. });
        let may_fall_back = request.method() == Method::PUT && self.settings.falls_back_to_imdsv1();
        let answer = self.client.execute(request).await.map_err(|error| {
            let error = RemoteError::from(object_store::Error::Generic {
                store: "credentials",
                source: Box::new(error),
            });
            let detail = self.describe_failure(&format!(" ({error})"));
            if matches!(error, RemoteError::Refused { .. }) {
                RemoteError::Refused { detail }.into()
            } else if matches!(error, RemoteError::WrongSetup { .. }) {
                RemoteError::WrongSetup { detail }.into()
            } else {
                Unfetched {
                    error: RemoteError::Temporary { detail },
                    // Most machines have no such service.
                    reply: (!is_machine).then_some(Reply::Failed),
                }
            }
        })?;
        let status = answer.status().as_u16();
        if answer.status().is_success() || status == 403 && may_fall_back {
            return Ok(answer);
        }

        let (head, body) = answer.into_parts();
        let body = body.bytes().await.unwrap_or_default();
        let answer = Answer::new(status, &String::from_utf8_lossy(&body));
        let detail = self.describe_failure(&answer.to_string());
        let status = if answer.asks_for_patience() {
            429
        } else {
            status
        };
        // The service of a machine that has just started may refuse for a moment.
        if matches!(status, 400..=404) && !is_machine {
            let detail = format!("{detail}: its token or key may be wrong, or have expired");
            return Err(RemoteError::Denied { detail }.into());
        }
        let reply = Reply::from_answer(status, &head.headers);
        // A proxy may answer 503 for a machine that has no such service.
        let is_believed = !is_machine || status == 429;
        Err(Unfetched {
            error: RemoteError::Temporary { detail },
            reply: (reply != Reply::Served && is_believed).then_some(reply),
        })
    }

    /// Replaces the empty token with which the library asks for a container's credentials.
    fn add_container_token(&self, request: &mut HttpRequest) -> Result<(), RemoteError> {
        let headers = request.headers_mut();
        if !headers
            .get(AUTHORIZATION)
            .is_some_and(HeaderValue::is_empty)
        {
            return Ok(());
        }
        headers.remove(AUTHORIZATION);
        if let Some(token) = self.settings.container_token()?
            && let Ok(mut token) = HeaderValue::from_str(&token)
        {
            token.set_sensitive(true);
            headers.insert(AUTHORIZATION, token);
        }
        Ok(())
    }

    fn describe_failure(&self, reason: &str) -> String {
        let source = &self.settings.source;
        match source {
            Source::Machine { advice } => {
                format!("asking for {source} failed{reason}: if it has none, {advice}")
            }
            Source::Configured(_) | Source::Unsigned => {
                format!("asking for credentials with {source} failed{reason}")
            }
        }
    }
}

/// Lets one of our errors pass through the library.
fn pass_on(error: RemoteError) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}
