//! Compares the blocks that a worker reports with the directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};

use vivat_shared::dataset::{BlockSummary, ReplicatedBlock};
use vivat_shared::ids::{BlockId, DatasetId, WorkerId};

use crate::query;
use crate::state::{BlockRow, BlockTable, Dataset, State};

/// The blocks that a page covers.
type BlockRange = (Bound<BlockId>, Bound<BlockId>);

/// What the leader has to do after one page of a worker's report.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    /// The directory needs these replicas and doesn't know that the worker has them.
    pub add: Vec<BlockSummary>,
    /// The directory says that the worker has these, but it doesn't.
    pub drop: Vec<BlockId>,
    /// Unneeded replicas: there are enough others, they are damaged, or their block never became
    /// part of the dataset. The worker may delete them after the log has dropped the worker as a
    /// holder.
    pub surplus: Vec<BlockId>,
    /// Blocks of datasets that were deleted. The worker may delete them.
    pub gone: Vec<BlockId>,
    /// Blocks that are not in the directory: not recorded yet, or from another history of the
    /// cluster, for example written after a backup that was later restored.
    pub unknown: Vec<BlockId>,
}

/// Compares one page of a report with the directory. The page covers the blocks after `after` up to
/// its last block, or all that follow if it is the last page.
///
/// A block may seem to be missing if it was written after the page was made and recorded before the
/// page arrived. That does no harm in a sealed dataset, because the next report adds the block
/// again. But a dataset that is being written could then not be sealed, so nothing is dropped from
/// open datasets.
#[must_use]
pub fn compare_report(
    state: &State,
    worker: WorkerId,
    after: Option<BlockId>,
    blocks: &[BlockSummary],
    last: bool,
) -> Report {
    let mut report = Report::default();
    for block in blocks {
        judge(state, worker, *block, &mut report);
    }
    let upper = match (last, blocks.last()) {
        (true, _) => Bound::Unbounded,
        (false, Some(block)) => Bound::Included(block.id),
        // A page without blocks that is not the last one covers nothing.
        (false, None) => return report,
    };
    let lower = after.map_or(Bound::Unbounded, Bound::Excluded);
    let held: BTreeMap<BlockId, BlockSummary> =
        blocks.iter().map(|block| (block.id, *block)).collect();
    for block in listed(state, worker, (lower, upper)) {
        if held.get(&block.id) != Some(&block) {
            report.drop.push(block.id);
        }
    }
    report
}

/// Returns true if the directory lists a worker as holder of a block.
#[must_use]
pub fn is_listed(state: &State, block: BlockId, worker: WorkerId) -> bool {
    if let Some(known) = state.directory().get(block.dataset) {
        return row(&known.blocks, block).is_some_and(|row| row.workers.contains(&worker));
    }
    query::blocks_of_output(state, block.dataset)
        .any(|part| part.summary.id == block && has(part, worker))
}

fn judge(state: &State, worker: WorkerId, block: BlockSummary, report: &mut Report) {
    let id = block.id;
    let directory = state.directory();
    let Some(known) = directory.get(id.dataset) else {
        if state.is_gone(id.dataset) {
            report.gone.push(id);
        } else if !query::blocks_of_output(state, id.dataset)
            .any(|part| part.summary == block && has(part, worker))
        {
            report.unknown.push(id);
        }
        return;
    };
    let position = known.blocks.position(id.index);
    let summary = position.and_then(|at| known.blocks.summary(known.id, at));
    let Some(summary) = summary else {
        // A sealed dataset gets no more blocks, so this one is from an unaccepted attempt.
        if known.sealed.is_some() && !state.still_grows(known.id) {
            report.surplus.push(id);
        } else {
            report.unknown.push(id);
        }
        return;
    };
    let is_whole = summary == block;
    if is_whole && !is_surplus(state, known, id, worker) {
        if !is_listed(state, id, worker) {
            report.add.push(block);
        }
    } else if is_whole || known.sealed.is_some() {
        report.surplus.push(id);
    } else {
        report.unknown.push(id);
    }
}

/// Returns true if enough other replicas exist and removing this one doesn't leave them on too few
/// hosts.
fn is_surplus(state: &State, known: &Dataset, block: BlockId, worker: WorkerId) -> bool {
    if !query::is_surplus(state, block, worker) {
        return false;
    }
    let Some(row) = row(&known.blocks, block) else {
        return false;
    };
    let lasting = |id: &WorkerId| {
        state.reliance().copy_lasts(*id).ok()?;
        state.worker(*id)
    };
    let host = |id: &WorkerId| lasting(id).map(|known| known.info.host.0.as_str());
    let others: BTreeSet<&str> = row
        .workers
        .iter()
        .filter(|holder| **holder != worker)
        .filter_map(host)
        .collect();
    let adds_host = host(&worker).is_some_and(|host| !others.contains(host));
    !adds_host || others.len() >= usize::from(known.spec.replicas)
}

