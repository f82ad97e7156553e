//! Answers whether a worker may go, modelled after `vivat_master::leader::leaving`.

use std::collections::BTreeSet;

use vivat_core::State;
use vivat_core::command::Command;
use vivat_core::drain::{self, Departures, Holdings, LeaderKnowledge};
use vivat_core::leaving::LeaveRequest;
use vivat_shared::ids::{WorkerEpoch, WorkerId};

use super::{Purpose, Question};
use crate::event::{MasterAt, OpenCall, Response};
use crate::evidence::Fact;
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
    note_request(world, at, request.worker);
    if let Some(deadline_ms) = deadline_ms {
        drain_within(world, at, request.worker, deadline_ms);
    }
    let id = request.worker.worker;
    request.awaits_holders =
        !holdings(world, at, id).is_some_and(|holds| holds.may_go(request.may_drop));
    if !request.awaits_holders {
        truth::check_may_go(world, at, id, true);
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
    note_request(world, at, worker);
    drain_within(world, at, worker, deadline_ms);
    let body = if may_go(world, at, worker) {
        Response::MayGo
    } else {
        Response::Done
    };
    world.answer(call, body);
}

/// Removes a lost worker, unless it has the last copy of a block.
pub(super) fn remove(world: &mut World, at: MasterAt, worker: WorkerId) {
    if holdings(world, at, worker).is_some_and(|holds| holds.listed_blocks() == 0) {
        if truth::is_lost(&world.masters[at].state, worker) {
            world.env.note(Fact::WorkerRemoved);
        }
        let remove = Command::RemoveWorker {
            worker,
            with_blocks: false,
        };
        world.submit(at, Purpose::Unawaited, vec![remove]);
    }
}

/// Begins the question about a worker again, because the operator drains or resumes it.
pub(super) fn ask_anew(world: &mut World, at: MasterAt, worker: WorkerId) {
    with_departures(world, at, |departures, _, _| departures.ask_anew(worker));
}

fn note_request(world: &mut World, at: MasterAt, worker: WorkerEpoch) {
    with_departures(world, at, |departures, _, known| {
        departures.note_request(worker.worker, known.now_ms);
    });
}

fn holdings(world: &mut World, at: MasterAt, worker: WorkerId) -> Option<Holdings> {
    let workers = BTreeSet::from([worker]);
    with_departures(world, at, |departures, state, known| {
        departures.ask(state, &workers, known).remove(&worker)
    })?
}

fn with_departures<T>(
    world: &mut World,
    at: MasterAt,
    work: impl FnOnce(&mut Departures, &State, LeaderKnowledge<'_>) -> T,
) -> Option<T> {
    let now_ms = world.env.now_ms;
    let master = &mut world.masters[at];
    let leader = master.leader.as_mut()?;
    let known = LeaderKnowledge {
        observed: &leader.observed(now_ms),
        now_ms,
        heard_ms: &|worker| leader.sessions.heard_ms(worker),
        // The model records each block of an upload at once.
        uploads: &|_| 0,
    };
    Some(work(&mut leader.departures, &master.state, known))
}

/// Lets the operator stop the drained workers that may go.
pub(super) fn stop_drained(world: &mut World, at: MasterAt) {
    with_departures(world, at, |departures, state, known| {
        departures.tick(state, known)
    });
    for id in Vec::from_iter(world.operator.awaited.keys().copied()) {
        let worker = world.masters[at]
            .state
            .worker(id)
            .map(|known| known.current());
        // `node drain --wait` begins to wait when its request is answered.
        let is_answered = world.operator.is_answered(id);
        if let (Some(worker), Some(machine)) = (worker, world.machine_of(id))
            && is_answered
            && may_go(world, at, worker)
        {
            world.operator.awaited.remove(&id);
            worker::leaving::end(world, machine);
        }
    }
}

fn may_go(world: &mut World, at: MasterAt, worker: WorkerEpoch) -> bool {
    let state = &world.masters[at].state;
    let known = state.worker(worker.worker);
    let may_go = known.is_some_and(|known| drain::is_draining(state, known))
        && world.has_decided(at)
        && holdings(world, at, worker.worker).is_some_and(|holds| holds.may_go(false));
    if may_go {
        truth::check_may_go(world, at, worker.worker, false);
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
        ask_anew(world, at, worker.worker);
    }
}
