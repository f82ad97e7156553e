//! The attempts granted to this worker. Each is held until a leader has answered its report.
//!
//! ```text
//!            +-> Fetching -+                    (a segment was bad)
//!            |      ^------|-----------------------------+
//! granted ---+             v                             |
//!            +---------> Ready --> Running --> Finished -+-> gone when a
//!                                                            leader answered
//! ```
//!
//! An attempt is given to a slot once, even if it is granted again. It stays in the set until a
//! leader has answered its report, unless the leader orders it killed or the worker registers
//! again. This module only makes decisions: it neither waits nor does I/O. The threads and tasks
//! around it do that.

mod grant;
mod leader_waits;
mod phase;
mod pool;
mod rate;
mod slots;
mod spare;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use vivat_shared::attempt::{AttemptFailure, Outcome, Work};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, BlockId, JobId};
use vivat_shared::logs::running_log_block;
use vivat_shared::resources::Allocation;
use vivat_shared::run_time::{RunReport, RunTime};
use vivat_shared::timeline::KillReason;

use crate::fetched::Fetched;
pub(crate) use grant::{
    Grant, LOG_END_BYTES_MAX, LogEnd, Room, ShortWork, SlotKind, StatusLine, Tickets,
};
pub(crate) use leader_waits::LeaderWaits;
use phase::{Phase, Waits};
pub(crate) use pool::Pool;
use rate::Rate;
pub(crate) use slots::GIVEN_UP_PER_SLOT;
use spare::Spare;

const STOPPED_FOR_GOOD: &str = "its worker had to end while the command ran, and --max-attempts 1 \
    forbids a second run; check what it has done, and then use `vivat job retry`";

/// Number of reduces per slot that may fetch segments. Further ones count as waiting work. The
/// number is high enough to keep the network busy while a slot reduces.
const FETCHING_PER_SLOT: u32 = 4;

/// Once this many reports wait, they are sent at once.
const REPORTS_GATHERED_MAX: usize = 128;

/// An attempt that a slot has started.
#[derive(Debug)]
pub(crate) struct StartedAttempt {
    pub(crate) grant: Arc<Grant>,
    /// The segments, if it is a reduce.
    pub(crate) fetched: Option<Fetched>,
    pub(crate) allocation: Arc<Allocation>,
    began: Instant,
}

#[derive(Debug)]
struct Entry {
    grant: Arc<Grant>,
    phase: Phase,
    arrived: Instant,
    time: RunTime,
}

/// The set of granted attempts.
#[derive(Debug)]
pub(crate) struct Held {
    slots: u32,
    pub(crate) pool: Pool,
    entries: HashMap<AttemptId, Entry>,
    /// Counts of the entries that have not started.
    waits: Waits,
    ready: VecDeque<AttemptId>,
    control_ready: VecDeque<AttemptId>,
    unreported: VecDeque<AttemptId>,
    /// Grants that were refused or dropped, with what to report for them.
    refused: HashMap<AttemptId, (Outcome, Option<KillReason>)>,
    /// The maps and reduces that occupy ordinary slots.
    in_slots: Vec<AttemptId>,
    /// How many commands each running attempt may run at once, if it runs any.
    commands: HashMap<AttemptId, u32>,
    pub(crate) spare: Spare,
    /// The attempt in the control slot, and since when it runs.
    in_control: Option<(AttemptId, Instant)>,
    /// Attempts that were taken away while they ran, and when. Each still occupies its slot.
    stopping: HashMap<AttemptId, Instant>,
    /// The attempts in `stopping` whose code did not stop and whose slots were replaced.
    given_up: HashSet<AttemptId>,
    /// The attempts whose threads were replaced, and end with them.
    replaced: HashSet<AttemptId>,
    rate: Rate,
    sums: Sums,
    closed: bool,
    resting: bool,
}

/// What the worker has done since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Sums {
    /// Attempts with a result.
    pub(crate) results: u64,
    /// Attempts that failed.
    pub(crate) failures: u64,
    /// How long these attempts occupied slots.
    pub(crate) busy: Duration,
}

