//! `AppendBlocks`: adds acknowledged blocks to an open dataset. If a call is repeated, only the new
//! holders are added.

use std::collections::BTreeSet;

use vivat_shared::dataset::{BlockSummary, ReplicatedBlock};
use vivat_shared::ids::{DatasetId, WorkerId};
use vivat_shared::limits::{BLOCKS_APPENDED_MAX, BLOCKS_MAX, REPLICAS_MAX};

use super::Context;
use crate::command::{Event, Rejection, Reply, not_yours};
use crate::limits::BLOCK_BYTES_MAX;
use crate::state::{BlockTable, Dataset, State};
use crate::stored;

pub(super) fn apply(
    context: &mut Context<'_>,
    dataset: DatasetId,
    first: u32,
    blocks: &[ReplicatedBlock],
) -> Result<Reply, Rejection> {
    let state = &mut *context.state;
    let known = open_dataset(state, dataset)?;
    if !context.caller.may_have(known.owner.as_ref()) {
        return Err(not_yours(dataset));
    }
    check(state, known, first, blocks)?;
    check_disk_limit(state, known, first, blocks)?;
    let present: Vec<ReplicatedBlock> = blocks
        .iter()
        .map(|block| known_holders(state, block))
        .collect();
    let count = state.directory.update(dataset, |known| {
        for (position, block) in (first..).zip(&present) {
            if position >= known.blocks.len() {
                known.blocks.push(block);
                continue;
            }
            for worker in &block.workers {
                known.blocks.add_holder(position, *worker);
            }
        }
        known.blocks.len()
    });
    context.events.push(Event::DatasetChanged { dataset });
    Ok(Reply::Dataset {
        dataset,
        sealed: false,
        blocks: count.unwrap_or(0),
    })
}

/// Returns a dataset that is not sealed yet.
pub(super) fn open_dataset(state: &State, dataset: DatasetId) -> Result<&Dataset, Rejection> {
    let known = state
        .directory
        .get(dataset)
        .ok_or(Rejection::UnknownDataset(dataset))?;
    if known.sealed.is_some() {
        return Err(invalid(dataset, "it is sealed"));
    }
    Ok(known)
}

pub(super) fn invalid(dataset: DatasetId, problem: impl Into<String>) -> Rejection {
    Rejection::InvalidBlocks {
        dataset,
        problem: problem.into(),
    }
}

fn check(
    state: &State,
    known: &Dataset,
    first: u32,
    blocks: &[ReplicatedBlock],
) -> Result<(), Rejection> {
    let dataset = known.id;
    let there = known.blocks.len();
    if blocks.len() > BLOCKS_APPENDED_MAX {
        let problem = format!("{} blocks at once, of {BLOCKS_APPENDED_MAX}", blocks.len());
        return Err(invalid(dataset, problem));
    }
    if first > there {
        let problem = format!("block {first} comes after block {there}, which is not there");
        return Err(invalid(dataset, problem));
    }
    let new = (u64::from(first) + blocks.len() as u64).saturating_sub(u64::from(there));
    if u64::from(there) + new > u64::from(BLOCKS_MAX) {
        return Err(Rejection::Limit {
            limit: format!("{BLOCKS_MAX} blocks of one dataset"),
        });
    }
    state.directory.check_blocks(new)?;
    for (position, block) in (first..).zip(blocks) {
        check_block(state, &known.blocks, dataset, position, block)?;
    }
    Ok(())
}

/// Refuses new blocks beyond the owner's limit. A repeated call has none, and so passes (S5).
fn check_disk_limit(
    state: &State,
    known: &Dataset,
    first: u32,
    blocks: &[ReplicatedBlock],
) -> Result<(), Rejection> {
    let recorded = known.blocks.len().saturating_sub(first) as usize;
    let new_blocks = blocks.iter().skip(recorded);
    let more_bytes: u64 = new_blocks.map(|block| block.summary.bytes).sum();
    if more_bytes > 0 {
        stored::check_open(state, known, more_bytes)?;
    }
    Ok(())
}

fn check_block(
    state: &State,
    table: &BlockTable,
    dataset: DatasetId,
    position: u32,
    block: &ReplicatedBlock,
) -> Result<(), Rejection> {
    let BlockSummary { id, bytes, .. } = block.summary;
    // Blocks that clients write are numbered by their position.
    if id.dataset != dataset || id.index != u64::from(position) {
        return Err(invalid(dataset, format!("{id} at position {position}")));
    }
    if bytes == 0 || bytes > BLOCK_BYTES_MAX {
        return Err(invalid(dataset, format!("{id} has {bytes} bytes")));
    }
    if table
        .summary(dataset, position)
        .is_some_and(|there| there != block.summary)
    {
        return Err(invalid(dataset, format!("{id} is there with other bytes")));
    }
    check_holders(state, dataset, block)
}

/// Checks that a block has a holder (S6).
pub(super) fn check_holders(
    state: &State,
    dataset: DatasetId,
    block: &ReplicatedBlock,
) -> Result<(), Rejection> {
    let id = block.summary.id;
    if block.workers.len() > usize::from(REPLICAS_MAX) {
        return Err(invalid(dataset, format!("{id} has too many holders")));
    }
    if block
        .workers
        .iter()
        .any(|worker| state.worker(*worker).is_some())
    {
        return Ok(());
    }
    Err(invalid(
        dataset,
        format!("{id} has no holder that is known"),
    ))
}

/// Returns a block with its holders in order, without repetition and without forgotten workers.
pub(super) fn known_holders(state: &State, block: &ReplicatedBlock) -> ReplicatedBlock {
    let is_known = |worker: &WorkerId| state.worker(*worker).is_some();
    let known: BTreeSet<WorkerId> = block.workers.iter().copied().filter(is_known).collect();
    ReplicatedBlock {
        summary: block.summary,
        workers: known.into_iter().collect(),
    }
}
