//! The leader's part in storing datasets: it places new blocks, abandons idle unsealed datasets,
//! and orders copies of blocks and of the segments of draining workers.
//!
//! The directory itself is replicated state. This module keeps only soft state: the free space that
//! workers reported, when each open dataset was last written to, and which copies are in progress.
//! A new leader restarts the idle timer of every open dataset, and checks all blocks once.

mod copies;
mod handovers;
mod reports;
mod running_parts;
mod temporary;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use vivat_core::State;
use vivat_core::command::DataCommand;
use vivat_core::placement::{
    self, CopyOrder, DiskView, FailedTransfers, Handover, PlacementRequest,
};
use vivat_core::state::{Lifetime, Observed};
use vivat_proto::v1;
use vivat_shared::dataset::{BLOCK_BYTES_DEFAULT, Holder};
use vivat_shared::ids::{BlockId, DatasetId, WorkerId};
use vivat_shared::limits::SMALL_BLOCK_BYTES;
use vivat_shared::view::WorkerLimit;

use super::{Leader, LeaderError};

pub use reports::BlockReport;

/// An unsealed dataset is abandoned after this long without a write. A live client requests
/// pipelines for its next blocks much more often.
pub const OPEN_IDLE: Duration = Duration::from_secs(60);
/// How often the loop runs without being woken.
const TICK: Duration = Duration::from_secs(1);
/// How often all blocks are checked even if nothing changed: a worker may now have room for a
/// missing copy.
const LOOK_AGAIN: Duration = Duration::from_secs(30);
/// Shortest pause between two checks. With millions of blocks, each takes a few milliseconds.
const PAUSE: Duration = Duration::from_millis(100);
/// How old a page of a worker's report may be when it arrives. If a block was recorded within this
/// time, its absence from a page does not count.
const PAGE_AGE_MAX: Duration = Duration::from_secs(10);

/// What a worker reported about its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskFigures {
    /// Bytes that blocks may use.
    pub bytes: u64,
    /// Bytes that blocks use now.
    pub used: u64,
    /// Bytes that are left for blocks that are lasting or large.
    pub lasting_room: u64,
    /// Bytes that are left for small temporary blocks.
    pub temporary_room: u64,
}

impl From<&v1::HeartbeatRequest> for DiskFigures {
    fn from(heartbeat: &v1::HeartbeatRequest) -> Self {
        // Workers of release 0.5.0 tell no room, and take small blocks up to their limit.
        let free = heartbeat
            .disk_bytes
            .saturating_sub(heartbeat.disk_used_bytes);
        let room = heartbeat.room.as_ref();
        Self {
            bytes: heartbeat.disk_bytes,
            used: heartbeat.disk_used_bytes,
            lasting_room: room.map_or(free, |room| room.lasting_bytes),
            temporary_room: room.map_or(free, |room| room.temporary_bytes),
        }
    }
}

/// The leader's soft state about datasets.
#[derive(Debug)]
pub(crate) struct DatasetTracker {
    seen: Mutex<Seen>,
    wake: Notify,
}

#[derive(Debug, Default)]
struct Seen {
    disks: BTreeMap<WorkerId, DiskFigures>,
    limits: BTreeMap<WorkerId, WorkerLimit>,
    /// When an open dataset was last written to, or first seen by this leader.
    touched: BTreeMap<DatasetId, Instant>,
    /// The workers in the pipelines of each open dataset. Blocks may be on their way to them.
    placed: BTreeMap<DatasetId, BTreeSet<WorkerId>>,
    /// The datasets that were open when this leader began, and the workers of that time. Nobody
    /// knows where blocks of those were placed, so any of these may be about to get one.
    inherited: BTreeSet<DatasetId>,
    earlier_workers: Vec<WorkerId>,
    /// When the client of an upload without a job last called, or this leader first saw it.
    renewed: BTreeMap<DatasetId, Instant>,
    running_parts: running_parts::RunningParts,
    copying: BTreeMap<BlockId, CopyOrder>,
    /// The draining workers whose segments are being copied.
    handing_over: BTreeSet<WorkerId>,
    /// Counts the calls that chose handovers, so that the next one chooses other workers.
    handover_turn: usize,
    /// The copies and handovers that may be under way, and what ends each of them.
    transfers: Vec<(Transfer, CancellationToken)>,
    failures: FailedTransfers,
    /// What the leader knew about the workers at the last check.
    observed: Observed,
    /// When a copy of any block of a dataset was last recorded by this leader.
    recorded: BTreeMap<DatasetId, Instant>,
    /// When this leader opened. It does not know what was recorded before.
    began: Option<Instant>,
    /// True if something changed, so that blocks may need copies.
    dirty: bool,
    /// Counts placements, so that each starts at a different worker, which spreads the load.
    turn: u64,
}

