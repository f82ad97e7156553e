//! The calls of a worker process to the leader, and how it handles the answers.

use vivat_core::command::HeldSegments;
use vivat_shared::ids::WorkerEpoch;
use vivat_shared::secrets::Owners;

use super::{Leaving, Pending, Phase, Process, health, leaving};
use crate::event::{CallId, Heartbeat, MachineAt, MasterAt, Request, Response, WorkerTimer};
use crate::evidence::Fact;
use crate::jobs::SECRET;
use crate::recipe::Fault;
use crate::world::World;

/// Maximum number of reports in one call.
const REPORTS_MAX: usize = 16;

impl World {
    pub(super) fn register(&mut self, at: MachineAt) {
        if self.is_calling(at, |pending| matches!(pending, Pending::Register)) {
            return;
        }
        let info = self.machines[at].info();
        let Some(process) = self.process_mut(at) else {
            return;
        };
        if process.epoch.is_some() {
            return;
        }
        let crashed = process.crashed.clone();
        self.call(at, Pending::Register, Request::Register { info, crashed });
    }

    pub(super) fn restore(&mut self, at: MachineAt) {
        let held = self.machines[at]
            .disk
            .iter()
            .map(|(attempt, segments)| HeldSegments {
                attempt: *attempt,
                segments: segments.clone(),
            })
            .collect();
        let Some(worker) = self.process_mut(at).and_then(|process| process.epoch) else {
            return;
        };
        self.call(at, Pending::Restore, Request::Restore { worker, held });
    }

    pub(super) fn beat(&mut self, at: MachineAt) {
        let jobs = self.machines[at].jobs();
        let limit = self.machines[at].faults.limit();
        let checks = health::check(self, at);
        let Some(process) = self.process_mut(at) else {
            return;
        };
        let Some(worker) = process.epoch else {
            return;
        };
        let held = process.held.keys().copied().collect();
        let running = process
            .held
            .iter()
            .filter(|(_, held)| matches!(held.phase, Phase::Running { .. }))
            .map(|(attempt, _)| *attempt)
            .collect();
        let heartbeat = Heartbeat {
            worker,
            held,
            running,
            jobs,
            checks,
            limit,
        };
        self.call(at, Pending::Beat, Request::Heartbeat(Box::new(heartbeat)));
        self.announce(at, worker);
        // Its hours may have begun.
        self.pull_work(at);
        leaving::go_on(self, at, worker);
    }

    /// Tells the leader whether the worker has the secret, unless that knows it.
    fn announce(&mut self, at: MachineAt, worker: WorkerEpoch) {
        let lacks_secret = self.machines[at].faults.lacks_secret;
        let sequence = self.env.now_ms;
        if !self.recipe.has_fault(Fault::LoseSecret) {
            return;
        }
        let Some(process) = self.process_mut(at) else {
            return;
        };
        if process.announced_lack == Some(lacks_secret) {
            return;
        }
        process.announced_lack = None;
        let secret = (!lacks_secret).then(|| (SECRET.to_owned(), Owners::All));
        let body = Request::Announce {
            worker,
            sequence,
            secrets: secret.into_iter().collect(),
        };
        let is_older = |pending: &Pending| matches!(pending, Pending::Announce { .. });
        process.calls.retain(|_, pending| !is_older(pending));
        self.call(at, Pending::Announce { lacks_secret }, body);
    }

    /// Pulls work, unless a pull is already waiting that asks for as much.
    pub(super) fn pull_work(&mut self, at: MachineAt) {
        let Some((want, control_free)) = self.room(at) else {
            return;
        };
        let is_closed = self.is_closed(at);
        let outgrown = |pending: &Pending| match pending {
            Pending::Pull {
                want: asked,
                control_free: asked_control,
            } => {
                let has_closed = is_closed && (*asked > 0 || *asked_control);
                Some((want > 0 && *asked == 0) || (control_free && !asked_control) || has_closed)
            }
            Pending::Register
            | Pending::Restore
            | Pending::Beat
            | Pending::Report
            | Pending::Blocks { .. }
            | Pending::Chunk(_)
            | Pending::Locate(_)
            | Pending::Leave
            | Pending::Announce { .. }
            | Pending::Complain => None,
        };
        let Some(process) = self.process_mut(at) else {
            return;
        };
        let (Some(worker), true) = (process.epoch, process.restored) else {
            return;
        };
        let mut waiting = process.calls.values().filter_map(outgrown);
        if waiting.next().is_some_and(|outgrown| !outgrown) {
            return;
        }
        // Forget the waiting pull. If its answer still comes, it is ignored like a lost
        // one.
        process
            .calls
            .retain(|_, pending| !matches!(pending, Pending::Pull { .. }));
        let body = Request::Pull {
            worker,
            held: process.held.keys().copied().collect(),
            want,
            control_free,
        };
        let pending = Pending::Pull { want, control_free };
        self.call(at, pending, body);
    }

