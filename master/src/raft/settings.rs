//! Raft's settings with their defaults, units and reasons, and the relations that must hold between
//! them.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use vivat_core::Level;

/// A snapshot fails if its transfer makes no progress for three quarters of this time. openraft's
/// default of 200 ms is too short for a busy disk.
const INSTALL_SNAPSHOT_TIMEOUT_MS: u64 = 30_000;
/// Maximum number of entries in one append call. With at most 64 KiB each they arrive within one
/// heartbeat interval.
const PAYLOAD_ENTRIES_MAX: u64 = 16;
/// A new learner that lags by more entries than this has not caught up.
pub(super) const LEARNER_LAG_ENTRIES: u64 = 1_000;
/// A purge removes at least this many entries.
const PURGE_BATCH_ENTRIES: u64 = 1_000;
/// Pauses after failed calls. openraft's own pauses grow to a second.
const BACKOFF: &str = "50ms 100ms 200ms ..500ms";

/// The timeouts of Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The time between two heartbeats of a leader, and the deadline of an append.
    pub heartbeat_ms: u64,
    /// The minimum time that a follower waits, after its leader's lease has run out, before it asks
    /// for votes.
    pub election_min_ms: u64,
    /// The longest such time, and the length of a leader's lease.
    pub election_max_ms: u64,
    /// The deadline of an accepted proposal. After it, the outcome is unknown.
    pub propose_deadline_ms: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_min_ms: 300,
            election_max_ms: 600,
            propose_deadline_ms: 5_000,
        }
    }
}

impl Timing {
    /// Returns timeouts for masters with CPU cores of their own. Failover then takes half the time.
    #[must_use]
    pub fn fast() -> Self {
        Self {
            heartbeat_ms: 50,
            election_min_ms: 150,
            election_max_ms: 300,
            ..Self::default()
        }
    }

    /// Returns [`Self::propose_deadline_ms`] as a duration.
    #[must_use]
    pub fn propose_deadline(&self) -> Duration {
        Duration::from_millis(self.propose_deadline_ms)
    }

    /// Returns the lease. A leader that no majority has answered for this long must not serve.
    #[must_use]
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }
}

/// The limits of Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftLimits {
    /// The cluster does not rise above this level, so that masters can go back to an older release.
    pub level_max: Level,
    /// Maximum number of proposals that are accepted and not yet applied.
    pub in_flight_max: u32,
    /// Maximum number of entries between two snapshots. The state is small, and the log should stay
    /// short.
    pub snapshot_interval_entries: u64,
    /// A snapshot is taken earlier if a restart would replay too many bytes of proposals. The
    /// threshold is this value or a quarter of the last snapshot's size, whichever is larger. A
    /// master applies that much in a fraction of a second.
    pub replay_bytes_min: u64,
    /// Applied entries that stay in the log after a snapshot, for followers that were away for a
    /// moment.
    pub log_margin_entries: u64,
    /// The same margin in bytes. The smaller of the two applies.
    pub log_margin_bytes: u64,
}

impl Default for RaftLimits {
    fn default() -> Self {
        Self {
            level_max: Level::NEWEST,
            in_flight_max: 256,
            snapshot_interval_entries: 20_000,
            replay_bytes_min: 4 * 1024 * 1024,
            log_margin_entries: 20_000,
            log_margin_bytes: 64 * 1024 * 1024,
        }
    }
}

impl RaftLimits {
    /// Returns how many entries a purge must always leave. A purge that overtakes a queued apply
    /// stops the Raft core (openraft #2116).
    #[must_use]
    pub fn kept_entries_min(&self) -> u64 {
        u64::from(self.in_flight_max) * 2
    }

    /// Returns the minimum number of entries that a purge removes, because each purge is a separate
    /// write.
    pub(super) fn purge_batch_entries(&self) -> u64 {
        PURGE_BATCH_ENTRIES.min(self.snapshot_interval_entries)
    }
}

/// Settings that contradict one another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A lost heartbeat must not start an election.
    #[error(
        "the shortest election timeout, {election_min_ms} ms, is not twice the heartbeat, \
         {heartbeat_ms} ms"
    )]
    ElectionTooShort {
        /// The configured value.
        election_min_ms: u64,
        /// The configured value.
        heartbeat_ms: u64,
    },
    /// Equal timeouts split votes for ever.
    #[error(
        "the longest election timeout, {election_max_ms} ms, is not above the shortest, \
         {election_min_ms} ms"
    )]
    ElectionRangeEmpty {
        /// The configured value.
        election_min_ms: u64,
        /// The configured value.
        election_max_ms: u64,
    },
    /// This setting must not be zero.
    #[error("`{setting}` is 0")]
    Zero {
        /// The name of the setting.
        setting: &'static str,
    },
    /// A proposal must outlive one election.
    #[error(
        "the proposal deadline, {propose_deadline_ms} ms, is not above the longest election \
         timeout, {election_max_ms} ms"
    )]
    DeadlineTooShort {
        /// The configured value.
        propose_deadline_ms: u64,
        /// The configured value.
        election_max_ms: u64,
    },
    /// The log must keep entries that may still wait to be applied.
    #[error(
        "the log margin, {log_margin_entries} entries, is below twice the proposals in flight, \
         {in_flight_max}"
    )]
    MarginTooSmall {
        /// The configured value.
        log_margin_entries: u64,
        /// The configured value.
        in_flight_max: u32,
    },
    /// openraft refuses the settings.
    #[error("openraft refuses the settings: {problem}")]
    Refused {
        /// The problem in openraft's words.
        problem: String,
    },
}

