//! Runs openraft's own storage tests on both stores, and tests the ways in which a core can die.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::testing::blank_ent;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{RaftLogReader, StorageError};
use tempfile::TempDir;
use vivat_core::command::Command;
use vivat_ground::{Environment, Threads};
use vivat_shared::ids::{ClusterId, JobId, Seat};

use super::api::FatalReason;
use super::following::Following;
use super::log::RaftLog;
use super::machine::{Machine, Shared};
use super::network::Network;
use super::peers::Peers;
use super::server::OurRaft;
use super::types::{Entry, Payload, Snapshot, SnapshotMeta, TypeConfig, Vote};
use super::{Node, NodeConfig, RaftLimits, Timing, settings};
use crate::disk::{Disk, Memory};
use crate::storage::memory_log::SyncMode;
use crate::storage::{LogStore, MemoryLog, SledLog, SnapshotFiles};

const TIMEOUT: Duration = Duration::from_secs(20);

fn machine(dir: &TempDir) -> Machine {
    let files = SnapshotFiles::open(&dir.path().join("snapshots")).unwrap();
    Machine::new(Arc::new(Shared::new()), Arc::new(files), Threads::Own)
}

struct OnSled;

impl StoreBuilder<TypeConfig, RaftLog, Machine, TempDir> for OnSled {
    async fn build(&self) -> Result<(TempDir, RaftLog, Machine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let store = SledLog::open(&dir.path().join("log")).unwrap();
        let machine = machine(&dir);
        Ok((dir, RaftLog::new(Arc::new(store)), machine))
    }
}

struct InMemory;

