//! A cache for an answer that several pages need. Concurrent callers share one request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// With more keys than this, those with stale answers are dropped.
const KEYS_MAX: usize = 64;

/// The cached answer to one request.
pub struct Recent<T> {
    last: Mutex<Option<(T, Instant)>>,
    /// Held while a request is in flight.
    turn: Semaphore,
}

impl<T: Clone> Recent<T> {
    /// Creates an empty cache.
    pub fn new() -> Self {
        Self {
            last: Mutex::new(None),
            turn: Semaphore::new(1),
        }
    }

    /// Returns the cached answer, or awaits `ask` if there is no fresh one. Concurrent callers wait
    /// for the same answer. `ask` also returns how long its answer stays fresh.
    pub async fn get(&self, ask: impl Future<Output = (T, Duration)>) -> T {
        if let Some(answer) = self.last() {
            return answer;
        }
        // The semaphore is never closed. If this future is dropped, the next caller asks.
        let _turn = self.turn.acquire().await;
        if let Some(answer) = self.last() {
            return answer;
        }
        let (answer, good_for) = ask.await;
        let until = Instant::now() + good_for;
        *self.last.lock() = Some((answer.clone(), until));
        answer
    }

    /// Returns the cached answer if it is still fresh.
    pub fn last(&self) -> Option<T> {
        let last = self.last.lock();
        let good = last.as_ref().filter(|(_, until)| *until > Instant::now());
        good.map(|(answer, _)| answer.clone())
    }
}

/// A [`Recent`] answer for each key.
pub struct RecentByKey<K, T>(Mutex<BTreeMap<K, Arc<Recent<T>>>>);

impl<K: Ord, T: Clone> RecentByKey<K, T> {
    pub fn new() -> Self {
        Self(Mutex::default())
    }

    /// Returns the cache of one key.
    pub fn entry(&self, key: K) -> Arc<Recent<T>> {
        let mut answers = self.0.lock();
        if answers.len() >= KEYS_MAX {
            answers.retain(|_, recent| recent.last().is_some());
        }
        Arc::clone(
            answers
                .entry(key)
                .or_insert_with(|| Arc::new(Recent::new())),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn callers_at_the_same_time_share_one_answer() {
        let asked = AtomicU32::new(0);
        let recent = Recent::new();
        let ask = || async {
            // Let the other callers arrive while this request is in flight.
            tokio::task::yield_now().await;
            (asked.fetch_add(1, Ordering::Relaxed), LONG)
        };
        let answers = tokio::join!(recent.get(ask()), recent.get(ask()), recent.get(ask()));
        assert_eq!(answers, (0, 0, 0));
        assert_eq!(asked.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn old_answer_is_not_used() {
        let recent = Recent::new();
        assert_eq!(recent.get(async { (1, Duration::ZERO) }).await, 1);
        assert_eq!(recent.get(async { (2, LONG) }).await, 2);
        assert_eq!(recent.get(async { (3, LONG) }).await, 2);
    }
}