/// Returns the blocks that the directory says a worker has, in order.
fn listed(
    state: &State,
    worker: WorkerId,
    range: BlockRange,
) -> impl Iterator<Item = BlockSummary> {
    let of_datasets = state
        .directory()
        .between(datasets(range))
        .filter(move |known| known.sealed.is_some() && known.blocks.is_held_by(worker))
        .flat_map(move |known| {
            rows_in(known, range)
                .filter(move |(_, row)| row.workers.contains(&worker))
                .filter_map(|(position, _)| known.blocks.summary(known.id, position))
        });
    let of_outputs = state
        .directory()
        .outputs()
        .flat_map(|output| query::blocks_of_output(state, output))
        .filter(move |part| has(part, worker))
        .map(|part| part.summary);
    of_datasets
        .chain(of_outputs)
        .filter(move |block| range.contains(&block.id))
}

/// Returns only the rows that can lie in `range`, so that a page doesn't scan the whole dataset.
fn rows_in(known: &Dataset, range: BlockRange) -> impl Iterator<Item = (u32, &BlockRow)> {
    let rows = known.blocks.rows();
    let index_of = |bound: Bound<BlockId>| match bound {
        Bound::Included(block) | Bound::Excluded(block) => {
            (block.dataset == known.id).then_some(block.index)
        }
        Bound::Unbounded => None,
    };
    let first = index_of(range.0).map_or(0, |low| rows.partition_point(|row| row.index < low));
    let end = index_of(range.1).map_or(rows.len(), |high| {
        rows.partition_point(|row| row.index <= high)
    });
    let positions = u32::try_from(first).unwrap_or(u32::MAX)..;
    positions.zip(rows.get(first..end).unwrap_or(&[]))
}

fn datasets(range: BlockRange) -> (Bound<DatasetId>, Bound<DatasetId>) {
    // A page may begin and end in the middle of a dataset.
    let whole = |bound: Bound<BlockId>| match bound {
        Bound::Included(block) | Bound::Excluded(block) => Bound::Included(block.dataset),
        Bound::Unbounded => Bound::Unbounded,
    };
    (whole(range.0), whole(range.1))
}

fn has(part: &ReplicatedBlock, worker: WorkerId) -> bool {
    part.workers.contains(&worker)
}

