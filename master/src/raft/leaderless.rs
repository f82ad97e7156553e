//! Says why there is no leader, and asks for votes less often while elections keep failing.
//!
//! On an overloaded machine a winner is deposed before it has committed anything. A master that
//! does not stand for a while gives it that time. It still votes, so safety does not depend on
//! this.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::{Instant as _, ServerState};
use tokio::time::{Instant, sleep};
use vivat_shared::ids::Seat;

use super::early::StreamEnds;
use super::handle::Inner;

const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// An ordinary election ends within this many of the longest time-outs.
const QUIET_TIMEOUTS: u32 = 4;
/// Split votes waste a term or two even on idle machines.
const FAILED_TERMS_FREE: u64 = 3;
const DOUBLINGS_MAX: u64 = 3;

/// Returns how long a master does not stand after a new term has begun. The seats take turns in
/// being the first, or all would stand at once.
fn pause(timeout: Duration, failed_terms: u64, seat: Seat) -> Duration {
    let Some(doublings) = failed_terms.checked_sub(FAILED_TERMS_FREE + 1) else {
        return Duration::ZERO;
    };
    let turn = ((failed_terms + u64::from(seat.0)) % 5) as u32;
    timeout * (1 << doublings.min(DOUBLINGS_MAX)) * (4 + turn) / 8
}

/// Watches the elections. Never returns.
pub async fn run(inner: Arc<Inner>, ends: StreamEnds) {
    let mut logged = None;
    let timeout = Duration::from_millis(inner.timing.election_max_ms);
    let (mut led_at, mut term_at) = (Instant::now(), Instant::now());
    let (mut term, mut failed_terms, mut log_after) = (0, 0, Duration::ZERO);
    loop {
        sleep(timeout / 4).await;
        let metrics = inner.metrics();
        if std::mem::replace(&mut term, metrics.current_term) != term {
            (term_at, failed_terms) = (Instant::now(), failed_terms + 1);
        }
        let has_committed = metrics
            .last_applied
            .is_some_and(|it| it.leader_id.term == term);
        if has_committed {
            failed_terms = 0;
        }
        let pause = pause(timeout, failed_terms, inner.identity.seat);
        inner
            .raft
            .runtime_config()
            .elect(term_at.elapsed() >= pause);
        // With pre-votes, a master without a majority stays in its term and keeps naming a leader.
        let is_heard = match metrics.state {
            ServerState::Leader => metrics
                .last_quorum_acked
                .is_some_and(|at| at.elapsed() < timeout),
            ServerState::Follower
            | ServerState::Candidate
            | ServerState::Learner
            | ServerState::Shutdown => ends.is_recent(timeout) || metrics.last_log_index != logged,
        };
        logged = metrics.last_log_index;
        let is_alone = metrics.membership_config.membership().voter_ids().count() == 1;
        if metrics.state == ServerState::Learner || has_committed && (is_heard || is_alone) {
            (led_at, log_after) = (Instant::now(), timeout * QUIET_TIMEOUTS);
        } else if led_at.elapsed() >= log_after.max(timeout * QUIET_TIMEOUTS) {
            log_after = led_at.elapsed() + LOG_INTERVAL;
            let reason = reason(&inner, timeout).await;
            let (seconds, pause_ms) = (led_at.elapsed().as_secs(), pause.as_millis());
            tracing::warn!(seconds, term, failed_terms, pause_ms, reason, "no leader");
        }
    }
}

async fn reason(inner: &Inner, deadline: Duration) -> String {
    let metrics = inner.metrics();
    let seats = metrics
        .membership_config
        .membership()
        .nodes()
        .map(|(_, it)| Seat(it.seat));
    let calls = seats
        .filter(|seat| *seat != inner.identity.seat)
        .map(|seat| async move {
            let error = inner.peers.call_anew(seat, deadline).await.err()?;
            Some(format!("{seat} does not answer ({})", error.message()))
        });
    let silent: Vec<String> = join_all(calls).await.into_iter().flatten().collect();
    match silent.is_empty() {
        true => "all masters answer, but votes or entries come too late: check processors and \
                 disks, or raise --election-min-ms and --election-max-ms"
            .to_owned(),
        false => silent.join("; "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_begin_after_some_failed_terms_and_grow_to_a_bound() {
        let ms = |terms, seat| pause(Duration::from_secs(1), terms, Seat(seat)).as_millis();
        assert_eq!(
            [3, 4, 6, 9, 999].map(|terms| ms(terms, 0)),
            [0, 1_000, 2_500, 8_000, 8_000]
        );
        assert_eq!([0, 1, 2].map(|seat| ms(10, seat)), [4_000, 5_000, 6_000]);
    }
}