#[derive(Debug)]
enum Transfer {
    Copy(CopyOrder),
    Handover(Handover),
}

/// A request for pipelines for the next blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlaceRequest {
    /// The dataset. The request counts as a write to it.
    pub dataset: DatasetId,
    /// The number of pipelines.
    pub count: usize,
    /// The number of workers in each pipeline.
    pub replicas: usize,
    /// The largest size of a block in bytes.
    pub block_bytes: u64,
    /// Workers to avoid because they did not answer.
    pub avoid: BTreeSet<WorkerId>,
    /// The host identity of the caller.
    pub near_host: String,
    /// True if small blocks may use the headroom of full workers.
    pub is_temporary: bool,
}

impl DatasetTracker {
    /// Begins with the datasets that earlier leaders have opened.
    pub(super) fn new(state: &State) -> Self {
        let seen = Seen {
            inherited: state.directory().open().collect(),
            earlier_workers: state.workers().map(|worker| worker.id).collect(),
            ..Seen::default()
        };
        Self {
            seen: Mutex::new(seen),
            wake: Notify::new(),
        }
    }

    /// Requests a check because a dataset changed.
    pub(super) fn look_at(&self, dataset: DatasetId) {
        let mut seen = self.seen();
        seen.dirty = true;
        seen.touched.remove(&dataset);
        drop(seen);
        self.wake.notify_one();
    }

    /// Requests a check because workers came or went.
    pub(super) fn look_at_all(&self) {
        self.seen().dirty = true;
        self.wake.notify_one();
    }

    /// Drops what a worker has reported, because it is no longer listed.
    pub(super) fn forget_worker(&self, worker: WorkerId) {
        let mut seen = self.seen();
        seen.disks.remove(&worker);
        seen.limits.remove(&worker);
    }

    /// Notes that copies of a dataset's blocks were just added to the directory.
    pub(super) fn note_recorded(&self, dataset: DatasetId) {
        self.seen().recorded.insert(dataset, Instant::now());
    }

    /// Returns true if a report that arrives now may predate the dataset's newest copies.
    pub(super) fn is_fresh(&self, dataset: DatasetId) -> bool {
        let is_young = |at: &Instant| at.elapsed() < PAGE_AGE_MAX;
        let mut seen = self.seen();
        seen.recorded.retain(|_, at| is_young(at));
        seen.recorded.contains_key(&dataset) || seen.began.as_ref().is_none_or(is_young)
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock()
    }
}

/// Abandons idle datasets and copies blocks until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    leader.data.look_at_all();
    let mut looked = Instant::now();
    leader.data.seen().began = Some(looked);
    let mut swept = looked;
    loop {
        leader.give_up_idle().await;
        if swept.elapsed() >= temporary::SWEEP_INTERVAL {
            leader.sweep_temporary().await;
            swept = Instant::now();
        }
        if looked.elapsed() >= LOOK_AGAIN {
            leader.data.look_at_all();
            looked = Instant::now();
        }
        leader.watch_departures();
        leader.watch_transfers();
        leader.hand_over();
        leader.make_copies();
        tokio::select! {
            () = leader.closed.cancelled() => return,
            () = async {
                tokio::time::sleep(PAUSE).await;
                let woken = leader.data.wake.notified();
                let _or_by_time = tokio::time::timeout(TICK, woken).await;
            } => {}
        }
    }
}

impl Leader {
    /// Stores what a worker reported about its disk.
    pub fn note_disk(&self, worker: WorkerId, figures: DiskFigures) {
        let mut seen = self.data.seen();
        let before = seen.disks.insert(worker, figures);
        // A new worker, or one that was full, may take copies that had no room before.
        let room_wanted = figures.lasting_room.min(BLOCK_BYTES_DEFAULT);
        if before.is_none_or(|before| before.lasting_room < room_wanted) {
            seen.dirty = true;
        }
    }

    /// Stores which owner-set limit is throttling a worker now, if any.
    pub fn note_limit(&self, worker: WorkerId, limit: Option<WorkerLimit>) {
        let limits = &mut self.data.seen().limits;
        match limit {
            Some(limit) => limits.insert(worker, limit),
            None => limits.remove(&worker),
        };
    }

