//! The leader's work on datasets, modelled after `vivat_master::leader::data`.

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::State;
use vivat_core::command::{Command, DataCommand};
use vivat_core::placement::{
    self, CopyBounds, CopyOrder, DiskView, FailedTransfers, Handover, PlacementRequest, Report,
};
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, DatasetId, WorkerEpoch, WorkerId};
use vivat_shared::view::WorkerLimit;

use super::{Leader, Purpose, Question};
use crate::event::{LeaderTimer, MasterAt, OpenCall, Request, Response};
use crate::evidence::Fact;
use crate::jobs::SPLIT_BYTES;
use crate::truth::{self, Cargo, Transfer};
use crate::world::World;

/// A dataset is abandoned if nobody writes to it for this long.
const OPEN_IDLE_MS: u64 = 8_000;
const BOUNDS: CopyBounds = CopyBounds {
    copies_max: 4,
    weight_from_one_max: 4,
    weight_to_one_max: 2,
};
/// The leader waits this long for a copy from or to a disk that hangs.
const COPY_DEADLINE_MS: u64 = 60_000;
/// Free space on every disk that is not full.
const DISK_FREE: u64 = 1_000_000;

/// The leader's notes about datasets, which are not replicated.
#[derive(Debug, Default)]
pub(super) struct DatasetTracker {
    touched: BTreeMap<DatasetId, u64>,
    pub(super) copying: BTreeMap<BlockId, CopyOrder>,
    turn: u64,
    pub(super) handover_turn: usize,
    failures: FailedTransfers,
    /// The handovers that are under way, by their sources.
    pub(super) handovers: BTreeMap<WorkerId, Handover>,
    /// How often each transfer has failed, although another would have worked.
    pub(super) needless_failures: BTreeMap<Transfer, u32>,
    /// The copies that were last ordered while another end had all that [`BOUNDS`] allow.
    without_choice: BTreeSet<Transfer>,
}

/// Returns true if a source or a target other than those of an order can take no further copy.
fn has_busy_alternative(copying: &BTreeMap<BlockId, CopyOrder>, order: CopyOrder) -> bool {
    let all = || copying.values();
    all().any(|other| {
        let outgoing = all().filter(|copy| copy.from == other.from).count();
        let incoming = all().filter(|copy| copy.to == other.to).count();
        (other.from != order.from && outgoing >= BOUNDS.weight_from_one_max)
            || (other.to != order.to && incoming >= BOUNDS.weight_to_one_max)
    })
}

impl World {
    /// Chooses the workers that will store a block.
    pub(super) fn place_block(&mut self, at: MasterAt, call: OpenCall, body: &Request) {
        let Request::PlaceBlock { dataset, avoid } = body else {
            return;
        };
        self.touch(at, *dataset);
        let master = &mut self.masters[at];
        let Some(leader) = master.leader.as_mut() else {
            return;
        };
        leader.data.turn += 1;
        let request = PlacementRequest {
            count: 1,
            replicas: 2,
            block_bytes: SPLIT_BYTES,
            avoid,
            near_host: None,
            turn: leader.data.turn,
        };
        let hops = placement::place(
            &master.state,
            &view(&master.state, leader, self.env.now_ms),
            &request,
        );
        self.answer(call, Response::Place(hops.concat()));
    }

    pub(super) fn touch(&mut self, at: MasterAt, dataset: DatasetId) {
        let now_ms = self.env.now_ms;
        if let Some(leader) = self.masters[at].leader.as_mut() {
            leader.data.touched.insert(dataset, now_ms);
        }
    }

    /// Abandons datasets that nobody writes to any more, and orders copies of blocks.
    pub(super) fn do_data(&mut self, at: MasterAt) {
        let now_ms = self.env.now_ms;
        let master = &mut self.masters[at];
        let Some(leader) = master.leader.as_mut() else {
            return;
        };
        let (term, opening) = (leader.term, leader.opening);
        let mut idle = Vec::new();
        for dataset in master.state.directory().open() {
            let since_ms = leader.data.touched.entry(dataset).or_insert(now_ms);
            if now_ms - *since_ms >= OPEN_IDLE_MS {
                *since_ms = now_ms;
                idle.push(DataCommand::AbandonDataset { dataset, term }.into());
            }
        }
        let view = view(&master.state, leader, self.env.now_ms);
        let copying = &mut leader.data.copying;
        copying.retain(|_, order| !order.is_futile(&master.state, &view));
        let orders = placement::replication(&master.state, &view, copying, BOUNDS);
        for order in &orders {
            copying.insert(order.block.id, *order);
        }
        for &order in &orders {
            if has_busy_alternative(copying, order) {
                leader.data.without_choice.insert(order.into());
            } else {
                leader.data.without_choice.remove(&order.into());
            }
        }
        let epochs: Vec<_> = orders
            .iter()
            .map(|order| master.state.current_epoch(order.to))
            .collect();
        for (order, epoch) in orders.into_iter().zip(epochs) {
            let transfer = Transfer::from(order);
            truth::check_transfer(self, at, transfer);
            let delay_ms = self.transfer_ms(transfer, COPY_DEADLINE_MS);
            if let Some(epoch) = epoch {
                let worker = WorkerEpoch {
                    worker: order.to,
                    epoch,
                };
                let timer = LeaderTimer::Copied { order, worker };
                self.leader_timer(delay_ms, at, opening, timer);
            }
        }
        if !idle.is_empty() {
            self.env.note(Fact::UploadGivenUp);
            self.submit(at, Purpose::Unawaited, idle);
        }
    }

