//! How a leader answers workers and clients.

use vivat_core::command::{Command, DataCommand, Rejection};
use vivat_core::health::peers;
use vivat_core::state::Worker;
use vivat_core::{State, view};
use vivat_shared::attempt::Work;
use vivat_shared::details::Details;
use vivat_shared::ids::{AttemptId, WorkerEpoch};
use vivat_shared::job::JobSpec;
use vivat_shared::submission::Submission;
use vivat_shared::view::WaitReason;

use super::sessions::Waiter;
use super::{PULL_WAIT_MS, Purpose, Question, leaving};
use crate::event::{Delivery, Heartbeat, LeaderTimer, MasterAt, OpenCall, Request, Response};
use crate::evidence::Fact;
use crate::truth;
use crate::world::World;

impl World {
    pub fn on_request(&mut self, at: MasterAt, call: OpenCall, body: Request) {
        if !self.is_open(at) {
            let hint = self.raft.leader.filter(|leader| *leader != at);
            self.answer(call, Response::NotLeader { hint });
            return;
        }
        if let Some(worker) = sender(&body)
            && !self.hear(at, worker)
        {
            self.answer(call, Response::Stale);
            return;
        }
        match body {
            Request::Heartbeat(heartbeat) => {
                let body = self.heartbeat(at, *heartbeat);
                self.answer(call, body);
            }
            Request::Leave {
                request,
                deadline_ms,
            } => leaving::leave(self, at, call, request, deadline_ms),
            Request::DrainSelf {
                worker,
                deadline_ms,
            } => leaving::drain_self(self, at, call, worker, deadline_ms),
            Request::Pull {
                worker,
                held,
                want,
                control_free,
            } => {
                let waiter = Waiter {
                    number: 0,
                    call,
                    held,
                    want,
                    control_free,
                };
                self.pull(at, worker, waiter);
            }
            Request::Locate { worker, reducer } => {
                let body = locate(&self.masters[at].state, worker, reducer);
                if let Response::Located { locations, .. } = &body {
                    truth::check_locations(self, at, worker.worker, reducer.job(), locations);
                }
                self.answer(call, body);
            }
            Request::Status { job } => self.status(at, call, job),
            Request::PlaceBlock { .. } => self.place_block(at, call, &body),
            Request::ReportBlocks {
                worker,
                after,
                blocks,
                last,
            } => self.blocks_reported(at, call, worker, after, &blocks, last),
            Request::Register { .. }
            | Request::OpenDataset { .. }
            | Request::AppendBlock { .. }
            | Request::SealDataset { .. }
            | Request::RemoveDataset { .. }
            | Request::Restore { .. }
            | Request::Report { .. }
            | Request::AppendPlan { .. }
            | Request::FetchFailure { .. }
            | Request::Submit { .. }
            | Request::Cancel { .. }
            | Request::Retry { .. }
            | Request::Announce { .. }
            | Request::Drain { .. } => self.ask_log(at, call, body),
        }
    }

    /// Proposes the command that a request asks for.
    fn ask_log(&mut self, at: MasterAt, call: OpenCall, body: Request) {
        if let Request::Drain { worker, .. } = body {
            leaving::ask_anew(self, at, worker);
        }
        let is_job = matches!(body, Request::Submit { .. });
        let (to_what, commands) = to_propose(body);
        let purpose = Purpose::Answer { call, to_what };
        self.submit(at, purpose, commands);
        if is_job {
            self.grant_plan_ahead(at);
        }
    }