    /// Returns the limit that slows each worker down. Workers without one are left out.
    pub fn limits(&self) -> BTreeMap<WorkerId, WorkerLimit> {
        self.data.seen().limits.clone()
    }

    /// Returns the workers that this limit holds back.
    pub(super) fn held_by(&self, wanted: WorkerLimit) -> BTreeSet<WorkerId> {
        let seen = self.data.seen();
        let limits = seen.limits.iter();
        limits
            .filter(|(_, limit)| **limit == wanted)
            .map(|(worker, _)| *worker)
            .collect()
    }

    /// Requests a check of all blocks, because workers came, went or are being drained.
    pub fn look_at_blocks(&self) {
        self.data.look_at_all();
    }

    /// Returns what each worker reported about its disk.
    #[must_use]
    pub fn disks(&self) -> BTreeMap<WorkerId, DiskFigures> {
        self.data.seen().disks.clone()
    }

    /// Records a write to an open dataset.
    pub fn touch(&self, dataset: DatasetId) {
        let mut seen = self.data.seen();
        seen.touched.insert(dataset, Instant::now());
    }

    /// Records a write that also adds blocks to the directory.
    pub fn touch_blocks(&self, dataset: DatasetId) {
        self.touch(dataset);
        self.data.note_recorded(dataset);
    }

    /// Returns which of the datasets are gone for good, so that workers may delete their blocks
    /// (S15). Returns nothing if this leader is not confirmed: a deposed leader may not have
    /// applied the creation of newer datasets.
    #[must_use]
    pub fn gone(&self, datasets: impl IntoIterator<Item = DatasetId>) -> Vec<DatasetId> {
        if !self.is_confirmed() {
            return Vec::new();
        }
        self.raft.read(|state| {
            datasets
                .into_iter()
                .filter(|dataset| state.is_gone(*dataset))
                .collect()
        })
    }

    /// Returns true if a client stores a dataset only for its job.
    #[must_use]
    pub fn is_upload(&self, dataset: DatasetId) -> bool {
        self.raft.read(|state| {
            let known = state.directory().get(dataset);
            known.is_some_and(|known| known.lifetime == Lifetime::Upload)
        })
    }

    /// Counts the connected workers that have hardly any room for datasets.
    #[must_use]
    pub fn full_workers(&self) -> u64 {
        let mut full = self.held_by(WorkerLimit::Disk);
        full.extend(self.held_by(WorkerLimit::FullDisk));
        self.raft
            .read(|state| full.retain(|worker| holder(state, *worker).is_some()));
        full.len() as u64
    }

    /// Returns pipelines for the next blocks of a dataset, best first. If there are fewer workers
    /// than replicas, pipelines are shorter, but each has at least one worker.
    pub fn place(&self, request: &PlaceRequest) -> Vec<Vec<Holder>> {
        let dataset = request.dataset;
        self.touch(dataset);
        let (view, turn) = {
            let mut seen = self.data.seen();
            seen.turn += 1;
            let view = if request.is_temporary && request.block_bytes <= SMALL_BLOCK_BYTES {
                seen.view_by(|figures| figures.temporary_room)
            } else {
                seen.view_by(|figures| figures.lasting_room)
            };
            (view, seen.turn)
        };
        let request = PlacementRequest {
            count: request.count,
            replicas: request.replicas,
            block_bytes: request.block_bytes,
            avoid: &request.avoid,
            near_host: Some(request.near_host.as_str()).filter(|host| !host.is_empty()),
            turn,
        };
        let pipelines: Vec<Vec<Holder>> = self.raft.read(|state| {
            let pipelines = placement::place(state, &view, &request);
            let hop = |worker: WorkerId| holder(state, worker);
            pipelines
                .into_iter()
                .map(|workers| workers.into_iter().filter_map(hop).collect())
                .collect()
        });
        let workers = pipelines.iter().flatten().map(|hop| hop.worker);
        self.data
            .seen()
            .placed
            .entry(dataset)
            .or_default()
            .extend(workers);
        pipelines
    }

