//! What a leader does without a request: grants, leases, duties, reactions to events,
//! and handling the answers to its proposals.

use std::collections::BTreeSet;

use vivat_core::command::{Applied, Command, Event, Grant, LeaderRecord, Rejection, Reply};
use vivat_core::{State, duties, has_the_outcome};
use vivat_shared::ids::{AttemptId, ClusterId, NodeId, Seat, WorkerEpoch, WorkerId};

use super::{
    BACKUP_PERIOD_MS, GRANTS_MAX, LATE_MIN_MS, Purpose, Question, TICK_MS, admin, health, leaving,
};
use crate::event::{LeaderTimer, MasterAt, OpenCall, Response};
use crate::evidence::Fact;
use crate::raft::Origin;
use crate::truth;
use crate::world::World;

impl World {
    pub(super) fn barrier(&self, at: MasterAt, term: u64) -> Vec<Command> {
        let number = at as u64;
        let open = Command::OpenTerm {
            term,
            cluster: ClusterId(7),
            leader: LeaderRecord {
                node_id: NodeId(number + 1),
                seat: Seat(u32::try_from(at).unwrap_or(u32::MAX)),
                client_address: format!("seat-{at}:1"),
            },
        };
        let (to, needs) = (self.level, self.level.needs().to_owned());
        vec![open, Command::RaiseLevel { term, to, needs }]
    }