    /// Renews a worker's lease. Returns false if the worker's epoch is no longer
    /// current.
    fn hear(&mut self, at: MasterAt, worker: WorkerEpoch) -> bool {
        let now_ms = self.env.now_ms;
        let current = self.masters[at].state.current_epoch(worker.worker) == Some(worker.epoch);
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return false;
        };
        let mut heard = leader.sessions.hear(worker, now_ms);
        if !heard && current {
            leader.sessions.begin(worker, now_ms);
            heard = leader.sessions.hear(worker, now_ms);
        }
        if heard {
            self.oracle.heard(at, worker, now_ms);
            if let Some(machine) = self.machine_of(worker.worker) {
                self.machines[machine].heard_ms = now_ms;
            }
        }
        heard
    }

    fn heartbeat(&mut self, at: MasterAt, heartbeat: Heartbeat) -> Response {
        let Heartbeat {
            worker,
            held,
            running,
            jobs,
            mut checks,
            limit,
        } = heartbeat;
        let compared = vivat_core::reconcile(&self.masters[at].state, worker, &held);
        checks.undelivered = compared.missing;
        let age_ms = self.leader_age_ms(at);
        let mut abandon = Vec::new();
        if let Some(leader) = self.masters[at].leader.as_mut() {
            leader.sessions.note_running(worker, running, age_ms);
            leader.sessions.note_held(worker, &held);
            leader.watch.note_heartbeat(worker, checks, age_ms);
            abandon.extend(leader.abandon.remove(&worker).into_iter().flatten());
        }
        if let Some(session) = self.session_mut(at, worker) {
            session.limit = limit;
        }
        let state = &self.masters[at].state;
        let kill = compared.unknown;
        let ended = jobs
            .iter()
            .copied()
            .filter(|job| vivat_core::job_files(state, *job) == vivat_core::JobFiles::Unneeded)
            .collect();
        if (!kill.is_empty() || !abandon.is_empty()) && !self.is_confirmed(at) {
            return Response::NotLeader { hint: None };
        }
        Response::Beat {
            kill,
            ended,
            abandon,
            peers: peers(state, worker.worker).map(Worker::current).collect(),
        }
    }

    pub(super) fn is_confirmed(&self, at: MasterAt) -> bool {
        self.masters[at]
            .leader
            .as_ref()
            .is_some_and(|leader| self.raft.confirms(at, leader.term, self.env.now_ms))
    }

    fn pull(&mut self, at: MasterAt, worker: WorkerEpoch, mut waiter: Waiter) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        let opening = leader.opening;
        waiter.number = leader.sessions.next_number();
        let number = waiter.number;
        let mut superseded = None;
        let mut orders = (Vec::new(), Vec::new());
        if let Some(session) = leader.sessions.get_mut(worker) {
            superseded = session.waiter.take();
            session.pulled = true;
            session.held = waiter.held.iter().copied().collect();
            orders = (
                std::mem::take(&mut session.kill),
                std::mem::take(&mut session.take_back),
            );
        }
        let withheld = leader.watch.withheld();
        if let Some(old) = superseded {
            self.answer(old.call, Response::Delivery(Delivery::default()));
        }
        let mut compared = vivat_core::reconcile(&self.masters[at].state, worker, &waiter.held);
        compared
            .missing
            .retain(|attempt| !withheld.contains(attempt));
        let mut delivery = delivery(&self.masters[at].state, compared.missing);
        delivery.kill = compared.unknown;
        if !delivery.kill.is_empty() && !self.is_confirmed(at) {
            let body = Response::NotLeader { hint: None };
            self.answer(waiter.call, body);
            return;
        }
        if !delivery.assignments.is_empty() {
            self.env.note(Fact::AttemptRedelivered);
        }
        delivery.kill.extend(orders.0);
        delivery.take_back.extend(orders.1);
        if !delivery.is_empty() {
            truth::note_witnesses(self, at, worker.worker, &delivery);
            self.answer(waiter.call, Response::Delivery(delivery));
            return;
        }
        if let Some(session) = self.session_mut(at, worker) {
            session.waiter = Some(waiter);
        }
        let timer = LeaderTimer::PullEnds { worker, number };
        self.leader_timer(PULL_WAIT_MS, at, opening, timer);
        self.schedule(at);
    }

    pub(super) fn pull_ends(&mut self, at: MasterAt, worker: WorkerEpoch, number: u64) {
        let Some(session) = self.session_mut(at, worker) else {
            return;
        };
        let ends = session.waiter.take_if(|waiter| waiter.number == number);
        if let Some(waiter) = ends {
            let body = Response::Delivery(Delivery::default());
            self.answer(waiter.call, body);
        }
    }

    /// Answers a worker's waiting pull if there is something to deliver.
    pub(super) fn answer_pull(&mut self, at: MasterAt, worker: WorkerEpoch) {
        let master = &mut self.masters[at];
        let Some(leader) = master.leader.as_mut() else {
            return;
        };
        let Some(session) = leader.sessions.get_mut(worker) else {
            return;
        };
        let Some(waiter) = &session.waiter else {
            return;
        };
        let withheld = leader.watch.withheld();
        let mut compared = vivat_core::reconcile(&master.state, worker, &waiter.held);
        compared
            .missing
            .retain(|attempt| !withheld.contains(attempt));
        let mut delivery = delivery(&master.state, compared.missing);
        delivery.kill.append(&mut session.kill);
        delivery.take_back.append(&mut session.take_back);
        if delivery.is_empty() {
            return;
        }
        if let Some(waiter) = session.waiter.take() {
            truth::note_witnesses(self, at, worker.worker, &delivery);
            self.answer(waiter.call, Response::Delivery(delivery));
        }
    }

    fn status(&mut self, at: MasterAt, call: OpenCall, job: vivat_shared::ids::JobId) {
        if !self.has_decided(at) {
            self.answer(call, Response::NotLeader { hint: None });
            return;
        }
        let Some(leader) = &self.masters[at].leader else {
            return;
        };
        let liveness = leader.liveness();
        let state = &self.masters[at].state;
        if view::wait_reason(state, job, &liveness) == Some(WaitReason::NoWorkers) {
            self.env.note(Fact::JobWaitedForWorkers);
        }
        let body = match view::job(state, job, &liveness) {
            Some(seen) => {
                self.oracle.viewed(&seen, &liveness);
                Response::View
            }
            None => Response::Refused(Rejection::UnknownJob(job)),
        };
        truth::check_reason(self, at, job, &liveness);
        self.answer(call, body);
    }

    pub(super) fn session_mut(
        &mut self,
        at: MasterAt,
        worker: WorkerEpoch,
    ) -> Option<&mut super::sessions::Session> {
        self.masters[at].leader.as_mut()?.sessions.get_mut(worker)
    }
}

