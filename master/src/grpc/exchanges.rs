//! Password exchanges of machines that join a party, and rate limits for callers without an
//! identity. Their calls cost signatures and a round trip to the other masters.
//!
//! To slow down password guessing, tries are limited for each address and for all addresses
//! together. Exchanges are lost when leadership moves, and callers then start again.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_identity::party::Common;

use super::rate_limiter::RateLimiter;

/// Long-term rate limit for callers without an identity: one call every 20 ms for each address, or
/// 50 a second.
const CALL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of such calls in a burst. A whole rack of machines may join from behind one
/// address.
const CALLS_AT_ONCE_MAX: u32 = 500;
/// Long-term limit of password tries from one address: one every 6 s.
const TRY_INTERVAL: Duration = Duration::from_secs(6);
/// Maximum number of tries in a burst from one address.
const TRIES_AT_ONCE_MAX: u32 = 5;
/// Long-term limit of tries from all addresses together: one a second, or 86,400 a day.
const ALL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of tries in a burst from all addresses together.
const ALL_AT_ONCE_MAX: u32 = 60;
/// Deadline for the second half of an exchange.
const EXCHANGE_DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of exchanges in progress. A new one replaces the oldest.
const EXCHANGES_MAX: usize = 256;

#[derive(Debug)]
struct State {
    /// Exchanges in progress, by their random number, with the time at which each began.
    under_way: BTreeMap<u64, (Instant, Common)>,
    calls: RateLimiter<Option<IpAddr>>,
    by_address: RateLimiter<Option<IpAddr>>,
    of_all: RateLimiter<()>,
}

/// Exchanges in progress and rate limits. See the module.
#[derive(Debug)]
pub(crate) struct Exchanges(Mutex<State>);

impl Default for Exchanges {
    fn default() -> Self {
        Self(Mutex::new(State {
            under_way: BTreeMap::new(),
            calls: RateLimiter::new(CALL_INTERVAL, CALLS_AT_ONCE_MAX),
            by_address: RateLimiter::new(TRY_INTERVAL, TRIES_AT_ONCE_MAX),
            of_all: RateLimiter::new(ALL_INTERVAL, ALL_AT_ONCE_MAX),
        }))
    }
}

impl Exchanges {
    /// Counts a call without an identity. Returns false if there were too many.
    pub(super) fn may_call(&self, address: Option<IpAddr>) -> bool {
        self.0.lock().calls.allows(&address, Instant::now())
    }

    /// Counts a password try. Returns false if there were too many.
    pub(super) fn may_try(&self, address: Option<IpAddr>) -> bool {
        let (mut state, now) = (self.0.lock(), Instant::now());
        state.by_address.allows(&address, now) && state.of_all.allows(&(), now)
    }

    /// Stores the first half of an exchange. Its random number reveals nothing about other
    /// exchanges.
    pub(super) fn begin(&self, common: Common) -> u64 {
        let (mut state, now) = (self.0.lock(), Instant::now());
        state
            .under_way
            .retain(|_, (began, _)| now.duration_since(*began) < EXCHANGE_DEADLINE);
        if state.under_way.len() >= EXCHANGES_MAX {
            let oldest = state.under_way.iter().min_by_key(|(_, (began, _))| *began);
            if let Some(oldest) = oldest.map(|(number, _)| *number) {
                state.under_way.remove(&oldest);
            }
        }
        let number = rand::random();
        state.under_way.insert(number, (now, common));
        number
    }

    /// Removes and returns the first half of an exchange, unless it has expired.
    pub(super) fn end(&self, exchange: u64) -> Option<Common> {
        let (began, common) = self.0.lock().under_way.remove(&exchange)?;
        (began.elapsed() < EXCHANGE_DEADLINE).then_some(common)
    }
}
