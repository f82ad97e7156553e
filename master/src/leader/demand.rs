//! The demand for slots, with that of commands which wait for the first worker.
//!
//! Such a command has no job yet, so the log knows nothing of it. It repeats its request instead:
//! a new leader soon learns of it, and one that was killed is soon forgotten.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vivat_core::state::Worker;
use vivat_core::view::{self, DEMAND_ROWS_MAX};
use vivat_shared::resources::{Resources, SlotDemand};

use super::Leader;

/// How long a request counts. Commands ask four times a second.
const REQUEST_LIFETIME: Duration = Duration::from_secs(3);
/// How many of the workers that have left are remembered.
const DEPARTED_MAX: usize = 16;

/// The last workers that have left. They show which secrets and files the next one will have.
/// A new leader knows none, which costs at most one needless worker for each kind of needs.
#[derive(Debug, Default)]
pub(crate) struct DepartedWorkers(Mutex<Vec<Worker>>);

impl DepartedWorkers {
    pub(crate) fn note(&self, worker: Worker) {
        let mut workers = self.0.lock();
        workers.insert(0, worker);
        workers.truncate(DEPARTED_MAX);
    }
}

/// The needs of the waiting commands, each with the time of its last request.
#[derive(Debug, Default)]
pub(crate) struct WaitingCommands(Mutex<Vec<(Resources, Instant)>>);

impl WaitingCommands {
    pub(crate) fn note(&self, needs: Resources) {
        let mut requests = self.0.lock();
        requests.retain(|(known, at)| *known != needs && at.elapsed() < REQUEST_LIFETIME);
        if requests.len() < DEMAND_ROWS_MAX || needs.is_empty() {
            requests.push((needs, Instant::now()));
        }
    }

    fn needs(&self) -> Vec<Resources> {
        self.0
            .lock()
            .iter()
            .filter(|(_, at)| at.elapsed() < REQUEST_LIFETIME)
            .map(|(needs, _)| needs.clone())
            .collect()
    }
}

/// Returns the demand by this replica's state.
pub(crate) fn slot_demand(leader: &Leader) -> Vec<SlotDemand> {
    let awaited = leader.waiting_commands.needs();
    let departed = leader.departed.0.lock().clone();
    let liveness = leader.liveness_for_views();
    // Without workers nothing is logged, so the state's own age may be old.
    let age_ms = leader.raft.age_ms(leader.term);
    leader
        .raft
        .read(|state| view::slot_demand(state, &liveness, age_ms, &awaited, &departed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn command_counts_only_while_it_keeps_asking() {
        let waiting = WaitingCommands::default();
        waiting.note("gpu=1".parse().unwrap());
        for _ in 0..3 {
            tokio::time::advance(REQUEST_LIFETIME / 2).await;
            waiting.note(Resources::default());
        }
        assert_eq!(waiting.needs(), [Resources::default()]);
        tokio::time::advance(REQUEST_LIFETIME).await;
        assert!(waiting.needs().is_empty());
    }
}