impl Held {
    pub(crate) fn new(slots: u32) -> Self {
        Self {
            slots,
            pool: Pool::default(),
            entries: HashMap::new(),
            waits: Waits::default(),
            ready: VecDeque::new(),
            control_ready: VecDeque::new(),
            unreported: VecDeque::new(),
            refused: HashMap::new(),
            in_slots: Vec::new(),
            commands: HashMap::new(),
            spare: Spare::default(),
            in_control: None,
            stopping: HashMap::new(),
            given_up: HashSet::new(),
            replaced: HashSet::new(),
            rate: Rate::default(),
            sums: Sums::default(),
            closed: false,
            resting: false,
        }
    }

    /// Returns what the worker has done since its start.
    pub(crate) fn sums(&self) -> Sums {
        self.sums
    }

    /// Returns the ids of all held attempts, for pulls and heartbeats.
    pub(crate) fn ids(&self) -> Vec<AttemptId> {
        let held = self.entries.keys().chain(self.refused.keys());
        held.copied().collect()
    }

    /// Returns how many attempts are held.
    pub(crate) fn count(&self) -> usize {
        self.entries.len() + self.refused.len()
    }

    /// Records the outcome of a grant that cannot be accepted because it cannot be decoded. The
    /// attempt counts as held until a leader has the report; otherwise the leader would grant it
    /// again at once.
    pub(crate) fn refuse(
        &mut self,
        attempt: AttemptId,
        outcome: Outcome,
        kill_reason: Option<KillReason>,
    ) {
        if !self.entries.contains_key(&attempt) && !self.refused.contains_key(&attempt) {
            self.refused.insert(attempt, (outcome, kill_reason));
            self.unreported.push_back(attempt);
        }
    }

    /// Returns the running attempts.
    pub(crate) fn running(&self) -> Vec<Arc<Grant>> {
        self.entries
            .values()
            .filter(|entry| matches!(entry.phase, Phase::Running))
            .map(|entry| entry.grant.clone())
            .collect()
    }

    /// Forgets those of these attempts that have finished, without reporting them. Their files stay
    /// for the end of their job, because only a verdict proves that nobody uses them.
    pub(crate) fn drop_reports(&mut self, attempts: &[AttemptId]) {
        let finished = self
            .unreported
            .iter()
            .filter(|attempt| attempts.contains(attempt));
        self.reported(&finished.copied().collect());
    }

    /// Returns the attempts whose last call to the leader has failed.
    pub(crate) fn missing_leader(&self, has_report_failed: bool) -> Vec<AttemptId> {
        let mut attempts = self.ids();
        attempts.retain(|attempt| match self.entries.get(attempt) {
            Some(entry) if !matches!(entry.phase, Phase::Finished(_)) => {
                entry.grant.leader_waits.has_failed()
            }
            Some(_) | None => has_report_failed,
        });
        attempts
    }

    /// Returns the log of the running attempt that is served under this block id.
    pub(crate) fn log_end(&self, block: BlockId) -> Option<Arc<LogEnd>> {
        let mut running = self.running().into_iter();
        let found = running.find(|grant| running_log_block(grant.attempt) == block);
        found.map(|grant| grant.log_end.clone())
    }

    /// Adds granted attempts and ignores those that are held already. Returns the reduces whose
    /// segments must be fetched.
    pub(crate) fn take_in(&mut self, grants: Vec<Arc<Grant>>) -> Vec<Arc<Grant>> {
        let mut to_fetch = Vec::new();
        for grant in grants {
            let attempt = grant.attempt;
            if self.entries.contains_key(&attempt)
                || self.stopping.contains_key(&attempt)
                || self.refused.contains_key(&attempt)
            {
                continue;
            }
            let phase = match grant.work {
                Work::Reduce { .. } => {
                    to_fetch.push(grant.clone());
                    Phase::Fetching
                }
                Work::Plan { .. }
                | Work::PlanStages(_)
                | Work::Stage(_)
                | Work::Map { .. }
                | Work::Close { .. }
                | Work::Commit { .. }
                | Work::Notify { .. } => {
                    self.queue(&grant);
                    Phase::Ready(None)
                }
            };
            self.waits.add(attempt, &phase);
            self.entries.insert(
                attempt,
                Entry {
                    grant,
                    phase,
                    arrived: Instant::now(),
                    time: RunTime::default(),
                },
            );
        }
        if self.resting {
            // The pull that brought these grants was sent before the worker began to rest.
            self.hand_back(&self.ids());
        }
        to_fetch
    }

