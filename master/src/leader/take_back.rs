//! Takes unstarted attempts back from workers: when other workers are idle and nothing is left to
//! grant, when a job that should run first is waiting, when a worker drains, and when a store is
//! away.
//!
//! Workers prefetch attempts to stay busy during elections. Near the end of a round this can leave
//! one worker with a queue and another with nothing. The order is only a request: the holder hands
//! back what has not started (outcome killed), `apply` makes the tasks idle, and the scheduler
//! places them again. The leader asks for at most half of a queue, and waits before it asks the
//! same worker again, so a wrong guess costs little and is not repeated at once.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vivat_core::State;
use vivat_core::drain;
use vivat_core::state::Worker;
use vivat_shared::ids::{AttemptId, JobId, TaskKind, WorkerEpoch, WorkerId};
use vivat_shared::resources::Resources;

use super::Leader;
use super::sessions::{Holder, Idle};

/// Shortest pause before the same worker is asked again. It is longer than a heartbeat interval, so
/// that the list of held attempts is up to date.
const PAUSE: Duration = Duration::from_millis(1_500);

impl Leader {
    /// Asks for attempts back if some workers are idle. Called when there was nothing to grant.
    pub(super) fn take_back(&self) {
        let now = Instant::now();
        let passed_over = self.passed_over();
        let mut waiting = self.sessions().with_room();
        waiting.retain(|worker| !passed_over.contains(worker));
        let (Some(since), false) = (now.checked_sub(PAUSE), waiting.is_empty()) else {
            return;
        };
        let slots: Vec<(WorkerId, u32)> = self.raft.read(|state| {
            let slots_of = |id: WorkerId| Some((id, state.worker(id)?.info.slots));
            waiting.into_iter().filter_map(slots_of).collect()
        });
        let (idle, holders) = {
            let sessions = self.sessions();
            (sessions.idle(&slots), sessions.holders(since))
        };
        if idle.is_empty() || holders.is_empty() {
            return;
        }
        let orders = self.raft.read(|state| {
            choose(&idle, &holders, |attempt, worker| {
                can_move(state, attempt, worker)
            })
        });
        self.ask_back(orders, now, "other workers idle");
    }

    /// Asks for attempts back if a job that should run first needs their slots. Called when there
    /// was nothing to grant.
    pub(super) fn make_way(&self) {
        let now = Instant::now();
        let Some(since) = now.checked_sub(PAUSE) else {
            return;
        };
        let holders = self.sessions().holders(since);
        let not_started: Vec<_> = holders
            .into_iter()
            .map(|holder| (holder.worker, holder.not_started))
            .collect();
        if not_started.is_empty() {
            return;
        }
        let orders = self
            .raft
            .read(|state| vivat_core::overtaken(state, &not_started));
        self.ask_back(orders, now, "a job comes before theirs");
    }

    fn ask_back(&self, orders: Vec<(WorkerEpoch, Vec<AttemptId>)>, now: Instant, why: &str) {
        for (worker, attempts) in orders {
            tracing::info!(
                worker_id = %worker.worker,
                attempts = attempts.len(),
                term = self.term,
                "asking for attempts back: {why}"
            );
            self.metrics.taken_back.inc_by(attempts.len() as u64);
            self.sessions().order_take_back(worker, &attempts, now);
            self.answer_pull(worker);
        }
    }

    /// Asks for the attempts of jobs that wait for a store. Each would only ask the store again.
    pub(super) fn withhold_from_stores(&self, age_ms: u64) {
        let jobs = self
            .raft
            .read(|state| vivat_core::duties::paused_jobs(state, age_ms));
        if jobs.is_empty() {
            return;
        }
        let now = Instant::now();
        let orders = self.unstarted(now, |_, attempt| jobs.contains(&attempt.job()));
        self.ask_back(orders, now, "their store is away");
    }

    /// Asks draining workers for all attempts that have not started.
    pub(super) fn empty_draining(&self) {
        let draining = self.raft.read(|state| {
            let workers = state
                .workers()
                .filter(|worker| drain::is_draining(state, worker));
            workers.map(Worker::current).collect::<Vec<_>>()
        });
        if draining.is_empty() {
            return;
        }
        let now = Instant::now();
        let orders = self.unstarted(now, |worker, attempt| {
            draining.contains(&worker) && !attempt.task.kind.is_control()
        });
        for (worker, attempts) in orders {
            self.sessions().order_take_back(worker, &attempts, now);
            self.answer_pull(worker);
        }
    }

    /// Returns the wanted attempts that have not started, of the workers that may be asked now.
    fn unstarted(
        &self,
        now: Instant,
        is_wanted: impl Fn(WorkerEpoch, AttemptId) -> bool,
    ) -> Vec<(WorkerEpoch, Vec<AttemptId>)> {
        let Some(since) = now.checked_sub(PAUSE) else {
            return Vec::new();
        };
        let holders = self.sessions().holders(since);
        let mut found = Vec::new();
        for holder in holders {
            let mut attempts = holder.not_started;
            attempts.retain(|attempt| is_wanted(holder.worker, *attempt));
            if !attempts.is_empty() {
                found.push((holder.worker, attempts));
            }
        }
        found
    }
}

