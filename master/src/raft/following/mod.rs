//! Records which voters follow the leader, and how much of the log each member has had on its disk.
//!
//! A leader reads both from Raft's replication progress. The acknowledged indexes outlive the
//! leader: masters exchange them once a second, and each keeps the highest index. A member that
//! returns with a shorter log runs on an older copy of its disk. It has lost entries that it had
//! acknowledged, and perhaps a vote, so it must exit as if its disk were lost.
//!
//! Only committed entries count, because the next leader may truncate the rest. This data is not
//! stored on disk, so it is gone after all masters were stopped at once.

mod watch;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::{Instant as _, RaftMetrics};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use vivat_shared::ids::NodeId;

use super::types::TypeConfig;

pub use self::watch::{Logged, forgotten, look};
pub use self::wire::{acknowledged_to_proto, follows_from_proto, stragglers_to_proto};

/// How long a voter may lag or stay silent before it counts as a straggler. A restart takes less.
const STRAGGLER_AFTER_MIN: Duration = Duration::from_secs(5);
/// The same limit in leases, for clusters with long timeouts.
const STRAGGLER_AFTER_LEASES: u32 = 5;

/// Why a voter does not follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StragglerReason {
    /// It does not answer the leader.
    Unreachable,
    /// It answers, but lacks entries that were committed long ago.
    Behind,
    /// Its log lacks entries that it had acknowledged.
    DiskOld,
}

impl StragglerReason {
    /// Returns the word for JSON and metrics.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Behind => "behind",
            Self::DiskOld => "disk-old",
        }
    }

    /// Returns a sentence about the voter.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Unreachable => "it does not answer the leader",
            Self::Behind => "it has not caught up",
            Self::DiskOld => "its disk is an older copy and lacks entries that it acknowledged",
        }
    }
}

/// A voter that does not follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Straggler {
    /// The voter.
    pub node_id: NodeId,
    /// How long ago it last followed.
    pub for_ms: u64,
    /// Why it does not follow.
    pub reason: StragglerReason,
}

/// What a master tells its peers about the members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Follows {
    /// The last committed entry that each member acknowledged.
    pub acknowledged: BTreeMap<NodeId, u64>,
    /// Voters that do not follow. Empty unless this master leads.
    pub stragglers: Vec<Straggler>,
}

/// How well the members follow. See the module.
#[derive(Debug)]
pub struct Following {
    started_at: Instant,
    straggler_after: Duration,
    known: Mutex<FollowerStates>,
}

#[derive(Debug, Default)]
struct FollowerStates {
    members: BTreeSet<NodeId>,
    acknowledged: BTreeMap<NodeId, u64>,
    leading: Option<Leading>,
}

/// What a leader knows about the other members in its term.
#[derive(Debug)]
struct Leading {
    term: u64,
    followers: BTreeMap<NodeId, Follower>,
}

#[derive(Debug, Clone)]
struct Follower {
    votes: bool,
    matched: u64,
    /// When the leader sent the last message that was answered.
    answered_at: Instant,
    /// The index that was committed at `reached_at`. The follower must reach it in time.
    goal: u64,
    reached_at: Instant,
    /// When the follower last lacked an entry that it had acknowledged.
    disk_old_at: Option<Instant>,
}

/// One reading of a leader's replication progress.
#[derive(Debug)]
struct Sight {
    term: u64,
    committed: u64,
    followers: Vec<(NodeId, Observation)>,
}

#[derive(Debug, Clone, Copy)]
struct Observation {
    votes: bool,
    matched: u64,
    answered_at: Option<Instant>,
}

