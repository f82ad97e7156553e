//! Runs the scheduler.
//!
//! The scheduler itself is a pure function in `vivat-core`. This loop gives it the waiting pulls
//! and proposes the grants that it chose. Only one proposal is in flight at a time. Tasks that
//! become ready meanwhile are granted together in the next one, so batches grow with the load, and
//! no task is proposed twice. The scheduler does not see the slots that a proposal fills until
//! those workers' pulls are answered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use vivat_core::Demand;
use vivat_core::command::{Command, Grant, Reply};

use super::Leader;
use super::error::LeaderError;

/// How often the scheduler runs without an event, so that locality waits can time out.
const TICK: Duration = Duration::from_millis(100);
/// Maximum number of grants in one command. At about 20 bytes each they take half of an entry.
const GRANTS_MAX: usize = 1_024;
/// Maximum number of grants in one run. Each run looks at all workers, so it should place many
/// tasks at once if there are thousands of workers.
const GRANTS_OF_RUN_MAX: usize = 8 * GRANTS_MAX;
/// How often to look for stragglers. Heartbeats do not report progress more often than this.
const BACKUP_PERIOD: Duration = Duration::from_secs(1);
/// Pause after a proposal that was refused or lost.
const PAUSE: Duration = Duration::from_millis(50);
/// Estimated cost of a scheduler run per worker, however few tasks it places. Runs are not timed,
/// because a run may also wait for an entry to be applied.
const WORKER_COST: Duration = Duration::from_micros(1);
/// The scheduler may run for a fifth of the time. After a rest it places more tasks in one run.
const PARTS: u32 = 5;
/// The scheduler rests only once it owes more rest than this. So the few runs of a short job are
/// not delayed.
const REST_OWED_MAX: Duration = Duration::from_millis(250);

/// Schedules attempts until leadership closes.
pub(super) async fn run(leader: Arc<Leader>) {
    let mut looked_at = None;
    let mut throttle = Throttle::new(Instant::now());
    loop {
        tokio::select! {
            () = leader.closed.cancelled() => return,
            _ = tokio::time::timeout(TICK, leader.wake_scheduler.notified()) => {}
        }
        while !leader.closed.is_cancelled() {
            let age_ms = leader.raft.age_ms(leader.term);
            let demand = leader.raft.read(|state| vivat_core::demand(state, age_ms));
            // A leader without jobs looks at no worker.
            if !(demand.control || demand.work || demand.running) {
                break;
            }
            throttle.note(Instant::now(), leader.sessions().len());
            let grants = leader.next_grants(demand, age_ms, &mut looked_at);
            let count = grants.len();
            if count > 0 && leader.grant(grants).await.is_err() {
                tokio::time::sleep(PAUSE).await;
                break;
            }
            if let Some(rest) = throttle.rest(Instant::now()) {
                tokio::time::sleep(rest).await;
            }
            if count == 0 {
                break;
            }
        }
    }
}

/// Keeps the scheduler from using a whole core if there are thousands of workers.
struct Throttle {
    /// When the rest that the scheduler owes will be paid off.
    rested_at: Instant,
}

impl Throttle {
    fn new(now: Instant) -> Self {
        Self { rested_at: now }
    }

    /// Records a run that looks at this many workers.
    fn note(&mut self, now: Instant, workers: usize) {
        let workers = u32::try_from(workers).unwrap_or(u32::MAX);
        self.rested_at = self.rested_at.max(now) + WORKER_COST * workers * PARTS;
    }

    /// Returns how long to rest now, if at all.
    fn rest(&self, now: Instant) -> Option<Duration> {
        let owed = self.rested_at.saturating_duration_since(now);
        let rest = owed.saturating_sub(REST_OWED_MAX);
        (!rest.is_zero()).then_some(rest)
    }
}

impl Leader {
    /// Chooses what to grant next. If no idle task can be placed, fills spare slots, asks for
    /// attempts back, and from time to time chooses backups.
    fn next_grants(
        &self,
        demand: Demand,
        age_ms: u64,
        looked_at: &mut Option<Instant>,
    ) -> Vec<Grant> {
        let grants = self.choose(demand, age_ms);
        if !grants.is_empty() || !demand.running {
            return grants;
        }
        self.take_back();
        if demand.work && demand.several_jobs {
            let grants = self.choose_short(age_ms);
            if !grants.is_empty() {
                return grants;
            }
            self.make_way();
        }
        if looked_at.is_some_and(|at| at.elapsed() < BACKUP_PERIOD) {
            return Vec::new();
        }
        *looked_at = Some(Instant::now());
        self.choose_backups()
    }

