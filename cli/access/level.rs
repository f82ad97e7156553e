//! Checks that the masters are new enough for what a command asks of them.

use vivat_client::LeaderClient;
use vivat_master::Level;
use vivat_view::failure::Failure;

/// Refuses a flag until all masters have the release that knows it.
///
/// # Errors
///
/// Also if there is no leader.
pub async fn require_level(client: &LeaderClient, flag: &str, level: Level) -> Result<(), Failure> {
    // This waits for a leader to open. Before that, a new cluster has not raised its level.
    client.list_workers_briefly().await?;
    if client.cluster_status().await?.level < level.0 {
        let needs = level.needs();
        let message = format!("{flag} needs vivat {needs} or later on every master");
        return Err(Failure::usage(message)
            .hint("upgrade them: `vivat cluster status` shows their versions"));
    }
    Ok(())
}
