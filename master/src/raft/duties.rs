//! Background work of a node: it watches its core and its disk, asks for snapshots, purges its log,
//! compares its state with its peers', and notices when it was removed from the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftMetrics, ServerState};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use vivat_core::HashPoint;
use vivat_shared::ids::NodeId;

use super::api::{AppliedMembership, FatalReason, Leadership, PeerRaft};
use super::handle::Inner;
use super::settings::RaftLimits;
use super::types::TypeConfig;
use super::{following, membership};
use crate::identity::Stage;
use crate::storage::{LogStore, StorageError};

/// Pause between two comparisons with the peers.
const COMPARE_EVERY: Duration = Duration::from_secs(1);
/// Deadline for a peer's answer.
const COMPARE_DEADLINE: Duration = Duration::from_millis(500);
/// A master that got no message from a leader for this long checks whether it was removed from the
/// cluster. A joining master never checks: some peers do not know it yet, but it hears from the
/// leader.
const RETIRED_AFTER: Duration = Duration::from_secs(3);
/// How many other replicas must agree on a different hash before this replica counts as wrong.
const WITNESSES_MIN: usize = 2;

/// Follows the core: who leads, whether the core still runs, whether a snapshot is due, and what to
/// purge. Ends with the core.
pub async fn watch_core(inner: Arc<Inner>, store: Arc<dyn LogStore>) {
    let mut metrics = inner.raft.metrics();
    let mut asked = 0;
    let mut asked_after = None;
    let (mut followed, mut is_told) = (None, false);
    loop {
        let now = metrics.borrow_and_update().clone();
        inner.leadership.send_if_modified(|last| {
            let next = leadership(&now);
            let changed = *last != next;
            *last = next;
            changed
        });
        if let Err(error) = &now.running_state {
            report_core(&inner, &*store, error.to_string());
            return;
        }
        inner.following.note(&now);
        note_membership(&inner, &now).await;
        if *now.membership_config.log_id() != followed {
            followed = *now.membership_config.log_id();
            membership::follow(&inner, &now.membership_config, &mut is_told);
        }
        // openraft ignores a request while it builds a snapshot. So ask once after each snapshot.
        let covered = now.snapshot.map_or(0, |last| last.index + 1);
        if asked_after != Some(covered)
            && inner.shared.replay().is_due(inner.limits.replay_bytes_min)
        {
            asked_after = Some(covered);
            // This fails only if the core has stopped, which is checked below.
            let _ = inner.raft.trigger().snapshot().await;
        }
        if let Some(upto) = due_purge(&inner.limits, &*store, &now, asked) {
            asked = upto;
            // This fails only if the core has stopped, which is checked below.
            let _ = inner.raft.trigger().purge_log(upto).await;
        }
        if metrics.changed().await.is_err() {
            report_core(&inner, &*store, "it ended without an error".to_owned());
            return;
        }
    }
}

fn report_core(inner: &Inner, store: &dyn LogStore, problem: String) {
    inner.leadership.send_modify(|last| last.is_leader = false);
    // If the core died of a disk error, the disk's own error says more.
    let reason = match store.failure().borrow().clone() {
        Some(error) => FatalReason::Storage(error),
        None => FatalReason::Core { problem },
    };
    inner.report_fatal(reason);
}

fn leadership(metrics: &RaftMetrics<TypeConfig>) -> Leadership {
    let running = metrics.running_state.is_ok();
    Leadership {
        term: metrics.current_term,
        leader: metrics.current_leader.map(NodeId),
        is_leader: running
            && metrics.state == ServerState::Leader
            && metrics.current_leader == Some(metrics.id),
    }
}

/// Records that this master has a log or a vote. From then on an empty log means a lost disk.
async fn note_membership(inner: &Inner, metrics: &RaftMetrics<TypeConfig>) {
    if metrics.last_log_index.is_none() && metrics.current_term == 0 {
        return;
    }
    inner.local.set_initialized();
    let Some(mut identity) = inner.local.identity() else {
        return;
    };
    let level = inner.shared.level();
    if identity.stage != Stage::Member || identity.level < level {
        identity.stage = Stage::Member;
        identity.level = identity.level.max(level);
        // Both fields are only safeguards. If this fails, the next change or start writes them
        // again.
        if let Err(error) = inner.local.save(identity).await {
            tracing::warn!(error = %error, "cannot note the membership");
        }
    }
}

