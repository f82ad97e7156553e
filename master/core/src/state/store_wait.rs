//! The wait of a job for a store that is away.
//!
//! ```text
//!   closed --pause is over--> one try --not failed for a while--> open --a task is served--> over
//!     ^                          |                                  |
//!     +------- fails again ------+----------------------------------+
//! ```
//!
//! Only the scheduler obeys the gate. `apply` counts the pauses and ends the wait.

use serde::{Deserialize, Serialize};
use vivat_shared::ids::JobId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::limits::{
    STORE_BACK_MS, STORE_PAUSE_MAX_MS, STORE_PAUSE_MIN_MS, STORE_RETURNS_MAX, STORE_TRY_MS,
};

/// A job's wait. All times are ages of the cluster, in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreWait {
    pub(crate) store: String,
    /// What the store answered last.
    pub(crate) answer: String,
    pub(crate) since_age_ms: u64,
    /// The tries that have failed since then.
    tries: u32,
    next_try_age_ms: u64,
    /// How often the store has come back and gone again before any task could finish.
    returns: u32,
    /// When the current try was granted.
    pub(crate) try_age_ms: Option<u64>,
}

/// Which tasks of a waiting job may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreGate {
    /// None, and those that workers have prefetched should come back.
    Closed,
    /// One, to try the store.
    OneTry,
    /// None, because that one is under way.
    Trying,
    /// All, because that one seems to be served.
    Open,
}

impl StoreWait {
    /// Begins a wait. Call [`Self::note_failure`] next.
    pub(crate) fn new(age_ms: u64) -> Self {
        Self {
            store: String::new(),
            answer: String::new(),
            since_age_ms: age_ms,
            tries: 0,
            returns: 0,
            next_try_age_ms: age_ms,
            try_age_ms: Some(age_ms),
        }
    }

    /// Returns which tasks may begin when the cluster has this age.
    #[must_use]
    pub fn gate(&self, age_ms: u64) -> StoreGate {
        match self.try_age_ms {
            None if age_ms < self.next_try_age_ms => StoreGate::Closed,
            None => StoreGate::OneTry,
            Some(granted_ms) if age_ms < granted_ms.saturating_add(STORE_TRY_MS) => {
                StoreGate::Trying
            }
            Some(_) => StoreGate::Open,
        }
    }

    /// Records a grant, which is the next try if one is due.
    pub(crate) fn note_grant(&mut self, age_ms: u64) {
        if self.gate(age_ms) == StoreGate::OneTry {
            self.try_age_ms = Some(age_ms);
        }
    }

    /// Records that the store has served an attempt which has now failed. If the gate has long been
    /// open, this is a new outage, with its own time.
    pub(crate) fn note_service(&mut self, age_ms: u64) {
        let is_over = self
            .try_age_ms
            .is_some_and(|granted_ms| age_ms >= granted_ms.saturating_add(STORE_BACK_MS));
        if is_over && self.returns < STORE_RETURNS_MAX {
            *self = Self {
                returns: self.returns + 1,
                ..Self::new(age_ms)
            };
        }
    }

    /// Closes the gate. The next try comes at the end of `limit_ms` at the latest. Attempts that
    /// fail during a pause do not make it longer.
    pub(crate) fn note_failure(&mut self, job: JobId, age_ms: u64, limit_ms: u64) {
        if self.try_age_ms.take().is_none() {
            return;
        }
        let pause_ms = STORE_PAUSE_MIN_MS
            .saturating_mul(2_u64.saturating_pow(self.tries))
            .min(STORE_PAUSE_MAX_MS);
        // Jobs that have failed together must not try together.
        let jitter_ms = xxh3_64_with_seed(&job.0.to_le_bytes(), self.tries.into()) % (pause_ms / 4);
        let end_age_ms = self.since_age_ms.saturating_add(limit_ms);
        self.next_try_age_ms = age_ms.saturating_add(pause_ms - jitter_ms).min(end_age_ms);
        self.tries = self.tries.saturating_add(1);
    }

    /// Keeps the gate closed until the age that the store has named, within `limit_ms`.
    pub(crate) fn put_off(&mut self, until_age_ms: u64, limit_ms: u64) {
        let end_age_ms = self.since_age_ms.saturating_add(limit_ms);
        self.next_try_age_ms = self.next_try_age_ms.max(until_age_ms.min(end_age_ms));
    }
}
