//! Finds out for how long each running attempt has made no progress.
//!
//! Heartbeats do this, so a short attempt costs nothing. Most attempts count bytes or records. Only
//! if those stand still, the system is asked whether the attempt's threads and processes have
//! worked. What cannot be measured counts as progress, so other systems than Linux see no stalls.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use vivat_engine::activity::{Actor, Snapshot};
use vivat_ground::Threads;
use vivat_shared::health::{Stillness, Wait};
use vivat_shared::ids::AttemptId;

use crate::held::Grant;
use crate::speed::scaled;
use crate::system;
use crate::usage::ThreadUsage;

/// The system is asked about one attempt at most this often.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// A slow disk may hold one sync for half a minute. That must not make commands run twice.
const LOST_WITH_DISK_AFTER: Duration = Duration::from_secs(60);
/// After a longer gap between two samples, the whole worker has probably been paused.
const GAP_MAX: Duration = Duration::from_secs(5);
/// Less processor time than this may be an error of rounding.
const WORK_MS_MIN: u64 = 30;
/// If the threads of an attempt wait for several things, it names the first of these.
const WAITS: [Wait; 3] = [Wait::Command, Wait::Leader, Wait::Worker];

/// Watches the running attempts.
#[derive(Debug)]
pub(super) struct StillnessWatch {
    sample_interval: Duration,
    threads: Threads,
    attempts: HashMap<AttemptId, Watched>,
}

#[derive(Debug)]
struct Watched {
    counters: Counters,
    /// The first sample after its last progress.
    baseline: Option<Sample>,
    sampled_at: Instant,
    still: Duration,
    waits_for: Option<Wait>,
    waits_for_sibling: bool,
}

/// What an attempt counts itself. Any change is progress.
#[derive(Debug, PartialEq, Eq, Default)]
struct Counters {
    bytes: u64,
    records: u64,
    inputs: u64,
    events: u64,
    waits_for_store: bool,
}

/// What the system says about the threads and processes of an attempt.
#[derive(Debug, Default)]
struct Sample {
    threads: BTreeMap<u32, ThreadUsage>,
    /// The slot's thread, unless it polls a command. Otherwise it wakes only when something has
    /// happened.
    slot: Option<u32>,
    commands_cpu_ms: u64,
}

impl StillnessWatch {
    pub(super) fn new(threads: Threads) -> Self {
        Self {
            threads,
            sample_interval: scaled(SAMPLE_INTERVAL),
            attempts: HashMap::new(),
        }
    }

    /// Looks at the running attempts, and forgets all others.
    pub(super) fn update(&mut self, running: &[Arc<Grant>], now: Instant) {
        let mut known = std::mem::take(&mut self.attempts);
        for grant in running {
            let watched = known.remove(&grant.attempt);
            let mut watched = watched.unwrap_or_else(|| Watched::new(now));
            watched.update(grant, now, self.sample_interval, self.threads);
            self.attempts.insert(grant.attempt, watched);
        }
        for grant in running {
            self.follow_sibling(grant.attempt);
        }
    }

    /// Gives an attempt the progress of the one that is fetching side files or a broadcast for it.
    fn follow_sibling(&mut self, attempt: AttemptId) {
        if !self.attempts[&attempt].waits_for_sibling {
            return;
        }
        let sibling = self
            .attempts
            .iter()
            .filter(|(other, watched)| other.job() == attempt.job() && !watched.waits_for_sibling)
            .map(|(_, watched)| (watched.still, watched.waits_for))
            .min_by_key(|(still, _)| *still);
        if let (Some((still, waits_for)), Some(own)) = (sibling, self.attempts.get_mut(&attempt)) {
            own.still = own.still.min(still);
            own.waits_for = waits_for;
        }
    }

    /// Returns what the last update has found.
    pub(super) fn get(&self, grant: &Grant, has_disk_problem: bool) -> Stillness {
        let watched = self.attempts.get(&grant.attempt);
        let still = watched.map_or(Duration::ZERO, |watched| watched.still);
        Stillness {
            still_ms: u64::try_from(still.as_millis()).unwrap_or(u64::MAX),
            waits_for: watched.and_then(|watched| watched.waits_for),
            is_past_recall: grant.progress.is_past_recall()
                && !(has_disk_problem && self.is_lost_with_disk(grant)),
        }
    }

    /// Returns true if a task with side effects may run again because the worker's disk fails. Its
    /// commands have ended, and it has long been unable to store their results.
    pub(super) fn is_lost_with_disk(&self, grant: &Grant) -> bool {
        let watched = self.attempts.get(&grant.attempt);
        grant.spec.attempts_max > 1
            && watched.is_some_and(|watched| watched.still >= scaled(LOST_WITH_DISK_AFTER))
            && is_between_commands(grant)
    }
}

/// Returns true if a task with side effects runs no command now.
fn is_between_commands(grant: &Grant) -> bool {
    let has_ended = |actor: &Actor| match *actor {
        Actor::Command {
            supervisor,
            has_launcher,
        } => system::command_usage(supervisor)
            .is_some_and(|usage| usage.live_processes <= usize::from(has_launcher)),
        Actor::Slot(_) | Actor::Helper(_) | Actor::QueryProcess(_) => true,
    };
    !grant.attempt.task.kind.is_control()
        && grant.has_side_effects()
        && grant.activity.snapshot().actors.iter().all(has_ended)
}

impl Watched {
    fn new(now: Instant) -> Self {
        Self {
            counters: Counters::default(),
            baseline: None,
            sampled_at: now,
            still: Duration::ZERO,
            waits_for: None,
            waits_for_sibling: false,
        }
    }