impl Following {
    /// Creates an empty record.
    pub fn new(lease: Duration) -> Self {
        Self {
            started_at: Instant::now(),
            straggler_after: STRAGGLER_AFTER_MIN.max(lease * STRAGGLER_AFTER_LEASES),
            known: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, FollowerStates> {
        self.known.lock()
    }

    /// Updates the record from Raft's replication progress.
    pub fn note(&self, metrics: &RaftMetrics<TypeConfig>) {
        let now = Instant::now();
        let sight = sight(metrics, now);
        let mut known = self.lock();
        let members = metrics.membership_config.nodes();
        known.members = members.map(|(id, _)| NodeId(*id)).collect();
        known.note(sight, now);
    }

    /// Merges what another master remembers.
    pub fn learn(&self, acknowledged: &BTreeMap<NodeId, u64>) {
        self.lock().learn(acknowledged);
    }

    /// Returns what this master tells its peers.
    pub fn report(&self) -> Follows {
        let known = self.lock();
        Follows {
            acknowledged: known.acknowledged.clone(),
            stragglers: known.stragglers(self.straggler_after, Instant::now()),
        }
    }

    /// Returns true if a follower lacks an entry that it acknowledged to this leader.
    ///
    /// openraft assumes that this never happens: it would send the entries after the missing ones
    /// for ever, and a build with assertions would stop the leader.
    pub fn is_disk_old(&self, term: u64, node_id: NodeId, lacks: u64) -> bool {
        let mut known = self.lock();
        let leading = known.leading.as_mut().filter(|it| it.term == term);
        let follower = leading.and_then(|it| it.followers.get_mut(&node_id));
        let Some(follower) = follower.filter(|it| it.matched >= lacks && lacks > 0) else {
            return false;
        };
        follower.disk_old_at = Some(Instant::now());
        true
    }
}

/// Returns the replication progress, or `None` if this master does not lead.
fn sight(metrics: &RaftMetrics<TypeConfig>, now: Instant) -> Option<Sight> {
    let (replication, heartbeat) = (metrics.replication.as_ref()?, metrics.heartbeat.as_ref()?);
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let followers = replication.iter().map(|(id, matched)| {
        let answered = heartbeat.get(id).and_then(Option::as_ref);
        let seen = Observation {
            votes: voters.contains(id) && *id != metrics.id,
            matched: matched.as_ref().map_or(0, |matched| matched.index),
            answered_at: answered.and_then(|at| now.checked_sub(at.elapsed())),
        };
        (NodeId(*id), seen)
    });
    Some(Sight {
        term: metrics.current_term,
        committed: metrics.local_committed.map_or(0, |id| id.index),
        followers: followers.collect(),
    })
}

impl FollowerStates {
    fn note(&mut self, sight: Option<Sight>, now: Instant) {
        let former = self.leading.take();
        let Some(sight) = sight else { return };
        let former = former.filter(|former| former.term == sight.term);
        let mut followers = former.map(|former| former.followers).unwrap_or_default();
        followers.retain(|id, _| sight.followers.iter().any(|(seen, _)| seen == id));
        for (node_id, seen) in &sight.followers {
            let kept = seen.matched.min(sight.committed);
            self.remember(*node_id, kept);
            let follower = followers.entry(*node_id).or_insert(Follower {
                votes: seen.votes,
                matched: 0,
                answered_at: now,
                goal: sight.committed,
                reached_at: now,
                disk_old_at: None,
            });
            follower.votes = seen.votes;
            follower.matched = seen.matched;
            if let Some(at) = seen.answered_at {
                follower.answered_at = follower.answered_at.max(at);
            }
            if follower.matched >= follower.goal {
                follower.goal = sight.committed;
                follower.reached_at = now;
            }
        }
        let term = sight.term;
        self.leading = Some(Leading { term, followers });
    }

    fn learn(&mut self, acknowledged: &BTreeMap<NodeId, u64>) {
        for (node_id, index) in acknowledged {
            self.remember(*node_id, *index);
        }
    }

    /// Remembers an acknowledged index if the node is a member. Node ids are never used again, so
    /// the map stays small.
    fn remember(&mut self, node_id: NodeId, index: u64) {
        let members = &self.members;
        self.acknowledged.retain(|id, _| members.contains(id));
        if index > 0 && self.members.contains(&node_id) {
            let known = self.acknowledged.entry(node_id).or_default();
            *known = index.max(*known);
        }
    }

    fn stragglers(&self, straggler_after: Duration, now: Instant) -> Vec<Straggler> {
        let followers = self.leading.iter().flat_map(|leading| &leading.followers);
        let voters = followers.filter(|(_, follower)| follower.votes);
        let stragglers = voters.filter_map(|(node_id, follower)| {
            let silence = now.saturating_duration_since(follower.answered_at);
            let behind = match follower.matched < follower.goal {
                true => now.saturating_duration_since(follower.reached_at),
                false => Duration::ZERO,
            };
            let longest = silence.max(behind);
            let lacked = follower.disk_old_at;
            let reason = if lacked.is_some_and(|at| at > follower.answered_at) {
                StragglerReason::DiskOld
            } else if silence > straggler_after {
                StragglerReason::Unreachable
            } else {
                StragglerReason::Behind
            };
            (longest > straggler_after).then(|| Straggler {
                node_id: *node_id,
                for_ms: millis(longest),
                reason,
            })
        });
        stragglers.collect()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRAGGLER_AFTER: Duration = Duration::from_secs(5);
    const OTHER: NodeId = NodeId(2);

    fn known() -> FollowerStates {
        FollowerStates {
            members: [NodeId(1), OTHER].into(),
            ..FollowerStates::default()
        }
    }

    fn sight(term: u64, committed: u64, matched: u64, answered_at: Option<Instant>) -> Sight {
        let seen = Observation {
            votes: true,
            matched,
            answered_at,
        };
        Sight {
            term,
            committed,
            followers: vec![(OTHER, seen)],
        }
    }

    fn reason(known: &FollowerStates, now: Instant) -> Option<StragglerReason> {
        let stragglers = known.stragglers(STRAGGLER_AFTER, now);
        stragglers.first().map(|straggler| straggler.reason)
    }

    #[test]
    fn only_what_is_committed_and_acknowledged_is_remembered() {
        let (mut known, now) = (known(), Instant::now());
        known.note(Some(sight(1, 7, 9, None)), now);
        assert_eq!(known.acknowledged[&OTHER], 7);
        // The next leader has truncated entries 8 and 9, and has sent nothing yet.
        known.note(Some(sight(2, 9, 0, None)), now);
        assert_eq!(known.acknowledged[&OTHER], 7);
        known.learn(&[(OTHER, 8), (NodeId(99), 8)].into());
        assert_eq!(known.acknowledged, [(OTHER, 8)].into());
    }

    #[test]
    fn voter_that_keeps_up_some_seconds_late_follows() {
        let (mut known, began) = (known(), Instant::now());
        for second in 0..60 {
            let now = began + Duration::from_secs(second);
            let matched = (second * 100).saturating_sub(300);
            known.note(Some(sight(1, second * 100, matched, Some(now))), now);
            assert_eq!(reason(&known, now), None, "after {second} s");
        }
    }

    #[test]
    fn voter_that_stands_still_or_is_silent_does_not_follow() {
        let (mut known, began) = (known(), Instant::now());
        known.note(Some(sight(1, 10, 10, Some(began))), began);
        let later = began + Duration::from_secs(4);
        known.note(Some(sight(1, 20, 10, Some(later))), later);
        assert_eq!(reason(&known, later), None);
        let late = began + Duration::from_secs(20);
        known.note(Some(sight(1, 20, 10, Some(late))), late);
        assert_eq!(reason(&known, late), Some(StragglerReason::Behind));
        known.note(Some(sight(1, 20, 20, Some(late))), late);
        assert_eq!(reason(&known, late), None);
        let silent = late + Duration::from_secs(6);
        known.note(Some(sight(1, 20, 20, Some(late))), silent);
        assert_eq!(reason(&known, silent), Some(StragglerReason::Unreachable));
        known.note(None, silent);
        assert_eq!(reason(&known, silent), None, "it does not lead any more");
    }
}