/// Returns the last entry to purge now. Entries are purged once they are applied and in a snapshot,
/// except for a margin.
///
/// openraft's core stops if a purge overtakes an apply that is still queued, so the margin is at
/// least twice what can be in flight. A purge that was `asked` for is not repeated: openraft delays
/// it while a follower is being sent those entries, and each request would update the metrics and
/// so trigger another request.
fn due_purge(
    limits: &RaftLimits,
    store: &dyn LogStore,
    metrics: &RaftMetrics<TypeConfig>,
    asked: u64,
) -> Option<u64> {
    let (snapshot, applied) = (metrics.snapshot?, metrics.last_applied?);
    let purged = metrics.purged.map_or(0, |purged| purged.index);
    // No new snapshot exists since the last purge.
    if snapshot.index <= purged {
        return None;
    }
    let keep_from = store.keep_from(
        limits.log_margin_entries,
        limits.log_margin_bytes,
        limits.kept_entries_min(),
    );
    let upto = keep_from
        .saturating_sub(1)
        .min(snapshot.index)
        .min(applied.index);
    // Purge in batches, because each purge is a separate write.
    (upto > asked && upto >= purged + limits.purge_batch_entries()).then_some(upto)
}

/// Watches the disk. Its first error ends the replica.
pub fn watch_disk(inner: Arc<Inner>, store: &dyn LogStore) -> impl Future<Output = ()> + use<> {
    let failure = store.failure();
    report_disk(inner, failure)
}

async fn report_disk(inner: Arc<Inner>, mut failure: watch::Receiver<Option<Arc<StorageError>>>) {
    if let Ok(found) = failure.wait_for(Option::is_some).await {
        let error = found.clone();
        drop(found);
        if let Some(error) = error {
            inner.report_fatal(FatalReason::Storage(error));
        }
    }
}

/// Watches the state machine. A panic in `apply` ends the replica at once.
pub async fn watch_machine(inner: Arc<Inner>) {
    let mut panicked = inner.shared.panicked();
    if panicked.wait_for(|panicked| *panicked).await.is_ok() {
        inner.report_fatal(FatalReason::Core {
            problem: "apply panicked".to_owned(),
        });
    }
}

/// Compares the chained hash with the peers' until the process ends.
pub async fn compare_hashes(inner: Arc<Inner>) {
    let mut ticks = tokio::time::interval(COMPARE_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut told = following::Logged::default();
    while !inner.stopping.load(Ordering::Acquire) {
        ticks.tick().await;
        let calls = inner.peers.others().into_iter().map(|seat| {
            let inner = Arc::clone(&inner);
            async move { inner.peers.describe(seat, COMPARE_DEADLINE).await.ok() }
        });
        let answers = futures_util::future::join_all(calls).await;
        let cluster_id = inner.identity.cluster_id;
        let masters: Vec<(NodeId, PeerRaft)> = answers
            .into_iter()
            .flatten()
            .filter_map(|answer| {
                let (cluster, node_id) = answer.membership?;
                (cluster == cluster_id).then_some((node_id, answer.raft?))
            })
            .collect();
        following::look(&inner, &masters, &mut told);
        let ours = inner.shared.membership();
        if is_retired(&inner, ours.as_ref(), &masters) {
            let node_id = inner.identity.node_id;
            inner.report_fatal(FatalReason::Retired { node_id });
            return;
        }
        let is_member =
            |node_id: &NodeId| ours.as_ref().is_none_or(|it| it.node_ids.contains(node_id));
        let theirs: Vec<Vec<HashPoint>> = masters
            .into_iter()
            // A master that was removed, or that predates a restore from backup, has different
            // hashes.
            .filter(|(node_id, _)| is_member(node_id))
            .map(|(_, raft)| raft.hash_points)
            .collect();
        if let Some(reason) = divergence(&inner.shared.hash_points(), &theirs) {
            inner.report_fatal(reason);
            return;
        }
    }
}

/// Returns true if no leader contacts this master, and a peer has a membership that excludes it and
/// is at least as new as this master's. Node ids are never used again.
fn is_retired(
    inner: &Inner,
    ours: Option<&AppliedMembership>,
    masters: &[(NodeId, PeerRaft)],
) -> bool {
    let leads = inner.leadership.borrow().is_leader;
    let Some(ours) = ours.filter(|_| !leads && inner.shared.latency().leaderless() > RETIRED_AFTER)
    else {
        return false;
    };
    knows_us_gone(
        inner.identity.node_id,
        ours,
        masters.iter().map(|(_, raft)| raft),
    )
}

fn knows_us_gone<'a>(
    node_id: NodeId,
    ours: &AppliedMembership,
    mut masters: impl Iterator<Item = &'a PeerRaft>,
) -> bool {
    masters.any(|raft| {
        let theirs = raft.membership.as_ref();
        let without_us = theirs.is_some_and(|theirs| {
            theirs.log_id >= ours.log_id && !theirs.node_ids.contains(&node_id)
        });
        without_us
            && !raft
                .joining
                .values()
                .any(|joining| *joining == Some(node_id))
    })
}

