//! Tells users which granted tasks are queued on their workers, and how far the others are. Only
//! heartbeats say what runs in a slot, so this is not part of the replicated state.

use std::collections::{BTreeMap, BTreeSet};

use vivat_core::state::Job;
use vivat_core::view;
use vivat_shared::attempt::Assignment;
use vivat_shared::details::{EarlyTasksWaiting, running_reduces};
use vivat_shared::ids::{AttemptId, JobId, TaskId};
use vivat_shared::view::{JobView, RunningCounts, WaitingOnWorkers};

use super::Leader;

impl Leader {
    /// Returns the attempts that run on the workers which hold attempts of a job.
    pub(crate) fn running_beside(&self, job: JobId) -> BTreeSet<AttemptId> {
        self.sessions().running_beside(&BTreeSet::from([job]))
    }

    /// Returns how long ago each attempt was granted.
    pub(crate) fn waits_ms(&self, assignments: &[Assignment]) -> Vec<u32> {
        let age_ms = self.raft.age_ms(self.term);
        self.raft.read(|state| {
            assignments
                .iter()
                .map(|granted| view::held_ms(state, granted.attempt, age_ms).unwrap_or(0))
                .collect()
        })
    }

    /// Adds up what the running tasks of each job's current round have done.
    fn running_counts(&self, jobs: &BTreeSet<JobId>) -> BTreeMap<JobId, RunningCounts> {
        let mut attempts = self.sessions().counts(jobs);
        // An attempt that was accepted since its heartbeat is in the job's counters.
        self.raft.read(|state| {
            attempts.retain(|(attempt, _)| {
                let round = state.job(attempt.job()).map(Job::round_id);
                round == Some(attempt.task.round) && view::held_ms(state, *attempt, 0).is_some()
            })
        });
        // Of a task and its backup, the one that is ahead comes last, and stays.
        attempts.sort_by_key(|(_, counts)| counts.records);
        let tasks: BTreeMap<TaskId, RunningCounts> = attempts
            .into_iter()
            .map(|(attempt, counts)| (attempt.task, counts))
            .collect();

        let mut sums = BTreeMap::<JobId, RunningCounts>::new();
        for (task, counts) in tasks {
            let sum = sums.entry(task.round.job).or_default();
            sum.records = sum.records.saturating_add(counts.records);
            sum.inputs_succeeded = sum.inputs_succeeded.saturating_add(counts.inputs_succeeded);
            sum.inputs_failed = sum.inputs_failed.saturating_add(counts.inputs_failed);
        }
        sums
    }

    /// Fills in how many tasks of each job wait on workers, and what the others have done.
    pub fn add_heartbeats(&self, views: &mut [JobView]) {
        let jobs: BTreeSet<JobId> = views
            .iter()
            .filter(|view| !view.state.is_final())
            .filter(|view| view.map.running > 0 || running_reduces(view) > 0)
            .map(|view| view.job_id)
            .collect();
        if jobs.is_empty() {
            return;
        }
        let running = self.sessions().running_beside(&jobs);
        let counts = self
            .raft
            .read(|state| view::waiting_on_workers(state, &jobs, &running));
        let mut done = self.running_counts(&jobs);
        for view in views {
            view.running_counts = done.remove(&view.job_id).unwrap_or_default();
            if let Some(counts) = counts.get(&view.job_id) {
                // The state may have changed since the view was made.
                view.waiting_on_workers = WaitingOnWorkers {
                    maps: counts.of_current_round.maps.min(view.map.running),
                    reduces: counts.of_current_round.reduces.min(view.reduce.running),
                };
                let granted_early = running_reduces(view) - view.reduce.running;
                if let early @ 1.. = counts.of_early_stages.min(granted_early) {
                    view.details.add(&EarlyTasksWaiting::new(early));
                }
            }
        }
    }
}
