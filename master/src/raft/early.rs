//! Starts an election early when the leader's process is known to be gone.
//!
//! A follower that hears nothing waits until the leader's lease runs out, and then for a random
//! time, because silence alone does not show whether a leader is dead or slow. A process that has
//! exited can be recognized: its kernel closes its connections at once and refuses new ones, which
//! neither a slow process nor a broken network does. A follower that sees both waits only for the
//! lease. A leader may also exit between two streams, so a follower checks, too, if none follows.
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

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use vivat_shared::ids::{NodeId, Seat};

use super::api::Leadership;
use super::handle::Inner;

/// How many times each follower tries before it leaves the election to the ordinary timeout.
const ROUNDS: u32 = 3;

/// The leader is checked if no stream has ended for this many heartbeats. Each heartbeat is a
/// stream.
const SILENT_HEARTBEATS: u32 = 3;

/// Signals the ends of a leader's streams of entries.
#[derive(Debug, Clone, Default)]
pub struct StreamEnds(Arc<Signals>);

#[derive(Debug, Default)]
struct Signals {
    broken: Notify,
    /// When the last stream ended, whether it broke off or was closed.
    ended_at: watch::Sender<Option<Instant>>,
}

impl StreamEnds {
    /// Returns true if a stream, such as a heartbeat, has ended within this time.
    pub fn is_recent(&self, within: Duration) -> bool {
        self.0
            .ended_at
            .borrow()
            .is_some_and(|at| at.elapsed() < within)
    }

    /// Returns a guard that a stream must hold as long as it lasts.
    pub fn guard(&self) -> EndGuard {
        EndGuard {
            ends: Arc::clone(&self.0),
            is_closed: false,
        }
    }

    /// Waits until a stream breaks off, or until no other stream has ended for `silence` after the
    /// last one. Returns when that stream ended.
    async fn next(
        &self,
        ended_at: &mut watch::Receiver<Option<Instant>>,
        silence: Duration,
    ) -> Instant {
        let silent = async {
            // `changed` cannot fail, because `self` has the sender.
            let _changed = ended_at.changed().await;
            while timeout(silence, ended_at.changed()).await.is_ok() {}
            ended_at.borrow().unwrap_or_else(Instant::now)
        };
        tokio::select! {
            biased;
            () = self.0.broken.notified() => Instant::now(),
            at = silent => at,
        }
    }
}

/// Signals the end of a stream when it is dropped, unless the leader closed the stream. A leader
/// without entries to send closes its streams several times a second, and checking each time
/// whether it is alive would cost a TLS handshake.
#[derive(Debug)]
pub struct EndGuard {
    ends: Arc<Signals>,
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
            self.ends.broken.notify_one();
        }
        self.ends.ended_at.send_replace(Some(Instant::now()));
    }
}

/// Waits for broken or missing streams and reacts to them. Never returns.
pub async fn run(inner: Arc<Inner>, ends: StreamEnds) {
    let silence = Duration::from_millis(inner.timing.heartbeat_ms) * SILENT_HEARTBEATS;
    let mut last_end = ends.0.ended_at.subscribe();
    loop {
        let ended_at = ends.next(&mut last_end, silence).await;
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
    use super::*;

    const SILENCE: Duration = Duration::from_millis(300);

    #[tokio::test(start_paused = true)]
    async fn broken_stream_is_signalled_at_once_and_a_closed_one_only_if_no_other_follows() {
        let ends = StreamEnds::default();
        let mut last_end = ends.0.ended_at.subscribe();
        let began = Instant::now();
        let heartbeats = async {
            for _ in 0..10 {
                tokio::time::sleep(SILENCE / 3).await;
                ends.guard().close();
            }
        };
        let (ended_at, ()) = tokio::join!(ends.next(&mut last_end, SILENCE), heartbeats);
        assert_eq!(ended_at - began, SILENCE / 3 * 10);
        assert_eq!(ended_at.elapsed(), SILENCE);
        let again = timeout(SILENCE * 10, ends.next(&mut last_end, SILENCE));
        assert!(again.await.is_err(), "one silence is signalled once");
        let broken_at = Instant::now();
        drop(ends.guard());
        assert_eq!(ends.next(&mut last_end, SILENCE).await, broken_at);
        assert_eq!(Instant::now(), broken_at);
    }
}