/// Returns the first index at which two other replicas agree on a hash that differs from ours.
fn divergence(ours: &[HashPoint], theirs: &[Vec<HashPoint>]) -> Option<FatalReason> {
    let mut votes: BTreeMap<(u64, u64), usize> = BTreeMap::new();
    for point in theirs.iter().flatten() {
        *votes.entry((point.index, point.hash)).or_default() += 1;
    }
    ours.iter().find_map(|point| {
        let against = votes.iter().find(|((index, hash), witnesses)| {
            *index == point.index && *hash != point.hash && **witnesses >= WITNESSES_MIN
        });
        against.map(|((index, hash), _)| FatalReason::Diverged {
            index: *index,
            ours: point.hash,
            theirs: *hash,
        })
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use bytes::Bytes;
    use vivat_shared::ids::Seat;

    use super::super::api::{Follows, Role};
    use super::super::types::{LogId, committed_leader};
    use super::*;
    use crate::storage::memory_log::SyncMode;
    use crate::storage::{MemoryLog, Record};

    fn points(pairs: &[(u64, u64)]) -> Vec<HashPoint> {
        let points = pairs.iter().map(|(index, hash)| HashPoint {
            index: *index,
            hash: *hash,
        });
        points.collect()
    }

    #[test]
    fn two_that_agree_against_us_at_one_index_are_a_divergence() {
        let ours = points(&[(64, 1), (128, 2)]);
        let theirs = [points(&[(64, 1), (128, 3)]), points(&[(128, 3), (192, 4)])];
        assert_matches!(
            divergence(&ours, &theirs),
            Some(FatalReason::Diverged {
                index: 128,
                ours: 2,
                theirs: 3
            })
        );
    }

    fn membership(index: u64, ids: &[u64]) -> AppliedMembership {
        AppliedMembership {
            log_id: (1, index),
            node_ids: ids.iter().copied().map(NodeId).collect(),
        }
    }

    fn peer(membership: AppliedMembership, joining: Option<u64>) -> PeerRaft {
        PeerRaft {
            role: Role::Follower,
            term: 1,
            leader: None,
            last_log_index: 9,
            committed: 9,
            applied_index: 9,
            snapshot_index: 0,
            purged_index: 0,
            hash_points: Vec::new(),
            membership: Some(membership),
            joining: [(Seat(1), joining.map(NodeId))].into(),
            follows: Follows::default(),
            newest_hash: None,
        }
    }

    #[test]
    fn master_is_retired_by_a_later_membership_without_it() {
        let ours = membership(5, &[1, 2, 3]);
        let gone = |raft: PeerRaft| knows_us_gone(NodeId(2), &ours, [&raft].into_iter());
        assert!(gone(peer(membership(9, &[1, 3, 77]), None)));
        assert!(!gone(peer(membership(9, &[1, 2, 3, 77]), None)));
        // An older membership, and a master that is still joining.
        assert!(!gone(peer(membership(4, &[1, 3]), None)));
        assert!(!gone(peer(membership(9, &[1, 3]), Some(2))));
    }

    fn log_id(index: u64) -> LogId {
        LogId::new(committed_leader(1), index)
    }

    /// Found by seed 1 of the whole-system simulation: a leader whose follower was cut off repeated
    /// the same purge request as fast as its core could run.
    #[test]
    fn purge_that_has_to_wait_for_a_follower_is_asked_for_once() {
        let store = MemoryLog::new(SyncMode::AtOnce);
        let record = |index| Record {
            index,
            bytes: Bytes::from_static(b"entry"),
        };
        store.append((1..=1_000).map(record).collect(), Box::new(|_| {}));
        let limits = RaftLimits {
            in_flight_max: 10,
            snapshot_interval_entries: 50,
            log_margin_entries: 20,
            ..RaftLimits::default()
        };
        let mut metrics = RaftMetrics::new_initial(1);
        metrics.last_applied = Some(log_id(1_000));
        metrics.snapshot = Some(log_id(900));
        assert_eq!(due_purge(&limits, &store, &metrics, 0), Some(900));
        assert_eq!(due_purge(&limits, &store, &metrics, 900), None);
        metrics.snapshot = Some(log_id(960));
        assert_eq!(due_purge(&limits, &store, &metrics, 900), Some(960));
    }

    #[test]
    fn one_witness_two_disagreeing_ones_or_other_indexes_are_none() {
        let ours = points(&[(64, 1)]);
        assert!(divergence(&ours, &[points(&[(64, 2)])]).is_none());
        let disagreeing = [points(&[(64, 2)]), points(&[(64, 3)])];
        assert!(divergence(&ours, &disagreeing).is_none());
        let elsewhere = [points(&[(128, 2)]), points(&[(128, 2)])];
        assert!(divergence(&ours, &elsewhere).is_none());
    }
}
