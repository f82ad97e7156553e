//! Finds the leader, stays with it, and finds the next one.
//!
//! A request goes first to the master that last answered as the leader, then to all known masters
//! in turn. A master that isn't the leader may name the leader. Only one such hint is followed per
//! round. If the named master isn't the leader either, its own hint is ignored and the round
//! continues. So two masters that name each other cost two tries and a pause, not an endless loop.
//! The masters of the [`Fallback`] come at the end of a round.

use std::future::Future;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use rand::seq::SliceRandom;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};
use vivat_ground::relay;
use vivat_identity::{Dialled, Refusal};
use vivat_shared::caller::Caller;

use crate::backoff::Backoff;
use crate::channels::Channels;
use crate::error::{ClientError, TryOutcome, classify, is_distrust};
use crate::fallback::Fallback;
use crate::leadership::LeaderView;
use crate::options::ClientOptions;

/// Number of masters that are remembered in addition to the configured ones. The limit is enough
/// for a large cluster, and keeps a lying server from making a round endless.
const LEARNT_MAX: usize = 16;

/// Number of short pauses at the start of a search. After a leadership transfer there is a new
/// leader within about 30 ms.
const SEARCHES_EVEN: u32 = 6;

/// Tests let this share of the calls lose their first reply, so that they are repeated.
static LOST_REPLIES_PERCENT: LazyLock<usize> =
    LazyLock::new(|| vivat_failpoint::setting("VIVAT_LOST_REPLIES_PERCENT", 0));

/// Sends requests to the current leader. Cheap to clone; clones share channels and what they know
/// about the leader.
#[derive(Debug, Clone)]
pub struct LeaderClient {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    configured: Vec<String>,
    learnt: Mutex<Vec<String>>,
    fallback: Mutex<Fallback>,
    channels: Channels,
    options: ClientOptions,
    leadership: watch::Sender<LeaderView>,
}

/// How one try ended without a result.
enum TryError {
    NotLeader {
        hint: String,
    },
    NoAnswer(Status),
    /// The two sides don't trust each other.
    Barred(Status),
    Again(Status),
    Refused(Status),
}

impl TryError {
    /// Returns true if the master itself has answered.
    fn is_answer(&self) -> bool {
        match self {
            Self::NotLeader { .. } | Self::Again(_) | Self::Refused(_) => true,
            // Only the status of a broken connection has a source.
            Self::NoAnswer(status) => {
                status.code() == Code::Unavailable && std::error::Error::source(status).is_none()
            }
            Self::Barred(_) => false,
        }
    }
}

impl LeaderClient {
    /// Creates a client for the masters at these endpoints, each `HOST:PORT`. The list need not
    /// include every master. Doesn't connect yet.
    #[must_use]
    pub fn new(endpoints: Vec<String>, mut options: ClientOptions) -> Self {
        if let Some(relay) = endpoints
            .iter()
            .find(|it| it.trim().starts_with(relay::SCHEME))
        {
            options.transport = options.transport.relayed(bare(relay));
        }
        let mut configured: Vec<String> = Vec::with_capacity(endpoints.len());
        for endpoint in endpoints {
            let endpoint = bare(&endpoint).to_owned();
            if !configured.contains(&endpoint) {
                configured.push(endpoint);
            }
        }
        Self {
            inner: Arc::new(Inner {
                configured,
                learnt: Mutex::default(),
                fallback: Mutex::default(),
                channels: Channels::new(Dialled::Master, options.clone()),
                options,
                leadership: watch::Sender::new(LeaderView::default()),
            }),
        }
    }

    /// Returns the settings.
    #[must_use]
    pub fn options(&self) -> &ClientOptions {
        &self.inner.options
    }

