//! Lets a command line wait for a store that it reads itself, as masters let a job wait.
//!
//! Only a command that needs the bytes asks for that. A preview or a completion must not wait.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_client::Backoff;
use vivat_shared::details::StoreOutage;
use vivat_shared::health::describe_ms;

const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How often a call says that it still waits.
const NOTE_INTERVAL: Duration = Duration::from_mins(1);

/// Like the access to stores, this belongs to the whole process.
static TERMS: Mutex<Option<Terms>> = Mutex::new(None);

#[derive(Debug, Clone, Copy)]
struct Terms {
    limit: Duration,
    note: fn(&str),
}

/// While it exists, the calls of [`super::Stores::for_client`] wait through outages.
#[derive(Debug)]
#[must_use]
pub struct ClientWait(());

impl ClientWait {
    /// Lets each call wait for up to `limit`. `note` shows a line to the user.
    pub fn new(limit: Duration, note: fn(&str)) -> Self {
        *TERMS.lock() = Some(Terms { limit, note });
        Self(())
    }
}

impl Drop for ClientWait {
    fn drop(&mut self) {
        *TERMS.lock() = None;
    }
}

/// The wait of one call.
#[derive(Debug)]
pub(super) struct WaitForStore {
    began: Option<Instant>,
    noted: Option<Instant>,
    backoff: Backoff,
}

impl Default for WaitForStore {
    fn default() -> Self {
        Self {
            began: None,
            noted: None,
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
        }
    }
}

impl WaitForStore {
    /// Waits before another try. Returns false if the command does not wait, or no longer.
    pub(super) async fn pause(&mut self, outage: &StoreOutage) -> bool {
        let terms = *TERMS.lock();
        let Some(Terms { limit, note }) = terms.filter(|terms| !terms.limit.is_zero()) else {
            return false;
        };
        let left = limit.saturating_sub(self.began.get_or_insert_with(Instant::now).elapsed());
        if left.is_zero() {
            // The caller may repeat the call, and must not wait as long again.
            *TERMS.lock() = None;
            return false;
        }

        if self
            .noted
            .is_none_or(|noted| noted.elapsed() >= NOTE_INTERVAL)
        {
            self.noted = Some(Instant::now());
            let StoreOutage { store, answer, .. } = outage;
            note(&format!(
                "waiting for {store}, for up to {} (--outage-wait): {answer}",
                describe(left)
            ));
        }
        let pause = self.backoff.pause().max(outage.retry_after());
        tokio::time::sleep(pause.min(left)).await;
        true
    }

    /// Returns what the error of the call says about the wait, if there was one.
    pub(super) fn describe_end(&self, outage: &StoreOutage) -> String {
        let Some(began) = self.began else {
            return String::new();
        };
        let waited = describe(began.elapsed());
        format!("; waited {waited} for {} (--outage-wait)", outage.store)
    }
}

/// Rounds to the nearest second, so that a wait that has just begun shows its whole limit.
pub(super) fn describe(time: Duration) -> String {
    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    describe_ms(ms.saturating_add(500))
}
