//! Answers whether a worker may go, modelled after `vivat_master::leader::leaving`.

use vivat_core::command::Command;
use vivat_core::drain;
use vivat_core::leaving::{self, LeaveRequest, LeaveStep};
use vivat_shared::ids::WorkerEpoch;

use super::{Purpose, Question};
use crate::event::{MasterAt, OpenCall, Response};
use crate::truth;
use crate::worker;
use crate::world::World;

/// A repeated request moves the deadline only by more than this.
const DEADLINE_SLACK_MS: u64 = 500;

/// Proposes a worker's request to leave the list. The real leader proposes only what would change
/// something, but `apply` must be safe against any late request.
pub(super) fn leave(
    world: &mut World,
    at: MasterAt,
    call: OpenCall,
    mut request: LeaveRequest,
    deadline_ms: Option<u64>,
) {
    if let Some(deadline_ms) = deadline_ms {
        drain_within(world, at, request.worker, deadline_ms);
    }
    let now_ms = world.env.now_ms;
    let master = &mut world.masters[at];
    let id = request.worker.worker;
    let (Some(leader), Some(known)) = (master.leader.as_mut(), master.state.worker(id)) else {
        return;
    };
    let is_free = leaving::next_step(&master.state, known, request) == LeaveStep::Remove;
    let heard = leader
        .sessions
        .note_leaving(request.worker, is_free, now_ms);
    request.awaits_holders = !is_free || leaving::awaits_holders(&master.state, id, &heard);
    if !request.awaits_holders {
        truth::check_may_go(world, at, id);
    }
    let to_what = Question::Plain;
    let purpose = Purpose::Answer { call, to_what };
    world.submit(at, purpose, vec![Command::LeaveCluster(request)]);
}

/// Drains a worker that has got SIGTERM, and tells it whether it may end.
pub(super) fn drain_self(
    world: &mut World,
    at: MasterAt,
    call: OpenCall,
    worker: WorkerEpoch,
    deadline_ms: u64,
) {
    drain_within(world, at, worker, deadline_ms);
    let body = if may_go(world, at, worker) {
        Response::MayGo
    } else {
        Response::Done
    };
    world.answer(call, body);
}

/// Lets the operator stop the drained workers that may go.
pub(super) fn stop_drained(world: &mut World, at: MasterAt) {
    for id in Vec::from_iter(world.operator.awaited.keys().copied()) {
        let worker = world.masters[at]
            .state
            .worker(id)
            .map(|known| known.current());
        if let (Some(worker), Some(machine)) = (worker, world.machine_of(id))
            && may_go(world, at, worker)
        {
            world.operator.awaited.remove(&id);
            worker::leaving::end(world, machine);
        }
    }
}

fn may_go(world: &mut World, at: MasterAt, worker: WorkerEpoch) -> bool {
    let may_go = world.has_decided(at) && drain::may_go(&world.masters[at].state, worker);
    if may_go {
        truth::check_may_go(world, at, worker.worker);
    }
    may_go
}

fn drain_within(world: &mut World, at: MasterAt, worker: WorkerEpoch, deadline_ms: u64) {
    let by_ms = world.leader_age_ms(at) + deadline_ms + DEADLINE_SLACK_MS;
    let known = world.masters[at].state.worker(worker.worker);
    let known_ms = known.and_then(|known| known.drained_by_age_ms);
    if known_ms.is_none_or(|known_ms| known_ms > by_ms) {
        let drain = Command::DrainWorker {
            worker: worker.worker,
            draining: true,
            deadline_ms: Some(deadline_ms),
        };
        world.submit(at, Purpose::Unawaited, vec![drain]);
    }
}
