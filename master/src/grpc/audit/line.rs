//! One line of the audit log, and the limits that keep refused callers from flooding it.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::{Code, Status};
use vivat_ground::{Authentication, Peer};
use vivat_proto::error::detail_of;
use vivat_proto::rules;
use vivat_proto::rules::audit::{self, Audit, Describe, Messages, loggable};
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::joining::Digest;

use super::bodies::{RecordedRequest, first_message, peek};
use crate::grpc::rate_limiter::RateLimiter;

/// Unsuccessful calls without an identity have one line in this time, from all addresses together.
const ANONYMOUS_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of such lines in a burst.
pub(super) const ANONYMOUS_AT_ONCE_MAX: u32 = 100;
/// The refused calls of one key have one line in this time. The guard's rate limit does not count
/// them, and a revoked key can still make them.
const REFUSED_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of such lines in a burst.
const REFUSED_AT_ONCE_MAX: u32 = 1_000;
/// How many hex digits of a key's digest are shown.
const KEY_DIGITS: usize = 16;

/// How a call ended.
enum Outcome {
    /// It succeeded, and its response begins with these bytes.
    Done(Bytes),
    /// The caller lacks permission, for this reason.
    Refused(String),
    /// The status's message is left out, because it can quote a parameter.
    Failed(Code),
    /// It may have taken effect.
    Unknown,
    /// Nothing was tried. The client calls again, later or at the leader, and gets its line then.
    Deferred,
}

/// The line of a call in progress. It is written when it is dropped, so a call has one line however
/// its task ends.
pub(super) struct Line {
    method: &'static str,
    describe: Describe,
    only_if_refused: bool,
    caller: Authentication,
    address: Option<IpAddr>,
    /// True if this master led when the call came.
    was_leading: bool,
    request: RecordedRequest,
    outcome: Outcome,
    limits: Arc<LineLimits>,
}

impl Line {
    /// Starts to record a call. Returns `None` if the call has no line.
    pub(super) fn begin(
        request: &mut Request<Body>,
        limits: &Arc<LineLimits>,
        is_leading: impl FnOnce() -> bool,
    ) -> Option<Self> {
        let path = request.uri().path();
        let (method, rule) = audit::for_path(path)?;
        let (Audit::Line(describe) | Audit::IfRefused(describe)) = rule else {
            return None;
        };
        let peer = request.extensions().get::<Peer>();
        let caller = peer.map_or(Authentication::Anonymous, |peer| peer.standing.clone());
        // The guard refuses and counts these calls. Their requests must stay unread.
        let lacks_identity =
            caller == Authentication::Anonymous && rules::check(path, None).is_err();
        if lacks_identity || caller == Authentication::OtherUser {
            return None;
        }
        Some(Self {
            method,
            describe,
            only_if_refused: matches!(rule, Audit::IfRefused(_)),
            caller,
            address: vivat_ground::address(request.extensions()),
            was_leading: is_leading(),
            request: RecordedRequest::attach(request.body_mut()),
            outcome: Outcome::Unknown,
            limits: Arc::clone(limits),
        })
    }

    /// Writes the line for a response, and returns the response.
    pub(super) async fn finish(mut self, mut response: Response<Body>) -> Response<Body> {
        // Only an error is in the headers. Success is in the trailers.
        let error = Status::from_header_map(response.headers());
        self.outcome = match error {
            Some(status) => self.classify(&status),
            None => Outcome::Done(peek(response.body_mut()).await),
        };
        if matches!(self.outcome, Outcome::Refused(_)) {
            self.request.read_refused().await;
        }
        response
    }

    fn classify(&self, status: &Status) -> Outcome {
        match (status.code(), detail_of(status)) {
            // A handler can commit its change, and lose the leadership before it reads the result.
            (_, Some(Kind::NotLeader(_))) if self.was_leading => Outcome::Unknown,
            (_, Some(Kind::NotLeader(_))) => Outcome::Deferred,
            (_, Some(Kind::NotAdmitted(refusal))) => Outcome::Refused(refusal.reason),
            (Code::PermissionDenied | Code::Unauthenticated, _) => {
                Outcome::Refused(loggable(status.message()))
            }
            (Code::ResourceExhausted, None) if self.request.is_unread() => Outcome::Deferred,
            (Code::Unavailable, _) => Outcome::Unknown,
            (code, _) => Outcome::Failed(code),
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if self.only_if_refused && !matches!(self.outcome, Outcome::Refused(_)) {
            return;
        }
        let (outcome, reason, response) = match &self.outcome {
            Outcome::Done(body) => ("done", None, first_message(body)),
            Outcome::Refused(reason) => ("refused", Some(reason.clone()), None),
            Outcome::Failed(code) => ("failed", Some(format!("{code:?}")), None),
            Outcome::Unknown => ("unknown", None, None),
            Outcome::Deferred => return,
        };
        if !self.limits.allows(&self.caller, &self.outcome) {
            self.limits.omitted.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let omitted = self.limits.omitted.swap(0, Ordering::Relaxed);

        let (who, key) = match &self.caller {
            Authentication::Local => ("local".to_owned(), None),
            Authentication::Anonymous | Authentication::OtherUser => ("anonymous".to_owned(), None),
            Authentication::Known(holder) => {
                (holder.identity.to_string(), Some(holder.key.to_string()))
            }
        };
        let body = self.request.take_copy();
        let object = first_message(&body)
            .and_then(|request| (self.describe)(Messages { request, response }))
            .unwrap_or_default();
        let details = (!object.details.is_empty()).then(|| object.details.join(" "));

        // Texts are passed as strings, never with `%`. Only then are they quoted and escaped, so
        // that a name cannot forge a field or a line.
        tracing::info!(
            target: "vivat::audit",
            who = who.as_str(),
            method = self.method,
            allowed = !matches!(self.outcome, Outcome::Refused(_)),
            outcome,
            id = object.id.as_deref(),
            name = object.name.as_deref(),
            details = details.as_deref(),
            reason = reason.as_deref(),
            from = self.address.map(tracing::field::display),
            key = key.as_deref().and_then(|key| key.get(..KEY_DIGITS)),
            omitted_before = (omitted > 0).then_some(omitted),
            "call"
        );
    }
}

/// Limits the lines that callers without permission can cause. A success always has its line.
pub(super) struct LineLimits {
    anonymous: Mutex<RateLimiter<()>>,
    refused: Mutex<RateLimiter<Digest>>,
    /// How many lines were left out since the last one.
    omitted: AtomicU64,
}

impl Default for LineLimits {
    fn default() -> Self {
        Self {
            anonymous: Mutex::new(RateLimiter::new(ANONYMOUS_INTERVAL, ANONYMOUS_AT_ONCE_MAX)),
            refused: Mutex::new(RateLimiter::new(REFUSED_INTERVAL, REFUSED_AT_ONCE_MAX)),
            omitted: AtomicU64::new(0),
        }
    }
}

impl LineLimits {
    /// Counts a line. Returns false if it must be left out.
    fn allows(&self, caller: &Authentication, outcome: &Outcome) -> bool {
        let now = Instant::now();
        match caller {
            Authentication::Anonymous if !matches!(outcome, Outcome::Done(_)) => {
                self.anonymous.lock().allows(&(), now)
            }
            Authentication::Known(holder) if matches!(outcome, Outcome::Refused(_)) => {
                self.refused.lock().allows(&holder.key, now)
            }
            Authentication::Anonymous
            | Authentication::Known(_)
            | Authentication::Local
            | Authentication::OtherUser => true,
        }
    }
}
