//! Judges the leader's decisions about workers by what is true of their machines.
//!
//! Nothing here asks the core whether it may rely on a worker. A leader cannot know a fault at
//! once, so a machine counts as broken only if the leader could know: it has sent nothing since, or
//! the log has marked it.

use std::collections::BTreeMap;

use vivat_core::command::Grant;
use vivat_core::placement::{CopyOrder, Handover};
use vivat_core::state::{Job, Worker};
use vivat_core::{LivenessView, State, view};
use vivat_shared::attempt::SegmentLocation;
use vivat_shared::details::DownloadHolder;
use vivat_shared::health::{HealthCause, HealthStatus};
use vivat_shared::ids::{BlockId, JobId, TaskKind, WorkerId};
use vivat_shared::job::{InputPattern, Visibility};
use vivat_shared::task_settings::SECRETS;
use vivat_shared::view::{WorkerState, WorkerView};

use crate::event::{Delivery, MachineAt, MasterAt};
use crate::evidence::Fact;
use crate::jobs::{self, SECRET};
use crate::oracle::Violation;
use crate::worker::{Machine, MachineFaults};
use crate::world::World;

/// A transfer may fail this often although another would work. The first failure is the evidence,
/// and the others may have been made while the better ends were busy.
const NEEDLESS_FAILURES_MAX: u32 = 3;
/// After the faults, a job may have neither an attempt nor a reason for this long.
const SILENT_WAIT_MAX_MS: u64 = 20_000;

/// The copy of a block, or the handover of the segments of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transfer {
    pub cargo: Cargo,
    pub from: WorkerId,
    pub to: WorkerId,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cargo {
    Block(BlockId),
    Segments(JobId),
}

impl From<CopyOrder> for Transfer {
    fn from(order: CopyOrder) -> Self {
        Self {
            cargo: Cargo::Block(order.block.id),
            from: order.from,
            to: order.to,
        }
    }
}

impl From<&Handover> for Transfer {
    fn from(order: &Handover) -> Self {
        Self {
            cargo: Cargo::Segments(order.maps[0].job()),
            from: order.from.worker,
            to: order.to.worker,
        }
    }
}

/// Since when each job has had neither an attempt nor a reason, and how many it had started then.
pub type Waits = BTreeMap<JobId, (u64, u64)>;

fn report(world: &mut World, id: &'static str, detail: String) {
    world.oracle.report(Violation::new(id, detail));
}

fn machine(world: &World, worker: WorkerId) -> Option<&Machine> {
    Some(&world.machines[world.machine_of(worker)?])
}

/// Returns true if the log has a worker as registered and not draining.
pub fn is_live(state: &State, worker: &Worker) -> bool {
    worker.is_registered() && !vivat_core::drain::is_draining(state, worker)
}

/// Returns true if a worker sees the paths of a job, and has announced the secret that it names.
pub fn could_run(worker: &Worker, job: &Job) -> bool {
    let own_host = Visibility::Host(worker.info.host.clone());
    let sees = |input: &InputPattern| {
        input.visibility == Visibility::Everyone || input.visibility == own_host
    };
    let has_secret = worker.secrets().0.contains_key(SECRET);
    job.spec.inputs.iter().all(sees) && (has_secret || !jobs::has(&job.spec, SECRETS))
}

pub fn is_lost(state: &State, worker: WorkerId) -> bool {
    state.worker(worker).is_some() && !state.is_registered(worker)
}

fn status(state: &State, worker: WorkerId) -> Option<HealthStatus> {
    Some(state.health().get(worker)?.status)
}

pub fn is_marked(state: &State, worker: WorkerId) -> bool {
    status(state, worker) == Some(HealthStatus::Unhealthy)
}

/// Returns true if others cannot get a worker's data, and the log says why.
fn is_known_unreadable(world: &World, state: &State, worker: WorkerId) -> bool {
    let cause = state.health().get(worker).map(|health| health.cause);
    is_marked(state, worker)
        && matches!(cause, Some(HealthCause::Disk | HealthCause::Unreachable))
        && machine(world, worker).is_some_and(|machine| !machine.faults.can_serve_data())
}

/// Returns the live workers without any fault or record, whose process answers.
fn sound_workers<'s>(world: &'s World, state: &'s State) -> impl Iterator<Item = &'s Worker> {
    state.workers().filter(|worker| {
        let is_sound = |at: MachineAt| {
            let machine = &world.machines[at];
            machine.faults == MachineFaults::default()
                && machine.leaving.is_none()
                && world.answers(at)
        };
        is_live(state, worker)
            && status(state, worker.id).is_none()
            && world.machine_of(worker.id).is_some_and(is_sound)
    })
}