impl StoreBuilder<TypeConfig, RaftLog, Machine> for InMemory {
    async fn build(&self) -> Result<((), RaftLog, Machine), StorageError<TypeConfig>> {
        let disk = Memory::default();
        let snapshots = disk.snapshots().unwrap();
        let machine = Machine::new(Arc::new(Shared::new()), snapshots, Threads::Own);
        Ok(((), RaftLog::new(disk.log().unwrap()), machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_on_sled_passes_the_suite_of_openraft() {
    Suite::test_all(OnSled).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_in_memory_passes_the_suite_of_openraft() {
    Suite::test_all(InMemory).await.unwrap();
}

#[tokio::test]
async fn replication_is_given_nothing_from_behind_what_was_purged() {
    let mut log = RaftLog::new(Arc::new(MemoryLog::new(SyncMode::AtOnce)));
    let entries = (1..=10).map(|index| blank_ent::<TypeConfig>(1, 0, index));
    log.blocking_append(entries).await.unwrap();
    let purged = log.try_get_log_entries(5..6).await.unwrap()[0].log_id;
    log.purge(purged).await.unwrap();
    let indexes = |entries: Vec<Entry>| {
        let index = |entry: &Entry| entry.log_id.index;
        entries.iter().map(index).collect::<Vec<_>>()
    };
    let behind = log.limited_get_log_entries(3, 8).await.unwrap();
    assert_eq!(indexes(behind), Vec::<u64>::new());
    let there = log.limited_get_log_entries(6, 8).await.unwrap();
    assert_eq!(indexes(there), [6, 7]);
    // Other readers get the entries that exist.
    let rest = log.try_get_log_entries(3..8).await.unwrap();
    assert_eq!(indexes(rest), [6, 7]);
}

/// Starts a replica without a membership, which calls nobody.
async fn learner(log: RaftLog) -> OurRaft {
    let timing = Timing::default();
    let config = settings::openraft_config(&timing, &RaftLimits::default()).unwrap();
    let transport = Environment::default().transport;
    let peers = Peers::new(Seat(0), BTreeMap::new(), transport, || unreachable!());
    let following = Arc::new(Following::new(timing.lease()));
    let network = Network::new(ClusterId(1), Arc::new(peers), following, timing.lease());
    let snapshots = Arc::new(Memory::default());
    let machine = Machine::new(Arc::new(Shared::new()), snapshots, Threads::Callers(None));
    let raft = OurRaft::build(1, Arc::new(config), network, log, machine).await;
    let raft = raft.unwrap();
    raft.run();
    raft
}

#[tokio::test(start_paused = true)]
async fn snapshot_of_entries_that_are_not_synced_is_not_acknowledged() {
    let store = MemoryLog::new(SyncMode::OnDemand);
    let log = RaftLog::new(Arc::new(store.clone()));
    let raft = learner(log).await;
    let vote = Vote::new_committed(1, 2);
    let entries = Vec::from_iter((0..3).map(|index| blank_ent::<TypeConfig>(1, 2, index)));
    let last = Some(entries[2].log_id);
    let append = AppendEntriesRequest {
        vote,
        prev_log_id: None,
        entries,
        leader_commit: last,
    };
    let follower = raft.clone();
    let appending = tokio::spawn(async move { follower.append_entries(append).await });
    // The vote is synced, and the entries after it are not.
    store.written().await;
    store.sync();
    until("the entries", || store.range().end == 3).await;

    let snapshot = Snapshot {
        meta: SnapshotMeta {
            last_log_id: last,
            ..SnapshotMeta::default()
        },
        snapshot: bytes::Bytes::new(),
    };
    let mut installing = std::pin::pin!(raft.install_full_snapshot(vote, snapshot));
    // The clock is paused, so this time passes only when nothing else can happen.
    let early = tokio::time::timeout(TIMEOUT, &mut installing).await;
    assert!(early.is_err(), "acknowledged before the sync: {early:?}");
    store.sync();
    let installed = tokio::time::timeout(TIMEOUT, installing).await;
    assert_eq!(installed.unwrap().unwrap().vote, vote);
    assert!(appending.await.unwrap().unwrap().is_ok());
}

async fn lone_node(dir: &TempDir, limits: RaftLimits) -> Node {
    let raft_listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = raft_listener.local_addr().unwrap().to_string();
    let node = Node::start(NodeConfig {
        seat: Seat(0),
        dir: dir.path().to_owned(),
        raft_listener: raft_listener.into(),
        raft_address: address.clone(),
        peers: BTreeMap::from([(Seat(0), address)]),
        client_address: "client:1".to_owned(),
        http_address: None,
        timing: Timing::fast(),
        limits,
        disk: None,
        environment: Environment::default(),
    })
    .await
    .unwrap();
    let mut leadership = node.handle().leadership();
    tokio::time::timeout(TIMEOUT, leadership.wait_for(|now| now.is_leader))
        .await
        .expect("one master is a majority of one")
        .unwrap();
    node
}

async fn fatal_of(node: &Node) -> FatalReason {
    tokio::time::timeout(TIMEOUT, node.handle().wait_fatal())
        .await
        .expect("a dead core is reported")
}

#[tokio::test(flavor = "multi_thread")]
async fn entry_that_does_not_decode_ends_the_replica() {
    let dir = tempfile::tempdir().unwrap();
    let node = lone_node(&dir, RaftLimits::default()).await;
    let raft = node.handle().inner.raft.clone();
    let garbage = Payload(vec![0xff; 64].into());
    // The call never returns, because the core dies with the entry.
    let writing = tokio::spawn(async move { raft.client_write(garbage).await });
    assert!(matches!(fatal_of(&node).await, FatalReason::Core { .. }));
    writing.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn panic_in_the_core_ends_the_replica() {
    let dir = tempfile::tempdir().unwrap();
    let node = lone_node(&dir, RaftLimits::default()).await;
    let raft = node.handle().inner.raft.clone();
    let asked = raft
        .external_request(|_| panic!("a defect, for the test"))
        .await;
    assert!(asked.is_ok());
    assert!(matches!(fatal_of(&node).await, FatalReason::Core { .. }));
    let refused = node.handle().propose(None, Vec::new()).await;
    assert!(refused.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_applies_no_more_again_than_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let limits = RaftLimits {
        replay_bytes_min: 1_000,
        ..RaftLimits::default()
    };
    let node = lone_node(&dir, limits).await;
    let handle = node.handle();
    let mut last = 0;
    for _ in 0..200 {
        let command = Command::CancelJob { job: JobId(77) };
        last = handle.propose(None, vec![command]).await.unwrap().index;
    }
    let replay = handle.inner.shared.replay();
    assert!(replay.applied() > 2 * limits.replay_bytes_min);
    until("a snapshot", || !replay.is_due(limits.replay_bytes_min)).await;
    drop(handle);
    node.kill().await;

    let node = lone_node(&dir, limits).await;
    let handle = node.handle();
    let has_all = || handle.status().applied_index >= last;
    until("the state from before", has_all).await;
    let again = handle.inner.shared.replay().applied();
    assert!(again < limits.replay_bytes_min, "{again} bytes");
}

async fn until(what: &str, is_so: impl Fn() -> bool) {
    let waiting = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let waited = tokio::time::timeout(TIMEOUT, waiting).await;
    waited.unwrap_or_else(|_| panic!("waited in vain for {what}"));
}

#[test]
fn failed_store_is_told_to_whoever_waits() {
    let log = MemoryLog::new(SyncMode::AtOnce);
    log.fail(crate::storage::StorageError::Failed);
    let (sender, receiver) = std::sync::mpsc::channel();
    let done = move |outcome: Result<(), _>| sender.send(outcome.is_err()).unwrap();
    log.append(Vec::new(), Box::new(done));
    assert_eq!(receiver.recv(), Ok(true));
    assert!(log.failure().borrow().is_some());
}
