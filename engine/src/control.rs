//! What a running task shares with its worker: its progress, and the request to stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use vivat_shared::view::RunningCounts;

use vivat_mapreduce::StopSignal;

use crate::error::EngineError;

/// How much of a task is done. The engine updates it, and the worker reads it.
#[derive(Debug, Default)]
pub struct Progress {
    bytes: AtomicU64,
    records: AtomicU64,
    inputs_succeeded: AtomicU64,
    inputs_failed: AtomicU64,
    /// [`PAST_RECALL`] and [`ABANDONED`]. They are one word, so only one side wins a race.
    gate: AtomicU64,
    status: Mutex<Option<Arc<dyn StatusSource>>>,
}

/// Knows the status of a task. Another thread asks, because the task may be too busy to tell.
pub trait StatusSource: std::fmt::Debug + Send + Sync {
    /// Returns one line for the user, if there is something to say.
    fn status(&self) -> Option<String>;
}

impl StatusSource for Option<String> {
    fn status(&self) -> Option<String> {
        self.clone()
    }
}

const PAST_RECALL: u64 = 1;
const ABANDONED: u64 = 2;

impl Progress {
    /// Bytes of input done.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Records of input done.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.records.load(Ordering::Relaxed)
    }

    /// Returns the records, and the whole inputs that are done.
    #[must_use]
    pub fn counts(&self) -> RunningCounts {
        RunningCounts {
            records: self.records(),
            inputs_succeeded: self.inputs_succeeded.load(Ordering::Relaxed),
            inputs_failed: self.inputs_failed.load(Ordering::Relaxed),
        }
    }

    /// Replaces the source of the task's status.
    pub fn set_status(&self, source: Arc<dyn StatusSource>) {
        *self.status.lock() = Some(source);
    }

    /// Returns the task's status, if it has one.
    #[must_use]
    pub fn status(&self) -> Option<String> {
        self.status.lock().as_ref()?.status()
    }

    /// Counts a whole input as done.
    pub fn end_input(&self, has_failed: bool) {
        let count = if has_failed {
            &self.inputs_failed
        } else {
            &self.inputs_succeeded
        };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// Resets the progress to an earlier value, because the work since then is repeated.
    pub(crate) fn put_back(&self, bytes: u64, records: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
        self.records.store(records, Ordering::Relaxed);
    }

    /// Counts input as done.
    pub fn add(&self, bytes: u64, records: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.records.fetch_add(records, Ordering::Relaxed);
    }

    /// Announces that the attempt is about to do something that must not happen twice. Returns
    /// false if the attempt was abandoned. Then it must stop, because another one may do the same.
    #[must_use]
    pub fn pass_recall(&self) -> bool {
        self.gate.fetch_or(PAST_RECALL, Ordering::SeqCst) & ABANDONED == 0
    }

    /// Returns true if the attempt has begun something that must not happen twice.
    #[must_use]
    pub fn is_past_recall(&self) -> bool {
        self.gate.load(Ordering::SeqCst) == PAST_RECALL
    }

    /// Abandons the attempt, unless it is past recall. Returns true if it is abandoned.
    pub fn abandon(&self) -> bool {
        let ordering = Ordering::SeqCst;
        self.gate.compare_exchange(0, ABANDONED, ordering, ordering) != Err(PAST_RECALL)
    }

    /// Abandons the attempt, even if it is past recall.
    pub fn abandon_anyway(&self) {
        self.gate.fetch_or(ABANDONED, Ordering::SeqCst);
    }
}

/// Tells a running task to stop. The task notices after a few thousand records at most.
/// Clones are the same flag.
#[derive(Debug, Clone, Default)]
pub struct CancelFlag(Arc<AtomicBool>);

impl CancelFlag {
    /// Asks the task to stop.
    pub fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns true if the task was asked to stop.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn check(&self) -> Result<(), EngineError> {
        if self.is_cancelled() {
            Err(EngineError::Cancelled)
        } else {
            Ok(())
        }
    }
}

impl StopSignal for CancelFlag {
    fn is_stopped(&self) -> bool {
        self.is_cancelled()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempt_is_either_abandoned_or_past_recall() {
        let abandoned = Progress::default();
        assert!(abandoned.abandon() && !abandoned.pass_recall());
        assert!(abandoned.abandon() && !abandoned.is_past_recall());

        let past = Progress::default();
        assert!(past.pass_recall() && !past.abandon());
        assert!(past.pass_recall() && past.is_past_recall());
        past.abandon_anyway();
        assert!(past.abandon() && !past.pass_recall());
    }
}