/// Returns true if a machine has no fault, whether its worker runs or not.
pub fn has_sound_machine(world: &World) -> bool {
    let mut machines = world.machines.iter();
    machines.any(|machine| machine.faults == MachineFaults::default())
}

/// Returns true if the machines without a fault have live workers that are not marked.
pub fn are_sound_machines_back(world: &World) -> bool {
    let state = world.oracle.state();
    let machines = world.machines.iter();
    machines
        .filter(|machine| machine.faults == MachineFaults::default())
        .all(|machine| {
            let worker = machine.worker.and_then(|worker| state.worker(worker));
            worker.is_some_and(|worker| is_live(state, worker) && !is_marked(state, worker.id))
        })
}

/// Returns the listed holders of each block that a user or a running job needs.
fn needed_blocks(state: &State) -> impl Iterator<Item = (BlockId, &[WorkerId])> {
    let named = state.directory().iter().filter(|dataset| {
        let sealed = dataset.sealed.as_ref();
        sealed.is_some_and(|sealed| sealed.named)
    });
    let rows = named.flat_map(|dataset| {
        dataset.blocks.rows().iter().map(|row| {
            let block = BlockId {
                dataset: dataset.id,
                index: row.index,
            };
            (block, row.workers.as_slice())
        })
    });
    let outputs = state
        .jobs()
        .filter_map(|job| job.active()?.output.as_ref())
        .flat_map(|output| output.parts.values().flatten())
        .map(|block| (block.summary.id, block.workers.as_slice()));
    rows.chain(outputs)
}

/// Checks a worker that the leader lets go: all that is needed must have a copy on another machine
/// that worked when the question was first asked. A request to leave may arrive after its machine
/// has stopped wanting that, so `has_asked_to_leave` tells of one.
pub fn check_may_go(world: &mut World, at: MasterAt, worker: WorkerId, has_asked_to_leave: bool) {
    world.env.note(Fact::WorkerMayGo);
    let state = &world.masters[at].state;
    let Some(own) = machine(world, worker) else {
        return;
    };
    let asked_ms = [
        own.leaving.map(|departure| departure.since_ms),
        world.operator.awaited.get(&worker).copied(),
    ];
    let asked_ms = asked_ms.into_iter().flatten().min().unwrap_or(0);
    let has_worked = |holder: &WorkerId| {
        let was_alive = |other: &Machine| other.process.is_some() || other.heard_ms >= asked_ms;
        *holder != worker
            && state.is_registered(*holder)
            && !is_known_unreadable(world, state, *holder)
            // A machine with a new folder has no worker until that registers.
            && machine(world, *holder).is_none_or(was_alive)
    };

    let last_copy = needed_blocks(state)
        .find(|(_, holders)| holders.contains(&worker) && !holders.iter().any(has_worked))
        .map(|(block, _)| format!("{worker} may go with the last copy of {block}"));
    let needs_download = |job: &&Job| {
        let details = job.details();
        let mut holders = details.all::<DownloadHolder>();
        job.active().is_some_and(|active| !active.is_committing())
            && own.downloads.contains(&(job.id, job.retries))
            && holders.any(|holder| holder.worker == worker.0 && holder.retries == job.retries)
    };
    let must_stay_for = |job: &&Job| {
        let could_read = |other: &WorkerView| {
            let status = other.health.as_ref().map(|health| health.status);
            let suits = |other: &Worker| could_run(other, job);
            other.state == WorkerState::Live
                && status != Some(HealthStatus::Unhealthy)
                && state.worker(other.worker_id).is_some_and(suits)
        };
        let leaves_by_itself = has_asked_to_leave || own.leaving.is_some();
        !leaves_by_itself || view::workers(state).iter().any(could_read)
    };
    let download = state.jobs().filter(needs_download).find(must_stay_for);
    if let Some(detail) = last_copy {
        report(world, "last copy", detail);
    } else if let Some(job) = download.map(|job| job.id) {
        let detail = format!("{worker} may go with the download of {job}");
        report(world, "download", detail);
    }
}

