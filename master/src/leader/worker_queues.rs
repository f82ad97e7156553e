//! Tells users which granted tasks are queued on their workers. Only heartbeats say what runs in a
//! slot, so this is not part of the replicated state.

use std::collections::BTreeSet;

use vivat_core::view;
use vivat_shared::ids::{AttemptId, JobId};
use vivat_shared::view::{JobView, WaitingOnWorkers};

use super::Leader;

impl Leader {
    /// Returns the attempts that run on the workers which hold attempts of a job.
    pub(crate) fn running_beside(&self, job: JobId) -> BTreeSet<AttemptId> {
        self.sessions().running_beside(&BTreeSet::from([job]))
    }

    /// Fills in how many tasks of each job wait on workers.
    pub fn add_waiting_on_workers(&self, views: &mut [JobView]) {
        let jobs: BTreeSet<JobId> = views
            .iter()
            .filter(|view| !view.state.is_final())
            .filter(|view| view.map.running > 0 || view.reduce.running > 0)
            .map(|view| view.job_id)
            .collect();
        if jobs.is_empty() {
            return;
        }
        let running = self.sessions().running_beside(&jobs);
        let counts = self
            .raft
            .read(|state| view::waiting_on_workers(state, &jobs, &running));
        for view in views {
            if let Some(counts) = counts.get(&view.job_id) {
                // The state may have changed since the view was made.
                view.waiting_on_workers = WaitingOnWorkers {
                    maps: counts.maps.min(view.map.running),
                    reduces: counts.reduces.min(view.reduce.running),
                };
            }
        }
    }
}
