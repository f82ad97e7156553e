//! Checks what must always hold, using its own record of what happened.
//!
//! The oracle sees every log entry first and applies it to a reference state. It checks
//! the core's invariants on that state. It also keeps its own record, from commands,
//! replies and events alone: which attempts were granted to whom, which outcomes were
//! accepted, and what clients and workers were told. The core's state must agree with
//! this record.

mod attempts;
mod clients;
mod data;
mod ends;
mod repeats;
mod retries;
mod room;
mod rounds;
mod segments;
mod stages;

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::command::{Applied, Command, Event, Rejection, Reply};
use vivat_core::{State, apply, invariants, snapshot};
use vivat_shared::attempt::CommittedPart;
use vivat_shared::ids::{
    AttemptId, BlockId, DatasetId, JobId, RoundId, TaskId, TaskKind, WorkerEpoch, WorkerId,
};
use vivat_shared::view::JobState;

pub use data::Disks;

use crate::environment::Environment;
use crate::event::MasterAt;
use crate::evidence::Fact;
use crate::leader::LEASE_MS;
use crate::raft::Entry;
use crate::truth::is_live;

/// Every time this many entries were applied, the reference state is encoded as a
/// snapshot and decoded again, and whole states are compared.
const SNAPSHOT_ENTRIES: u64 = 64;

/// A property that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's id in ARCHITECTURE.md, or a few words.
    pub id: &'static str,
    /// What was found.
    pub detail: String,
}

impl Violation {
    /// Describes the violation of a property.
    #[must_use]
    pub fn new(id: &'static str, detail: String) -> Self {
        Self { id, detail }
    }
}

/// What happened to a granted attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AttemptState {
    Live,
    Accepted,
    Returned,
    Revoked,
}

/// The oracle's record of a job.
#[derive(Debug, Clone, Default)]
struct Account {
    granted: u64,
    accepted: u64,
    failed: u64,
    /// Attempts that the worker reported as killed.
    killed: u64,
    revoked: u64,
    reruns: u64,
    /// Failures that were accepted, by task.
    failures: BTreeMap<TaskId, u32>,
    /// Attempts that a worker reported as running when its process died.
    crashes: BTreeMap<TaskId, BTreeSet<AttemptId>>,
    /// How often an attempt at a task ended without success, for any reason.
    troubles: BTreeMap<TaskId, u32>,
    /// When the submission was proposed, in virtual time.
    submitted_at_ms: u64,
    /// True once a commit was granted.
    commits: bool,
    /// True if the job ended although nobody knows whether its commit took effect.
    abandoned: bool,
    /// True if a worker without the mount has looked for its input.
    may_miss_input: bool,
    cancel_proposed: bool,
    cancel_won: Option<bool>,
    published: Option<Vec<CommittedPart>>,
    end: Option<JobState>,
    retries: u32,
    /// For each of the job's ends: the reported state, and how often it was reported.
    told: BTreeMap<u32, (JobState, u32)>,
}

/// The oracle that the module describes.
#[derive(Debug, Clone, Default)]
pub struct Oracle {
    reference: State,
    /// When the last entry was sent that has told the cluster's age.
    aged_at_ms: u64,
    chain: Vec<u64>,
    whole: BTreeMap<u64, u64>,
    violation: Option<Violation>,
    attempt_states: BTreeMap<AttemptId, (WorkerEpoch, AttemptState)>,
    /// The newest live attempt at a task, and the other one if there are two.
    live: BTreeMap<TaskId, (AttemptId, Option<AttemptId>)>,
    /// Attempts that were granted while another attempt at the task was live.
    backups: BTreeSet<AttemptId>,
    accepted: BTreeMap<TaskId, AttemptId>,
    /// The worker of each job's last grant, if it was marked then.
    marked_runners: BTreeMap<JobId, WorkerId>,
    /// Closed rounds, and the blocks in which their results are stored.
    close_results: BTreeMap<RoundId, Vec<BlockId>>,
    ever_accepted: BTreeSet<TaskId>,
    /// What the round of each retried job had finished.
    kept: BTreeMap<JobId, retries::Kept>,
    /// The jobs that took over such tasks in the last entry.
    reusing: BTreeSet<JobId>,
    /// For each reduce attempt that ran, the attempt of each map that it read.
    reads: BTreeMap<AttemptId, BTreeMap<u32, u16>>,
    epochs: BTreeMap<WorkerId, WorkerEpoch>,
    accounts: BTreeMap<JobId, Account>,
    keys: BTreeMap<String, JobId>,
    heard: BTreeMap<(MasterAt, WorkerEpoch), u64>,
    opened: BTreeMap<MasterAt, (u64, u64)>,
    segments: segments::SegmentBooks,
    /// Datasets that were sealed, acknowledged, and are never removed.
    stays: BTreeSet<DatasetId>,
}

