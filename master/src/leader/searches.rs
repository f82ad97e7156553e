//! Caches job searches, because clients repeat them.
//!
//! An open web page repeats its search every few seconds. Searching the texts of ten thousand jobs
//! takes a few milliseconds, during which no entry is applied. So recent searches are cached, and a
//! repeated search checks only new jobs.

use parking_lot::{Mutex, MutexGuard};
use vivat_core::view::{JobsFound, TextSearch};
use vivat_shared::caller::Caller;
use vivat_shared::job_query::JobQuery;

use super::Leader;
use super::error::LeaderError;

/// Maximum number of cached searches. Each takes eight bytes per matching job.
const KEPT_MAX: usize = 8;

/// The last searches, the oldest first. All callers share them, because permissions are checked
/// separately.
#[derive(Default)]
pub(super) struct Searches(Mutex<Vec<TextSearch>>);

impl Searches {
    fn kept(&self) -> MutexGuard<'_, Vec<TextSearch>> {
        // Nothing panics while the lock is held.
        self.0.lock()
    }

    /// Removes and returns the cached search for a text, or starts a new one.
    fn take(&self, text: &str) -> TextSearch {
        let mut kept = self.kept();
        let known = kept.iter().position(|search| search.is_for(text));
        match known {
            Some(place) => kept.remove(place),
            None => TextSearch::new(text),
        }
    }

    fn keep(&self, search: TextSearch) {
        let mut kept = self.kept();
        if kept.len() >= KEPT_MAX {
            kept.remove(0);
        }
        kept.push(search);
    }
}

impl Leader {
    /// Returns the jobs that a caller may see and that match, at most `limit`.
    ///
    /// # Errors
    ///
    /// The same as [`Self::read_decided`].
    pub(crate) async fn find_jobs(
        &self,
        caller: &Caller,
        query: &JobQuery,
        limit: usize,
    ) -> Result<JobsFound, LeaderError> {
        let text = &query.filter.text;
        let mut search = self.searches.take(text);
        let found = self
            .read_decided(|state, liveness| search.find_jobs(state, liveness, caller, query, limit))
            .await;
        if !text.is_empty() {
            self.searches.keep(search);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_searches_are_kept() {
        let searches = Searches::default();
        for number in 0..=KEPT_MAX {
            searches.keep(TextSearch::new(&format!("Text {number}")));
        }
        assert_eq!(searches.kept().len(), KEPT_MAX);
        assert!(!searches.kept().iter().any(|kept| kept.is_for("text 0")));
        assert!(searches.take("TEXT 1").is_for("text 1"));
        assert_eq!(searches.kept().len(), KEPT_MAX - 1, "it was not taken out");
    }
}