    fn choose(&self, demand: Demand, age_ms: u64) -> Vec<Grant> {
        let liveness = {
            let sessions = self.sessions();
            if !sessions.have_room(demand) {
                return Vec::new();
            }
            sessions.liveness()
        };
        let liveness = self.with_limits(liveness);
        let (grants, last_turns) = self.raft.read(|state| {
            let grants = vivat_core::schedule(state, &liveness, age_ms, GRANTS_OF_RUN_MAX);
            let mut last_turns = liveness.last_turns;
            last_turns.note(state, &grants);
            (grants, last_turns)
        });
        self.sessions().last_turns = last_turns;
        grants
    }

    /// Chooses tasks of short jobs for the spare slots of busy workers.
    fn choose_short(&self, age_ms: u64) -> Vec<Grant> {
        let passed_over = self.passed_over();
        let mut free = self.sessions().spare_slots();
        free.retain(|slot| !passed_over.contains(&slot.worker.worker));
        if free.is_empty() {
            return Vec::new();
        }

        let mut last_turns = self.sessions().last_turns.clone();
        let grants = self.raft.read(|state| {
            let grants = vivat_core::fill_spare_slots(state, free, &last_turns, age_ms);
            last_turns.note(state, &grants);
            grants
        });
        self.sessions().last_turns = last_turns;
        grants
    }

    /// Chooses backup attempts for stragglers, if slots are free.
    fn choose_backups(&self) -> Vec<Grant> {
        let liveness = self.sessions().liveness_of_attempts();
        if !liveness.workers.values().any(|view| view.want > 0) {
            return Vec::new();
        }
        let liveness = self.with_limits(liveness);
        let age_ms = self.raft.age_ms(self.term);
        let backups = self
            .raft
            .read(|state| vivat_core::backups(state, &liveness, age_ms));
        for backup in &backups {
            tracing::info!(
                task_id = %backup.task,
                worker_id = %backup.worker.worker,
                term = self.term,
                "backing a straggler up"
            );
        }
        self.metrics.backups.inc_by(backups.len() as u64);
        backups
    }

    pub(super) async fn grant(&self, grants: Vec<Grant>) -> Result<(), LeaderError> {
        self.sessions().granting(&grants);
        let commands = grants.chunks(GRANTS_MAX).map(|grants| {
            let (term, grants) = (self.term, grants.to_vec());
            Command::AssignAttempts { term, grants }
        });
        let answered = self.propose(commands.collect()).await;
        // Deliver before releasing the reserved slots: otherwise a pull that was just filled would
        // seem to have room.
        let workers: BTreeSet<_> = grants.iter().map(|grant| grant.worker).collect();
        // The event loop answers the same workers in forward order. Going in reverse splits the
        // work between the two instead of duplicating it.
        for worker in workers.into_iter().rev() {
            self.answer_pull(worker);
        }
        self.sessions().granted(&grants);
        let replies = answered.inspect_err(|error| {
            tracing::debug!(term = self.term, error = %error, "grants not committed");
        })?;
        self.judge(replies)
    }

    /// Counts refused grants. Returns an error if there is reason to pause.
    fn judge(&self, replies: Vec<Reply>) -> Result<(), LeaderError> {
        let (mut answered, mut refused) = (0, 0);
        for reply in replies {
            if let Reply::Assigned(answers) = super::only(vec![reply])? {
                answered += answers.len();
                refused += answers.iter().filter(|answer| answer.is_err()).count();
            }
        }
        self.metrics.grants_refused.inc_by(refused as u64);
        if answered > 0 && refused == answered {
            // All grants were refused, because the view was out of date. Pause before the next try.
            return Err(LeaderError::Overloaded {
                what: "grants that were refused",
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates ten seconds of scheduler runs, and returns their number.
    fn runs(workers: usize, between: Duration) -> u32 {
        let began = Instant::now();
        let (mut throttle, mut now, mut runs) = (Throttle::new(began), began, 0);
        while now < began + Duration::from_secs(10) {
            throttle.note(now, workers);
            runs += 1;
            now += between;
            now += throttle.rest(now).unwrap_or_default();
        }
        runs
    }

    #[test]
    fn scheduler_of_ten_thousand_workers_takes_a_fifth_of_a_core_and_a_small_one_never_rests() {
        let between = Duration::from_millis(2);
        let busy = WORKER_COST * 10_000 * runs(10_000, between);
        assert!((1_900..2_100).contains(&busy.as_millis()), "{busy:?}");
        assert_eq!(runs(100, between), 5_000);
    }

    #[test]
    fn runs_of_a_short_job_follow_one_another_at_once() {
        let mut now = Instant::now();
        let mut throttle = Throttle::new(now);
        for run in 1..=5 {
            throttle.note(now, 10_000);
            assert_eq!(throttle.rest(now), None, "run {run}");
            now += Duration::from_millis(2);
        }
        throttle.note(now, 10_000);
        assert!(throttle.rest(now).is_some());
    }
}
