//! A circuit breaker for each store, so that a store that is away gets few requests.
//!
//! ```text
//!   closed --six tries in a row have failed--> open --any request is served--> closed
//! ```
//!
//! While it is open, the calls of an attempt take turns, and together have six tries. Then all of
//! them fail, and a later call has at most one try. Attempts do not wait for each other, so a key
//! that always fails stops no other job. A store that refuses only some requests keeps it closed.
//!
//! A store that throttles may refuse a whole burst, and serve fewer requests a second later. So
//! shortly after it has served one, 429 and 503 open the breaker only if one call gets six of them.
//!
//! All calls wait for a short `Retry-After`. A long one fails the calls of the attempt that got it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use reqwest::header::{ACCEPT_ENCODING, HeaderValue};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use vivat_shared::details::StoreOutage;

use super::error::RemoteError;
use super::fitting::{AnyPart, fit_chunks, fit_headers, fit_part};
use super::location::Location;
use super::object::AcceptEncoding;
use super::requests::Requests;
use super::tries::{Call, PUT_OFF_MAX, Reply};

/// So many failed tries in a row open the breaker.
const FAILURES_TO_OPEN: u32 = 6;
/// For this long after a served request, 429 and 503 may only ask for fewer requests.
const THROTTLING_TIME: Duration = Duration::from_secs(10);
/// The tries that the calls of one attempt share while it is open.
const PROBES_MAX: u32 = 6;
/// The first pause between the tries of two different calls. It doubles, and the six tries must
/// end within five seconds, because masters take a try that lasts longer for a success.
const PROBE_PAUSE_MIN: Duration = Duration::from_millis(150);
/// An attempt may ignore errors, and go on with a thousand other files. After so many failed tries
/// it gets only one in each `LATE_PROBE_INTERVAL`.
const LATE_PROBES_FROM: u32 = PROBES_MAX + 2;
const LATE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The name of a store, and that of the secret, which may lead to another server.
type BreakerKey = (String, Option<String>);

/// The breakers of a process. Each lives as long as a client of its store.
#[derive(Debug, Default)]
pub(super) struct Breakers {
    /// True for those of a command line, false for those of a worker.
    are_clients: bool,
    by_store: Mutex<HashMap<BreakerKey, Weak<Breaker>>>,
}

impl Breakers {
    pub(super) fn for_client() -> Self {
        Self {
            are_clients: true,
            ..Self::default()
        }
    }

    pub(super) fn get(&self, location: &Location, secret: Option<&str>) -> Arc<Breaker> {
        let key = (location.store_name(), secret.map(str::to_owned));
        let mut by_store = self.by_store.lock();
        if let Some(breaker) = by_store.get(&key).and_then(Weak::upgrade) {
            return breaker;
        }

        let breaker = Arc::new(Breaker {
            store: key.0.clone(),
            is_clients: self.are_clients,
            state: Mutex::default(),
            quiet_until: Mutex::default(),
        });
        by_store.retain(|_, other| other.strong_count() > 0);
        by_store.insert(key, Arc::downgrade(&breaker));
        breaker
    }
}

