//! Repeats a call after temporary errors, and tells an outage from other failures.
//!
//! The library's errors do not say which server has answered what. So a call is a task-local
//! variable while it tries, and the [breaker](super::breaker) notes there what it has seen.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::header::HeaderMap;
use tokio::time::Instant;
use vivat_client::Backoff;
use vivat_shared::details::StoreOutage;

use super::breaker::{Breaker, Turn};
use super::client_wait::{WaitForStore, describe};
use super::error::RemoteError;
use super::requests::Requests;
use super::retry_after::retry_after;

/// Number of tries of one call. With the pauses between them they take about four seconds.
const TRIES_MAX: u32 = 6;
/// Pauses between them.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A call obeys `Retry-After` by itself for so long in all. A longer wait is the job's, because
/// that frees the slot, shows the reason, and ends with `--outage-wait`.
pub(super) const PUT_OFF_MAX: Duration = Duration::from_secs(5);

tokio::task_local! {
    static CURRENT: Arc<Call>;
}

/// What has become of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reply {
    /// The store works, even if it has refused this request.
    Served,
    /// The store has asked for patience, with 429 or 503. The time is that of `Retry-After`, or 0.
    Busy(Duration),
    /// Another 5xx, or no answer.
    Failed,
    /// It was not sent, because other calls of the attempt have met this outage.
    HeldBack(StoreOutage),
}

impl Reply {
    pub(super) fn from_answer(status: u16, headers: &HeaderMap) -> Self {
        match (status, retry_after(headers)) {
            (429 | 503, wait) => Self::Busy(wait.unwrap_or_default()),
            (202 | 408 | 500 | 502 | 504.., Some(wait)) => Self::Busy(wait),
            // 501 says that the store lacks an operation.
            (500 | 502 | 504.., None) => Self::Failed,
            _ => Self::Served,
        }
    }
}

/// One call, through all of its tries.
#[derive(Debug)]
pub(super) struct Call(Mutex<CallState>);

#[derive(Debug)]
struct CallState {
    began: Instant,
    /// The last request of the current try.
    last: Option<(Arc<Breaker>, Reply)>,
    turn: Option<Turn>,
}

impl Call {
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Returns true if the current try has just been asked for patience. It should then end, and
    /// not send another kind of request instead.
    pub(super) fn is_put_off() -> bool {
        Self::current().is_some_and(|call| {
            let state = call.0.lock();
            matches!(state.last, Some((_, Reply::Busy(_) | Reply::HeldBack(_))))
        })
    }

    pub(super) fn began(&self) -> Instant {
        self.0.lock().began
    }

    pub(super) fn has_turn(&self) -> bool {
        self.0.lock().turn.is_some()
    }

    /// Keeps the turn until the try ends, or a request is served.
    pub(super) fn keep_turn(&self, turn: Turn) {
        self.0.lock().turn = Some(turn);
    }

    /// Forgets the last request, which has told nothing about the store.
    pub(super) fn forget_reply(&self) {
        self.0.lock().last = None;
    }

    pub(super) fn note_reply(&self, breaker: &Arc<Breaker>, reply: Reply) {
        let mut state = self.0.lock();
        if reply == Reply::Served {
            state.turn = None;
        }
        state.last = Some((breaker.clone(), reply));
    }
}

/// A try has failed because its store was away.
struct Absent {
    breaker: Arc<Breaker>,
    outage: StoreOutage,
    /// The breaker allows no further try.
    is_last: bool,
}

/// Counts the tries of one call, and makes the pauses between them.
pub(super) struct Tries {
    call: Arc<Call>,
    failed: u32,
    tries_max: u32,
    backoff: Backoff,
    /// For how long it has obeyed `Retry-After`.
    put_off: Duration,
    client_wait: WaitForStore,
}

impl Tries {
    pub(super) fn new(tries_max: u32, pause_max: Duration) -> Self {
        let state = CallState {
            began: Instant::now(),
            last: None,
            turn: None,
        };
        Self {
            call: Arc::new(Call(Mutex::new(state))),
            failed: 0,
            tries_max,
            backoff: Backoff::new(PAUSE_MIN, pause_max),
            put_off: Duration::ZERO,
            client_wait: WaitForStore::default(),
        }
    }

