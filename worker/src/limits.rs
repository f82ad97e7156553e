//! Applies the limits that a machine's owner sets, and reports which one is the bottleneck.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_ground::{Throttle, WallClock};
use vivat_shared::view::WorkerLimit;

use crate::config::WorkerConfig;
use crate::hours::Hours;
use crate::shared_attempts::SharedAttempts;

/// The disk counts as full if at most this percentage of the limit for blocks is left for datasets.
const DISK_LEFT_PERCENT: u64 = 5;
/// The bandwidth limit counts as reached if transfers waited for `1 / WAITED_SHARE` of the time.
const WAITED_SHARE: u32 = 2;

/// Limits that a control group cannot enforce: hours and bandwidth.
#[derive(Debug)]
pub(crate) struct Limits {
    hours: Option<Hours>,
    throttle: Option<Throttle>,
    clock: WallClock,
    looked_at: Mutex<Instant>,
}

/// Disk and memory use, measured elsewhere in the worker.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shortages {
    /// Bytes that blocks may take on the disk.
    pub(crate) disk_bytes: u64,
    /// Bytes that are left for datasets, if the disk tells.
    pub(crate) room_bytes: Option<u64>,
    /// Fetched segments were written to files because memory was short.
    pub(crate) memory: bool,
}

/// Takes the limits from a worker's settings, and applies the bandwidth limit to its connections.
pub(crate) fn from_config(config: &mut WorkerConfig) -> Limits {
    let throttle = config.bandwidth_bytes_per_second.map(Throttle::new);
    let transport = std::mem::take(&mut config.environment.transport);
    config.environment.transport = transport.throttled(throttle.clone());
    Limits {
        hours: config.hours.take(),
        throttle,
        clock: config.environment.clock.clone(),
        looked_at: Mutex::new(Instant::now()),
    }
}

impl Limits {
    /// Pauses or resumes the worker according to its hours. Returns the most important limit that
    /// slows it down now.
    pub(crate) fn look(
        &self,
        attempts: &SharedAttempts,
        shortages: Shortages,
    ) -> Option<WorkerLimit> {
        let rests = self
            .hours
            .as_ref()
            .is_some_and(|hours| !hours.are_on(&self.clock));
        if attempts.read(|held| held.is_resting()) != rests {
            tracing::info!(rests, "the owner's hours begin or end");
            attempts.change(|held| held.rest(rests));
        }
        let since = self.since_last();
        let waited = self.throttle.as_ref().map(Throttle::take_waited);
        let room_min = shortages.disk_bytes / 100 * DISK_LEFT_PERCENT;
        if rests {
            Some(WorkerLimit::Hours)
        } else if shortages.disk_bytes > 0
            && shortages.room_bytes.is_some_and(|room| room <= room_min)
        {
            Some(WorkerLimit::Disk)
        } else if waited.is_some_and(|waited| waited * WAITED_SHARE >= since) {
            Some(WorkerLimit::Bandwidth)
        } else if shortages.memory {
            Some(WorkerLimit::Memory)
        } else {
            let waits = attempts.read(|held| held.waits_for_slots());
            waits.then_some(WorkerLimit::Cores)
        }
    }

    fn since_last(&self) -> Duration {
        let now = Instant::now();
        let mut looked_at = self.looked_at.lock();
        now.saturating_duration_since(std::mem::replace(&mut *looked_at, now))
    }
}