    /// Handles an entry that this replica applied. A leader also reacts to its events.
    pub fn on_applied(&mut self, at: MasterAt, origin: Origin, applied: Applied) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        if leader.open_since_ms.is_some() {
            self.react(at, &applied.events);
        }
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        if origin.master != at || origin.opening != leader.opening {
            return;
        }
        let Some(parts) = leader.pending.remove(&origin.ticket) else {
            return;
        };
        let mut replies = applied.replies.into_iter();
        for (purpose, count) in parts {
            let own: Vec<Reply> = replies.by_ref().take(count).collect();
            self.replied(at, purpose, own);
        }
        self.flush(at);
    }

    fn replied(&mut self, at: MasterAt, purpose: Purpose, mut replies: Vec<Reply>) {
        match purpose {
            Purpose::Barrier => self.opened(at),
            Purpose::Grants(grants) => {
                let workers: BTreeSet<_> = grants.iter().map(|grant| grant.worker).collect();
                for worker in workers {
                    self.answer_pull(at, worker);
                }
                if let Some(leader) = self.masters[at].leader.as_mut() {
                    leader.sessions.granted(&grants);
                    leader.grants_in_flight = false;
                }
                let refused = |answer: &Result<_, _>| answer.is_err();
                let stale = match replies.pop() {
                    Some(Reply::Assigned(answers)) => {
                        if answers.iter().any(refused) {
                            self.env.note(Fact::GrantRefused);
                        }
                        answers.iter().all(refused)
                    }
                    Some(
                        Reply::Done
                        | Reply::Job { .. }
                        | Reply::Retried { .. }
                        | Reply::Registered(_)
                        | Reply::Dataset { .. }
                        | Reply::Version(_)
                        | Reply::Token(_)
                        | Reply::Rejected(_),
                    )
                    | None => true,
                };
                // Wait for the next tick, so that an outdated view does not cause a
                // busy loop.
                if !stale {
                    self.schedule(at);
                }
            }
            Purpose::Ahead(grant) => self.granted_ahead(at, grant, &replies),
            Purpose::Expire(worker) => {
                if let [Reply::Rejected(_)] = replies.as_slice() {
                    self.end_session(at, worker);
                }
            }
            Purpose::Judge(map, holder) => {
                if let Some(leader) = self.masters[at].leader.as_mut() {
                    leader.probing.remove(&(map, holder));
                }
            }
            Purpose::Housekeeping => {
                if let Some(leader) = self.masters[at].leader.as_mut() {
                    leader.duties_in_flight = false;
                }
            }
            Purpose::Health => {
                if let Some(leader) = self.masters[at].leader.as_mut() {
                    leader.is_judging = false;
                }
            }
            Purpose::Unawaited => {}
            Purpose::Copy(block) => {
                if let Some(leader) = self.masters[at].leader.as_mut() {
                    leader.data.copying.remove(&block);
                }
            }
            Purpose::Answer { call, to_what } => {
                self.answer_replied(at, call, to_what, replies);
            }
        }
    }

    fn answer_replied(
        &mut self,
        at: MasterAt,
        call: OpenCall,
        to_what: Question,
        replies: Vec<Reply>,
    ) {
        let body = match to_what {
            Question::Register | Question::Plain => match replies.into_iter().next() {
                Some(Reply::Registered(worker)) => {
                    self.begin_session(at, worker);
                    Response::Registered(worker)
                }
                Some(Reply::Job { job, .. }) => Response::Job { job },
                Some(Reply::Rejected(
                    Rejection::StaleEpoch { .. } | Rejection::UnknownWorker(_),
                )) => Response::Stale,
                Some(Reply::Rejected(rejection)) => Response::Refused(rejection),
                Some(Reply::Dataset {
                    dataset,
                    sealed,
                    blocks: _,
                }) => {
                    self.touch(at, dataset);
                    Response::Dataset { dataset, sealed }
                }
                Some(
                    Reply::Done
                    | Reply::Assigned(_)
                    | Reply::Version(_)
                    | Reply::Token(_)
                    | Reply::Retried { .. },
                ) => Response::Done,
                None => Response::Unknown,
            },
            Question::Blocks { worker, remove } => {
                let refused = |reply: &Reply| matches!(reply, Reply::Rejected(_));
                if replies.iter().any(refused) {
                    Response::Stale
                } else {
                    self.block_orders(at, worker, remove)
                }
            }
            Question::Report { worker, attempts } => {
                if let Some(session) = self.session_mut(at, worker) {
                    for attempt in &attempts {
                        session.held.remove(attempt);
                        session.running.remove(attempt);
                    }
                }
                verdicts(&self.masters[at].state, worker, attempts, replies)
            }
        };
        self.answer(call, body);
    }

    fn opened(&mut self, at: MasterAt) {
        let now_ms = self.env.now_ms;
        let term = self.masters[at].leader.as_ref().map_or(0, |it| it.term);
        let age_ms = self.age_ms(at, term);
        let master = &mut self.masters[at];
        let Some(leader) = master.leader.as_mut() else {
            return;
        };
        leader.open_since_ms = Some(now_ms);
        leader.ticked_at_ms = now_ms;
        leader.sessions.opened_age_ms = age_ms;
        for worker in master.state.workers().filter(|known| known.is_registered()) {
            leader.sessions.begin(worker.current(), now_ms);
        }
        let (opening, term) = (leader.opening, leader.term);
        self.oracle.opened(at, term, now_ms);
        self.env.say(|| format!("seat {at}: open in term {term}"));
        self.leader_timer(0, at, opening, LeaderTimer::Tick);
    }

    pub(super) fn begin_session(&mut self, at: MasterAt, worker: WorkerEpoch) {
        let now_ms = self.env.now_ms;
        let current = self.masters[at].state.current_epoch(worker.worker) == Some(worker.epoch);
        let Some(leader) = self.masters[at].leader.as_mut().filter(|_| current) else {
            return;
        };
        if let Some(former) = leader.sessions.begin(worker, now_ms) {
            self.answer(former.call, Response::Stale);
        }
    }

    fn end_session(&mut self, at: MasterAt, worker: WorkerEpoch) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        if let Some(former) = leader.sessions.finish(worker) {
            self.answer(former.call, Response::Stale);
        }
    }

    fn react(&mut self, at: MasterAt, events: &[Event]) {
        let mut to_answer = BTreeSet::new();
        for event in events {
            match event {
                Event::AttemptGranted { worker, .. } => {
                    to_answer.insert(*worker);
                }
                Event::AttemptRevoked { attempt, worker } => {
                    if let Some(session) = self.session_mut(at, *worker) {
                        session.kill.push(*attempt);
                    }
                    to_answer.insert(*worker);
                }
                Event::WorkerRegistered { worker } => self.begin_session(at, *worker),
                Event::WorkerExpired { worker, .. } | Event::WorkerStopped { worker } => {
                    self.end_session(at, *worker);
                }
                Event::AttemptFinished {
                    attempt,
                    worker,
                    accepted: true,
                } => {
                    let master = &mut self.masters[at];
                    if let Some(leader) = master.leader.as_mut() {
                        leader.watch.note_accepted(*attempt, *worker);
                        leader
                            .watch
                            .note_plan(&master.state, *attempt, worker.worker);
                    }
                }
                Event::AttemptFinished { .. }
                | Event::JobChanged { .. }
                | Event::JobEnded { .. }
                | Event::JobRetried { .. }
                | Event::TasksReused { .. }
                | Event::TaskIdle { .. }
                | Event::SegmentsLocated { .. }
                | Event::SegmentsLost { .. }
                | Event::SegmentSuspected { .. }
                | Event::DatasetChanged { .. }
                | Event::TermOpened { .. } => {}
            }
        }
        for worker in to_answer {
            self.answer_pull(at, worker);
        }
        self.schedule(at);
    }

    /// Handles a proposal that was refused or whose outcome is unknown.
    pub(super) fn proposal_failed(&mut self, at: MasterAt, ticket: u64) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        let Some(parts) = leader.pending.remove(&ticket) else {
            return;
        };
        let term = leader.term;
        for (purpose, _) in parts {
            match purpose {
                Purpose::Barrier => {
                    let barrier = self.barrier(at, term);
                    self.submit(at, Purpose::Barrier, barrier);
                }
                Purpose::Grants(grants) => {
                    if let Some(leader) = self.masters[at].leader.as_mut() {
                        leader.sessions.granted(&grants);
                        leader.grants_in_flight = false;
                    }
                }
                Purpose::Expire(worker) => {
                    if let Some(session) = self.session_mut(at, worker) {
                        session.expiring = false;
                    }
                }
                Purpose::Ahead(_)
                | Purpose::Judge(..)
                | Purpose::Housekeeping
                | Purpose::Health
                | Purpose::Unawaited
                | Purpose::Copy(_) => {
                    self.replied(at, purpose, Vec::new());
                }
                Purpose::Answer { call, .. } => self.answer(call, Response::Unknown),
            }
        }
        self.flush(at);
    }

    pub(super) fn tick(&mut self, at: MasterAt) {
        let now_ms = self.env.now_ms;
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        let late_ms = (now_ms - leader.ticked_at_ms).saturating_sub(TICK_MS);
        leader.ticked_at_ms = now_ms;
        if late_ms > LATE_MIN_MS {
            leader.sessions.extend_leases(late_ms);
            self.env.note(Fact::LeaseExtended);
        }
        let expired = leader.sessions.take_expired(now_ms);
        let (term, opening) = (leader.term, leader.opening);
        for worker in expired {
            self.oracle.check_expiry(at, term, worker, now_ms);
            let expire = Command::ExpireWorker {
                worker,
                term,
                reason: "silent".to_owned(),
            };
            self.submit(at, Purpose::Expire(worker), vec![expire]);
        }
        let age_ms = self.age_ms(at, term);
        health::judge(self, at, age_ms);
        health::rescue(self, at, age_ms);
        health::follow_demand(self, at, age_ms);
        leaving::stop_drained(self, at);
        admin::run_schedules(self, at);
        super::pipeline::operate(self, at);
        self.do_duties(at);
        self.do_data(at);
        self.hand_over(at);
        self.drop_kept_tasks(at);
        super::slot_limit::change(self, at);
        self.schedule(at);
        self.leader_timer(TICK_MS, at, opening, LeaderTimer::Tick);
    }

    /// Proposes the grants that the scheduler chose. If it chose none, asks workers to
    /// hand attempts back.
    pub(super) fn schedule(&mut self, at: MasterAt) {
        let Some(term) = self.masters[at].leader.as_ref().map(|leader| leader.term) else {
            return;
        };
        let age_ms = self.age_ms(at, term);
        let master = &mut self.masters[at];
        let Some(leader) = master.leader.as_mut() else {
            return;
        };
        if leader.grants_in_flight || leader.open_since_ms.is_none() {
            return;
        }
        let liveness = leader.liveness();
        let has_room = |seen: &vivat_core::WorkerLiveness| seen.want > 0 || seen.control_free;
        if !liveness.workers.values().any(has_room) {
            return;
        }
        let grants = vivat_core::schedule(&master.state, &liveness, age_ms, GRANTS_MAX);
        if grants.is_empty() {
            self.take_back(at);
            self.back_up(at);
            return;
        }
        truth::check_grants(self, at, &liveness, &grants);
        self.propose_grants(at, grants);
    }

    /// Looks for slow attempts, once per heartbeat period.
    fn back_up(&mut self, at: MasterAt) {
        let now_ms = self.env.now_ms;
        let Some(term) = self.masters[at].leader.as_ref().map(|leader| leader.term) else {
            return;
        };
        let age_ms = self.age_ms(at, term);
        let master = &mut self.masters[at];
        let Some(leader) = master.leader.as_mut() else {
            return;
        };
        if leader.looked_for_stragglers_ms + BACKUP_PERIOD_MS > now_ms {
            return;
        }
        leader.looked_for_stragglers_ms = now_ms;
        let liveness = leader.liveness();
        let backups = vivat_core::backups(&master.state, &liveness, age_ms);
        if !backups.is_empty() {
            self.env.note(Fact::BackupProposed);
            self.propose_grants(at, backups);
        }
    }

    pub(super) fn propose_grants(&mut self, at: MasterAt, grants: Vec<Grant>) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        leader.grants_in_flight = true;
        leader.sessions.granting(&grants);
        let assign = Command::AssignAttempts {
            term: leader.term,
            grants: grants.clone(),
        };
        self.submit(at, Purpose::Grants(grants), vec![assign]);
    }

    fn take_back(&mut self, at: MasterAt) {
        let now_ms = self.env.now_ms;
        let master = &self.masters[at];
        let Some(leader) = &master.leader else {
            return;
        };
        let idle = leader.sessions.idle();
        let mut room: usize = idle.values().map(|want| *want as usize).sum();
        let mut orders = Vec::new();
        for (holder, waiting, half) in leader.sessions.holders(now_ms) {
            let most = half.min(room);
            let back: Vec<AttemptId> = waiting
                .into_iter()
                .rev()
                .filter(|attempt| !attempt.task.kind.is_control())
                .filter(|attempt| {
                    let other = |worker: &WorkerId| *worker != holder.worker;
                    idle.keys()
                        .any(|worker| other(worker) && can_move(&master.state, *attempt, *worker))
                })
                .take(most)
                .collect();
            if !back.is_empty() {
                room -= back.len();
                orders.push((holder, back));
            }
        }
        for (holder, back) in orders {
            self.env.note(Fact::AttemptTakenBack);
            if let Some(session) = self.session_mut(at, holder) {
                session.took_back_at_ms = Some(now_ms);
                session.take_back = back;
            }
            self.answer_pull(at, holder);
        }
    }

    fn do_duties(&mut self, at: MasterAt) {
        let Some(term) = self.masters[at].leader.as_ref().map(|leader| leader.term) else {
            return;
        };
        let age_ms = self.age_ms(at, term);
        let due = duties::due(&self.masters[at].state, age_ms);
        for (map, holder) in due.suspects {
            self.probe(at, map, holder);
        }
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        let time_out = due
            .timed_out
            .into_iter()
            .map(|job| Command::TimeOutJob { job });
        let forget = due.forget.into_iter().map(|job| Command::ForgetJob { job });
        let give_up = due.give_up.into_iter();
        let give_up = give_up.map(|job| Command::GiveUpNotice { job });
        let mut commands: Vec<Command> = time_out.chain(forget).chain(give_up).collect();
        for worker in due.revoke {
            self.env.note(Fact::AttemptsRevoked);
            commands.push(Command::RevokeAttempts { worker, term });
        }
        if (!commands.is_empty() || due.is_age_behind) && !leader.duties_in_flight {
            leader.duties_in_flight = true;
            self.submit(at, Purpose::Housekeeping, commands);
        }
    }

    /// Probes the holder of a segment. An answer takes some milliseconds. Without an
    /// answer, the probe fails after two timeouts.
    fn probe(&mut self, at: MasterAt, map: AttemptId, holder: WorkerEpoch) {
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        let opening = leader.opening;
        if !leader.probing.insert((map, holder)) {
            return;
        }
        self.env.note(Fact::SegmentProbed);
        let answers = self
            .machine_of(holder.worker)
            .is_some_and(|on| self.can_fetch(on, on));
        let healthy = answers && self.has_segment(holder.worker, map);
        let delay_ms = if answers {
            self.env.dice.within(2..=60)
        } else {
            5_000
        };
        let timer = LeaderTimer::Probed {
            map,
            holder,
            healthy,
        };
        self.leader_timer(delay_ms, at, opening, timer);
    }

    pub(super) fn probed(
        &mut self,
        at: MasterAt,
        map: AttemptId,
        holder: WorkerEpoch,
        healthy: bool,
    ) {
        let Some(leader) = self.masters[at].leader.as_ref() else {
            return;
        };
        let judge = Command::JudgeSegment {
            term: leader.term,
            map,
            holder,
            healthy,
        };
        self.submit(at, Purpose::Judge(map, holder), vec![judge]);
    }
}

