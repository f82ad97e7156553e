//! Starts an election early when the leader's process is known to be gone.
//!
//! A follower that hears nothing waits until the leader's lease runs out, and then for a random
//! time, because silence alone does not show whether a leader is dead or slow. A process that has
//! exited can be recognized: its kernel closes its connections at once and refuses new ones, which
//! neither a slow process nor a broken network does. A follower that sees both waits only for the
//! lease.
//!
//! No other condition is skipped. openraft asks for votes only after the lease has run out on this
//! master, and each voter grants the pre-vote only after the lease has run out for it too. So a
//! live leader loses nothing if this module is wrong. Instead of a random time, followers wait for
//! their turn, in the order of their node ids. If no refusal arrives, because the machine died or
//! is behind a firewall, the ordinary timeout applies.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use vivat_shared::ids::{NodeId, Seat};

use super::api::Leadership;
use super::handle::Inner;

/// How many times each follower tries before it leaves the election to the ordinary timeout.
const ROUNDS: u32 = 3;

/// Signals that a leader's stream of entries broke off.
#[derive(Debug, Clone, Default)]
pub struct StreamEnds(Arc<Notify>);

impl StreamEnds {
    /// Returns a guard that a stream must hold as long as it lasts.
    pub fn guard(&self) -> EndGuard {
        EndGuard {
            ends: Arc::clone(&self.0),
            is_closed: false,
        }
    }
}

/// Signals the end of a stream when it is dropped, unless the leader closed the stream. A leader
/// without entries to send closes its streams several times a second, and checking each time
/// whether it is alive would cost a TLS handshake.
#[derive(Debug)]
pub struct EndGuard {
    ends: Arc<Notify>,
    is_closed: bool,
}

impl EndGuard {
    /// Records that the leader closed the stream.
    pub fn close(&mut self) {
        self.is_closed = true;
    }
}

impl Drop for EndGuard {
    fn drop(&mut self) {
        if !self.is_closed {
            self.ends.notify_one();
        }
    }
}

/// Waits for broken streams and reacts to them. Never returns.
pub async fn run(inner: Arc<Inner>, ends: StreamEnds) {
    loop {
        ends.0.notified().await;
        let ended_at = Instant::now();
        let before = *inner.leadership.borrow();
        let Some(leader) = before.leader.filter(|_| !before.is_leader) else {
            continue;
        };
        if is_gone(&inner, leader, ended_at).await {
            stand(&inner, before, ended_at).await;
        }
    }
}

/// Returns true if the leader's process has exited, because its kernel refuses connections. Asks
/// again within the lease while the answer is unclear.
async fn is_gone(inner: &Inner, leader: NodeId, ended_at: Instant) -> bool {
    let metrics = inner.metrics();
    let members = metrics.membership_config.membership();
    let Some(seat) = members.get_node(&leader.0).map(|node| Seat(node.seat)) else {
        return false;
    };
    let step = step(inner);
    while ended_at.elapsed() < inner.timing.lease() {
        match inner.peers.call_anew(seat, step * 2).await {
            // The leader is alive, and will open its stream again.
            Ok(()) => return false,
            Err(status) if is_refused(&status) => return true,
            Err(_) => tokio::time::sleep(step).await,
        }
    }
    false
}

fn is_refused(error: &dyn Error) -> bool {
    let mut cause = error.source();
    while let Some(error) = cause {
        let io = error.downcast_ref::<io::Error>();
        if io.is_some_and(|io| io.kind() == io::ErrorKind::ConnectionRefused) {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Asks for votes as soon as the lease must have run out everywhere, unless there is a new leader
/// or term by then.
async fn stand(inner: &Inner, before: Leadership, ended_at: Instant) {
    let own = inner.identity.node_id.0;
    let metrics = inner.metrics();
    let others = metrics.membership_config.membership().voter_ids();
    let mut standing: Vec<u64> = others
        .filter(|id| before.leader != Some(NodeId(*id)))
        .collect();
    standing.sort_unstable();
    let Some(rank) = standing.iter().position(|id| *id == own) else {
        return;
    };
    let step = step(inner);
    let turns = u32::try_from(standing.len()).unwrap_or(u32::MAX);
    let first = u32::try_from(rank).unwrap_or(u32::MAX);
    let mut leadership = inner.leadership.subscribe();
    // Other followers may have heard the leader's last message a little later.
    let lease_over = ended_at + inner.timing.lease() + step / 4;
    for round in 0..ROUNDS {
        let turn = lease_over + step.saturating_mul(first + turns * round);
        let changed = leadership.wait_for(|now| *now != before);
        if tokio::time::timeout_at(turn, changed).await.is_ok() {
            return;
        }
        if round == 0 {
            tracing::info!(
                term = before.term,
                "the leader's process is gone; asking for votes"
            );
        }
        if inner.raft.trigger().elect(true).await.is_err() {
            return;
        }
    }
}

/// Returns the delay between the turns of two followers. It is several times as long as one vote
/// takes with its disk write.
fn step(inner: &Inner) -> Duration {
    Duration::from_millis(inner.timing.heartbeat_ms) / 2
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn only_a_stream_that_breaks_off_is_told() {
        let ends = StreamEnds::default();
        let mut closed = ends.guard();
        closed.close();
        drop(closed);
        assert!(ends.0.notified().now_or_never().is_none());
        drop(ends.guard());
        assert!(ends.0.notified().now_or_never().is_some());
    }
}
