//! Calls the workers that the leader names, to find out whether this worker reaches them.
//!
//! Any answer counts, also a refusal. The leader decides who is at fault.
//!
//! A link with a wrong MTU passes only small packets, so the calls of a busy worker are large. An
//! idle one saves that traffic, unless its last call has failed.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_ground::Transport;
use vivat_proto::v1;
use vivat_proto::v1::segment_service_client::SegmentServiceClient;

use crate::holders::Holders;
use crate::speed::scaled;

const INTERVAL: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(4);
/// A test that speeds up the checks does not speed up the machine.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
const PEERS_MAX: usize = 32;
/// More than a jumbo frame holds.
static PADDING: [u8; 10_000] = [0; _];

/// The checks of other workers.
#[derive(Debug)]
pub(crate) struct PeerChecks {
    /// These connections carry no data, so no transfer delays a call.
    channels: Holders,
    peers: Mutex<Vec<Peer>>,
}

#[derive(Debug, Clone)]
struct Peer {
    named: v1::WorkerAddress,
    state: PeerState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerState {
    NotCalled,
    Answered,
    FailingSince(Instant),
}

impl PeerChecks {
    pub(crate) fn new(transport: &Transport) -> Self {
        Self {
            channels: Holders::new(transport.clone().throttled(None)),
            peers: Mutex::default(),
        }
    }

    /// Sets the workers to call. Those that were named before keep their results.
    pub(super) fn replace(&self, mut named: Vec<v1::WorkerAddress>) {
        named.truncate(PEERS_MAX);
        let mut peers = self.peers.lock();
        for gone in peers.extract_if(.., |peer| !named.contains(&peer.named)) {
            self.channels.give_up(&gone.named.address);
        }
        for named in named {
            if peers.iter().all(|peer| peer.named != named) {
                let state = PeerState::NotCalled;
                peers.push(Peer { named, state });
            }
        }
    }

    /// Returns the result for each worker that has been called.
    pub(super) fn results(&self, now: Instant) -> Vec<v1::PeerCheck> {
        let peers = self.peers.lock();
        peers.iter().filter_map(|peer| peer.result(now)).collect()
    }

    /// Calls the workers again and again.
    pub(super) async fn run(&self, is_busy: impl Fn() -> bool) -> Infallible {
        let (interval, timeout) = (scaled(INTERVAL), scaled(TIMEOUT).max(TIMEOUT_MIN));
        loop {
            let began = Instant::now();
            self.check_all(timeout, is_busy()).await;
            tokio::time::sleep_until(began + interval).await;
        }
    }

    async fn check_all(&self, timeout: Duration, is_busy: bool) {
        let peers = self.peers.lock().clone();
        join_all(peers.iter().map(|peer| self.check(peer, timeout, is_busy))).await;
    }

    async fn check(&self, peer: &Peer, timeout: Duration, is_busy: bool) {
        let began = Instant::now();
        let named = &peer.named;
        let is_large = is_busy || matches!(peer.state, PeerState::FailingSince(_));
        let padding = Bytes::from_static(if is_large { &PADDING } else { &[] });
        let has_answered = tokio::time::timeout(timeout, self.ping(&named.address, padding)).await;
        let has_answered = has_answered.unwrap_or(false);
        if !has_answered {
            tracing::debug!(address = named.address, "another worker does not answer");
            self.channels.give_up(&named.address);
        }

        let mut peers = self.peers.lock();
        if let Some(peer) = peers.iter_mut().find(|peer| peer.named == *named) {
            peer.state = match peer.state {
                _ if has_answered => PeerState::Answered,
                PeerState::NotCalled | PeerState::Answered => PeerState::FailingSince(began),
                PeerState::FailingSince(since) => PeerState::FailingSince(since),
            };
        }
    }

    /// Returns true if the other side has answered.
    async fn ping(&self, address: &str, padding: Bytes) -> bool {
        let Some(channel) = self.channels.get(address) else {
            return false;
        };
        let mut client = SegmentServiceClient::new(channel);
        match client.ping(v1::PingRequest { padding }).await {
            Ok(_) => true,
            // An error of the connection has a source. One that the other side has sent has none.
            Err(error) => error.source().is_none(),
        }
    }
}

impl Peer {
    fn result(&self, now: Instant) -> Option<v1::PeerCheck> {
        let failing_ms = match self.state {
            PeerState::NotCalled => return None,
            PeerState::Answered => 0,
            PeerState::FailingSince(since) => {
                let time = now.saturating_duration_since(since);
                u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1)
            }
        };
        Some(v1::PeerCheck {
            peer: Some(v1::WorkerEpoch {
                worker: self.named.worker,
                epoch: self.named.epoch,
            }),
            failing_ms,
        })
    }
}

#[cfg(test)]
mod tests {
    use tonic::service::Routes;
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;

    use super::*;

    #[tokio::test]
    async fn older_worker_counts_as_reached_and_one_that_hangs_up_does_not() {
        let bind = || tokio::net::TcpListener::bind("127.0.0.1:0");
        let (older, broken) = (bind().await.unwrap(), bind().await.unwrap());
        let named = [(1, &older), (2, &broken)].map(|(worker, listener)| v1::WorkerAddress {
            worker,
            epoch: 1,
            address: listener.local_addr().unwrap().to_string(),
        });
        let without_ping = Server::builder().add_routes(Routes::default());
        tokio::spawn(without_ping.serve_with_incoming(TcpIncoming::from(older)));
        tokio::spawn(async move { while broken.accept().await.is_ok() {} });

        let checks = PeerChecks::new(&Transport::default());
        checks.replace(named.to_vec());
        assert_eq!(checks.results(Instant::now()), []);
        checks.check_all(Duration::from_secs(60), true).await;
        let first_failure = checks.peers.lock()[1].state;
        checks.replace(named.to_vec());
        checks.check_all(Duration::from_secs(60), true).await;

        let results = checks.results(Instant::now());
        assert!(results[0].failing_ms == 0 && results[1].failing_ms > 0);
        assert_eq!(checks.peers.lock()[1].state, first_failure);
        checks.replace(Vec::new());
        assert_eq!(checks.results(Instant::now()), []);
    }
}
