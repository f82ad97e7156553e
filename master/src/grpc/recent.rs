//! Answers that are the same for every worker. They are computed at most twice a second, however
//! many workers ask.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long an answer is reused. A worker asks about once a second.
const AGE_MAX: Duration = Duration::from_millis(500);

/// The last answer, and when it was computed.
#[derive(Debug)]
pub(crate) struct Recent<T>(Mutex<Option<(Instant, Arc<T>)>>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> Recent<T> {
    /// Returns the cached answer, or computes a new one if it is too old.
    pub(super) fn get(&self, compute: impl FnOnce() -> T) -> Arc<T> {
        let mut last = self.0.lock();
        if let Some((at, answer)) = &*last
            && at.elapsed() < AGE_MAX
        {
            return Arc::clone(answer);
        }
        let answer = Arc::new(compute());
        *last = Some((Instant::now(), Arc::clone(&answer)));
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn answer_is_computed_again_when_it_is_too_old_and_not_before() {
        let recent = Recent::default();
        assert_eq!(*recent.get(|| 1), 1);
        tokio::time::advance(AGE_MAX / 2).await;
        assert_eq!(*recent.get(|| 2), 1);
        tokio::time::advance(AGE_MAX).await;
        assert_eq!(*recent.get(|| 3), 3);
    }
}
