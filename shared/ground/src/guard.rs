//! Authorises every request before the service sees it.
//!
//! On a connection without TLS, this process's user and root may make every request, and others
//! none. A request without a [`Peer`] is treated as if it had no certificate.

use std::net::IpAddr;
use std::task::{Context, Poll};

use futures_util::future::{Either, Ready, ready};
use tonic::Status;
use tonic::codegen::http::{Extensions, Request, Response};
use tonic::codegen::{Body, Service};
use tower_layer::Layer;
use vivat_shared::caller::{Caller, Holder};
use vivat_shared::joining::Digest;

use crate::local_user::NEEDS_IDENTITIES;
use crate::peer::{Authentication, Peer};

/// Returns who makes a request.
///
/// # Errors
///
/// Returns `UNAUTHENTICATED` if the caller has no certificate.
pub fn caller(extensions: &Extensions) -> Result<Caller, Status> {
    match extensions.get::<Peer>().map(|peer| &peer.standing) {
        Some(Authentication::Local) => Ok(Caller::Local),
        Some(Authentication::OtherUser) => Err(Status::unauthenticated(NEEDS_IDENTITIES)),
        Some(Authentication::Known(holder)) => Ok(Caller::Known(holder.identity.clone())),
        Some(Authentication::Anonymous) | None => {
            Err(Status::unauthenticated("this needs an identity"))
        }
    }
}

/// Returns the digest of the key with which a request was made; `None` without a certificate.
#[must_use]
pub fn key(extensions: &Extensions) -> Option<Digest> {
    match &extensions.get::<Peer>()?.standing {
        Authentication::Known(holder) => Some(holder.key),
        Authentication::Local | Authentication::OtherUser | Authentication::Anonymous => None,
    }
}

/// Returns the address that a request comes from, if the network has addresses.
#[must_use]
pub fn address(extensions: &Extensions) -> Option<IpAddr> {
    let peer = extensions.get::<Peer>()?;
    peer.address.map(|address| address.ip())
}

/// A layer that checks requests before they reach a service. The function gets the request's path,
/// and the caller's identity and key if it has a certificate.
#[derive(Debug, Clone)]
pub struct Guard<J>(pub J);

impl<J: Clone, S> Layer<S> for Guard<J> {
    type Service = Guarded<J, S>;

    fn layer(&self, service: S) -> Self::Service {
        Guarded {
            judge: self.0.clone(),
            service,
        }
    }
}

/// A service behind a [`Guard`].
#[derive(Debug, Clone)]
pub struct Guarded<J, S> {
    judge: J,
    service: S,
}

impl<J, S, B, R> Service<Request<B>> for Guarded<J, S>
where
    J: Fn(&str, Option<&Holder>) -> Result<(), Status>,
    S: Service<Request<B>, Response = Response<R>>,
    R: Body + Default,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<Ready<Result<S::Response, S::Error>>, S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let path = request.uri().path();
        let peer = request.extensions().get::<Peer>();
        let judged = match peer.map(|peer| &peer.standing) {
            Some(Authentication::Local) => Ok(()),
            Some(Authentication::OtherUser) => Err(Status::unauthenticated(NEEDS_IDENTITIES)),
            Some(Authentication::Known(holder)) => (self.judge)(path, Some(holder)),
            Some(Authentication::Anonymous) | None => (self.judge)(path, None),
        };
        match judged {
            Ok(()) => Either::Right(self.service.call(request)),
            Err(status) => Either::Left(ready(Ok(status.into_http()))),
        }
    }
}
