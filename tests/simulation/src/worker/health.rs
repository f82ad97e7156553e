//! The faults that leave a worker's heartbeats alone, and what its checks tell about them.

use vivat_core::health::Checks;
use vivat_shared::health::{Stillness, Wait};
use vivat_shared::view::WorkerLimit;

use super::{Direction, NarrowLink, Phase};
use crate::event::MachineAt;
use crate::leader::HEALTH_SPEED;
use crate::world::World;

/// A write that takes this long counts as failed.
const WRITE_TIME_MAX_MS: u64 = 20_000 / HEALTH_SPEED;

/// The state of the mount that has the files of jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mount {
    #[default]
    Works,
    Missing,
    Hangs,
}

/// What is wrong with a machine. It outlasts a restart of the worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "any faults may be combined")]
pub struct MachineFaults {
    pub disk_hangs_since_ms: Option<u64>,
    /// It reaches the masters, but no other worker.
    pub is_cut_off: bool,
    pub narrow_link: Option<NarrowLink>,
    pub mount: Mount,
    /// It is outside its hours.
    pub rests: bool,
    pub is_full: bool,
    pub lacks_secret: bool,
    /// No worker starts on it.
    pub is_gone: bool,
}

impl MachineFaults {
    pub fn disk_hangs(&self) -> bool {
        self.disk_hangs_since_ms.is_some()
    }

    /// Returns true if the leader may call its worker unhealthy.
    pub fn deserves_mark(&self) -> bool {
        let has_bad_link = self.is_cut_off || self.narrow_link.is_some();
        self.disk_hangs() || has_bad_link || self.mount == Mount::Hangs
    }

    /// Returns true if its link does not lose data that goes this way.
    pub fn passes(&self, direction: Direction) -> bool {
        self.narrow_link
            .is_none_or(|link| !link.loses_data(direction))
    }

    /// Returns true if data gets from this machine to another one.
    pub fn reaches(&self, other: &Self) -> bool {
        !self.is_cut_off
            && !other.is_cut_off
            && self.passes(Direction::Outbound)
            && other.passes(Direction::Inbound)
    }

    /// Returns true if other workers can get what is on its disk.
    pub fn can_serve_data(&self) -> bool {
        !self.disk_hangs() && !self.is_cut_off && !self.is_gone && self.passes(Direction::Outbound)
    }

    /// Returns true if it also gets copies. A worker whose tasks stall may be left out.
    pub fn can_share_data(&self) -> bool {
        let stalls = self.mount == Mount::Hangs || self.narrow_link.is_some();
        self.can_serve_data() && !self.is_full && !stalls
    }

    pub(super) fn limit(&self) -> Option<WorkerLimit> {
        if self.rests {
            Some(WorkerLimit::Hours)
        } else {
            self.is_full.then_some(WorkerLimit::FullDisk)
        }
    }
}

/// Calls the peers of a worker, and returns what its next heartbeat says about its health.
pub(super) fn check(world: &mut World, at: MachineAt) -> Checks {
    let now_ms = world.env.now_ms;
    let faults = world.machines[at].faults;
    let Some(process) = &world.machines[at].process else {
        return Checks::default();
    };

    let mut peers = process.peers.clone();
    let mut called = Vec::new();
    for (peer, failing_since_ms) in &mut peers {
        // A worker that is dead or paused is a matter for its lease.
        let Some(there) = world
            .machine_of(peer.worker)
            .filter(|there| world.answers(*there))
        else {
            *failing_since_ms = None;
            continue;
        };
        let other = world.machines[there].faults;
        let is_large = !process.held.is_empty() || failing_since_ms.is_some();
        let loses_padding = is_large && !(faults.reaches(&other) && other.reaches(&faults));
        if faults.is_cut_off || other.is_cut_off || loses_padding {
            let since_ms = *failing_since_ms.get_or_insert(now_ms - 1);
            called.push((*peer, now_ms - since_ms));
        } else {
            *failing_since_ms = None;
            called.push((*peer, 0));
        }
    }

    let running = process.held.iter();
    let attempts = running
        .filter(|(_, held)| matches!(held.phase, Phase::Running { .. }))
        .map(|(attempt, held)| {
            let stillness = Stillness {
                still_ms: held.still_since_ms.map_or(0, |since_ms| now_ms - since_ms),
                waits_for: held.has_begun_command.then_some(Wait::Command),
                is_past_recall: held.has_begun_command,
            };
            (*attempt, stillness)
        })
        .collect();
    let held = process.held.iter();
    let missing_leader = held
        .filter(|(_, held)| held.has_call_failed)
        .map(|(attempt, _)| *attempt)
        .collect();
    if let Some(process) = world.process_mut(at) {
        process.peers = peers;
    }

    let hangs_long = |since_ms: &u64| now_ms - since_ms >= WRITE_TIME_MAX_MS;
    Checks {
        disk_problem: faults
            .disk_hangs_since_ms
            .filter(hangs_long)
            .map(|_| "its disk does not answer".to_owned()),
        threads_stuck: 0,
        peers: called,
        attempts,
        undelivered: Vec::new(),
        missing_leader,
    }
}
