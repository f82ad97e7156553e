//! Records what stores and web servers did for one attempt.
//!
//! An error passes through libraries, programs and query processes before it fails the attempt,
//! and only its text survives that. So the record does not travel with the error. The work that
//! [`super::Waiting`] runs finds it in a task-local variable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_shared::details::{StoreAnswered, StoreOutage};

/// Masters keep no more for a job.
const STORES_MAX: usize = u8::MAX as usize;
/// A store counts as silent if it has answered no request for this long.
const SILENT_AFTER: Duration = Duration::from_secs(10);

tokio::task_local! {
    static CURRENT: Arc<Requests>;
}

/// The requests of one attempt.
#[derive(Debug, Default)]
pub struct Requests {
    is_retry: bool,
    outage: Mutex<Option<StoreOutage>>,
    /// The last outage, with the end of its `Retry-After`.
    put_off: Mutex<Option<(StoreOutage, Instant)>>,
    answered: Mutex<BTreeSet<String>>,
    /// The stores that have not answered since a request, with the time of that.
    unanswered: Mutex<BTreeMap<String, Instant>>,
    waiting_threads: AtomicUsize,
}

impl Requests {
    /// Returns the record for a later attempt of a task. An outage may have ended the earlier one
    /// on another worker, so a store must serve one request before it gets many.
    #[must_use]
    pub fn for_retry() -> Self {
        Self {
            is_retry: true,
            ..Self::default()
        }
    }

    /// Returns the outage because of which a call has failed for good. A refusal is no outage, and
    /// neither is an error for which no request was sent.
    pub fn outage(&self) -> Option<StoreOutage> {
        self.outage.lock().clone()
    }

    /// Returns the stores that have served a request, if only with "not found".
    pub fn answered(&self) -> Vec<StoreAnswered> {
        let stores = self.answered.lock().clone();
        stores
            .into_iter()
            .map(|store| StoreAnswered { store })
            .collect()
    }

    /// Returns true while a thread of the attempt is blocked in a remote call.
    pub fn is_waiting(&self) -> bool {
        self.waiting_threads.load(Ordering::Relaxed) > 0
    }

    /// Returns a store for which the attempt has long been waiting.
    pub fn silent_store(&self) -> Option<String> {
        let unanswered = self.unanswered.lock();
        let (store, since) = unanswered.iter().min_by_key(|(_, since)| **since)?;
        (self.is_waiting() && since.elapsed() >= SILENT_AFTER).then(|| store.clone())
    }

    /// Returns the record of the attempt whose work is being polled. A clean-up has none.
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Runs work, and records its requests here.
    pub(super) fn record<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Counts the calling thread as waiting, until the guard is dropped.
    pub(super) fn begin_wait(&self) -> WaitGuard<'_> {
        self.waiting_threads.fetch_add(1, Ordering::Relaxed);
        WaitGuard(self)
    }

    /// Returns true if this is a retry that the store has not served yet.
    pub(super) fn doubts(&self, store: &str) -> bool {
        if !self.is_retry {
            return false;
        }
        let answered = self.answered.lock();
        answered.len() < STORES_MAX && !answered.contains(store)
    }

    pub(super) fn note_request(&self, store: &str) {
        let mut unanswered = self.unanswered.lock();
        if unanswered.len() < STORES_MAX && !unanswered.contains_key(store) {
            unanswered.insert(store.to_owned(), Instant::now());
        }
    }

    pub(super) fn note_answer(&self, store: &str) {
        self.unanswered.lock().remove(store);
        let mut answered = self.answered.lock();
        if answered.len() < STORES_MAX && !answered.contains(store) {
            answered.insert(store.to_owned());
        }
    }

    /// Returns the outage if this store has asked the attempt to wait, and that time is not over.
    pub(super) fn put_off_by(&self, store: &str) -> Option<StoreOutage> {
        let (outage, end) = self.put_off.lock().clone()?;
        (outage.store == store && Instant::now() < end).then_some(outage)
    }

    /// Keeps the first outage, which has caused the failure, unless a later one tells more.
    pub(super) fn note_outage(&self, outage: StoreOutage) {
        if self.put_off_by(&outage.store).is_none() {
            let end = Instant::now() + outage.retry_after();
            *self.put_off.lock() = Some((outage.clone(), end));
        }
        let rank = |outage: &StoreOutage| (outage.is_certain, outage.retry_after_ms);
        let mut kept = self.outage.lock();
        if kept.as_ref().is_none_or(|kept| rank(&outage) > rank(kept)) {
            *kept = Some(outage);
        }
    }
}

/// See [`Requests::begin_wait`].
pub(super) struct WaitGuard<'r>(&'r Requests);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting_threads.fetch_sub(1, Ordering::Relaxed);
    }
}
