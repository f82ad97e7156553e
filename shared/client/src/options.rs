//! Timeouts and pauses of a client.

use std::time::Duration;

use vivat_ground::Transport;

/// Settings of a [`crate::LeaderClient`]. The defaults suit everything except tests.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// Time limit for connecting to a master. It is short, because a dead address may never answer,
    /// and another master may be the leader.
    pub connect_timeout: Duration,
    /// First pause before a busy leader is asked again. When no leader was found, the first pause
    /// is a quarter of this.
    pub backoff_min: Duration,
    /// Maximum pause, both for a busy leader and for a missing one. When a leader dies, a new one
    /// may be found this much later.
    pub backoff_max: Duration,
    /// How often an open connection is checked with a ping, even if it is idle.
    pub keepalive_interval: Duration,
    /// How long the answer to such a ping may take.
    pub keepalive_timeout: Duration,
    /// Time limit for a request to the leader including all tries. [`crate::LeaderClient::call`]
    /// takes its own limit instead.
    pub call_budget: Duration,
    /// Time limit for a single try at one master.
    pub try_timeout: Duration,
    /// How to connect to masters.
    pub transport: Transport,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_millis(300),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_millis(100),
            keepalive_interval: Duration::from_secs(2),
            keepalive_timeout: Duration::from_secs(2),
            call_budget: Duration::from_secs(10),
            try_timeout: Duration::from_secs(3),
            transport: Transport::default(),
        }
    }
}