/// Converts a request into the commands to propose.
#[expect(clippy::too_many_lines, reason = "it has one arm for each request")]
fn to_propose(body: Request) -> (Question, Vec<Command>) {
    let command = match body {
        Request::Register { info, crashed } => {
            let register = Command::RegisterWorker { info, crashed };
            return (Question::Register, vec![register]);
        }
        Request::Report { worker, reports } => {
            let attempts = reports.iter().map(|(attempt, ..)| *attempt).collect();
            let finish = |(attempt, outcome, run)| Command::FinishAttempt {
                attempt,
                worker,
                outcome,
                run,
            };
            let commands = reports.into_iter().map(finish).collect();
            return (Question::Report { worker, attempts }, commands);
        }
        Request::Restore { worker, held } => Command::RestoreSegments { worker, held },
        Request::AppendPlan {
            worker,
            attempt,
            chunk,
            content,
        } => Command::AppendPlan {
            attempt,
            worker,
            chunk,
            content,
        },
        Request::FetchFailure { worker, failure } => {
            Command::ReportFetchFailure { worker, failure }
        }
        Request::Submit {
            key,
            spec,
            has_request,
        } => return (Question::Plain, submission(key, *spec, has_request)),
        Request::Announce {
            worker,
            sequence,
            secrets,
        } => Command::AnnounceSecrets {
            worker,
            sequence,
            secrets,
        },
        Request::Cancel { job } => Command::CancelJob { job },
        Request::Retry { key, job } => Command::RetryJob { key, job },
        Request::Drain {
            worker,
            draining,
            deadline_ms,
        } => Command::DrainWorker {
            worker,
            draining,
            deadline_ms,
        },
        Request::OpenDataset { key, spec } => DataCommand::OpenDataset { key, spec }.into(),
        Request::AppendBlock {
            dataset,
            first,
            block,
        } => {
            let append = DataCommand::AppendBlocks {
                dataset,
                first,
                blocks: vec![block],
            };
            append.into()
        }
        Request::SealDataset { dataset, seal } => DataCommand::SealDataset { dataset, seal }.into(),
        Request::RemoveDataset { name, dataset } => {
            let remove = DataCommand::RemoveDataset {
                name,
                dataset,
                when_unread: false,
            };
            remove.into()
        }
        Request::Heartbeat(_)
        | Request::Leave { .. }
        | Request::DrainSelf { .. }
        | Request::PlaceBlock { .. }
        | Request::ReportBlocks { .. }
        | Request::Pull { .. }
        | Request::Locate { .. }
        | Request::Status { .. } => return (Question::Plain, Vec::new()),
    };
    (Question::Plain, vec![command])
}

