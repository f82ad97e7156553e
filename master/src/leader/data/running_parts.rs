//! Sums what the running tasks of a result have written, if its owner has a limit on stored bytes.
//!
//! The log learns of a part only when it is complete, and by then it may have filled a disk. Each
//! task tells its size so far with every block, so a new leader soon has the sums again.

use std::collections::BTreeMap;

use vivat_core::command::DataCommand;
use vivat_core::state::DatasetOutput;
use vivat_core::{State, stored};
use vivat_shared::ids::{BlockId, DatasetId};

/// The sizes of unfinished parts, by output and partition.
#[derive(Debug, Default)]
pub(super) struct RunningParts(BTreeMap<DatasetId, BTreeMap<u32, u64>>);

impl RunningParts {
    /// Notes the size of a part before this block. Returns a command if the job must fail.
    pub(super) fn note(
        &mut self,
        state: &State,
        block: BlockId,
        part_bytes: u64,
    ) -> Option<DataCommand> {
        let directory = state.directory();
        let job = state.job(directory.writer(block.dataset)?)?;
        let output = stored::limited_output(state, job)?;
        let partition = DatasetOutput::part_of(block)?;
        if output.dataset != block.dataset || partition >= job.active()?.round().reducers {
            return None;
        }

        self.0.retain(|known, _| directory.writer(*known).is_some());
        let parts = self.0.entry(block.dataset).or_default();
        // Two attempts of one task count once, because only one of them is kept.
        parts.insert(partition, part_bytes);
        parts.retain(|partition, _| !output.parts.contains_key(partition));
        // The command has the total, so a part that is accepted meanwhile does not count twice.
        let bytes = parts
            .values()
            .copied()
            .fold(output.bytes(), u64::saturating_add);
        if stored::check_result(state, job, bytes).is_ok() {
            return None;
        }
        Some(DataCommand::EnforceDiskLimit {
            output: block.dataset,
            bytes,
        })
    }
}