/// Returns the machines of both ends, if a transfer would work now.
pub fn transfer_ends(world: &World, transfer: Transfer) -> Option<(MachineAt, MachineAt)> {
    let from = world.machine_of(transfer.from)?;
    let to = world.machine_of(transfer.to)?;
    let has_cargo = match transfer.cargo {
        Cargo::Block(block) => world.machines[from].blocks.contains_key(&block),
        Cargo::Segments(_) => true,
    };
    (has_cargo && world.stores(to) && world.can_fetch(to, from)).then_some((from, to))
}

/// Returns true if the same cargo could go between other ends, of which the log knows no fault.
pub fn has_better_transfer(world: &World, at: MasterAt, transfer: Transfer) -> bool {
    let state = &world.masters[at].state;
    let holders = match transfer.cargo {
        Cargo::Block(block) => needed_blocks(state)
            .find(|(id, _)| *id == block)
            .map_or(&[][..], |(_, holders)| holders),
        Cargo::Segments(_) => std::slice::from_ref(&transfer.from),
    };
    let may_take = |worker: &&Worker| match transfer.cargo {
        Cargo::Block(_) => !holders.contains(&worker.id),
        Cargo::Segments(job) => state.job(job).is_some_and(|job| could_run(worker, job)),
    };
    // Until a process has learnt its epoch, it sends the leader no heartbeat.
    let has_session = |worker: WorkerId| {
        let process = machine(world, worker).and_then(|machine| machine.process.as_ref());
        let known = process.and_then(|process| process.epoch);
        known.is_some_and(|known| state.current_epoch(worker) == Some(known.epoch))
    };
    let is_source = |from: &&WorkerId| has_session(**from) && !is_marked(state, **from);
    let takers = sound_workers(world, state).filter(|taker| has_session(taker.id));
    takers.filter(may_take).any(|taker| {
        holders.iter().filter(is_source).any(|&from| {
            let other = Transfer {
                from,
                to: taker.id,
                ..transfer
            };
            other != transfer && from != taker.id && transfer_ends(world, other).is_some()
        })
    })
}

/// Checks that no end of a transfer is known to be broken while a healthy one exists.
pub fn check_transfer(world: &mut World, at: MasterAt, transfer: Transfer) {
    let state = &world.masters[at].state;
    let mut ends = [transfer.from, transfer.to].into_iter();
    if ends.any(|end| is_known_unreadable(world, state, end))
        && has_better_transfer(world, at, transfer)
    {
        let detail = format!("{transfer:?} has an end that is known to be broken");
        let id = match transfer.cargo {
            Cargo::Block(_) => "broken end of copy",
            Cargo::Segments(_) => "broken end of handover",
        };
        report(world, id, detail);
    }
}

/// Checks that a transfer which fails is not repeated while another would work.
pub fn check_repeats(world: &mut World, transfer: Transfer, needless_failures: u32) {
    if needless_failures > NEEDLESS_FAILURES_MAX {
        let detail = format!("{transfer:?} has failed {needless_failures} times");
        report(world, "repeated transfer", detail);
    }
}

/// Checks that no reduce waits for a disk that is known to be broken, if the maps can run
/// elsewhere. The job's time would grow with those maps.
pub fn check_locations(
    world: &mut World,
    at: MasterAt,
    reader: WorkerId,
    job: JobId,
    locations: &[SegmentLocation],
) {
    let state = &world.masters[at].state;
    let broken = locations.iter().find(|location| {
        let holder = location.holder.worker;
        // A worker that is cut off can read its own disk.
        let is_own =
            holder == reader && machine(world, holder).is_some_and(|own| !own.faults.disk_hangs());
        // The log cannot tell a grant that a mark has overtaken from a last resort. So the job
        // counts on that worker until its next grant. `check_grants` judges the choice itself.
        let is_last_runner = world.oracle.marked_runner(job) == Some(holder);
        !location.size.is_empty()
            && !is_own
            && !is_last_runner
            && is_known_unreadable(world, state, holder)
    });
    if let (Some(location), Some(known)) = (broken, state.job(job))
        && sound_workers(world, state).any(|worker| could_run(worker, known))
    {
        let detail = format!("{job} still counts on {location:?}");
        report(world, "segments on broken worker", detail);
    }
}

