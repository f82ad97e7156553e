//! The leader's work on finished tasks: it moves the segments of draining workers, and drops the
//! tasks that ended jobs keep.

use vivat_core::command::Command;
use vivat_core::duties;
use vivat_core::placement::{self, Handover};

use super::{Purpose, data};
use crate::event::{LeaderTimer, MasterAt};
use crate::evidence::Fact;
use crate::truth::{self, Transfer};
use crate::world::World;

/// How often a tick drops the tasks of a job, per thousand.
const DROPS: u64 = 20;
/// The leader waits this long for a handover from or to a disk that hangs.
const HANDOVER_DEADLINE_MS: u64 = 10_000;

impl World {
    /// Orders copies of the segments of draining workers.
    pub(super) fn hand_over(&mut self, at: MasterAt) {
        let master = &mut self.masters[at];
        let Some(leader) = master.leader.as_mut() else {
            return;
        };
        let opening = leader.opening;
        let view = data::view(&master.state, leader, self.env.now_ms);
        let data = &mut leader.data;
        data.handovers
            .retain(|_, order| !order.is_futile(&master.state, &view));
        let busy = data.handovers.keys().copied().collect();
        let orders = placement::handovers(&master.state, &view, &busy, data.handover_turn);
        data.handover_turn += usize::from(!orders.is_empty());
        data.handovers.extend(
            orders
                .iter()
                .map(|order| (order.from.worker, order.clone())),
        );
        for order in orders {
            let transfer = Transfer::from(&order);
            truth::check_transfer(self, at, transfer);
            let delay_ms = self.transfer_ms(transfer, HANDOVER_DEADLINE_MS);
            self.leader_timer(delay_ms, at, opening, LeaderTimer::HandedOver(order));
        }
    }

    /// Completes a handover, if it has worked, and proposes to move its segments.
    pub(super) fn handed_over(&mut self, at: MasterAt, order: Handover) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        if leader.data.handovers.get(&order.from.worker) != Some(&order) {
            return;
        }
        leader.data.handovers.remove(&order.from.worker);
        let transfer = Transfer::from(&order);
        let Some((source, target)) = truth::transfer_ends(self, transfer) else {
            self.env.note(Fact::HandoverFailed);
            return self.transfer_failed(at, transfer);
        };
        let Handover {
            from, to, mut maps, ..
        } = order;
        maps.retain(|map| {
            let found = self.machines[source].disk.get(map).cloned();
            let disk = &mut self.machines[target].disk;
            found.map(|segments| disk.insert(*map, segments)).is_some()
        });
        if !maps.is_empty() {
            self.env.note(Fact::SegmentsHandedOver);
            let moved = Command::MoveSegments { from, to, maps };
            self.submit(at, Purpose::Unawaited, vec![moved]);
        }
    }

    /// Drops kept tasks at random times, so that some retries find them and others do not.
    pub(super) fn drop_kept_tasks(&mut self, at: MasterAt) {
        for job in duties::kept_too_long(&self.masters[at].state, 0, 0) {
            if !self.faulty || self.env.dice.chance(DROPS) {
                self.env.note(Fact::KeptTasksDropped);
                self.submit(at, Purpose::Unawaited, vec![Command::DropKeptTasks { job }]);
            }
        }
    }
}