    /// Draws how long a transfer takes until it succeeds or fails.
    pub(super) fn transfer_ms(&mut self, transfer: Transfer, deadline_ms: u64) -> u64 {
        let mut ends = [transfer.from, transfer.to].into_iter();
        let hangs = |end| {
            self.machine_of(end)
                .is_some_and(|on| self.machines[on].faults.disk_hangs())
        };
        if ends.any(hangs) {
            deadline_ms
        } else if truth::transfer_ends(self, transfer).is_some() {
            self.env.dice.within(10..=400)
        } else {
            // The leader pauses after a failure.
            1_000
        }
    }

    /// Records that a transfer has failed.
    pub(super) fn transfer_failed(&mut self, at: MasterAt, transfer: Transfer) {
        let has_better = truth::has_better_transfer(self, at, transfer);
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        let (Transfer { from, to, .. }, now_ms) = (transfer, self.env.now_ms);
        match transfer.cargo {
            Cargo::Block(block) => leader.data.failures.note_copy(block, from, to, now_ms),
            Cargo::Segments(_) => leader.data.failures.note(from, to, now_ms),
        }
        self.env.say(|| format!("{transfer:?} fails"));
        let is_needless = has_better && !leader.data.without_choice.contains(&transfer);
        let failures = leader.data.needless_failures.entry(transfer).or_default();
        *failures = if is_needless { *failures + 1 } else { 0 };
        let failures = *failures;
        truth::check_repeats(self, transfer, failures);
    }

    /// Completes a copy, if it has worked.
    pub(super) fn copied(&mut self, at: MasterAt, order: CopyOrder, worker: WorkerEpoch) {
        let id = order.block.id;
        let leader = self.masters[at].leader.as_ref();
        if leader.is_none_or(|leader| leader.data.copying.get(&id) != Some(&order)) {
            return;
        }
        if let Some((from, to)) = truth::transfer_ends(self, order.into())
            && let Some(found) = self.machines[from].blocks.get(&id).copied()
        {
            self.env.note(Fact::BlockCopied);
            self.machines[to].blocks.insert(id, found);
            let blocks = vec![found];
            let add = DataCommand::AddReplicas { worker, blocks };
            self.submit(at, Purpose::Copy(id), vec![add.into()]);
            return;
        }
        self.env.note(Fact::CopyFailed);
        self.transfer_failed(at, order.into());
        if let Some(leader) = self.masters[at].leader.as_mut() {
            leader.data.copying.remove(&id);
        }
    }

    /// Handles one page of a worker's report about the blocks on its disk.
    pub(super) fn blocks_reported(
        &mut self,
        at: MasterAt,
        call: OpenCall,
        worker: WorkerEpoch,
        after: Option<BlockId>,
        blocks: &[BlockSummary],
        last: bool,
    ) {
        let state = &self.masters[at].state;
        let report = placement::compare_report(state, worker.worker, after, blocks, last);
        let Report {
            add,
            drop,
            surplus,
            gone,
            unknown: _,
        } = report;
        let mut commands: Vec<Command> = Vec::new();
        if !add.is_empty() {
            commands.push(
                DataCommand::AddReplicas {
                    worker,
                    blocks: add,
                }
                .into(),
            );
        }
        for (blocks, surplus) in [(drop, false), (surplus.clone(), true)] {
            if !blocks.is_empty() {
                let drop = DataCommand::DropReplicas {
                    worker,
                    blocks,
                    surplus,
                };
                commands.push(drop.into());
            }
        }
        let remove = gone.into_iter().chain(surplus).collect();
        let to_what = Question::Blocks { worker, remove };
        if commands.is_empty() {
            let Question::Blocks { worker, remove } = to_what else {
                return;
            };
            let body = self.block_orders(at, worker, remove);
            self.answer(call, body);
            return;
        }
        let purpose = Purpose::Answer { call, to_what };
        self.submit(at, purpose, commands);
    }

    /// Returns which of these blocks a worker may delete. Only a confirmed leader that
    /// has applied the whole log may answer this.
    pub(super) fn block_orders(
        &self,
        at: MasterAt,
        worker: WorkerEpoch,
        remove: Vec<BlockId>,
    ) -> Response {
        let state = &self.masters[at].state;
        if !remove.is_empty() && !self.has_decided(at) {
            return Response::NotLeader { hint: None };
        }
        let may_go = |block: &BlockId| {
            state.is_gone(block.dataset)
                || (state.directory().get(block.dataset).is_some()
                    && !placement::is_listed(state, *block, worker.worker))
        };
        Response::BlockOrders(remove.into_iter().filter(may_go).collect())
    }
}

pub(super) fn view(state: &State, leader: &Leader, now_ms: u64) -> DiskView {
    let full = leader.sessions.held_by(WorkerLimit::FullDisk);
    let free = |id| if full.contains(&id) { 0 } else { DISK_FREE };
    DiskView {
        free: state
            .workers()
            .map(|worker| (worker.id, free(worker.id)))
            .collect(),
        observed: leader.observed(now_ms),
        failures: leader.data.failures.clone(),
    }
}
