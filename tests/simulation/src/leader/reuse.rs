//! The leader's work on finished tasks: it moves the segments of draining workers, and drops the
//! tasks that ended jobs keep.

use std::collections::BTreeSet;

use vivat_core::command::Command;
use vivat_core::{duties, placement};

use super::Purpose;
use crate::event::MasterAt;
use crate::evidence::Fact;
use crate::world::World;

/// How often a tick drops the tasks of a job, per thousand.
const DROPS: u64 = 20;

impl World {
    /// Copies segments between workers that answer, and proposes to move them.
    pub(super) fn hand_over(&mut self, at: MasterAt) {
        let turn = usize::try_from(self.env.now_ms / 7).unwrap_or(0);
        for order in placement::handovers(&self.masters[at].state, &BTreeSet::new(), turn) {
            let (from, to, mut maps) = (order.from, order.to, order.maps);
            let ends = [from, to].map(|end| self.machine_of(end.worker));
            let [Some(source), Some(target)] = ends.map(|on| on.filter(|on| self.answers(*on)))
            else {
                continue;
            };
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