#[derive(Debug)]
pub(super) struct Breaker {
    store: String,
    is_clients: bool,
    state: Mutex<State>,
    /// The end of the last short `Retry-After`.
    quiet_until: Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct State {
    last_served: Option<Instant>,
    /// The tries that have failed since a request was served.
    failures: u32,
    open: Option<Open>,
}

#[derive(Debug, Default)]
struct Open {
    closed: CancellationToken,
    of_attempts: Vec<(Weak<Requests>, Arc<AsyncMutex<Probes>>)>,
    /// Shared by the calls outside of attempts, such as clean-ups.
    of_others: Arc<AsyncMutex<Probes>>,
}

impl Open {
    fn probes(&mut self, attempt: Option<&Arc<Requests>>) -> Arc<AsyncMutex<Probes>> {
        let Some(attempt) = attempt.map(Arc::downgrade) else {
            return self.of_others.clone();
        };
        let attempts = &mut self.of_attempts;
        if let Some((_, probes)) = attempts.iter().find(|(other, _)| other.ptr_eq(&attempt)) {
            return probes.clone();
        }
        let probes = Arc::<AsyncMutex<Probes>>::default();
        attempts.retain(|(other, _)| other.strong_count() > 0);
        attempts.push((attempt, probes.clone()));
        probes
    }
}

/// The tries of one attempt since the breaker has opened.
#[derive(Debug, Default)]
pub(super) struct Probes {
    failed: u32,
    last: Option<FailedProbe>,
}

#[derive(Debug)]
struct FailedProbe {
    call: Weak<Call>,
    ended: Instant,
    outage: StoreOutage,
}

/// The right of one call to try a store whose breaker is open.
pub(super) type Turn = OwnedMutexGuard<Probes>;

impl Probes {
    /// Counts a failed try. Returns true if the attempt has none left.
    pub(super) fn note_failure(&mut self, call: &Arc<Call>, outage: StoreOutage) -> bool {
        self.failed = self.failed.saturating_add(1);
        self.last = Some(FailedProbe {
            call: Arc::downgrade(call),
            ended: Instant::now(),
            outage,
        });
        self.failed >= PROBES_MAX
    }

    /// Waits until the call may try. Returns the outage if it must fail without a request.
    async fn admit(&self, call: &Arc<Call>, is_attempts: bool) -> Result<(), StoreOutage> {
        let Some(last) = &self.last else {
            return Ok(());
        };
        if self.failed >= PROBES_MAX {
            let is_too_soon = is_attempts
                && self.failed >= LATE_PROBES_FROM
                && last.ended.elapsed() < LATE_PROBE_INTERVAL;
            if is_too_soon || call.began() < last.ended {
                return Err(last.outage.clone());
            }
        } else if !last.call.ptr_eq(&Arc::downgrade(call)) {
            // A call that follows itself has made its own pause.
            let pause = PROBE_PAUSE_MIN * 2_u32.pow(self.failed - 1);
            tokio::time::sleep_until(last.ended + pause).await;
        }
        Ok(())
    }
}

impl Breaker {
    /// Returns the name of its store.
    pub(super) fn store(&self) -> &str {
        &self.store
    }

    /// Returns true if a command line should wait through this outage. Masters decide for workers.
    pub(super) fn lets_client_wait(&self, outage: &StoreOutage) -> bool {
        self.is_clients && (outage.is_certain || self.state.lock().last_served.is_some())
    }

    /// Counts a failed try. `is_busy` is true after 429 or 503.
    pub(super) fn note_failure(&self, is_busy: bool, failures_of_call: u32) {
        let mut state = self.state.lock();
        state.failures = state.failures.saturating_add(1);
        let has_just_served = state
            .last_served
            .is_some_and(|served| served.elapsed() < THROTTLING_TIME);
        let is_throttling = is_busy && has_just_served && failures_of_call < FAILURES_TO_OPEN;
        if state.failures >= FAILURES_TO_OPEN && !is_throttling {
            state.open.get_or_insert_default();
        }
    }