    /// Counts for each worker the open datasets of which it has blocks, or is about to get some.
    pub(super) fn uploads_by_worker(&self) -> BTreeMap<WorkerId, u64> {
        let open: Vec<DatasetId> = self.raft.read(|state| state.directory().open().collect());
        let seen = self.data.seen();
        let mut counts = BTreeMap::new();
        for worker in open
            .iter()
            .filter_map(|dataset| seen.placed.get(dataset))
            .flatten()
        {
            *counts.entry(*worker).or_default() += 1;
        }
        if open.iter().any(|dataset| seen.inherited.contains(dataset)) {
            for worker in &seen.earlier_workers {
                counts.entry(*worker).or_insert(1);
            }
        }
        counts
    }

    /// Renews what the choice of ends knows, and ends the transfers whose ends have turned bad.
    /// Otherwise one to a disk that hangs would outlast the time of a worker that leaves.
    fn watch_transfers(&self) {
        let observed = self.observed();
        let age_ms = self.raft.age_ms(self.term);
        let mut seen = self.data.seen();
        seen.dirty |= seen.observed != observed;
        seen.observed = observed;
        seen.failures.forget_old(age_ms);
        seen.transfers.retain(|(_, ended)| !ended.is_cancelled());
        if seen.transfers.is_empty() {
            return;
        }

        let view = seen.view();
        self.raft.read(|state| {
            for (transfer, ended) in &seen.transfers {
                let is_futile = match transfer {
                    Transfer::Copy(order) => order.is_futile(state, &view),
                    Transfer::Handover(order) => order.is_futile(state, &view),
                };
                if is_futile {
                    ended.cancel();
                }
            }
        });
    }

    fn note_failed_copy(&self, block: BlockId, from: WorkerId, to: WorkerId) {
        let age_ms = self.raft.age_ms(self.term);
        self.data.seen().failures.note_copy(block, from, to, age_ms);
    }

    fn note_failed_handover(&self, from: WorkerId, to: WorkerId) {
        let age_ms = self.raft.age_ms(self.term);
        self.data.seen().failures.note(from, to, age_ms);
    }

    /// Notes the size of a running task's part, and fails its job beyond the owner's limit.
    pub(crate) async fn note_part(&self, block: BlockId, bytes: u64) -> Result<(), LeaderError> {
        let command = {
            let mut seen = self.data.seen();
            self.raft
                .read(|state| seen.running_parts.note(state, block, bytes))
        };
        if let Some(command) = command {
            self.propose_one(command.into()).await?;
        }
        Ok(())
    }

    /// Abandons open datasets that have been idle for too long.
    async fn give_up_idle(&self) {
        let open: Vec<DatasetId> = self.raft.read(|state| state.directory().open().collect());
        let idle: Vec<DatasetId> = {
            let now = Instant::now();
            let mut seen = self.data.seen();
            seen.placed.retain(|dataset, _| open.contains(dataset));
            let touched = &mut seen.touched;
            touched.retain(|dataset, _| open.contains(dataset));
            let is_idle = |dataset: &DatasetId| {
                let since = *touched.entry(*dataset).or_insert(now);
                now.saturating_duration_since(since) >= OPEN_IDLE
            };
            open.into_iter().filter(is_idle).collect()
        };
        for dataset in idle {
            let term = self.term;
            tracing::info!(%dataset, "abandoned: no client writes to it");
            let command = DataCommand::AbandonDataset { dataset, term };
            match self.propose_one(command.into()).await {
                Ok(_) | Err(LeaderError::Rejected(_)) => {}
                Err(error) => {
                    tracing::debug!(%dataset, error = %error, "not given up yet");
                    return;
                }
            }
        }
    }
}

impl Seen {
    /// Returns the room for datasets and repairs.
    fn view(&self) -> DiskView {
        DiskView {
            observed: self.observed.clone(),
            failures: self.failures.clone(),
            ..self.view_by(|figures| figures.lasting_room)
        }
    }

    /// Records a transfer that begins. Returns what ends it, also when leadership closes.
    fn begin(&mut self, transfer: Transfer, closed: &CancellationToken) -> CancellationToken {
        let ended = closed.child_token();
        self.transfers.push((transfer, ended.clone()));
        ended
    }

    fn view_by(&self, free: impl Fn(&DiskFigures) -> u64) -> DiskView {
        DiskView {
            free: self
                .disks
                .iter()
                .map(|(worker, figures)| (*worker, free(figures)))
                .collect(),
            ..DiskView::default()
        }
    }
}

/// Returns a worker's id and address while it is registered.
fn holder(state: &State, worker: WorkerId) -> Option<Holder> {
    state
        .worker(worker)
        .filter(|known| known.is_registered())
        .map(|known| Holder {
            worker,
            address: known.info.address.clone(),
        })
}
