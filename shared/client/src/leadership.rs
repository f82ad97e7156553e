//! The leader as one client knows it.

use std::time::Duration;

use tokio::time::Instant;

/// The current leader, for progress output and tests. The client learns it from answers, so it is
/// as old as the last answer.
#[derive(Debug, Clone, Default)]
pub struct LeaderView {
    /// `HOST:PORT` of the leader for clients; `None` if no leader is known.
    pub endpoint: Option<String>,
    /// The highest known term; 0 if none is known.
    pub term: u64,
    /// When the client noticed that it has no leader; `None` while a leader answers.
    pub none_since: Option<Instant>,
}

impl LeaderView {
    /// Returns how long there has been no leader, or `None` if there is one.
    #[must_use]
    pub fn gone_for(&self) -> Option<Duration> {
        self.none_since.map(|since| since.elapsed())
    }
}
