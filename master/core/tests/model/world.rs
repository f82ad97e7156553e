//! Three replicas, and a proposer. Most of its proposals make sense, but many are stale or invalid.

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::command::{
    Applied, Batch, Command, Event, Grant, HeldSegments, LeaderRecord, Proposal, Rejection, Reply,
};
use vivat_core::state::Job;
use vivat_core::{LivenessView, State, WorkerLiveness, apply, duties, invariants, snapshot};
use vivat_shared::attempt::{FetchFailure, Work};
use vivat_shared::caller::Caller;
use vivat_shared::ids::{
    AttemptId, ClusterId, Epoch, JobId, NodeId, RoundId, Seat, SegmentId, TaskId, TaskKind,
    WorkerEpoch, WorkerId,
};
use vivat_shared::view::JobState;

use super::events::{kind_of, won_instead};
use super::outcomes::segments;
use super::{admission, drained, forecast};
use crate::script::build;

/// Worker processes. One of them can't see the jobs' paths.
const UIDS: [&str; 4] = ["alpha", "beta", "gamma", "delta"];
/// All jobs must have ended after so many rounds of scheduling and finishing without faults.
const HEALING_ROUNDS_MAX: usize = 400;

/// Number of replicas.
pub const REPLICAS: usize = 3;

pub struct World {
    /// The replica that the model looks at.
    first: State,
    /// The other replicas. They must reach the same state.
    others: [State; REPLICAS - 1],
    pub now_ms: u64,
    /// The caller of the proposed commands.
    pub caller: Caller,
    /// All attempts that were ever granted, for late reports.
    history: Vec<(AttemptId, WorkerEpoch)>,
    /// What the sequence has reached so far.
    pub seen: BTreeSet<&'static str>,
}

impl World {
    pub fn new() -> Self {
        let mut world = Self {
            first: State::new(),
            others: [State::new(), State::new()],
            now_ms: 1,
            caller: Caller::Local,
            history: Vec::new(),
            seen: BTreeSet::new(),
        };
        world.open(1);
        world
    }

    /// Restarts a replica from its snapshot, and checks that its hashes are still the same (S8).
    pub fn restart_replica(&mut self, replica: usize) {
        let whole = self.first.whole_hash();
        let restarted = match replica {
            0 => &mut self.first,
            other => &mut self.others[other - 1],
        };
        let bytes = snapshot::encode(restarted);
        *restarted = snapshot::decode(&bytes).unwrap();
        for replica in [&self.first].into_iter().chain(&self.others) {
            assert_eq!(replica.whole_hash(), whole, "S8");
        }
    }

    /// Returns the state, which is the same on all replicas.
    pub fn state(&self) -> &State {
        &self.first
    }

    pub fn propose(&mut self, commands: Vec<Command>) -> Applied {
        let before = self.first.clone();
        let index = self.first.applied_index() + 1;
        let mut batch = Batch::default();
        batch.add(&self.caller, commands);
        let proposal = Proposal {
            proposed_at_ms: self.now_ms,
            term: self.first.term(),
            age_ms: self.now_ms,
            commands: batch.commands,
            callers: batch.callers,
        };
        let applied = apply(&mut self.first, index, &proposal);
        for other in &mut self.others {
            assert_eq!(applied, apply(other, index, &proposal), "S8");
            assert_eq!(self.first.chained_hash(), other.chained_hash(), "S8");
            assert_eq!(self.first.hash_point(), other.hash_point(), "S8");
        }
        assert_eq!(applied.replies.len(), proposal.commands.len());
        let mut violations = invariants::check(&self.first);
        violations.extend(invariants::check_step(&before, &self.first));
        assert!(violations.is_empty(), "{violations:#?} after {proposal:#?}");
        drained::check(&self.first);
        let foreseen = forecast::check(&before, &proposal.commands, &applied, &self.first);
        self.seen.extend(foreseen);
        self.note(&proposal.commands, &applied);
        self.note_outputs(&applied.events);
        applied
    }

