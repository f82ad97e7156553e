//! A layer that writes one line to the log for each call that changes something.
//!
//! [`vivat_proto::rules::audit`] says which calls these are. The layer lies outside the guard, so
//! it also sees refused calls. It changes no request and no answer, and handlers know nothing of
//! it. The line is written before the caller gets its answer.

mod bodies;
mod line;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, Either};
use tokio::sync::{Semaphore, oneshot};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tower_layer::Layer;

use self::line::{Line, LineLimits};
use crate::leader::Gate;

/// Maximum number of calls that go on after their clients have hung up. They no longer count
/// towards the limit of a connection.
const ABANDONED_CALLS_MAX: usize = 256;
/// How long such a call goes on before its outcome is logged as unknown.
const ABANDONED_DEADLINE: Duration = Duration::from_secs(10);

type Answer = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// See the module. Cheap to clone.
#[derive(Clone)]
pub(super) struct AuditLayer {
    gate: Gate,
    limits: Arc<LineLimits>,
    abandoned: Arc<Semaphore>,
}

impl AuditLayer {
    pub(super) fn new(gate: Gate) -> Self {
        Self {
            gate,
            limits: Arc::default(),
            abandoned: Arc::new(Semaphore::new(ABANDONED_CALLS_MAX)),
        }
    }
}

impl<S> Layer<S> for AuditLayer {
    type Service = Audited<S>;

    fn layer(&self, service: S) -> Self::Service {
        Audited {
            layer: self.clone(),
            service,
        }
    }
}

/// A service behind an [`AuditLayer`].
#[derive(Clone)]
pub(super) struct Audited<S> {
    layer: AuditLayer,
    service: S,
}

impl<S> Service<Request<Body>> for Audited<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, Answer>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let layer = &self.layer;
        let line = Line::begin(&mut request, &layer.limits, || layer.gate.is_open());
        let answer = self.service.call(request);
        match line {
            None => Either::Left(answer),
            Some(line) => {
                let abandoned = Arc::clone(&layer.abandoned);
                Either::Right(spawn_call(line, Box::pin(answer), abandoned))
            }
        }
    }
}

/// Runs a call in a task of its own. The server drops a call whose client hangs up, but a proposed
/// change is committed all the same, and the line must say so.
fn spawn_call(line: Line, answer: Answer, abandoned: Arc<Semaphore>) -> Answer {
    let (mut sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        let given_up = async {
            sender.closed().await;
            if let Ok(_permit) = abandoned.try_acquire_owned() {
                tokio::time::sleep(ABANDONED_DEADLINE).await;
            }
        };
        let answered = tokio::select! {
            biased;
            answered = answer => answered,
            () = given_up => return,
        };
        let Ok(response) = answered;
        let response = line.finish(response).await;
        let _hung_up = sender.send(response);
    });
    Box::pin(async move {
        let response = receiver.await;
        Ok(response.unwrap_or_else(|_| Status::unavailable("the call was cut short").into_http()))
    })
}
