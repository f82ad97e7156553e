//! Compares the blocks that workers report with the directory.

use vivat_core::command::{Command, DataCommand, Reply};
use vivat_core::placement::{self, Report};
use vivat_shared::dataset::BlockSummary;
use vivat_shared::ids::{BlockId, WorkerEpoch};

use super::super::{Leader, LeaderError};

/// Maximum number of blocks in one command. They fit a log entry easily.
const BLOCKS_PER_COMMAND: usize = 1_000;

/// One page of the list of blocks on a worker's disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockReport {
    /// The last block of the previous page. This page lists the blocks after it.
    pub after: Option<BlockId>,
    /// The blocks, in the order of their ids.
    pub blocks: Vec<BlockSummary>,
    /// True if this is the last page.
    pub last: bool,
}

/// What a worker must do with blocks that the directory does not list for it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BlockOrders {
    /// Delete them.
    pub remove: Vec<BlockId>,
    /// Keep them for now.
    pub unknown: Vec<BlockId>,
}

impl Leader {
    /// Makes the directory match a worker's disk, and returns which blocks the worker may delete.
    /// The worker is answered only after the change is committed, so it never deletes a copy that
    /// the directory relies on (S15).
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`]. The worker must then send the same page again.
    pub async fn report_blocks(
        &self,
        worker: WorkerEpoch,
        report: &BlockReport,
    ) -> Result<BlockOrders, LeaderError> {
        self.hear(worker)?;
        let Report {
            add,
            mut drop,
            surplus,
            gone,
            unknown,
        } = self.raft.read(|state| {
            placement::compare_report(
                state,
                worker.worker,
                report.after,
                &report.blocks,
                report.last,
            )
        });
        // Keep the blocks that may be newer than this report. If they are really missing, the next
        // report shows it.
        drop.retain(|block| !self.data.is_fresh(block.dataset));
        let added = add.chunks(BLOCKS_PER_COMMAND).map(|blocks| {
            Command::from(DataCommand::AddReplicas {
                worker,
                blocks: blocks.to_vec(),
            })
        });
        let dropped = dropping(worker, &drop, false).chain(dropping(worker, &surplus, true));
        self.propose_all(added.chain(dropped).collect()).await?;
        for block in &add {
            self.data.note_recorded(block.id.dataset);
        }
        if gone.is_empty() && surplus.is_empty() {
            return Ok(BlockOrders {
                remove: Vec::new(),
                unknown,
            });
        }
        // Only a confirmed leader may decide about deletion, and only by what the log says.
        let remove = self
            .read_decided(|state, _| {
                let gone = gone
                    .into_iter()
                    .filter(|block| state.is_gone(block.dataset));
                let surplus = surplus
                    .into_iter()
                    .filter(|block| !placement::is_listed(state, *block, worker.worker));
                gone.chain(surplus).collect()
            })
            .await?;
        Ok(BlockOrders { remove, unknown })
    }

    /// Records copies that a worker found damaged or missing.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`]. The worker must then report them again.
    pub async fn report_lost_blocks(
        &self,
        worker: WorkerEpoch,
        blocks: Vec<BlockId>,
    ) -> Result<(), LeaderError> {
        self.hear(worker)?;
        self.propose_all(dropping(worker, &blocks, false).collect())
            .await
    }

    /// Proposes commands, if there are any. Returns an error if one is rejected.
    async fn propose_all(&self, commands: Vec<Command>) -> Result<(), LeaderError> {
        if commands.is_empty() {
            return Ok(());
        }
        for reply in self.propose(commands).await? {
            if let Reply::Rejected(rejection) = reply {
                return Err(rejection.into());
            }
        }
        Ok(())
    }
}

fn dropping(
    worker: WorkerEpoch,
    blocks: &[BlockId],
    surplus: bool,
) -> impl Iterator<Item = Command> + '_ {
    blocks.chunks(BLOCKS_PER_COMMAND).map(move |blocks| {
        let drop = DataCommand::DropReplicas {
            worker,
            blocks: blocks.to_vec(),
            surplus,
        };
        drop.into()
    })
}