fn row(blocks: &BlockTable, block: BlockId) -> Option<&BlockRow> {
    let position = blocks.position(block.index)?;
    blocks.rows().get(position as usize)
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{block, dataset, drain, expire, open_dataset, run, world};
    use super::*;
    use crate::command::{Command, DataCommand, SeatCommand};
    use crate::level::Level;

    fn report(state: &State, worker: u32, blocks: &[BlockSummary]) -> Report {
        compare_report(state, WorkerId(worker), None, blocks, true)
    }

    #[test]
    fn copy_that_is_wanted_is_added_and_one_that_is_missing_is_dropped() {
        let mut state = world(&["a", "b", "c"]);
        let x = dataset(&mut state, "x", 2, &[&[1, 2], &[1]]);
        let y = dataset(&mut state, "y", 2, &[&[2, 3]]);
        let told = report(&state, 2, &[block(x, 1)]);
        let expected = Report {
            add: vec![block(x, 1)],
            drop: vec![block(x, 0).id, block(y, 0).id],
            ..Report::default()
        };
        assert_eq!(told, expected);
        assert_eq!(
            report(&state, 1, &[block(x, 0), block(x, 1)]),
            Report::default()
        );
    }

    #[test]
    fn page_speaks_only_of_the_blocks_between_its_ends() {
        let mut state = world(&["a"]);
        let x = dataset(&mut state, "x", 1, &[&[1], &[1], &[1], &[1]]);
        let worker = WorkerId(1);
        let first = compare_report(&state, worker, None, &[block(x, 1)], false);
        assert_eq!(first.drop, [block(x, 0).id]);
        let after = Some(block(x, 1).id);
        let middle = compare_report(&state, worker, after, &[], false);
        assert_eq!(middle, Report::default());
        let rest = compare_report(&state, worker, after, &[block(x, 2)], true);
        assert_eq!(rest.drop, [block(x, 3).id]);
        let empty = compare_report(&state, worker, after, &[], true);
        assert_eq!(empty.drop, [block(x, 2).id, block(x, 3).id]);
    }

    #[test]
    fn blocks_of_a_gone_dataset_may_go_and_those_of_an_unknown_one_stay() {
        let mut state = world(&["a"]);
        let gone = dataset(&mut state, "x", 1, &[&[1]]);
        let name = "x".to_owned();
        let remove = DataCommand::RemoveDataset {
            name,
            dataset: gone,
            when_unread: false,
        };
        run(&mut state, remove.into());
        let open = open_dataset(&mut state, "y", 1, &[&[1]]);
        let foreign = DatasetId(99);
        let blocks = [
            block(gone, 0),
            block(open, 0),
            block(open, 1),
            block(foreign, 0),
        ];
        let expected = Report {
            gone: vec![block(gone, 0).id],
            unknown: vec![block(open, 1).id, block(foreign, 0).id],
            ..Report::default()
        };
        assert_eq!(report(&state, 1, &blocks), expected);
    }

    #[test]
    fn blocks_that_are_newer_than_a_restored_backup_stay_until_somebody_gives_them_up() {
        let mut state = world(&["a"]);
        let old = dataset(&mut state, "x", 1, &[&[1]]);
        run(
            &mut state,
            SeatCommand::Restore { time_ms: 1_000_000 }.into(),
        );
        let late = block(DatasetId(old.0 + 1), 0);
        assert_eq!(report(&state, 1, &[late]).unknown, [late.id]);
        let raise = Command::RaiseLevel {
            term: state.term(),
            to: Level::V0_2,
            needs: String::new(),
        };
        run(&mut state, raise);
        let last = |state: &State| state.directory().forgotten().last().map(|it| *it.end());
        let until = last(&state).unwrap();
        let too_few = DataCommand::RemoveForgotten {
            until: DatasetId(until.0 - 1),
        };
        run(&mut state, too_few.into());
        assert_eq!(report(&state, 1, &[late]).unknown, [late.id]);
        run(&mut state, DataCommand::RemoveForgotten { until }.into());
        assert_eq!(report(&state, 1, &[late]).gone, [late.id]);
        assert_eq!(last(&state), None);
        let kept = report(&state, 1, &[block(old, 0)]);
        assert_eq!((kept.gone, kept.unknown), (Vec::new(), Vec::new()));
    }

    #[test]
    fn copy_is_surplus_only_while_enough_others_last() {
        let mut state = world(&["a", "b", "c"]);
        let x = dataset(&mut state, "x", 2, &[&[1, 2, 3]]);
        assert_eq!(report(&state, 1, &[block(x, 0)]).surplus, [block(x, 0).id]);
        drain(&mut state, 2);
        assert_eq!(report(&state, 1, &[block(x, 0)]), Report::default());
        // Worker 2 is draining, so its own replica doesn't count. Two others that stay are needed.
        assert_eq!(report(&state, 2, &[block(x, 0)]).surplus, [block(x, 0).id]);
        expire(&mut state, 3);
        assert_eq!(report(&state, 2, &[block(x, 0)]), Report::default());
    }

    #[test]
    fn copy_on_a_host_of_its_own_is_not_surplus_before_two_on_one_host() {
        let mut state = world(&["a", "b", "b"]);
        let x = dataset(&mut state, "x", 2, &[&[1, 2, 3]]);
        assert_eq!(report(&state, 1, &[block(x, 0)]).surplus, []);
        assert_eq!(report(&state, 2, &[block(x, 0)]).surplus, [block(x, 0).id]);
    }

    #[test]
    fn block_of_an_open_dataset_is_not_dropped_for_a_page_that_is_older() {
        let mut state = world(&["a"]);
        open_dataset(&mut state, "x", 1, &[&[1]]);
        assert_eq!(report(&state, 1, &[]), Report::default());
    }

    #[test]
    fn damaged_copy_is_dropped_and_goes() {
        let mut state = world(&["a", "b"]);
        let x = dataset(&mut state, "x", 2, &[&[1, 2]]);
        let mut damaged = block(x, 0);
        damaged.crc32c += 1;
        let told = report(&state, 1, &[damaged, block(x, 5)]);
        assert_eq!(told.drop, [block(x, 0).id]);
        assert_eq!(told.surplus, [block(x, 0).id, block(x, 5).id]);
        assert!(is_listed(&state, block(x, 0).id, WorkerId(1)));
        assert!(!is_listed(&state, block(x, 5).id, WorkerId(1)));
    }
}