    /// Records what a sequence reached.
    fn note(&mut self, commands: &[Command], applied: &Applied) {
        for event in &applied.events {
            self.seen.insert(kind_of(event));
            if let Event::SegmentsLocated { map, .. } = event
                && map.number > 1
            {
                self.seen.insert("map completed again");
            }
            if let Event::AttemptRevoked { attempt, .. } = event
                && applied
                    .events
                    .iter()
                    .any(|other| won_instead(other, *attempt))
            {
                self.seen.insert("backup race decided");
            }
            if let Event::JobEnded { job } = event {
                let end = self.first.job(*job).map(Job::state);
                let retried = Event::JobRetried { job: *job };
                let goes_on = applied.events.contains(&retried);
                self.seen.insert(match end.unwrap() {
                    JobState::Queued | JobState::Running if goes_on => "job retried at once",
                    JobState::Queued | JobState::Running => panic!("{job} ended and runs"),
                    JobState::Succeeded => "job succeeded",
                    JobState::Failed => "job failed",
                    JobState::Cancelled => "job cancelled",
                });
            }
        }
        let restores = matches!(commands.first(), Some(Command::RestoreSegments { .. }));
        if restores && !applied.events.is_empty() {
            self.seen.insert("map restored");
        }
        let late = |reply: &Reply| matches!(reply, Reply::Rejected(Rejection::TooLate(_)));
        let not_allowed =
            |reply: &Reply| matches!(reply, Reply::Rejected(Rejection::NotAllowed { .. }));
        if applied.replies.iter().any(not_allowed) {
            self.seen.insert("not allowed");
        }
        if applied.replies.iter().any(late) {
            self.seen.insert("too late");
        }
    }

    pub fn one(&mut self, command: Command) -> Reply {
        self.propose(vec![command]).replies.pop().unwrap()
    }

    fn open(&mut self, term: u64) {
        let leader = LeaderRecord {
            node_id: NodeId(term),
            seat: Seat(0),
            client_address: "127.0.0.1:1".to_owned(),
        };
        self.one(Command::OpenTerm {
            term,
            cluster: ClusterId(1),
            leader,
        });
    }

    pub fn live(&self) -> Vec<(AttemptId, WorkerEpoch)> {
        let workers = self.first.workers();
        workers
            .flat_map(|worker| {
                let current = worker.current();
                worker.running.iter().map(move |id| (*id, current))
            })
            .collect()
    }

    /// Chooses a granted attempt, or sometimes one that was granted earlier.
    pub fn some_attempt(&self, dice: [u16; 4]) -> Option<(AttemptId, WorkerEpoch)> {
        let live = self.live();
        let past = dice[1].is_multiple_of(8) || live.is_empty();
        let from = if past { &self.history } else { &live };
        pick(from, dice[0]).copied()
    }

    fn some_job(dice: [u16; 4]) -> JobId {
        JobId(u64::from(dice[0] % 6) + 1)
    }

    pub fn some_worker(&self, dice: [u16; 4]) -> WorkerEpoch {
        let worker = WorkerId(u32::from(dice[0] % 5) + 1);
        let current = self.first.worker(worker).map_or(0, |known| known.epoch.0);
        let stale = u64::from(dice[1].is_multiple_of(8));
        WorkerEpoch {
            worker,
            epoch: Epoch(current.saturating_sub(stale)),
        }
    }