    pub(super) fn report(&mut self, at: MachineAt) {
        if self.is_calling(at, |pending| matches!(pending, Pending::Report)) {
            return;
        }
        let Some(process) = self.process_mut(at) else {
            return;
        };
        let Some(worker) = process.epoch else {
            return;
        };
        let finished = |phase: &Phase| match phase {
            Phase::Finished(outcome) => Some(outcome.clone()),
            Phase::Fetching | Phase::Ready | Phase::Running { .. } | Phase::Sending { .. } => None,
        };
        let reports: Vec<_> = process
            .held
            .iter()
            .filter_map(|(attempt, held)| {
                Some((*attempt, finished(&held.phase)?, held.run.clone()))
            })
            .take(REPORTS_MAX)
            .collect();
        if reports.is_empty() {
            return;
        }
        let body = Request::Report { worker, reports };
        self.call(at, Pending::Report, body);
    }

    #[expect(clippy::too_many_lines, reason = "it has one arm for each answer")]
    pub fn on_worker_response(&mut self, at: MachineAt, life: u32, call: CallId, body: Response) {
        if self.machines[at].life != life {
            return;
        }
        if let Some(hint) = is_no_answer(&body) {
            self.call_failed(at, call, hint);
            return;
        }
        let process = self.process_mut(at);
        let Some(pending) = process.and_then(|process| process.calls.remove(&call)) else {
            return;
        };
        if let Some(process) = self.process_mut(at) {
            process.note_call(&pending, false);
        }
        match (body, pending) {
            (Response::Registered(worker), Pending::Register) => self.registered(at, worker),
            (Response::Stale, _) => self.epoch_is_over(at),
            (
                Response::Beat {
                    kill,
                    ended,
                    abandon,
                    peers,
                },
                _,
            ) => {
                self.kill_attempts(at, &kill);
                self.abandon(at, &abandon);
                self.delete_jobs(at, &ended);
                self.set_peers(at, &peers);
            }
            (Response::MayGo, Pending::Leave) => leaving::end(self, at),
            (Response::Done, Pending::Announce { lacks_secret }) => {
                if let Some(process) = self.process_mut(at) {
                    process.announced_lack = Some(lacks_secret);
                }
            }
            (Response::Delivery(delivery), Pending::Pull { .. }) => {
                self.kill_attempts(at, &delivery.kill);
                self.hand_back(at, &delivery.take_back);
                self.take_in(at, delivery);
                self.pull_work(at);
            }
            (Response::Verdicts(verdicts), _) => {
                if let Some(process) = self.process_mut(at) {
                    for (attempt, _) in &verdicts {
                        process.held.remove(attempt);
                    }
                }
                self.report(at);
                self.pull_work(at);
            }
            (Response::Located { maps, locations }, Pending::Locate(attempt)) => {
                self.gather(at, attempt, maps, &locations);
            }
            (Response::BlockOrders(remove), Pending::Blocks { next }) => {
                self.blocks_taken(at, &remove, next);
            }
            (Response::Done, Pending::Restore) => self.restored(at),
            (Response::Done, Pending::Chunk(attempt)) => self.chunk_taken(at, attempt),
            // The attempt is no longer granted. The next answer will order it killed.
            (Response::Refused(_), Pending::Chunk(_)) => {}
            (Response::Refused(_), Pending::Locate(attempt)) => {
                self.fetch_again(at, attempt);
            }
            (
                Response::Refused(_)
                | Response::Done
                | Response::Registered(_)
                | Response::Delivery(_)
                | Response::Located { .. }
                | Response::Job { .. }
                | Response::View
                | Response::Dataset { .. }
                | Response::MayGo
                | Response::Place(_)
                | Response::BlockOrders(_)
                | Response::NotLeader { .. }
                | Response::Unknown,
                _,
            ) => {}
        }
    }

    fn set_peers(&mut self, at: MachineAt, peers: &[WorkerEpoch]) {
        if let Some(process) = self.process_mut(at) {
            process.peers.retain(|known, _| peers.contains(known));
            for peer in peers {
                process.peers.entry(*peer).or_default();
            }
        }
    }

    fn registered(&mut self, at: MachineAt, worker: WorkerEpoch) {
        self.env.say(|| format!("machine {at} is {worker}"));
        self.machines[at].worker = Some(worker.worker);
        let Some(process) = self.process_mut(at) else {
            return;
        };
        process.epoch = Some(worker);
        process.crashed.clear();
        process.restored = false;
        process.announced_lack = None;
        process.reported_to = None;
        self.worker_timer(1, at, WorkerTimer::ReportBlocks);
        if self.machines[at].disk.is_empty() {
            self.restored(at);
        } else {
            // Reading through a large disk takes time.
            let large = self.env.dice.chance(200);
            let range = if large { 1_000..=6_000 } else { 1..=200 };
            let delay_ms = self.env.dice.within(range);
            self.worker_timer(delay_ms, at, WorkerTimer::Restore);
        }
    }