    /// Marks a reduce as ready, with all its segments. Does nothing if the reduce was taken away
    /// meanwhile.
    pub(crate) fn fetched(&mut self, attempt: AttemptId, fetched: Fetched) {
        if let Some(entry) = self.entries.get_mut(&attempt)
            && matches!(entry.phase, Phase::Fetching)
        {
            let ready = Phase::Ready(Some(fetched));
            self.waits.change(attempt, &mut entry.phase, ready);
            let grant = entry.grant.clone();
            self.queue(&grant);
        }
    }

    /// Records the outcome of an attempt and frees its slot. Returns false if the attempt was taken
    /// away meanwhile: then its outcome is not reported, and its files may be deleted.
    pub(crate) fn finish(&mut self, taken: &StartedAttempt, outcome: Outcome) -> bool {
        let attempt = taken.grant.attempt;
        self.free_slot(taken);
        self.sums.busy += taken.began.elapsed();
        let Some(entry) = self.entries.get_mut(&attempt) else {
            return false;
        };
        let waited = taken.grant.waited + (taken.began - entry.arrived);
        entry.time = taken
            .grant
            .leader_waits
            .run_time(waited, taken.began..Instant::now());
        if outcome.is_result() {
            self.sums.results += 1;
        } else {
            self.sums.failures += 1;
        }
        if outcome.is_result() && SlotKind::from_attempt(attempt) == SlotKind::Task {
            self.rate.add(taken.began.elapsed());
        }
        let finished = Phase::Finished(outcome);
        self.waits.change(attempt, &mut entry.phase, finished);
        self.unreported.push_back(attempt);
        true
    }

    /// Frees the slot of a reduce that found a damaged segment, and marks the reduce as fetching
    /// again. Returns false if it was taken away meanwhile.
    pub(crate) fn fetch_again(&mut self, taken: &StartedAttempt) -> bool {
        self.free_slot(taken);
        let attempt = taken.grant.attempt;
        match self.entries.get_mut(&attempt) {
            Some(entry) => {
                let phase = &mut entry.phase;
                self.waits.change(attempt, phase, Phase::Fetching);
                true
            }
            None => false,
        }
    }

    /// Records the outcome of a reduce that could not fetch its segments because of a fault on this
    /// worker.
    pub(crate) fn fail_fetching(&mut self, attempt: AttemptId, outcome: Outcome) {
        if let Some(entry) = self.entries.get_mut(&attempt)
            && matches!(entry.phase, Phase::Fetching)
        {
            let finished = Phase::Finished(outcome);
            self.waits.change(attempt, &mut entry.phase, finished);
            self.unreported.push_back(attempt);
        }
    }

    /// Stops and forgets attempts that the leader does not list as granted to this worker. A
    /// finished one stays: its report is on the way, and the leader may already have accepted it.
    pub(crate) fn kill(&mut self, attempts: &[AttemptId]) {
        for attempt in attempts {
            let finished = |entry: &Entry| matches!(entry.phase, Phase::Finished(_));
            if self
                .entries
                .get(attempt)
                .is_some_and(|entry| !finished(entry))
            {
                self.drop_entry(*attempt);
            }
        }
    }

    /// Hands back each of `attempts` that has not started yet.
    pub(crate) fn hand_back(&mut self, attempts: &[AttemptId]) {
        for &attempt in attempts {
            let Some(entry) = self.entries.get_mut(&attempt) else {
                continue;
            };
            match entry.phase {
                Phase::Fetching | Phase::Ready(_) => {
                    self.spare.withdraw(attempt);
                    entry.grant.stop();
                    let finished = Phase::Finished(Outcome::HandedBack);
                    self.waits.change(attempt, &mut entry.phase, finished);
                    self.unreported.push_back(attempt);
                }
                Phase::Running | Phase::Finished(_) => {}
            }
        }
    }

