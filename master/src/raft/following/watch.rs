//! Reacts to stragglers: this master exits if its own disk is an older copy, and logs once when a
//! voter stops following and once when it follows again.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::ids::{NodeId, Seat};

use super::{Straggler, StragglerReason};
use crate::raft::api::{FatalReason, PeerRaft, Role};
use crate::raft::handle::{Handle, Inner};

/// Returns the last entry that a member acknowledged, according to other masters, if its log ends
/// before that entry.
pub fn forgotten<'a>(
    node_id: NodeId,
    last_index: u64,
    masters: impl Iterator<Item = &'a PeerRaft>,
) -> Option<u64> {
    let acknowledged = masters.filter_map(|raft| raft.follows.acknowledged.get(&node_id));
    acknowledged
        .max()
        .copied()
        .filter(|index| *index > last_index)
}

/// What this master has already logged.
#[derive(Debug, Default)]
pub struct Logged {
    stragglers: BTreeSet<NodeId>,
    /// True if the last check found that this master lacks entries that it had acknowledged.
    forgot: bool,
}

/// Compares what the peers report with this master's own log. Called once a second.
pub fn look(inner: &Inner, masters: &[(NodeId, PeerRaft)], told: &mut Logged) {
    for (_, raft) in masters {
        inner.following.learn(&raft.follows.acknowledged);
    }
    let own = inner.identity.node_id;
    // Read this after the answers arrived. An entry is in the log before it is acknowledged, so the
    // log now has every entry that the answers name, unless it lost some.
    let last_index = inner.metrics().last_log_index.unwrap_or(0);
    let forgotten = forgotten(own, last_index, masters.iter().map(|(_, raft)| raft));
    if let Some(acknowledged) = forgotten.filter(|_| told.forgot) {
        inner.report_fatal(FatalReason::DiskOld {
            seat: inner.identity.seat,
            last_index,
            acknowledged,
        });
    }
    told.forgot = forgotten.is_some();
    tell(inner, told);
}

/// Logs when voters stop or resume following. A leader logs every voter, a follower only itself.
fn tell(inner: &Inner, told: &mut Logged) {
    let own = inner.identity.node_id;
    let stragglers = inner.stragglers();
    let leads = inner.leadership.borrow().is_leader;
    let mut now = BTreeSet::new();
    let membership = inner.metrics().membership_config;
    let seat_of = |node_id: NodeId| {
        let node = membership.membership().get_node(&node_id.0);
        node.map(|node| Seat(node.seat))
    };
    for straggler in stragglers.iter().filter(|it| leads || it.node_id == own) {
        now.insert(straggler.node_id);
        let Some(seat) = seat_of(straggler.node_id) else {
            continue;
        };
        if told.stragglers.contains(&straggler.node_id) {
            continue;
        }
        let hint = match straggler.reason {
            StragglerReason::DiskOld => format!("; see `vivat cluster replace {}`", seat.0),
            StragglerReason::Unreachable | StragglerReason::Behind => String::new(),
        };
        tracing::warn!(
            %seat, node_id = %straggler.node_id, for_ms = straggler.for_ms,
            why = format!("{}{hint}", straggler.reason.text()),
            "a master does not follow, and the cluster may not survive the loss of another one"
        );
    }
    for node_id in told.stragglers.difference(&now) {
        // A master that no longer leads knows nothing about the other voters.
        if let Some(seat) = seat_of(*node_id).filter(|_| leads || *node_id == own) {
            tracing::info!(%seat, %node_id, "a master follows again");
        }
    }
    told.stragglers = now;
}

impl Inner {
    /// Returns the voters that do not follow, as this leader sees them or as this follower's leader
    /// last reported.
    pub fn stragglers(&self) -> Vec<Straggler> {
        let own = self.identity.node_id;
        if self.leadership.borrow().is_leader {
            return self.following.report().stragglers;
        }
        let term = self.leadership.borrow().term;
        let reports = self.peers.others().into_iter().filter_map(|seat| {
            let look = |raft: &PeerRaft| (raft.term, raft.follows.stragglers.clone());
            let leads = |raft: &&PeerRaft| raft.role == Role::Leader && raft.term >= term;
            let last = self
                .peers
                .last(seat, |peer| peer.raft.as_ref().filter(leads).map(look));
            last.flatten()
        });
        let (_, mut stragglers) = reports.max_by_key(|(term, _)| *term).unwrap_or_default();
        // The leader also counts the time for which this master was stopped, so ignore its report
        // on this master just after a start.
        let life = self.following.started_at.elapsed();
        stragglers.retain(|it| it.node_id != own || life > self.following.straggler_after);
        stragglers
    }
}

impl Handle {
    /// Returns the last committed entry that each member is known to have acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> BTreeMap<NodeId, u64> {
        self.inner.following.report().acknowledged
    }

    /// Returns the voters that do not follow, as far as this master knows, with their seats.
    #[must_use]
    pub fn stragglers(&self) -> Vec<(Seat, Straggler)> {
        let stragglers = self.inner.stragglers();
        if stragglers.is_empty() {
            return Vec::new();
        }
        let membership = self.inner.metrics().membership_config;
        let stragglers = stragglers.into_iter().filter_map(|straggler| {
            let node = membership.membership().get_node(&straggler.node_id.0)?;
            Some((Seat(node.seat), straggler))
        });
        stragglers.collect()
    }
}
