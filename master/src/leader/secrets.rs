//! Records which secrets a worker has.

use vivat_core::Level;
use vivat_core::command::Command;
use vivat_shared::ids::WorkerEpoch;
use vivat_shared::secrets::Announcement;

use super::{Leader, LeaderError};

impl Leader {
    /// Proposes a worker's announcement. Returns false while some master could not read it.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`].
    pub async fn announce_secrets(
        &self,
        worker: WorkerEpoch,
        sequence: u64,
        secrets: Announcement,
    ) -> Result<bool, LeaderError> {
        self.hear(worker)?;
        if self.raft.level() < Level::V0_5 {
            return Ok(false);
        }
        let command = Command::AnnounceSecrets {
            worker,
            sequence,
            secrets,
        };
        self.propose_one(command).await?;
        self.wake_scheduler.notify_one();
        Ok(true)
    }
}
