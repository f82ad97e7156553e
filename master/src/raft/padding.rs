//! Makes a link that loses large packets count as broken.
//!
//! Such a link, like a tunnel with a wrong MTU, passes votes and heartbeats but no large entry. A
//! leader behind it would keep its followers from electing another, and never commit again. So each
//! vote, and one append a second, fills a whole packet. The answer returns that padding.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

/// More than an Ethernet frame holds, and too little to delay a heartbeat on a slow link.
pub(super) const PADDING: Bytes = Bytes::from_static(&[0; 2_000]);
/// Replacing a connection that has lost a packet takes longer, so the next one begins with padding.
const INTERVAL: Duration = Duration::from_secs(1);

/// When the appends of one connection were last padded.
#[derive(Debug, Default)]
pub(super) struct AppendPadding(Mutex<Option<Instant>>);

impl AppendPadding {
    /// Returns the padding of the next append, which is mostly empty.
    pub(super) fn next(&self) -> Bytes {
        let mut padded_at = self.0.lock();
        if padded_at.is_some_and(|padded_at| padded_at.elapsed() < INTERVAL) {
            return Bytes::new();
        }
        *padded_at = Some(Instant::now());
        PADDING
    }
}
