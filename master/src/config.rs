//! Settings of a master process, filled in by `vivat master` or by the embedded cluster, and the
//! relations that must hold between them.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use vivat_core::duties::Retention;
use vivat_ground::{Environment, Listener};
use vivat_identity::{Authority, Validity};
use vivat_shared::ids::Seat;

use crate::disk::Disk;
use crate::raft::{RaftLimits, Timing};

/// With fewer than three heartbeats per lease, one lost packet would expire a worker.
pub(crate) const HEARTBEATS_PER_LEASE_MIN: u32 = 3;
/// How long a worker that sends nothing is still considered alive, in milliseconds.
const LEASE_MS: usize = 10_000;
/// Environment variable with which tests shorten the lease, so that a worker is lost sooner.
const LEASE_SET_BY_TESTS: &str = "VIVAT_LEASE_MS";

/// Where a master listens.
#[derive(Debug)]
pub enum Listen {
    /// `HOST:PORT`; port 0 takes a free one.
    Address(String),
    /// A bound listener, for clusters that run within one process.
    Bound(TcpListener),
    /// A listener on a simulated network.
    Other(Listener),
}

impl Default for Listen {
    fn default() -> Self {
        Self::Address("127.0.0.1:0".to_owned())
    }
}

/// A master's settings.
#[derive(Debug)]
pub struct MasterConfig {
    /// The master's place in the configuration (`--id`).
    pub seat: Seat,
    /// The directory for identity, log and snapshots.
    pub dir: PathBuf,
    /// The client and worker services.
    pub listen: Listen,
    /// Raft.
    pub raft: Listen,
    /// `/livez`, `/readyz` and `/metrics`. They are not served if this is `None`.
    pub http: Option<Listen>,
    /// The host name under which others reach this master. By default this is the address that it
    /// listens on.
    pub advertise: Option<String>,
    /// The Raft address of every seat as `HOST:PORT`, including this master's own.
    pub peers: BTreeMap<Seat, String>,
    /// Timeouts of Raft.
    pub timing: Timing,
    /// Limits of Raft.
    pub raft_limits: RaftLimits,
    /// How long a worker that sends nothing is still considered alive.
    pub lease: Duration,
    /// How often workers send heartbeats.
    pub heartbeat: Duration,
    /// How long ended jobs are kept.
    pub retention: Retention,
    /// True if the process that runs this master stores ended jobs before they are forgotten, see
    /// [`crate::leader::Leader::unstored_jobs`].
    pub stores_jobs: bool,
    /// The cluster's certificate authority, which every master has. Without it nothing is
    /// encrypted, and the master listens only on loopback.
    pub authority: Option<Arc<Authority>>,
    /// How long the certificates that it issues are valid.
    pub certificate_life: Duration,
    /// After a worker has been lost for this long, anyone with the party's password may join under
    /// its name with another key. `None` never allows that.
    pub replace_lost_after: Option<Duration>,
    /// The highest priority of jobs of callers that are not admins.
    pub client_priority_max: u8,
    /// A disk to use instead of the directory. [`crate::disk::Memory`] syncs nothing and is only
    /// for clusters that end with their process.
    pub disk: Option<Arc<dyn Disk>>,
    /// Network, threads and wall clock.
    pub environment: Environment,
}

impl MasterConfig {
    /// Creates settings with all defaults, on loopback with free ports.
    #[must_use]
    pub fn new(seat: Seat, dir: PathBuf, peers: BTreeMap<Seat, String>) -> Self {
        let lease_ms = vivat_failpoint::setting(LEASE_SET_BY_TESTS, LEASE_MS) as u64;
        Self {
            seat,
            dir,
            listen: Listen::default(),
            raft: Listen::default(),
            http: None,
            advertise: None,
            peers,
            timing: Timing::default(),
            raft_limits: RaftLimits::default(),
            lease: Duration::from_millis(lease_ms),
            heartbeat: Duration::from_secs(1),
            retention: Retention::default(),
            stores_jobs: false,
            authority: None,
            certificate_life: Validity::LIFE_DEFAULT,
            replace_lost_after: None,
            client_priority_max: 100,
            disk: None,
            environment: Environment::default(),
        }
    }

    /// Checks the relations that Raft does not check itself.
    ///
    /// # Errors
    ///
    /// Returns the first relation that does not hold.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if !self.peers.contains_key(&self.seat) {
            return Err(ConfigError::SeatNotAmongPeers { seat: self.seat });
        }
        if self.heartbeat.is_zero() || self.heartbeat * HEARTBEATS_PER_LEASE_MIN >= self.lease {
            return Err(ConfigError::LeaseTooShort {
                lease_ms: self.lease.as_millis(),
                heartbeat_ms: self.heartbeat.as_millis(),
            });
        }
        if self.lease <= self.timing.lease() {
            return Err(ConfigError::LeaseWithinElection {
                lease_ms: self.lease.as_millis(),
                election_max_ms: self.timing.lease().as_millis(),
            });
        }
        Ok(())
    }
}

/// Settings that contradict one another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The list of peers must name every seat, including this master's own.
    #[error("--peers does not name {seat}, which is this master's own")]
    SeatNotAmongPeers {
        /// The seat.
        seat: Seat,
    },
    /// One lost heartbeat must not expire a worker.
    #[error("a lease of {lease_ms} ms is too short for three heartbeats of {heartbeat_ms} ms")]
    LeaseTooShort {
        /// The configured value.
        lease_ms: u128,
        /// The configured value.
        heartbeat_ms: u128,
    },
    /// An election must not expire a worker.
    #[error(
        "a lease of {lease_ms} ms is not above the longest election timeout, {election_max_ms} ms"
    )]
    LeaseWithinElection {
        /// The configured value.
        lease_ms: u128,
        /// The configured value.
        election_max_ms: u128,
    },
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn config() -> MasterConfig {
        let peers = BTreeMap::from([(Seat(0), "127.0.0.1:1".to_owned())]);
        MasterConfig::new(Seat(0), PathBuf::from("/nowhere"), peers)
    }

    #[test]
    fn defaults_are_valid() {
        assert_eq!(config().validate(), Ok(()));
    }

    #[test]
    fn lease_that_three_heartbeats_fill_is_refused() {
        let mut config = config();
        config.lease = Duration::from_secs(3);
        assert_matches!(config.validate(), Err(ConfigError::LeaseTooShort { .. }));
    }

    #[test]
    fn seat_that_the_peers_do_not_name_is_refused() {
        let mut config = config();
        config.seat = Seat(7);
        let expected = ConfigError::SeatNotAmongPeers { seat: Seat(7) };
        assert_eq!(config.validate(), Err(expected));
    }
}