    /// Runs one step. `kind` chooses what it does, and `dice` the details.
    pub fn step(&mut self, kind: u8, dice: [u16; 4]) {
        self.now_ms += u64::from(dice[3] % 50);
        let term = self.first.term() - u64::from(dice[2].is_multiple_of(16));
        self.caller = admission::caller(kind % 35, dice);
        match kind % 35 {
            0 | 1 => self.submit(dice),
            2 | 3 => self.register(dice),
            4 => {
                let worker = self.some_worker(dice);
                self.one(Command::ExpireWorker {
                    worker,
                    term,
                    reason: "silent".to_owned(),
                });
            }
            5 if dice[3].is_multiple_of(3) => drained::leave(self, dice),
            5 => self.drain(dice, term),
            6..=10 => self.schedule(dice),
            11 => self.assign_anything(dice, term),
            12..=16 => self.finish_something(dice, true),
            17 => self.finish_something(dice, false),
            18 => self.report_fetch_failure(dice),
            19 => self.judge(dice, term),
            20 => self.restore(dice),
            21 => self.end_something(dice),
            22 => self.open(self.first.term() + u64::from(dice[0] % 2)),
            23 | 24 => self.put(dice),
            25 => self.go_on_putting(dice),
            26 => self.remove_dataset(dice, term),
            27 => self.report_blocks(dice),
            28 => self.lose_blocks(dice),
            29 => self.write_value(dice),
            30 => self.place(dice),
            31 => self.admit(dice),
            33 => self.retry(dice),
            34 => self.hand_over(dice),
            _ => {
                let index = self.first.applied_index() + 1;
                self.first.note_index(index);
                for other in &mut self.others {
                    other.note_index(index);
                }
            }
        }
        self.caller = Caller::Local;
    }

    /// Starts or stops draining a worker, revokes its attempts, or removes it.
    fn drain(&mut self, dice: [u16; 4], term: u64) {
        let worker = self.some_worker(dice);
        if dice[1] % 3 == 2 && dice[2].is_multiple_of(2) {
            let remove = Command::RemoveWorker {
                worker: worker.worker,
                with_blocks: dice[3].is_multiple_of(2),
            };
            let first = self.one(remove.clone());
            assert_eq!(self.one(remove), first, "S5");
            return;
        }
        if dice[1] % 3 == 2 {
            self.one(Command::RevokeAttempts { worker, term });
            return;
        }
        self.one(Command::DrainWorker {
            worker: worker.worker,
            draining: dice[1].is_multiple_of(3),
            deadline_ms: dice[2].is_multiple_of(2).then(|| u64::from(dice[3] % 300)),
        });
    }

    fn submit(&mut self, dice: [u16; 4]) {
        let key = format!("key-{}", dice[0] % 6);
        let reducers = (dice[0] % 3 + 1).to_string();
        let mut options: BTreeMap<&str, &str> = Self::data_options(dice);
        options.insert("reducers", &reducers);
        if dice[1].is_multiple_of(3) {
            options.insert("host", "here");
        }
        if dice[1].is_multiple_of(4) {
            options.insert("timeout", "300");
        }
        if dice[2].is_multiple_of(4) {
            options.insert("speculation", "off");
        }
        if dice[1] % 7 == 1 {
            options.insert("running", "2");
        }
        Self::step_options(&mut options, dice);
        options.insert(
            "attempts",
            if dice[2].is_multiple_of(2) { "2" } else { "4" },
        );
        let spec = build::spec(&options);
        let submit = Command::SubmitJob { key, spec };
        let reply = self.one(submit.clone());
        let again = self.one(submit);
        if let Reply::Job { job, .. } = reply {
            let known = Reply::Job {
                job,
                created: false,
            };
            assert_eq!(again, known, "S5");
        }
    }

    fn register(&mut self, dice: [u16; 4]) {
        let uid = UIDS[usize::from(dice[0]) % UIDS.len()];
        let host = if uid == "delta" { "there" } else { "here" };
        let crashed = if dice[1].is_multiple_of(4) {
            self.some_attempt(dice)
        } else {
            None
        };
        self.one(Command::RegisterWorker {
            info: build::info(
                uid,
                &BTreeMap::from([("host", host), ("release", "newest")]),
            ),
            crashed: crashed.into_iter().map(|(attempt, _)| attempt).collect(),
        });
    }

    /// Runs the scheduler, and checks that its grants are accepted if the state has not changed.
    fn schedule(&mut self, dice: [u16; 4]) {
        let wants = |worker: WorkerId| u32::from(dice[worker.0 as usize % 4] % 4);
        let grants = self.grants(&wants, usize::from(dice[3] % 12));
        self.assign(grants);
        self.back_up();
    }

