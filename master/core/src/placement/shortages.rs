//! Counts the copies that the blocks of a dataset lack.

use vivat_shared::ids::WorkerId;

use crate::state::{BlockRow, Dataset, State};

/// What the blocks of a dataset lack.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Shortages {
    /// Blocks with fewer registered holders than wanted.
    pub short_blocks: u32,
    /// Blocks without a registered holder.
    pub lost_blocks: u32,
    /// Copies that must be made, including those that are being made. Copies that do not last do
    /// not count, and blocks without a registered holder cannot be copied.
    pub missing_copies: u64,
    /// Size of these copies in bytes.
    pub missing_bytes: u64,
}

/// Counts what the blocks of a dataset lack. Looks at every block.
#[must_use]
pub fn shortages(state: &State, dataset: &Dataset) -> Shortages {
    let wanted = usize::from(dataset.spec.replicas);
    // There may be millions of blocks but few workers, and usually no worker is lost or draining.
    let holders = || dataset.blocks.holders().keys().copied();
    let lasts = |id: WorkerId| state.reliance().copy_lasts(id).is_ok();
    let lost: Vec<WorkerId> = holders().filter(|id| !state.is_registered(*id)).collect();
    let leaving: Vec<WorkerId> = holders().filter(|id| !lasts(*id)).collect();
    let mut found = Shortages::default();
    let mut end_before = 0;
    for row in dataset.blocks.rows() {
        let bytes = row.end - end_before;
        end_before = row.end;
        let live = holders_without(row, &lost);
        found.short_blocks += u32::from(live < wanted);
        if live == 0 {
            found.lost_blocks += 1;
            continue;
        }
        let missing = wanted.saturating_sub(holders_without(row, &leaving)) as u64;
        found.missing_copies += missing;
        found.missing_bytes += missing * bytes;
    }
    found
}

/// Counts the holders of a block that are not in `left_out`, which must be sorted.
fn holders_without(row: &BlockRow, left_out: &[WorkerId]) -> usize {
    if left_out.is_empty() {
        return row.workers.len();
    }
    let counts = |worker: &&WorkerId| left_out.binary_search(worker).is_err();
    row.workers.iter().filter(counts).count()
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{dataset, drain, expire, world};
    use super::*;

    #[test]
    fn copies_on_lost_and_draining_workers_are_missing_unless_no_holder_is_left() {
        let mut state = world(&["a", "b", "c"]);
        let id = dataset(&mut state, "x", 2, &[&[1, 2], &[2, 3], &[3], &[1, 3]]);
        let found = |state: &State| {
            let known = state.directory().get(id).expect("it was made");
            let found = shortages(state, known);
            assert_eq!(found.missing_bytes, found.missing_copies * 10);
            (found.short_blocks, found.lost_blocks, found.missing_copies)
        };
        assert_eq!(found(&state), (1, 0, 1));
        drain(&mut state, 1);
        assert_eq!(found(&state), (1, 0, 3));
        expire(&mut state, 3);
        assert_eq!(found(&state), (3, 1, 4));
    }
}