/// Chooses which attempts to ask back from each holder: at most half of those that have not
/// started, and in total no more than idle workers have room for. Half is rounded up if the holder
/// runs an attempt.
fn choose(
    idle: &BTreeMap<WorkerId, Idle>,
    holders: &[Holder],
    can_move: impl Fn(AttemptId, WorkerId) -> bool,
) -> Vec<(WorkerEpoch, Vec<AttemptId>)> {
    let mut room: u64 = idle.values().map(|it| u64::from(it.want)).sum();
    let mut orders = Vec::new();
    for holder in holders {
        let waiting = holder.not_started.len();
        // Round up, so that a single attempt queued behind a long one can move.
        let half = if holder.is_busy {
            waiting.div_ceil(2)
        } else {
            waiting / 2
        };
        let most = half.min(usize::try_from(room).unwrap_or(usize::MAX));
        // Take from the end of the queue, because the first attempts start next.
        let attempts: Vec<AttemptId> = holder
            .not_started
            .iter()
            .rev()
            .filter(|attempt| !attempt.task.kind.is_control())
            .filter(|&&attempt| {
                idle.iter().any(|(&worker, idle)| {
                    let helps = attempt.task.kind == TaskKind::Map || !idle.gathers;
                    helps && worker != holder.worker.worker && can_move(attempt, worker)
                })
            })
            .take(most)
            .copied()
            .collect();
        if !attempts.is_empty() {
            room -= attempts.len() as u64;
            orders.push((holder.worker, attempts));
        }
    }
    orders
}

/// Returns true if a worker takes new work and could run the attempt's task.
fn can_move(state: &State, attempt: AttemptId, worker: WorkerId) -> bool {
    let (Some(job), Some(worker)) = (state.job(attempt.job()), state.worker(worker)) else {
        return false;
    };
    // A worker may have idle slots although the resources that the task needs are taken.
    let needs = |job: JobId| {
        let step = state.job(job).and_then(|job| job.current_step());
        step.map(Resources::from_step).unwrap_or_default()
    };
    let (wanted, mut free) = (needs(job.id), Resources::default());
    if !wanted.is_empty() {
        free = Resources::from_labels(&worker.info.labels);
        for held in &worker.running {
            free.subtract(&needs(held.job()));
        }
    }
    state.reliance().takes_work(worker)
        && vivat_core::suits(state, worker, job, attempt.task)
        && !vivat_core::scheduler::is_doubted(job, worker.id)
        && free.covers(&wanted)
}

#[cfg(test)]
mod tests {
    use vivat_shared::ids::{Epoch, RoundId, TaskId};

    use super::*;

    fn attempt(index: u32) -> AttemptId {
        let round = RoundId {
            job: JobId(1),
            step: 0,
            round: 0,
        };
        AttemptId {
            task: TaskId {
                round,
                kind: TaskKind::Map,
                index,
            },
            number: 1,
        }
    }

    fn holder(worker: u32, count: u32) -> Holder {
        Holder {
            worker: WorkerEpoch {
                worker: WorkerId(worker),
                epoch: Epoch(1),
            },
            not_started: (0..count).map(attempt).collect(),
            is_busy: false,
        }
    }

    fn idle(want: u32) -> BTreeMap<WorkerId, Idle> {
        let gathers = false;
        BTreeMap::from([(WorkerId(2), Idle { want, gathers })])
    }

    #[test]
    fn who_gathers_segments_is_given_maps_and_no_reduces() {
        let mut idle = idle(1);
        idle.values_mut().for_each(|it| it.gathers = true);
        let mut maps = holder(1, 2);
        assert_eq!(choose(&idle, &[maps.clone()], |_, _| true).len(), 1);
        for attempt in &mut maps.not_started {
            attempt.task.kind = TaskKind::Reduce;
        }
        assert!(choose(&idle, &[maps], |_, _| true).is_empty());
    }

    #[test]
    fn at_most_half_of_what_waits_is_taken_and_the_last_first() {
        let idle = idle(10);
        let orders = choose(&idle, &[holder(1, 5)], |_, _| true);
        assert_eq!(orders.len(), 1);
        assert_eq!(orders[0].1, [attempt(4), attempt(3)]);
    }

    #[test]
    fn the_only_one_that_waits_behind_a_running_attempt_is_taken() {
        let idle = idle(1);
        let one = holder(1, 1);
        assert!(choose(&idle, std::slice::from_ref(&one), |_, _| true).is_empty());
        let busy = Holder {
            is_busy: true,
            ..one
        };
        assert_eq!(choose(&idle, &[busy], |_, _| true)[0].1, [attempt(0)]);
    }

    #[test]
    fn no_more_is_taken_than_idle_workers_want() {
        let idle = idle(3);
        let orders = choose(&idle, &[holder(1, 5), holder(3, 40)], |_, _| true);
        let taken: usize = orders.iter().map(|(_, attempts)| attempts.len()).sum();
        assert_eq!(taken, 3);
    }

    #[test]
    fn nothing_is_taken_that_no_idle_worker_could_run() {
        let idle = idle(3);
        assert!(choose(&idle, &[holder(1, 5)], |_, _| false).is_empty());
    }
}