    /// Starts the backups that the scheduler would choose if all granted attempts hung for an hour.
    fn back_up(&mut self) {
        let liveness = self.liveness(&|_| 4);
        let later_ms = self.now_ms + 3_600_000;
        let backups = vivat_core::backups(&self.first, &liveness, later_ms);
        let demand = vivat_core::demand(&self.first, later_ms);
        assert!(backups.is_empty() || demand.running);
        if !backups.is_empty() {
            self.seen.insert("backup granted");
        }
        self.assign(backups);
    }

    fn grants(&self, wants: &dyn Fn(WorkerId) -> u32, limit: usize) -> Vec<Grant> {
        let liveness = self.liveness(wants);
        let grants = vivat_core::schedule(&self.first, &liveness, self.now_ms, limit);
        // A leader does not call the scheduler if there is no demand.
        let demand = vivat_core::demand(&self.first, self.now_ms);
        assert!(grants.is_empty() || demand.control || demand.work);
        grants
    }

    fn liveness(&self, wants: &dyn Fn(WorkerId) -> u32) -> LivenessView {
        let workers = self.first.workers().filter(|worker| worker.is_registered());
        let seen = workers.map(|worker| {
            let busy = worker.running.iter().any(|id| id.task.kind.is_control());
            let seen = WorkerLiveness {
                epoch: worker.epoch,
                want: wants(worker.id),
                control_free: !busy,
                pulled: true,
            };
            (worker.id, seen)
        });
        LivenessView {
            workers: seen.collect(),
            ..LivenessView::default()
        }
    }

    fn assign(&mut self, grants: Vec<Grant>) {
        if grants.is_empty() {
            return;
        }
        let term = self.first.term();
        let reply = self.one(Command::AssignAttempts {
            term,
            grants: grants.clone(),
        });
        let Reply::Assigned(answers) = reply else {
            panic!("refused: {reply:?}");
        };
        for (grant, answer) in grants.into_iter().zip(answers) {
            let attempt = match answer {
                Ok(attempt) => attempt,
                Err(rejection) => panic!("{grant:?} refused: {rejection}"),
            };
            assert!(vivat_core::assignment(&self.first, attempt).is_some());
            let twice = self.history.iter().any(|(known, _)| *known == attempt);
            assert!(!twice, "{attempt} was granted twice");
            self.history.push((attempt, grant.worker));
        }
    }

    fn assign_anything(&mut self, dice: [u16; 4], term: u64) {
        let kind = [
            TaskKind::Plan,
            TaskKind::Map,
            TaskKind::Reduce,
            TaskKind::Close,
            TaskKind::Commit,
            TaskKind::Notify,
        ][usize::from(dice[2] % 6)];
        let task = TaskId {
            round: RoundId {
                job: Self::some_job(dice),
                step: dice[2] % 32 / 31,
                round: u32::from(dice[2] % 64 / 63),
            },
            kind,
            index: u32::from(dice[3] % 4),
        };
        let worker = self.some_worker(dice);
        let reply = self.one(Command::AssignAttempts {
            term,
            grants: vec![Grant {
                task,
                worker,
                backup: dice[1].is_multiple_of(2),
            }],
        });
        if let Reply::Assigned(answers) = reply {
            for attempt in answers.into_iter().flatten() {
                self.history.push((attempt, worker));
            }
        }
    }