    fn restored(&mut self, at: MachineAt) {
        if let Some(process) = self.process_mut(at) {
            process.restored = true;
        }
        self.pull_work(at);
    }

    /// Drops everything that was granted under the old epoch. Segments on the disk
    /// stay.
    fn epoch_is_over(&mut self, at: MachineAt) {
        if self.machines[at].leaving.is_some() && self.worker_on(at).is_none() {
            leaving::end(self, at);
            return;
        }
        self.env.note(Fact::ZombieRefused);
        self.env.say(|| format!("machine {at}: epoch is over"));
        let machine = &mut self.machines[at];
        machine.marks.clear();
        let Some(process) = machine.process.as_mut() else {
            return;
        };
        process.epoch = None;
        process.held.clear();
        process.ready.clear();
        process.control_ready.clear();
        process.calls.clear();
        let delay_ms = self.env.dice.within(1..=50);
        self.worker_timer(delay_ms, at, WorkerTimer::Register);
    }

    /// Handles a call without a useful answer, and tries the next master.
    pub(super) fn call_failed(&mut self, at: MachineAt, call: CallId, hint: Option<MasterAt>) {
        let masters = self.masters.len();
        let pause_ms = self.env.dice.within(15..=120);
        let Some(process) = self.process_mut(at) else {
            return;
        };
        let Some(pending) = process.calls.remove(&call) else {
            return;
        };
        process.note_call(&pending, true);
        process.target = hint.unwrap_or((process.target + 1) % masters);
        let retry = match pending {
            Pending::Register => WorkerTimer::Register,
            Pending::Restore => WorkerTimer::Restore,
            Pending::Pull { .. } => WorkerTimer::Pull,
            Pending::Report => {
                self.env.note(Fact::ReportRepeated);
                WorkerTimer::Report
            }
            Pending::Blocks { .. } => WorkerTimer::ReportBlocks,
            Pending::Chunk(attempt) => WorkerTimer::Chunk { attempt },
            Pending::Locate(attempt) => WorkerTimer::Fetch { attempt },
            // The next heartbeat or the next failed fetch repeats the information.
            Pending::Beat | Pending::Leave | Pending::Announce { .. } | Pending::Complain => return,
        };
        self.worker_timer(pause_ms, at, retry);
    }

    /// Returns true if the worker takes no work: outside its hours, and once its time is up.
    fn is_closed(&self, at: MachineAt) -> bool {
        let machine = &self.machines[at];
        let leaving = machine.leaving.map(|departure| departure.how);
        machine.faults.rests || leaving.is_some_and(|how| how != Leaving::Idle)
    }

    /// Returns how many more attempts the process can take, and whether its control
    /// slot is free. Returns `None` if there is no process.
    fn room(&self, at: MachineAt) -> Option<(u32, bool)> {
        let machine = &self.machines[at];
        let process = machine.process.as_ref()?;
        if self.is_closed(at) {
            return Some((0, false));
        }
        let slots = machine.slots as usize;
        let waiting = process.count(|phase| matches!(phase, Phase::Ready));
        let running = process.count(|phase| matches!(phase, Phase::Running { .. }));
        let idle = slots.saturating_sub(running);
        let want = (slots * super::PREFETCH)
            .saturating_sub(waiting)
            .max(idle.saturating_sub(waiting));
        let control_free = !process.held.iter().any(|(attempt, held)| {
            attempt.task.kind.is_control() && !matches!(held.phase, Phase::Finished(_))
        });
        Some((u32::try_from(want).unwrap_or(u32::MAX), control_free))
    }
}

/// Returns `Some` if the caller must ask another master, with a hint which one.
fn is_no_answer(body: &Response) -> Option<Option<MasterAt>> {
    match body {
        Response::NotLeader { hint } => Some(*hint),
        Response::Unknown => Some(None),
        Response::Stale
        | Response::Refused(_)
        | Response::Done
        | Response::Registered(_)
        | Response::Beat { .. }
        | Response::Delivery(_)
        | Response::Verdicts(_)
        | Response::Located { .. }
        | Response::Job { .. }
        | Response::View
        | Response::Dataset { .. }
        | Response::MayGo
        | Response::Place(_)
        | Response::BlockOrders(_) => None,
    }
}

impl Process {
    /// Notes for the attempts of a call whether it has failed.
    fn note_call(&mut self, call: &Pending, has_failed: bool) {
        for (attempt, held) in &mut self.held {
            let is_reported = matches!((call, &held.phase), (Pending::Report, Phase::Finished(_)));
            if is_reported
                || matches!(call, Pending::Chunk(own) | Pending::Locate(own) if own == attempt)
            {
                held.has_call_failed = has_failed;
            }
        }
    }

    /// Returns how many map and reduce attempts are in this phase.
    pub(super) fn count(&self, phase: fn(&Phase) -> bool) -> usize {
        self.held
            .iter()
            .filter(|(attempt, held)| !attempt.task.kind.is_control() && phase(&held.phase))
            .count()
    }
}