    /// Gives up attempts that should run elsewhere. Those that have not started are handed back.
    /// The others are stopped and reported at once, because their threads may hang. An attempt that
    /// is past recall runs on.
    pub(crate) fn abandon(&mut self, attempts: &[AttemptId]) {
        self.hand_back(attempts);
        for &attempt in attempts {
            if let Some(entry) = self.entries.get(&attempt)
                && matches!(entry.phase, Phase::Running)
                && entry.grant.progress.abandon()
            {
                self.drop_entry(attempt);
                self.refuse(attempt, Outcome::Killed, Some(KillReason::Stalled));
            }
        }
    }

    /// Fails the attempts whose commands have begun and must not be repeated, because the worker is
    /// about to end. Without a report they would count as lost, and run again. The others of their
    /// kind can no longer begin a command. Returns true if any has failed.
    pub(crate) fn fail_unrepeatable(&mut self) -> bool {
        let mut unrepeatable = Vec::new();
        for grant in self.running() {
            // Only an attempt whose command has begun cannot be abandoned.
            if grant.runs_once() && !grant.progress.abandon() {
                unrepeatable.push(grant);
            }
        }
        let failure = AttemptFailure {
            log: None,
            cause: FailureCause::Program {
                detail: STOPPED_FOR_GOOD.to_owned(),
            },
            input: None,
            output_tail: String::new(),
        };
        for grant in &unrepeatable {
            self.drop_entry(grant.attempt);
            self.refuse(grant.attempt, Outcome::Failed(failure.clone()), None);
        }
        !unrepeatable.is_empty()
    }

    /// Forgets everything at the end of a registration, because grants under it no longer count.
    /// The segments of finished maps stay on the disk and are reported to the leader again.
    pub(crate) fn forget_all(&mut self) {
        for attempt in self.ids() {
            self.drop_entry(attempt);
        }
        self.unreported.clear();
        self.refused.clear();
        self.ready.clear();
        self.control_ready.clear();
    }

    /// Returns the oldest reports that no leader has answered.
    pub(crate) fn reports(&self, count_max: usize) -> Vec<(AttemptId, Outcome)> {
        self.unreported
            .iter()
            .take(count_max)
            .filter_map(|attempt| Some((*attempt, self.outcome(*attempt)?.clone())))
            .collect()
    }

    /// Returns what the report of a finished attempt has beside its outcome.
    pub(crate) fn run_report(&self, attempt: AttemptId) -> RunReport {
        let Some(entry) = self.entries.get(&attempt) else {
            return RunReport {
                kill_reason: self.refused.get(&attempt).and_then(|(_, reason)| *reason),
                ..RunReport::default()
            };
        };
        RunReport {
            time: entry.time,
            input: entry.grant.input.get(),
            ..entry.grant.report.lock().clone()
        }
    }

    fn outcome(&self, attempt: AttemptId) -> Option<&Outcome> {
        match self.entries.get(&attempt).map(|entry| &entry.phase) {
            Some(Phase::Finished(outcome)) => Some(outcome),
            Some(Phase::Fetching | Phase::Ready(_) | Phase::Running) => None,
            None => self.refused.get(&attempt).map(|(outcome, _)| outcome),
        }
    }

    /// Returns true if there may be an attempt for a free slot of this kind.
    pub(crate) fn has_ready(&self, kind: SlotKind) -> bool {
        match kind {
            SlotKind::Control => !self.control_ready.is_empty(),
            SlotKind::Task => !self.ready.is_empty(),
            SlotKind::Spare => self.next_short().is_some(),
        }
    }

    /// Returns true if reports may be held back to send more of them at once: attempts are short,
    /// the slots have more to do, and no step of a job waits for one of these reports.
    pub(crate) fn gathers(&self) -> bool {
        let is_task = |attempt: &AttemptId| SlotKind::from_attempt(*attempt) == SlotKind::Task;
        self.rate.is_short()
            && !self.ready.is_empty()
            && self.unreported.len() < REPORTS_GATHERED_MAX
            && self.unreported.iter().all(is_task)
    }