    /// Runs one try.
    pub(super) fn run<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.call.clone(), work)
    }

    /// Returns true if the store has served the last request of the current try.
    pub(super) fn was_served(&self) -> bool {
        matches!(self.call.0.lock().last, Some((_, Reply::Served)))
    }

    /// Forgets the failed tries, after some progress.
    pub(super) fn reset(&mut self) {
        self.failed = 0;
        self.backoff.reset();
        self.put_off = Duration::ZERO;
        self.client_wait = WaitForStore::default();
    }

    /// Ends a try that has failed with a temporary error, and waits until the next may begin.
    ///
    /// # Errors
    ///
    /// If there is no next try, returns the detail of the call's error, and records an outage.
    pub(super) async fn pause(&mut self, detail: String) -> Result<(), String> {
        self.failed = self.failed.saturating_add(1);
        let absent = self.end_try(&detail);
        let outage = absent.as_ref().map(|absent| &absent.outage);
        let asked = outage.map_or(Duration::ZERO, StoreOutage::retry_after);
        let detail = outage.map_or(detail, |outage| outage.answer.clone());
        self.put_off += asked;
        let is_last = self.failed >= self.tries_max
            || self.put_off > PUT_OFF_MAX
            || absent.as_ref().is_some_and(|absent| absent.is_last);
        if !is_last {
            tokio::time::sleep(self.backoff.pause().max(asked)).await;
            return Ok(());
        }

        let mut detail = match self.failed {
            1 => detail,
            failed => format!("{detail}, {failed} times"),
        };
        let Some(absent) = absent else {
            return Err(detail);
        };
        if absent.breaker.lets_client_wait(&absent.outage) {
            if self.client_wait.pause(&absent.outage).await {
                // The breaker gives a new call one try.
                self.call.0.lock().began = Instant::now();
                self.put_off = Duration::ZERO;
                return Ok(());
            }
            detail += &self.client_wait.describe_end(&absent.outage);
        }
        if let Some(attempt) = Requests::current() {
            attempt.note_outage(absent.outage);
        }
        Err(detail)
    }

    /// Tells the breaker of a failed try. Returns `None` if the store was not the reason.
    fn end_try(&self, detail: &str) -> Option<Absent> {
        let (last, turn) = {
            let mut state = self.call.0.lock();
            (state.last.take(), state.turn.take())
        };
        let (breaker, reply) = last?;
        let (is_certain, asked) = match reply {
            Reply::Served => return None,
            Reply::Busy(asked) => (true, asked),
            Reply::Failed => (false, Duration::ZERO),
            Reply::HeldBack(outage) => {
                return Some(Absent {
                    breaker,
                    outage,
                    is_last: true,
                });
            }
        };

        let answer = if asked.is_zero() {
            detail.to_owned()
        } else {
            format!("{detail}, and asks to wait {}", describe(asked))
        };
        let outage = StoreOutage {
            store: breaker.store().to_owned(),
            answer,
            is_certain,
            retry_after_ms: u64::try_from(asked.as_millis()).unwrap_or(u64::MAX),
        };
        breaker.note_failure(is_certain, self.failed);
        let is_last = turn.is_some_and(|mut turn| turn.note_failure(&self.call, outage.clone()));
        Some(Absent {
            breaker,
            outage,
            is_last,
        })
    }
}

/// Retries a call after temporary errors, with backoff, up to `TRIES_MAX` tries.
pub async fn retry_for<T, F>(mut call: impl FnMut() -> F) -> Result<T, RemoteError>
where
    F: Future<Output = Result<T, RemoteError>>,
{
    let mut tries = Tries::new(TRIES_MAX, PAUSE_MAX);
    loop {
        let detail = match tries.run(call()).await {
            Err(RemoteError::Temporary { detail }) => detail,
            ended => return ended,
        };
        if let Err(detail) = tries.pause(detail).await {
            return Err(RemoteError::Temporary { detail });
        }
    }
}
