//! Lets tests shorten the times of the checks of health.

use std::time::Duration;

use vivat_shared::health::SPEED_SET_BY_TESTS;

/// Returns the time itself, unless a test has asked for a fraction of it.
pub(crate) fn scaled(time: Duration) -> Duration {
    let speed = vivat_failpoint::setting(SPEED_SET_BY_TESTS, 1);
    time / u32::try_from(speed).unwrap_or(u32::MAX).max(1)
}