    /// Removes attempts whose reports a leader has answered, and returns their grants.
    pub(crate) fn reported(&mut self, attempts: &HashSet<AttemptId>) -> Vec<Arc<Grant>> {
        self.unreported
            .retain(|attempt| !attempts.contains(attempt));
        self.refused
            .retain(|attempt, _| !attempts.contains(attempt));
        let settle = |attempt: &AttemptId| {
            let entry = self.entries.remove(attempt)?;
            self.waits.remove(*attempt, &entry.phase);
            Some(entry.grant)
        };
        attempts.iter().filter_map(settle).collect()
    }

    /// Returns the jobs of all attempts that are held or still stopping: their files must stay.
    pub(crate) fn busy_jobs(&self) -> HashSet<JobId> {
        let held = self.entries.keys().chain(self.stopping.keys());
        held.map(AttemptId::job).collect()
    }

    /// Returns how much more work the worker has room for.
    pub(crate) fn room(&self) -> Room {
        if self.closed || self.resting {
            return Room::default();
        }
        let Waits {
            ready: waiting,
            fetching,
            control,
        } = self.waits;
        let excess = fetching.saturating_sub(self.slots.saturating_mul(FETCHING_PER_SLOT));
        let prefetch = self.rate.prefetch(self.slots);
        let idle = self.idle_slots();
        // An idle slot asks for work even if many reduces are fetching, because they may be waiting
        // for a map that this slot could run.
        let taken = waiting.saturating_add(excess);
        // Short attempts are pulled in batches: the next pull waits until half of them are used up.
        let ahead = if self.rate.is_short() && taken > prefetch / 2 {
            0
        } else {
            prefetch.saturating_sub(taken)
        };
        let want = ahead.max(idle.saturating_sub(waiting));
        Room {
            want,
            control_free: self.in_control.is_none() && control == 0,
            spare_free: self.is_spare_free(),
            spare_takes_commands: self.spare_takes_commands(),
        }
    }

    /// Starts or ends a rest. A resting worker accepts nothing new and hands back what has not
    /// started.
    pub(crate) fn rest(&mut self, resting: bool) {
        self.resting = resting;
        if resting {
            self.hand_back(&self.ids());
        }
    }

    /// Returns true if the worker rests.
    pub(crate) fn is_resting(&self) -> bool {
        self.resting
    }

    /// Returns true if a ready attempt waits for a slot.
    pub(crate) fn waits_for_slots(&self) -> bool {
        self.idle_slots() == 0 && self.has_ready(SlotKind::Task)
    }

    /// Accepts no more attempts and hands back those that have not started.
    pub(crate) fn close(&mut self) {
        self.closed = true;
        self.hand_back(&self.ids());
    }

    /// Tells all attempts to stop. Their outcomes are still reported if there is time.
    pub(crate) fn stop_all(&mut self) {
        self.closed = true;
        for entry in self.entries.values() {
            entry.grant.stop();
        }
    }

    /// Returns true if nothing runs and all reports have been answered.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.refused.is_empty() && self.stopping.is_empty()
    }

    fn queue(&mut self, grant: &Grant) {
        if grant.attempt.task.kind.is_control() {
            self.control_ready.push_back(grant.attempt);
        } else {
            self.ready.push_back(grant.attempt);
            self.spare.offer(grant);
        }
    }

    fn drop_entry(&mut self, attempt: AttemptId) {
        self.spare.withdraw(attempt);
        if let Some(entry) = self.entries.remove(&attempt) {
            self.waits.remove(attempt, &entry.phase);
            // Its thread may wake up much later, and must not begin what another attempt repeats.
            entry.grant.progress.abandon();
            entry.grant.stop();
            if matches!(entry.phase, Phase::Running) {
                self.stopping.insert(attempt, Instant::now());
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn measure(&mut self, took: Duration) {
        self.rate.add(took);
    }
}

#[cfg(test)]
mod tests;