fn submission(key: String, spec: JobSpec, has_request: bool) -> Vec<Command> {
    if !has_request {
        return vec![Command::SubmitJob { key, spec }];
    }
    let describe = Command::DescribeJob {
        key: key.clone(),
        submission: Submission::default(),
        details: Details::default(),
    };
    let request = key.clone().into_bytes();
    vec![Command::SubmitRequest { key, request, spec }, describe]
}

/// Returns the worker whose lease the request renews.
fn sender(body: &Request) -> Option<WorkerEpoch> {
    match body {
        Request::Restore { worker, .. }
        | Request::Announce { worker, .. }
        | Request::DrainSelf { worker, .. }
        | Request::Pull { worker, .. }
        | Request::Report { worker, .. }
        | Request::AppendPlan { worker, .. }
        | Request::Locate { worker, .. }
        | Request::ReportBlocks { worker, .. }
        | Request::FetchFailure { worker, .. } => Some(*worker),
        Request::Heartbeat(heartbeat) => Some(heartbeat.worker),
        Request::Leave { request, .. } => Some(request.worker),
        Request::Register { .. }
        | Request::OpenDataset { .. }
        | Request::PlaceBlock { .. }
        | Request::AppendBlock { .. }
        | Request::SealDataset { .. }
        | Request::RemoveDataset { .. }
        | Request::Submit { .. }
        | Request::Cancel { .. }
        | Request::Retry { .. }
        | Request::Status { .. }
        | Request::Drain { .. } => None,
    }
}

/// Returns what a worker needs to run the attempts that it is missing.
fn delivery(state: &State, missing: Vec<AttemptId>) -> Delivery {
    let mut delivery = Delivery::default();
    for attempt in missing {
        let spec = vivat_core::job_spec(state, attempt.job());
        let retries = state.job(attempt.job()).map_or(0, |job| job.retries);
        if let (Some(assignment), Some(spec)) = (vivat_core::assignment(state, attempt), spec) {
            delivery
                .specs
                .insert(attempt.job(), (spec.clone(), retries));
            delivery.assignments.push(assignment);
        }
    }
    delivery
}

fn locate(state: &State, worker: WorkerEpoch, reducer: AttemptId) -> Response {
    let live = state
        .job(reducer.job())
        .and_then(vivat_core::state::Job::active)
        .is_some_and(|active| active.is_live(reducer, worker));
    let assignment = vivat_core::assignment(state, reducer).filter(|_| live);
    match assignment.map(|assignment| assignment.work) {
        Some(Work::Reduce { maps, .. }) => Response::Located {
            maps,
            locations: vivat_core::locations(state, reducer.task.round, reducer.task.index),
        },
        Some(
            Work::Plan { .. }
            | Work::PlanStages(_)
            | Work::Stage(_)
            | Work::Map { .. }
            | Work::Close { .. }
            | Work::Commit { .. }
            | Work::Notify { .. },
        )
        | None => Response::Refused(Rejection::StaleAttempt { attempt: reducer }),
    }
}