/// Checks that no worker is marked without a fault. A broken link may be blamed on either end.
pub fn check_mark(world: &mut World, worker: WorkerId, cause: Option<HealthCause>) {
    // Three lost pulls in a row use up the deadline of a grant.
    let has_lossy_link =
        cause == Some(HealthCause::Unreachable) && world.env.evidence.count(Fact::MessageLost) >= 3;
    let is_possible = has_lossy_link
        || machine(world, worker).is_none_or(|machine| machine.was_broken)
        || world.env.evidence.count(Fact::WorkerCutOff) > 0
        || world.env.evidence.count(Fact::LinkNarrowed) > 0;
    if !is_possible {
        report(world, "false alarm", format!("{worker} has had no fault"));
    }
}

/// Checks what docs/health.md promises: an unhealthy worker gets only tasks that no other can run,
/// and one on trial gets one at a time.
pub fn check_grants(world: &mut World, at: MasterAt, liveness: &LivenessView, grants: &[Grant]) {
    let state = &world.masters[at].state;
    let is_too_much = |grant: &&Grant| {
        let worker = grant.worker.worker;
        let Some(job) = state.job(grant.task.round.job) else {
            return false;
        };
        let has_better = sound_workers(world, state).any(|other| {
            let is_free_of_limits = machine(world, other.id).is_some_and(|other| !other.had_limit);
            could_run(other, job) && liveness.get(other).is_some() && is_free_of_limits
        });
        // A reduce that only fetches holds no slot, and a plan has a slot of its own.
        let maps = grants
            .iter()
            .filter(|other| other.worker == grant.worker && other.task.kind == TaskKind::Map);
        let is_on_trial = status(state, worker) == Some(HealthStatus::OnTrial);
        has_better
            && grant.task.kind != TaskKind::Notify
            && (is_marked(state, worker) || is_on_trial && maps.count() > 1)
    };
    if let Some(grant) = grants.iter().find(is_too_much) {
        let detail = format!("{grant:?}, although a healthy worker could run it");
        report(world, "health promise", detail);
    }
}

/// Checks that a worker on trial gets no stalled task while it has a map.
pub fn check_rescues(world: &mut World, at: MasterAt, backups: &[Grant]) {
    let state = &world.masters[at].state;
    let is_trusted = |worker: &Worker| {
        is_live(state, worker)
            && status(state, worker.id).is_none()
            && machine(world, worker.id).is_some_and(|machine| !machine.had_limit)
    };
    let is_too_much = |backup: &&Grant| {
        let worker = backup.worker.worker;
        let mut held = state
            .worker(worker)
            .into_iter()
            .flat_map(|worker| &worker.running);
        status(state, worker) == Some(HealthStatus::OnTrial)
            && held.any(|attempt| attempt.task.kind == TaskKind::Map)
            && state.workers().any(is_trusted)
    };
    if let Some(backup) = backups.iter().find(is_too_much) {
        let detail = format!("{backup:?} is a second task of a worker on trial");
        report(world, "trial promise", detail);
    }
}

/// Notes whether a plan could have a second opinion from a worker that has the mount.
pub fn note_witnesses(world: &mut World, at: MasterAt, planner: WorkerId, delivery: &Delivery) {
    let state = &world.masters[at].state;
    for assignment in &delivery.assignments {
        let attempt = assignment.attempt;
        let Some(job) = state.job(attempt.job()) else {
            continue;
        };
        let has_witness = state.workers().any(|other| {
            other.id != planner
                && other.is_registered()
                && could_run(other, job)
                && machine(world, other.id).is_some_and(|machine| !machine.has_missed_mount)
        });
        if attempt.task.kind == TaskKind::Plan {
            *world.outside.has_witness.entry(attempt).or_insert(true) &= has_witness;
        }
    }
}

/// Checks that a job which waits after the faults has a reason in `job why` (L6).
pub fn check_reason(world: &mut World, at: MasterAt, id: JobId, liveness: &LivenessView) {
    let state = &world.masters[at].state;
    let now_ms = world.env.now_ms;
    let Some(job) = state.job(id) else {
        return;
    };
    let is_silent = !world.faulty
        && job.active().is_some_and(|active| active.running == 0)
        && view::wait_reason(state, id, liveness).is_none();
    if !is_silent {
        world.waits.remove(&id);
        return;
    }
    let started = job.counts.started;
    let wait = world.waits.entry(id).or_insert((now_ms, started));
    if wait.1 != started {
        *wait = (now_ms, started);
    } else if now_ms - wait.0 > SILENT_WAIT_MAX_MS {
        let why = view::explain(state, id, liveness).join("; ");
        report(world, "L6", format!("{id} waits without a reason: {why}"));
    }
}
