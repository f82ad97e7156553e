//! Raises the cluster's level once every master can read the next one.
//!
//! A new leader checks this before it opens. So a cluster that is new, or whose last master was
//! just upgraded, has the right level for its first request. The leader then keeps checking until
//! the newest level is reached.

use std::sync::Arc;
use std::time::Duration;

use vivat_core::Level;
use vivat_core::command::Command;

use super::Leader;
use crate::raft::{Handle, ProposeError};

/// How often the other masters are polled.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// Deadline for their answers. A master that is starting on a busy machine may need seconds.
const ANSWER_DEADLINE: Duration = Duration::from_secs(3);
/// The deadline while workers wait for the leader to open.
const FAILOVER_DEADLINE: Duration = Duration::from_millis(300);

/// Raises the level when possible, until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    while leader.raft.level() < Level::NEWEST {
        let later = async {
            tokio::time::sleep(ASK_EVERY).await;
            raise(&leader.raft, leader.term, ANSWER_DEADLINE).await
        };
        let Some(raised) = leader.closed.run_until_cancelled(later).await else {
            return;
        };
        if let Err(error) = raised {
            tracing::debug!(term = leader.term, error = %error, "level not raised");
        }
    }
    leader.closed.cancelled().await;
}

/// Raises the level before a leader opens. A new cluster waits for slow masters, or it would refuse
/// its first requests as if those masters were too old.
pub(super) async fn raise_before_opening(raft: &Handle, term: u64) -> Result<(), ProposeError> {
    let is_new = raft.read(|state| state.workers().next().is_none());
    let deadline = match is_new {
        true => ANSWER_DEADLINE,
        false => FAILOVER_DEADLINE,
    };
    raise(raft, term, deadline).await
}

/// Raises the level to the highest one that every master can read. Does nothing if a master does
/// not answer.
async fn raise(raft: &Handle, term: u64, deadline: Duration) -> Result<(), ProposeError> {
    let level = raft.level();
    if level >= Level::NEWEST {
        return Ok(());
    }
    let described = raft.describe_peers(deadline).await;
    let read = described
        .iter()
        .map(|(_, peer)| peer.as_ref().map(|peer| peer.reads));
    let Some(Some(to)) = read.min() else {
        return Ok(());
    };
    let to = to.min(Level::NEWEST);
    if to <= level {
        return Ok(());
    }
    let needs = to.needs().to_owned();
    tracing::info!(level = to.0, needs, "every master reads the next level");
    let raise = Command::RaiseLevel { term, to, needs };
    raft.propose(Some(term), vec![raise]).await.map(|_| ())
}