impl Oracle {
    /// Returns the first violation that was found.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Returns the state after all committed entries.
    pub fn state(&self) -> &State {
        &self.reference
    }

    /// Returns true if an attempt is granted, and has not ended.
    pub fn is_live(&self, attempt: AttemptId) -> bool {
        let known = self.attempt_states.get(&attempt);
        known.is_some_and(|(_, state)| *state == AttemptState::Live)
    }

    /// Records that a worker without the mount has looked for the input of a job.
    pub fn allow_missing_input(&mut self, job: JobId) {
        self.account(job).may_miss_input = true;
    }

    /// Records a violation, unless there already is one.
    pub fn report(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    fn ensure(&mut self, holds: bool, id: &'static str, detail: impl FnOnce() -> String) {
        if !holds {
            self.report(Violation::new(id, detail()));
        }
    }

    /// Handles a committed entry.
    pub fn decide(&mut self, env: &mut Environment, index: u64, entry: &Entry) {
        let Some(append) = &entry.append else {
            self.reference.note_index(index);
            self.chain.push(self.reference.chained_hash());
            return;
        };
        let before = self.reference.clone();
        let applied = apply(&mut self.reference, index, &append.proposal);
        self.chain.push(self.reference.chained_hash());
        env.say(|| format!("{index}: {append:?}\n         {applied:?}"));
        // The entry of a deposed leader has no age. Its jobs count from the last one that has.
        if append.proposal.term >= before.term() {
            self.aged_at_ms = append.sent_at_ms;
        }
        let begun_at_ms = append.sent_at_ms.min(self.aged_at_ms);
        for reply in &applied.replies {
            if let Reply::Job { job, created: true } = reply {
                self.account(*job).submitted_at_ms = begun_at_ms;
            }
        }
        for (command, reply) in append.proposal.commands.iter().zip(&applied.replies) {
            if let (Command::RetryJob { job, .. }, Reply::Retried { .. })
            | (Command::Schedule { .. }, Reply::Job { job, .. }) = (command, reply)
                && self.is_retried(&before, *job)
            {
                self.account(*job).submitted_at_ms = begun_at_ms;
            }
        }
        self.check_replies(env, &before, &append.proposal.commands, &applied);
        self.reusing.clear();
        for event in &applied.events {
            self.take_event(env, &append.proposal.commands, event);
        }
        for event in &applied.events {
            if let Some(violation) = room::check([&before, &self.reference], event, &env.evidence) {
                self.report(violation);
            }
        }
        self.check_leaving(&before, index, &append.proposal);
        self.check_surplus(&before, &append.proposal.commands);
        self.check_reports(&append.proposal.commands, &applied);
        let forgets_at_once = ends::forgets_at_once(&applied.events, &self.reference);
        let violations = invariants::check_step(&before, &self.reference)
            .into_iter()
            .filter(|violation| !(forgets_at_once && violation.id == "S1"))
            .chain(invariants::check(&self.reference));
        for violation in violations.collect::<Vec<_>>() {
            self.report(Violation::new(violation.id, violation.detail));
        }
        if index.is_multiple_of(SNAPSHOT_ENTRIES) {
            self.whole.insert(index, self.reference.whole_hash());
            match snapshot::decode(&snapshot::encode(&self.reference)) {
                Ok(state) => self.reference = state,
                Err(error) => self.report(Violation::new("S8", error.to_string())),
            }
        }
    }

    /// Compares a replica with the reference after an entry: the same log must give the
    /// same state (S8).
    pub fn compare(&mut self, index: u64, at: MasterAt, state: &State) {
        let expected = usize::try_from(index - 1)
            .ok()
            .and_then(|position| self.chain.get(position));
        let same = expected == Some(&state.chained_hash());
        self.ensure(same, "S8", || {
            format!("seat {at} differs from others at entry {index}")
        });
        if index.is_multiple_of(SNAPSHOT_ENTRIES) {
            self.compare_whole(at, state);
        }
    }

    /// Compares the whole state of a replica with that of another one at the same
    /// index.
    pub fn compare_whole(&mut self, at: MasterAt, state: &State) {
        let index = state.applied_index();
        let found = state.whole_hash();
        let expected = *self.whole.entry(index).or_insert(found);
        self.ensure(expected == found, "S8", || {
            format!("seat {at} has another state at entry {index}")
        });
    }

    /// Checks each command and its reply. Commands about workers and attempts must be
    /// refused if they come from the leader of an old term.
    fn check_replies(
        &mut self,
        env: &mut Environment,
        before: &State,
        commands: &[Command],
        applied: &Applied,
    ) {
        let term = self.reference.term();
        self.ensure(applied.replies.len() == commands.len(), "S5", || {
            "not one reply for each command".to_owned()
        });
        for (command, reply) in commands.iter().zip(&applied.replies) {
            if let Reply::Rejected(Rejection::StaleTerm { .. }) = reply {
                env.note(Fact::CommandOfOldTermRefused);
            }
            let fenced = match command {
                Command::ExpireWorker { term, .. }
                | Command::AssignAttempts { term, .. }
                | Command::JudgeSegment { term, .. }
                | Command::RaiseLevel { term, .. }
                | Command::RevokeAttempts { term, .. }
                | Command::RecallAttempts { term, .. }
                | Command::SetHealth { term, .. }
                | Command::OpenTerm { term, .. } => Some(*term),
                Command::SubmitJob { .. }
                | Command::CancelJob { .. }
                | Command::TimeOutJob { .. }
                | Command::RegisterWorker { .. }
                | Command::RestoreSegments { .. }
                | Command::DrainWorker { .. }
                | Command::AppendPlan { .. }
                | Command::FinishAttempt { .. }
                | Command::ReportFetchFailure { .. }
                | Command::Data(_)
                | Command::Admission(_)
                | Command::Seat(_)
                | Command::DescribeJob { .. }
                | Command::RemoveWorker { .. }
                | Command::LeaveCluster(_)
                | Command::Share(_)
                | Command::RetryJob { .. }
                | Command::GiveUpNotice { .. }
                | Command::DropKeptTasks { .. }
                | Command::MoveSegments { .. }
                | Command::AnnounceSecrets { .. }
                | Command::SubmitRequest { .. }
                | Command::Schedule { .. }
                | Command::SetLimits(_)
                | Command::ForgetJob { .. } => None,
            };
            let taken = !matches!(reply, Reply::Rejected(_));
            self.ensure(!taken || fenced.is_none_or(|of| of == term), "L5", || {
                format!("term {term} accepted a command of another term: {command:?}")
            });
            if taken {
                self.check_recall(before, commands, command);
                self.check_reporter(before, commands, command);
                self.note_segments(before, commands, command);
            }
            if let (Command::CancelJob { job }, true) = (command, taken) {
                self.account(*job).cancel_proposed = true;
            }
            if let (Command::RegisterWorker { crashed, .. }, true) = (command, taken) {
                for attempt in crashed {
                    let account = self.account(attempt.job());
                    let named = account.crashes.entry(attempt.task).or_default();
                    named.insert(*attempt);
                }
            }
        }
    }

    fn account(&mut self, job: JobId) -> &mut Account {
        self.accounts.entry(job).or_default()
    }

    fn take_event(&mut self, env: &mut Environment, commands: &[Command], event: &Event) {
        match event {
            Event::AttemptGranted { attempt, worker } => self.granted(env, *attempt, *worker),
            Event::AttemptRevoked { attempt, worker } => {
                let healthy = |command: &Command| {
                    matches!(command, Command::JudgeSegment { healthy: true, .. })
                };
                if attempt.task.kind == TaskKind::Reduce && commands.iter().any(healthy) {
                    env.note(Fact::ReduceMoved);
                }
                self.revoked(env, *attempt, *worker);
            }
            Event::AttemptFinished {
                attempt,
                worker,
                accepted,
            } => self.finished(env, commands, *attempt, *worker, *accepted),
            Event::SegmentsLost { map } => {
                env.note(Fact::MapLost);
                self.segments_lost(commands, *map);
                let was = self.accepted.remove(&map.task);
                self.trouble(map.task);
                self.ensure(was == Some(*map), "S3", || {
                    format!("segments of {map} are lost, but it was not accepted")
                });
            }
            Event::SegmentsLocated { map, .. } => self.located(env, *map),
            Event::WorkerRegistered { worker } => {
                self.epochs.insert(worker.worker, *worker);
            }
            Event::WorkerExpired { worker, .. } | Event::WorkerStopped { worker } => {
                env.note(Fact::WorkerExpired);
                let was = self.epochs.remove(&worker.worker);
                self.ensure(was == Some(*worker), "S4", || {
                    format!("{worker} expired, but its epoch was not current")
                });
            }
            Event::JobEnded { job } => self.job_ended(env, *job),
            Event::JobRetried { job } => self.job_retried(env, *job),
            Event::TasksReused { job } => self.tasks_reused(env, *job),
            Event::TermOpened { .. }
            | Event::JobChanged { .. }
            | Event::SegmentSuspected { .. } => {}
            Event::TaskIdle { task } => self.idle_again(env, *task),
            Event::DatasetChanged { dataset } => {
                env.note(Fact::DatasetChanged);
                let known = self.reference.directory().get(*dataset);
                if known.is_some_and(|known| known.job.is_some()) {
                    env.note(Fact::OutputVisible);
                }
            }
        }
    }

    /// Records that a leader opened, which starts all leases again.
    pub fn opened(&mut self, at: MasterAt, term: u64, now_ms: u64) {
        self.opened.insert(at, (term, now_ms));
    }

    /// Records that a leader got a message from a worker.
    pub fn heard(&mut self, at: MasterAt, worker: WorkerEpoch, now_ms: u64) {
        self.heard.insert((at, worker), now_ms);
    }

    /// Checks that a leader expires a worker only after a whole lease without a
    /// message, counted from when this leader opened (L5).
    pub fn check_expiry(&mut self, at: MasterAt, term: u64, worker: WorkerEpoch, now_ms: u64) {
        let opened = self.opened.get(&at).copied().unwrap_or_default();
        let heard_ms = self.heard.get(&(at, worker)).copied().unwrap_or_default();
        let silent_ms = now_ms.saturating_sub(opened.1.max(heard_ms));
        self.ensure(opened.0 == term && silent_ms >= LEASE_MS, "L5", || {
            format!("seat {at} expires {worker} after a silence of {silent_ms}")
        });
    }

    /// Returns the workers that get no new attempts.
    pub fn draining(&self) -> Vec<WorkerId> {
        let workers = self.reference.workers();
        workers
            .filter(|worker| {
                worker.is_registered()
                    && (!is_live(&self.reference, worker) || worker.drained_by_age_ms.is_some())
            })
            .map(|worker| worker.id)
            .collect()
    }

    pub fn worker_of(&self, uid: &str) -> Option<WorkerId> {
        let mut workers = self.reference.workers();
        workers
            .find(|worker| worker.info.uid == uid)
            .map(|worker| worker.id)
    }
}
