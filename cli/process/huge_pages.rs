//! Decides when a process that runs queries begins to use huge pages.
//!
//! Queries fill large hash tables with new memory, where huge pages save most page faults. But the
//! kernel clears all 2 MiB of a page at its first use, and the threads of a starting cluster use
//! little of theirs. So the start gets small pages.

use std::time::Duration;

/// About the time that an embedded cluster needs to start and to plan a query.
const START_TIME: Duration = Duration::from_millis(30);

/// Waits for the start to pass, and then turns huge pages on with `allow_huge_pages`.
pub async fn allow_after_start(allow_huge_pages: impl FnOnce(bool)) {
    tokio::time::sleep(START_TIME).await;
    allow_huge_pages(true);
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn huge_pages_begin_only_after_the_start() {
        let is_allowed = Cell::new(false);
        let mut waiting = pin!(allow_after_start(|allows| is_allowed.set(allows)));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(!is_allowed.get());
        waiting.await;
        assert!(is_allowed.get());
    }
}
