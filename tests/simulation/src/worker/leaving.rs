//! The ways in which a worker leaves by itself, modelled after `vivat_worker::Departure`.

use vivat_core::leaving::{LeaveMode, LeaveRequest};
use vivat_shared::ids::WorkerEpoch;

use super::Pending;
use crate::event::{MachineAt, Request};
use crate::evidence::Fact;
use crate::world::World;

/// A worker ends this long after SIGTERM. Its attempts get half of that.
const LEAVE_WITHIN_MS: u64 = 8_000;

/// Why a worker leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leaving {
    Idle,
    TimeIsUp,
    /// It has got SIGTERM. Unless it leaves the list, it only drains itself.
    Terminated {
        leaves_list: bool,
    },
}

/// A worker's wish to leave.
#[derive(Debug, Clone, Copy)]
pub struct Departure {
    pub how: Leaving,
    pub since_ms: u64,
}

impl Departure {
    pub fn is_terminated(self) -> bool {
        matches!(self.how, Leaving::Terminated { .. })
    }
}

/// Lets a worker begin to leave, unless it has got SIGTERM already.
pub fn begin(world: &mut World, at: MachineAt, how: Leaving) {
    // The leader takes a wish for the former one, until the operator's `resume` has reached it.
    let worker = world.worker_on(at);
    let awaits_resume = worker.is_some_and(|worker| !world.operator.is_answered(worker));
    let machine = &mut world.machines[at];
    if machine.process.is_none() || machine.leaving.is_some_and(Departure::is_terminated) {
        return;
    }
    let resumed = machine.resumed.take().filter(|_| awaits_resume);
    let former = machine.leaving.or(resumed);
    let since_ms = former.map_or(world.env.now_ms, |old| old.since_ms);
    let departure = Departure { how, since_ms };
    machine.leaving = Some(departure);
    if departure.is_terminated() {
        machine.terminated_ms = world.env.now_ms;
        world.env.note(Fact::WorkerTerminated);
    }
}

/// Asks the leader again, or ends the worker if its time is over.
pub(super) fn go_on(world: &mut World, at: MachineAt, worker: WorkerEpoch) {
    let Some(departure) = world.machines[at].leaving else {
        return;
    };
    let elapsed_ms = world.env.now_ms - world.machines[at].terminated_ms;
    if departure.is_terminated() && elapsed_ms >= LEAVE_WITHIN_MS / 4 * 3 {
        world.fail_commands(at);
    }
    let deadline_ms = (LEAVE_WITHIN_MS / 2).saturating_sub(elapsed_ms);
    let (mode, deadline_ms) = match departure.how {
        Leaving::Idle => (LeaveMode::Idle, None),
        Leaving::TimeIsUp => (LeaveMode::Final, None),
        Leaving::Terminated { .. } if elapsed_ms >= LEAVE_WITHIN_MS => return end(world, at),
        Leaving::Terminated { leaves_list: true } => (LeaveMode::Final, Some(deadline_ms)),
        Leaving::Terminated { leaves_list: false } => {
            let request = Request::DrainSelf {
                worker,
                deadline_ms,
            };
            return world.call(at, Pending::Leave, request);
        }
    };
    let request = LeaveRequest {
        worker,
        mode,
        may_drop: world.env.dice.chance(500),
        receives_upload: false,
        awaits_holders: false,
    };
    let request = Request::Leave {
        request,
        deadline_ms,
    };
    world.call(at, Pending::Leave, request);
}

/// Ends a worker in good order. The next one on its machine may get a new folder.
pub fn end(world: &mut World, at: MachineAt) {
    world.env.note(Fact::WorkerLeft);
    world.machines[at].leaving = None;
    world.machines[at].marks.clear();
    let return_ms = world.env.dice.within(1_000..=15_000);
    world.kill_machine(at, return_ms);
    if world.env.dice.chance(500) {
        world.wipe_machine(at);
    }
}