fn verdicts(
    state: &State,
    worker: WorkerEpoch,
    attempts: Vec<AttemptId>,
    replies: Vec<Reply>,
) -> Response {
    let mut verdicts = Vec::new();
    for (attempt, reply) in attempts.into_iter().zip(replies) {
        let accepted = match reply {
            Reply::Done => true,
            Reply::Rejected(Rejection::StaleEpoch { .. } | Rejection::UnknownWorker(_)) => {
                return Response::Stale;
            }
            Reply::Rejected(_)
            | Reply::Job { .. }
            | Reply::Retried { .. }
            | Reply::Registered(_)
            | Reply::Dataset { .. }
            | Reply::Version(_)
            | Reply::Token(_)
            | Reply::Assigned(_) => has_the_outcome(state, worker, attempt),
        };
        verdicts.push((attempt, accepted));
    }
    Response::Verdicts(verdicts)
}

/// Returns true if the worker can see the paths that the attempt's job uses.
fn can_move(state: &State, attempt: AttemptId, worker: WorkerId) -> bool {
    let (Some(job), Some(worker)) = (state.job(attempt.job()), state.worker(worker)) else {
        return false;
    };
    truth::is_live(state, worker)
        && vivat_core::suits(state, worker, job, attempt.task)
        && !vivat_core::scheduler::is_doubted(job, worker.id)
}