/// Checks the relations between the settings.
///
/// # Errors
///
/// Returns the first relation that does not hold.
pub fn validate(timing: &Timing, limits: &RaftLimits) -> Result<(), ConfigError> {
    let zero = [
        ("heartbeat", timing.heartbeat_ms),
        ("in-flight proposals", u64::from(limits.in_flight_max)),
        ("snapshot interval", limits.snapshot_interval_entries),
        ("snapshot interval in bytes", limits.replay_bytes_min),
        ("log margin in bytes", limits.log_margin_bytes),
    ]
    .into_iter()
    .find(|(_, value)| *value == 0);
    if let Some((setting, _)) = zero {
        return Err(ConfigError::Zero { setting });
    }
    if timing.election_min_ms < timing.heartbeat_ms.saturating_mul(2) {
        return Err(ConfigError::ElectionTooShort {
            election_min_ms: timing.election_min_ms,
            heartbeat_ms: timing.heartbeat_ms,
        });
    }
    if timing.election_max_ms <= timing.election_min_ms {
        return Err(ConfigError::ElectionRangeEmpty {
            election_min_ms: timing.election_min_ms,
            election_max_ms: timing.election_max_ms,
        });
    }
    if timing.propose_deadline_ms <= timing.election_max_ms {
        return Err(ConfigError::DeadlineTooShort {
            propose_deadline_ms: timing.propose_deadline_ms,
            election_max_ms: timing.election_max_ms,
        });
    }
    if limits.log_margin_entries < limits.kept_entries_min() {
        return Err(ConfigError::MarginTooSmall {
            log_margin_entries: limits.log_margin_entries,
            in_flight_max: limits.in_flight_max,
        });
    }
    Ok(())
}

/// Returns openraft's configuration for these settings.
pub(crate) fn openraft_config(timing: &Timing, limits: &RaftLimits) -> Result<Config, ConfigError> {
    validate(timing, limits)?;
    let config = Config {
        cluster_name: "vivat".to_owned(),
        heartbeat_interval: timing.heartbeat_ms,
        election_timeout_min: timing.election_min_ms,
        election_timeout_max: timing.election_max_ms,
        enable_pre_vote: Some(true),
        // The committed index is not flushed, so a restarted leader must be elected again.
        enable_leader_restore: Some(false),
        // We also ask for snapshots by the size of the entries. See `replay.rs`.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(limits.snapshot_interval_entries),
        // We purge the log ourselves, with a margin. See `duties.rs`.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: LEARNER_LAG_ENTRIES,
        max_payload_entries: PAYLOAD_ENTRIES_MAX,
        install_snapshot_timeout: INSTALL_SNAPSHOT_TIMEOUT_MS,
        snapshot_max_chunk_size: super::wire::SNAPSHOT_CHUNK_BYTES as u64,
        // A leader without a majority pauses its heartbeats from time to time. Otherwise a follower
        // that still gets its messages would never vote for another leader, even if its vote
        // completed a majority.
        quorum_loss_probe_interval: Some(timing.election_max_ms.saturating_mul(2)),
        backoff: Some(BACKOFF.to_owned()),
        ..Config::default()
    };
    config.validate().map_err(|source| ConfigError::Refused {
        problem: source.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_and_the_fast_profile_are_valid() {
        assert!(openraft_config(&Timing::default(), &RaftLimits::default()).is_ok());
        assert!(openraft_config(&Timing::fast(), &RaftLimits::default()).is_ok());
    }

    #[test]
    fn election_within_two_heartbeats_is_refused() {
        let timing = Timing {
            heartbeat_ms: 200,
            ..Timing::default()
        };
        assert_eq!(
            validate(&timing, &RaftLimits::default()),
            Err(ConfigError::ElectionTooShort {
                election_min_ms: 300,
                heartbeat_ms: 200
            })
        );
    }

    #[test]
    fn margin_below_twice_the_proposals_in_flight_is_refused() {
        let limits = RaftLimits {
            log_margin_entries: 100,
            ..RaftLimits::default()
        };
        assert_eq!(
            validate(&Timing::default(), &limits),
            Err(ConfigError::MarginTooSmall {
                log_margin_entries: 100,
                in_flight_max: 256
            })
        );
    }
}