    fn report_fetch_failure(&mut self, dice: [u16; 4]) {
        let reduces: Vec<_> = self
            .live()
            .into_iter()
            .filter(|(attempt, _)| attempt.task.kind == TaskKind::Reduce)
            .collect();
        let Some(&(reducer, worker)) = pick(&reduces, dice[0]) else {
            return;
        };
        let partition = reducer.task.index;
        let there = vivat_core::locations(&self.first, reducer.task.round, partition);
        let Some(there) = pick(&there, dice[1]).copied() else {
            return;
        };
        let map = AttemptId {
            task: TaskId {
                round: reducer.task.round,
                kind: TaskKind::Map,
                index: there.map,
            },
            number: there.attempt,
        };
        let located = vivat_core::location(&self.first, map, partition);
        assert_eq!(located, Some(there));
        self.one(Command::ReportFetchFailure {
            worker,
            failure: FetchFailure {
                reducer,
                segment: SegmentId {
                    attempt: map,
                    partition,
                },
                holder: there.holder,
                gone: dice[2].is_multiple_of(2),
            },
        });
    }

    fn judge(&mut self, dice: [u16; 4], term: u64) {
        let due = duties::due(&self.first, self.now_ms);
        for (map, holder) in due.suspects {
            self.one(Command::JudgeSegment {
                term,
                map,
                holder,
                healthy: !dice[0].is_multiple_of(3),
            });
        }
    }

    fn restore(&mut self, dice: [u16; 4]) {
        let worker = self.some_worker(dice);
        let held = self
            .history
            .iter()
            .filter(|(attempt, holder)| {
                attempt.task.kind == TaskKind::Map && holder.worker == worker.worker
            })
            .map(|(attempt, _)| HeldSegments {
                attempt: *attempt,
                segments: segments(*attempt, self.reducers(*attempt)),
            })
            .collect();
        self.one(Command::RestoreSegments { worker, held });
    }

    fn end_something(&mut self, dice: [u16; 4]) {
        let job = Self::some_job(dice);
        let due = duties::due(&self.first, self.now_ms);
        match dice[1] % 3 {
            0 => {
                self.one(Command::CancelJob { job });
            }
            1 => {
                let job = due.timed_out.first().copied();
                let reply = job.map(|job| self.one(Command::TimeOutJob { job }));
                // The state's age may be behind the leader's, but this entry brings it up to date.
                assert!(
                    reply.is_none_or(|reply| reply == Reply::Done),
                    "a duty is refused"
                );
            }
            _ => {
                self.one(Command::ForgetJob { job });
            }
        }
    }

    /// Stops all faults, and checks that every job ends (L1).
    pub fn heal(&mut self) {
        for uid in UIDS {
            let host = if uid == "delta" { "there" } else { "here" };
            self.one(Command::RegisterWorker {
                info: build::info(
                    uid,
                    &BTreeMap::from([("host", host), ("release", "newest")]),
                ),
                crashed: Vec::new(),
            });
        }
        for _ in 0..HEALING_ROUNDS_MAX {
            self.now_ms += 1_000;
            let grants = self.grants(&|_| 8, 100);
            self.assign(grants);
            let live = self.live();
            if self.first.jobs().all(|job| job.active().is_none()) {
                break;
            }
            for (attempt, worker) in live {
                let work = vivat_core::assignment(&self.first, attempt).map(|given| given.work);
                if self.is_fetching(attempt, work.as_ref()) {
                    continue;
                }
                let outcome = self.success(attempt, worker, 2);
                self.one(Command::FinishAttempt {
                    attempt,
                    worker,
                    outcome,
                    run: Default::default(),
                });
            }
        }
        let unfinished: Vec<JobId> = self
            .first
            .jobs()
            .map(|job| job.id)
            .filter(|job| duties::job_files(&self.first, *job) == duties::JobFiles::InUse)
            .collect();
        assert!(unfinished.is_empty(), "L1: {unfinished:?} never ends");
    }

    /// Returns true if the attempt is a reduce that waits for maps.
    fn is_fetching(&self, attempt: AttemptId, work: Option<&Work>) -> bool {
        let Some(Work::Reduce { maps, .. }) = work else {
            return false;
        };
        let task = attempt.task;
        let there = vivat_core::locations(&self.first, task.round, task.index);
        there.len() < *maps as usize
    }
}

pub fn pick<T>(from: &[T], dice: u16) -> Option<&T> {
    from.get(usize::from(dice).checked_rem(from.len())?)
}