    /// Sends a request when it may, and notes what has become of it. `judge` returns `None` if the
    /// answer tells nothing about the store.
    ///
    /// # Errors
    ///
    /// Returns an error if the request was not sent.
    pub(super) async fn send<T>(
        self: &Arc<Self>,
        request: impl Future<Output = T>,
        judge: impl FnOnce(&T) -> Option<Reply>,
    ) -> Result<T, RemoteError> {
        let (call, attempt) = (Call::current(), Requests::current());
        if let Some(attempt) = &attempt {
            attempt.note_request(&self.store);
        }
        if let Some(call) = &call {
            // This stays if a timeout ends the request.
            call.note_reply(self, Reply::Failed);
            if let Err(outage) = self.wait_for_turn(call, attempt.as_ref()).await {
                let detail = outage.answer.clone();
                call.note_reply(self, Reply::HeldBack(outage));
                return Err(RemoteError::Temporary { detail });
            }
        }
        let quiet_until = *self.quiet_until.lock();
        if let Some(end) = quiet_until.filter(|end| Instant::now() < *end) {
            tokio::time::sleep_until(end).await;
        }

        let answer = request.await;
        let reply = judge(&answer);
        match reply {
            Some(Reply::Served) => {
                self.close();
                if let Some(attempt) = &attempt {
                    attempt.note_answer(&self.store);
                }
            }
            Some(Reply::Busy(asked)) if asked <= PUT_OFF_MAX => {
                let mut quiet_until = self.quiet_until.lock();
                *quiet_until = Some(Instant::now() + asked).max(*quiet_until);
            }
            Some(Reply::Busy(_) | Reply::Failed | Reply::HeldBack(_)) | None => {}
        }
        match (call, reply) {
            (Some(call), Some(reply)) => call.note_reply(self, reply),
            (Some(call), None) => call.forget_reply(),
            (None, _) => {}
        }
        Ok(answer)
    }

    fn close(&self) {
        let served = State {
            last_served: Some(Instant::now()),
            ..State::default()
        };
        let before = std::mem::replace(&mut *self.state.lock(), served);
        if let Some(open) = before.open {
            open.closed.cancel();
        }
    }

    async fn wait_for_turn(
        &self,
        call: &Arc<Call>,
        attempt: Option<&Arc<Requests>>,
    ) -> Result<(), StoreOutage> {
        if let Some(outage) = attempt.and_then(|attempt| attempt.put_off_by(&self.store)) {
            return Err(outage);
        }
        if call.has_turn() {
            return Ok(());
        }
        let (closed, probes) = {
            let mut state = self.state.lock();
            if attempt.is_some_and(|attempt| attempt.doubts(&self.store)) {
                state.open.get_or_insert_default();
            }
            let Some(open) = &mut state.open else {
                return Ok(());
            };
            (open.closed.clone(), open.probes(attempt))
        };
        let take_turn = async {
            let turn = probes.lock_owned().await;
            turn.admit(call, attempt.is_some() && !self.is_clients)
                .await?;
            call.keep_turn(turn);
            Ok(())
        };
        tokio::select! {
            biased;
            () = closed.cancelled() => Ok(()),
            taken = take_turn => taken,
        }
    }
}

/// A client of the library whose requests pass through a breaker, and whose answers are fitted.
#[derive(Debug)]
pub(super) struct GuardedClient {
    pub(super) client: HttpClient,
    pub(super) breaker: Arc<Breaker>,
    /// False for a client that fetches credentials, because it talks to another server.
    pub(super) is_for_store: Arc<AtomicBool>,
}

#[async_trait]
impl HttpService for GuardedClient {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(AcceptEncoding(encoding)) = request.extensions_mut().remove() {
            let encoding = HeaderValue::from_static(encoding);
            request.headers_mut().insert(ACCEPT_ENCODING, encoding);
        }
        let wanted = request.extensions_mut().remove::<AnyPart>();
        let is_get = request.method() == reqwest::Method::GET;
        let request = self.client.execute(request);
        if !self.is_for_store.load(Ordering::Relaxed) {
            return request.await;
        }
        let judge = |answer: &Result<HttpResponse, HttpError>| {
            Some(answer.as_ref().map_or(Reply::Failed, |answer| {
                Reply::from_answer(answer.status().as_u16(), answer.headers())
            }))
        };
        let sent = self.breaker.send(request, judge).await;
        let mut answer = sent.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))??;

        fit_headers(answer.headers_mut());
        match wanted {
            Some(wanted) => fit_part(&mut answer, &wanted),
            None if is_get => return fit_chunks(answer).await,
            None => {}
        }
        Ok(answer)
    }
}
