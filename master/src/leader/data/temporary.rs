//! Removes the uploads and results that killed clients have left, and the uploads and stages of
//! ended jobs that take too much room.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use vivat_core::command::{Command, DataCommand};
use vivat_core::limits::OWNER_LEFT_RESULTS_MAX;
use vivat_core::temporary;
use vivat_shared::ids::DatasetId;

use super::super::Leader;

/// The pause between two sweeps. Each looks at all datasets. Workers report the room that one has
/// made before the next.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of datasets that one sweep removes.
const REMOVED_MAX: usize = 128;

impl Leader {
    /// Notes that the client of an upload is alive.
    pub fn renew_upload(&self, dataset: DatasetId) {
        self.data.seen().renewed.insert(dataset, Instant::now());
    }

    pub(super) async fn sweep_temporary(&self) {
        let removals = self.removals();
        if !removals.is_empty()
            && let Err(error) = self.propose(removals).await
        {
            tracing::debug!(error = %error, "temporary datasets not removed yet");
        }
    }

    fn removals(&self) -> Vec<Command> {
        let now_ms = self.raft.environment().clock.now_ms();
        let mut seen = self.data.seen();
        let disks = seen.view();
        self.raft.read(|state| {
            let mut due = temporary::beyond_room(state, &disks);
            due.extend(temporary::unfetched(state, now_ms));
            due.extend(temporary::surplus_results(state, OWNER_LEFT_RESULTS_MAX));
            let mut renewed = BTreeMap::new();
            for upload in temporary::unclaimed(state) {
                let since = seen
                    .renewed
                    .get(&upload.id)
                    .copied()
                    .unwrap_or_else(Instant::now);
                renewed.insert(upload.id, since);
                if since.elapsed() >= super::OPEN_IDLE {
                    due.push(upload);
                }
            }
            seen.renewed = renewed;

            let mut removals = Vec::new();
            for known in due.into_iter().take(REMOVED_MAX) {
                tracing::info!(name = known.spec.name, "removing a temporary dataset");
                removals.push(Command::Data(DataCommand::RemoveDataset {
                    name: known.spec.name.clone(),
                    dataset: known.id,
                    when_unread: false,
                }));
            }
            for job in temporary::stages_beyond_room(state, &disks) {
                tracing::info!(job_id = %job, "dropping kept stages to make room");
                removals.push(Command::DropKeptTasks { job });
            }
            removals
        })
    }
}