    /// Returns true if this client is an admin, or has no identity because its cluster has none.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        let keyring = self.options().transport.keyring();
        keyring.is_none_or(|keyring| Caller::Known(keyring.identity()).is_admin())
    }

    /// Returns the current leader as this client knows it. The receiver also reports changes.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<LeaderView> {
        self.inner.leadership.subscribe()
    }

    /// Returns all known masters: the configured ones first.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        let mut all = self.preferred();
        all.extend(self.fallback_after(&all, false));
        all
    }

    /// Returns the masters that are asked before those of the fallback.
    fn preferred(&self) -> Vec<String> {
        let mut all = self.inner.configured.clone();
        all.extend(self.inner.learnt.lock().iter().cloned());
        all
    }

    fn fallback_after(&self, tried: &[String], has_answer: bool) -> Vec<String> {
        self.inner.fallback.lock().after(tried, has_answer)
    }

    /// Replaces the masters that are asked after all others.
    pub fn set_fallback(&self, fallback: Fallback) {
        *self.inner.fallback.lock() = fallback;
    }

    /// Adds masters that a trusted answer named.
    pub fn learn(&self, endpoints: impl IntoIterator<Item = String>) {
        let mut learnt = self.inner.learnt.lock();
        for endpoint in endpoints {
            let endpoint = bare(&endpoint);
            let known = |list: &[String]| list.iter().any(|known| known == endpoint);
            if endpoint.is_empty() || known(&self.inner.configured) || known(&learnt) {
                continue;
            }
            if learnt.len() == LEARNT_MAX {
                learnt.remove(0);
            }
            learnt.push(endpoint.to_owned());
        }
    }

    /// Sends a request to the leader until it answers or `budget` has passed. Each try takes at
    /// most `per_try`. The request may reach a leader more than once, so it must be idempotent: by
    /// a key, an epoch or an attempt.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError::NoLeader`] if the budget has passed, and [`ClientError::Refused`] if
    /// the leader refused or was busy until the end.
    pub async fn call<T, F, Fut>(
        &self,
        budget: Duration,
        per_try: Duration,
        call: F,
    ) -> Result<T, ClientError>
    where
        F: Fn(Channel) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let began = Instant::now();
        let deadline = began + budget;
        let (min, max) = (
            self.inner.options.backoff_min,
            self.inner.options.backoff_max,
        );
        let mut backoff = Backoff::new(min, max);
        let mut search = Backoff::new(min / 4, max).evenly(SEARCHES_EVEN);
        let (mut last, mut distrust, mut busy) = (None, None, None);
        let mut loses_reply =
            *LOST_REPLIES_PERCENT > 0 && rand::random_range(0..100) < *LOST_REPLIES_PERCENT;
        loop {
            let is_short = deadline.saturating_duration_since(Instant::now()) < per_try;
            match self.round(deadline, per_try, &call).await {
                Ok(_) if std::mem::take(&mut loses_reply) => {
                    tracing::warn!("a reply was dropped, as a test asks");
                    continue;
                }
                Ok(answer) => return Ok(answer),
                Err(TryError::Refused(status) | TryError::Barred(status)) => {
                    return Err(ClientError::Refused(Box::new(status)));
                }
                Err(TryError::NotLeader { .. }) => busy = None,
                Err(TryError::NoAnswer(status)) if is_distrust(&status) => {
                    distrust = Some(Box::new(status));
                    busy = None;
                }
                Err(TryError::NoAnswer(status)) => {
                    last = Some(Box::new(status));
                    // The last try may have too little time for an answer. A timeout then does not
                    // mean that the busy leader is gone.
                    busy = busy.filter(|_| is_short);
                }
                Err(TryError::Again(status)) => busy = Some(Box::new(status)),
            }
            let left = deadline.saturating_duration_since(Instant::now());
            // Back off longer from a busy leader than during the search for a leader.
            let pauses = if busy.is_some() {
                &mut backoff
            } else {
                &mut search
            };
            tokio::time::sleep(pauses.pause().min(left)).await;
            if Instant::now() >= deadline {
                // If a busy leader answered, its answer is the result.
                return Err(busy.map_or_else(
                    || ClientError::NoLeader {
                        tried: self.endpoints(),
                        waited: began.elapsed(),
                        // Prefer the trust error: it tells the user to use another identity.
                        last: distrust.or(last),
                    },
                    ClientError::Refused,
                ));
            }
        }
    }

    /// Tries all masters once: the last known leader first, then the others in random order, so
    /// that clients that lost the same leader don't all ask the same master.
    async fn round<T, F, Fut>(
        &self,
        deadline: Instant,
        per_try: Duration,
        call: &F,
    ) -> Result<T, TryError>
    where
        F: Fn(Channel) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let mut queue = self.preferred();
        queue.shuffle(&mut rand::rng());
        // Masters are taken from the end of the queue.
        if let Some(leader) = self.inner.leadership.borrow().endpoint.clone() {
            queue.retain(|endpoint| *endpoint != leader);
            queue.push(leader);
        }
        let mut hint_spent = false;
        let mut tried: Vec<String> = Vec::with_capacity(queue.len());
        let mut miss = TryError::NoAnswer(Status::unavailable("no master is configured"));
        let (mut all_barred, mut distrust) = (true, None);
        let (mut has_answer, mut is_fallback) = (false, false);
        loop {
            if queue.is_empty() && !is_fallback {
                is_fallback = true;
                queue = self.fallback_after(&tried, has_answer);
                queue.shuffle(&mut rand::rng());
            }
            let Some(endpoint) = queue.pop() else {
                break;
            };
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                // A master that was not asked may trust this client.
                all_barred = false;
                break;
            }
            miss = match self.attempt(&endpoint, per_try.min(left), call).await {
                Ok(answer) => return Ok(answer),
                Err(answered @ (TryError::Refused(_) | TryError::Again(_))) => {
                    return Err(answered);
                }
                Err(miss) => miss,
            };
            has_answer |= miss.is_answer() && self.inner.configured.contains(&endpoint);
            tried.push(endpoint);
            if let TryError::Barred(status) = &miss {
                distrust = Some(status.clone());
            } else if !is_fallback || !matches!(miss, TryError::NoAnswer(_)) {
                // An outdated address must not delay the news that this client is refused.
                all_barred = false;
            }
            if let TryError::NotLeader { hint } = &miss {
                let fresh = !hint.is_empty() && !hint_spent && !tried.contains(hint);
                if fresh {
                    hint_spent = true;
                    queue.retain(|endpoint| endpoint != hint);
                    queue.push(hint.clone());
                }
            }
        }
        Err(match distrust {
            Some(status) if all_barred => TryError::Barred(status),
            // Another master that trusts this client may become the leader.
            Some(status) => TryError::NoAnswer(status),
            None => miss,
        })
    }

    async fn attempt<T, F, Fut>(
        &self,
        endpoint: &str,
        timeout: Duration,
        call: &F,
    ) -> Result<T, TryError>
    where
        F: Fn(Channel) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let Some(built) = self.inner.channels.get(endpoint) else {
            let message = format!("`{endpoint}` is not HOST:PORT");
            return Err(TryError::NoAnswer(Status::invalid_argument(message)));
        };
        let status = match tokio::time::timeout(timeout, call(built.channel.clone())).await {
            Ok(Ok(answer)) => {
                self.saw_leader(endpoint, 0);
                return Ok(answer);
            }
            Ok(Err(status)) => status,
            Err(_elapsed) => {
                Status::deadline_exceeded(format!("{endpoint} did not answer in time"))
            }
        };
        match classify(&status) {
            TryOutcome::NotLeader(not_leader) => {
                let hint = bare(&not_leader.leader_endpoint).to_owned();
                self.saw_no_leader(endpoint, not_leader.term);
                self.learn([hint.clone()]);
                Err(TryError::NotLeader { hint })
            }
            TryOutcome::Transport => {
                tracing::debug!(endpoint, error = %status, "channel given up");
                self.inner.channels.give_up(endpoint, &built);
                self.saw_no_leader(endpoint, 0);
                Err(TryError::NoAnswer(status))
            }
            TryOutcome::Barred(why) => {
                self.inner.channels.give_up(endpoint, &built);
                self.saw_no_leader(endpoint, 0);
                Err(TryError::Barred(barred(endpoint, why)))
            }
            TryOutcome::Again => Err(TryError::Again(status)),
            TryOutcome::Final => Err(TryError::Refused(status)),
        }
    }

    /// Asks masters in turn, leader or not, until `is_enough` accepts an answer. If it accepts
    /// none, returns the first answer. While no master answers, it tries again within the budget.
    pub(crate) async fn call_any<T, F, Fut>(
        &self,
        per_try: Duration,
        call: F,
        is_enough: impl Fn(&T) -> bool,
    ) -> Result<T, ClientError>
    where
        F: Fn(Channel) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let (began, options) = (Instant::now(), self.options());
        let mut backoff = Backoff::new(options.backoff_min, options.backoff_max);
        loop {
            let answer = self.ask_each(began, per_try, &call, &is_enough).await;
            let left = options.call_budget.saturating_sub(began.elapsed());
            if left.is_zero() || !matches!(answer, Err(ClientError::NoLeader { .. })) {
                return answer;
            }
            tokio::time::sleep(backoff.pause().min(left)).await;
        }
    }

    async fn ask_each<T, F, Fut>(
        &self,
        began: Instant,
        per_try: Duration,
        call: F,
        is_enough: impl Fn(&T) -> bool,
    ) -> Result<T, ClientError>
    where
        F: Fn(Channel) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let (mut first, mut last, mut distrust) = (None, None, None);
        let (mut all_barred, mut has_answer) = (true, false);
        let preferred = self.preferred();
        for endpoint in self.endpoints() {
            let is_fallback = !preferred.contains(&endpoint);
            if is_fallback && self.fallback_after(&preferred, has_answer).is_empty() {
                break;
            }
            let Some(built) = self.inner.channels.get(&endpoint) else {
                continue;
            };
            match tokio::time::timeout(per_try, call(built.channel.clone())).await {
                Ok(Ok(answer)) if is_enough(&answer) => return Ok(answer),
                Ok(Ok(answer)) => {
                    has_answer |= self.inner.configured.contains(&endpoint);
                    first = first.or(Some(answer));
                    continue;
                }
                Ok(Err(status)) => match classify(&status) {
                    TryOutcome::Final => return Err(ClientError::Refused(Box::new(status))),
                    TryOutcome::Barred(why) => distrust = Some(Box::new(barred(&endpoint, why))),
                    TryOutcome::NotLeader(_) | TryOutcome::Transport | TryOutcome::Again => {
                        all_barred &= is_fallback;
                        last = Some(Box::new(status));
                    }
                },
                Err(_elapsed) => all_barred &= is_fallback,
            }
            self.inner.channels.give_up(&endpoint, &built);
        }
        if let Some(answer) = first {
            return Ok(answer);
        }
        match distrust {
            Some(status) if all_barred => Err(ClientError::Refused(status)),
            distrust => Err(ClientError::NoLeader {
                tried: self.endpoints(),
                waited: began.elapsed(),
                last: distrust.or(last),
            }),
        }
    }

    /// Records that an endpoint answered as the leader. `term` is 0 if unknown.
    pub(crate) fn saw_leader(&self, endpoint: &str, term: u64) {
        self.inner.leadership.send_if_modified(|view| {
            let changed = view.endpoint.as_deref() != Some(endpoint)
                || view.none_since.is_some()
                || term > view.term;
            if changed {
                view.endpoint = Some(endpoint.to_owned());
                view.none_since = None;
                view.term = view.term.max(term);
            }
            changed
        });
    }

    /// Records a term that the current leader's answer named.
    pub(crate) fn saw_term(&self, term: u64) {
        self.inner.leadership.send_if_modified(|view| {
            let newer = term > view.term;
            view.term = view.term.max(term);
            newer
        });
    }

    /// Records that an endpoint isn't the leader. Clears the known leader only if it is this
    /// endpoint.
    pub(crate) fn saw_no_leader(&self, endpoint: &str, term: u64) {
        self.inner.leadership.send_if_modified(|view| {
            let newer = term > view.term;
            view.term = view.term.max(term);
            if view.endpoint.as_deref() == Some(endpoint) {
                view.endpoint = None;
                view.none_since = Some(Instant::now());
                return true;
            }
            if view.endpoint.is_none() && view.none_since.is_none() {
                view.none_since = Some(Instant::now());
                return true;
            }
            newer
        });
    }
}

/// Tells the status of [`barred`] from a master's own answer with the same code.
pub(crate) const BARRED_MARK: &str = "vivat-barred";

/// Returns the error for a master that this client doesn't trust, or that doesn't trust it.
/// [`is_distrust`] recognises it.
pub(crate) fn barred(endpoint: &str, why: Refusal) -> Status {
    let mut status = Status::permission_denied(format!("no connection to {endpoint}: {why}"));
    status.metadata_mut().insert(BARRED_MARK, 1_u32.into());
    status
}

/// Returns an endpoint as `HOST:PORT`, even if it was written as a URL.
fn bare(endpoint: &str) -> &str {
    endpoint
        .trim()
        .trim_start_matches("http://")
        .trim_start_matches(relay::SCHEME)
        .trim_end_matches('/')
}