    fn update(&mut self, grant: &Grant, now: Instant, sample_interval: Duration, threads: Threads) {
        let (activity, counts) = (grant.activity.snapshot(), grant.progress.counts());
        let counters = Counters {
            bytes: grant.progress.bytes(),
            records: counts.records,
            inputs: counts.inputs_succeeded + counts.inputs_failed,
            events: activity.events,
            waits_for_store: grant.requests.is_waiting(),
        };
        self.waits_for = WAITS
            .into_iter()
            .find(|wait| activity.waits.contains(wait))
            .or(counters.waits_for_store.then_some(Wait::Store));
        self.waits_for_sibling = activity.waits_for_sibling;

        if counters != self.counters {
            self.counters = counters;
            self.restart(None, now);
        } else if now.saturating_duration_since(self.sampled_at) >= sample_interval {
            let sample = match threads {
                Threads::Own => Sample::take(&activity),
                // In a simulation, work takes no time. So only the counters can show progress.
                Threads::Callers(_) => Some(Sample::default()),
            };
            self.compare(sample, now);
        }
    }

    fn compare(&mut self, sample: Option<Sample>, now: Instant) {
        match (&self.baseline, &sample) {
            (Some(baseline), Some(sample)) if !sample.shows_work_since(baseline) => {
                self.still += now.saturating_duration_since(self.sampled_at).min(GAP_MAX);
                self.sampled_at = now;
            }
            _ => self.restart(sample, now),
        }
    }

    fn restart(&mut self, baseline: Option<Sample>, now: Instant) {
        self.baseline = baseline;
        self.sampled_at = now;
        self.still = Duration::ZERO;
    }
}

impl Sample {
    /// Returns `None` if the system does not tell.
    fn take(activity: &Snapshot) -> Option<Self> {
        let mut sample = Self::default();
        for actor in &activity.actors {
            match *actor {
                Actor::Slot(thread) => {
                    sample.threads.insert(thread, system::own_thread(thread)?);
                    sample.slot = (!activity.waits.contains(&Wait::Command)).then_some(thread);
                }
                Actor::Helper(thread) => {
                    sample.threads.insert(thread, system::own_thread(thread)?);
                }
                Actor::QueryProcess(pid) => sample.threads.extend(system::threads_of(pid)?),
                Actor::Command { supervisor, .. } => {
                    sample.commands_cpu_ms += system::command_usage(supervisor)?.cpu_ms;
                }
            }
        }
        (!sample.threads.is_empty()).then_some(sample)
    }

    fn shows_work_since(&self, baseline: &Self) -> bool {
        self.commands_cpu_ms != baseline.commands_cpu_ms
            || self.threads.len() != baseline.threads.len()
            || self
                .threads
                .iter()
                .any(|(thread, now)| match baseline.threads.get(thread) {
                    None => true,
                    Some(before) if self.slot == Some(*thread) => now != before,
                    Some(before) => does_more_than_poll(*before, *now),
                })
    }
}

/// Returns true if a thread that may poll has done real work.
///
/// Its share of a core would not tell, because a worker gets very little of a busy machine. But a
/// thread that polls sleeps again after some microseconds, and one that computes runs for a
/// millisecond or more. A thread on a slow disk runs briefly too, but is found in another call for
/// I/O each time.
fn does_more_than_poll(before: ThreadUsage, now: ThreadUsage) -> bool {
    let cpu_ms = now.cpu_ms.saturating_sub(before.cpu_ms);
    let sleeps = now.sleeps.saturating_sub(before.sleeps);
    cpu_ms >= WORK_MS_MIN.max(sleeps) || (sleeps > 0 && now.is_in_io)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(cpu_ms: u64, sleeps: u64, is_in_io: bool) -> ThreadUsage {
        ThreadUsage {
            cpu_ms,
            sleeps,
            is_in_io,
        }
    }

    #[test]
    fn starved_thread_and_slow_disk_make_progress_but_polling_and_a_hung_call_do_not() {
        let has_worked = |now| does_more_than_poll(usage(500, 100, true), now);
        assert!(has_worked(usage(530, 100, false)), "starved");
        assert!(has_worked(usage(500, 101, true)), "slow disk");
        assert!(!has_worked(usage(700, 2_100, false)), "polls");
        assert!(!has_worked(usage(500, 100, true)), "hangs");
    }

    #[test]
    fn time_counts_as_still_only_between_two_samples_that_show_no_work() {
        let sample = |sleeps, commands_cpu_ms| {
            Some(Sample {
                threads: [(7, usage(0, sleeps, false))].into(),
                slot: Some(7),
                commands_cpu_ms,
            })
        };
        let mut now = Instant::now();
        let mut watched = Watched::new(now);
        let mut still_after = |seconds, sample| {
            now += Duration::from_secs(seconds);
            watched.compare(sample, now);
            watched.still.as_secs()
        };
        assert_eq!(still_after(1, sample(0, 0)), 0);
        assert_eq!(still_after(2, sample(0, 0)), 2);
        assert_eq!(still_after(600, sample(0, 0)), 7, "the worker was paused");
        assert_eq!(still_after(1, sample(1, 0)), 0, "the slot's thread woke");
        assert_eq!(still_after(1, sample(1, 0)), 1);
        assert_eq!(still_after(1, sample(1, 10)), 0, "a command worked");
        assert_eq!(still_after(1, None), 0);
        assert_eq!(still_after(1, None), 0, "the system does not tell");
    }
}
