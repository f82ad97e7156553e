//! Reads ranges of many blocks at once, as the tasks of a query do.
//!
//! The ranges of one holder travel in one request. If that fails for any reason, also because the
//! holder's release does not know it, [`Blocks::read`] reads each of them. So only that function
//! retries, and explains why a block cannot be read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tonic::Status;
use vivat_client::data::BlockProblem;
use vivat_proto::v1;
use vivat_shared::dataset::{BlockSummary, Holder, LocatedBlock};
use vivat_shared::ids::{BlockId, DatasetId, WorkerId};
use vivat_store::{CHUNK_BYTES, Store, StoreError};

use super::{BlockReadError, Blocks};
use crate::held::Tickets;

/// The limits of one request. Its answer is one message.
pub(super) const REQUEST_BYTES_MAX: u64 = 1 << 20;
pub(super) const REQUEST_RANGES_MAX: usize = 1_024;
const REQUESTS_AT_ONCE: usize = 8;
/// It exceeds the time that a request may queue at the holder.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Where bytes have come from.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    /// The bytes from this worker's disk.
    pub local_bytes: u64,
    /// The bytes from other workers.
    pub remote_bytes: u64,
    /// The requests to other workers.
    pub requests: u64,
}

impl Traffic {
    pub(crate) fn add(&mut self, other: Self) {
        self.local_bytes += other.local_bytes;
        self.remote_bytes += other.remote_bytes;
        self.requests += other.requests;
    }
}

/// The holders that have failed one attempt. It asks them only for what no other has.
pub(crate) type FailedHolders = Mutex<BTreeSet<WorkerId>>;

/// A range of a block, and its place among the gathered bytes.
struct Piece<'b> {
    block: &'b LocatedBlock,
    range: Range<u64>,
    place: Range<usize>,
}

/// The pieces of one request.
struct Batch<'b> {
    dataset: DatasetId,
    /// `None` for this worker's own disk.
    holder: Option<&'b Holder>,
    pieces: Vec<Piece<'b>>,
    bytes: u64,
}

impl Blocks {
    /// Returns the bytes of the ranges, one after the other. Readers with different `turn`s prefer
    /// different copies.
    pub(crate) async fn gather<'b>(
        &self,
        ranges: impl Iterator<Item = (&'b LocatedBlock, Range<u64>)>,
        tickets: &Tickets,
        turn: u32,
        failed: &FailedHolders,
    ) -> Result<(Vec<u8>, Traffic), BlockReadError> {
        let own = self.identity().map(|identity| identity.worker);
        let mut batches = batches(ranges, own, turn as usize, &failed.lock());
        let ticket = |dataset: DatasetId| tickets.get(&dataset).cloned().unwrap_or_default();
        if let [only] = &batches[..] {
            // Its pieces are in order, so they need no copy.
            let (bytes, traffic) = self.read_batch(only, ticket(only.dataset), failed).await?;
            return Ok((bytes.into(), traffic));
        }

        let total: u64 = batches.iter().map(|batch| batch.bytes).sum();
        // Otherwise all tasks of a stage would begin with the same holder.
        let first = (turn as usize).checked_rem(batches.len()).unwrap_or(0);
        batches.rotate_left(first);

        let mut answers = stream::iter(&batches)
            .map(|batch| async move {
                let ticket = ticket(batch.dataset);
                Ok((batch, self.read_batch(batch, ticket, failed).await?))
            })
            .buffer_unordered(REQUESTS_AT_ONCE);
        let (mut gathered, mut traffic) = (vec![0; size(total)], Traffic::default());
        while let Some((batch, (mut bytes, more))) = answers.try_next().await? {
            for Piece { place, .. } in &batch.pieces {
                gathered[place.clone()].copy_from_slice(&bytes.split_to(place.len()));
            }
            traffic.add(more);
        }
        Ok((gathered, traffic))
    }

    async fn read_batch(
        &self,
        batch: &Batch<'_>,
        ticket: Bytes,
        failed: &FailedHolders,
    ) -> Result<(Bytes, Traffic), BlockReadError> {
        let ranges: Vec<_> = batch
            .pieces
            .iter()
            .map(|piece| (piece.block.summary, piece.range.clone()))
            .collect();
        let mut traffic = Traffic::default();
        let bytes = if let Some(holder) = batch.holder {
            (traffic.remote_bytes, traffic.requests) = (batch.bytes, 1);
            let answer = self.ask_for_ranges(holder, ranges, ticket.clone()).await;
            answer
                .inspect_err(|error| {
                    tracing::debug!(worker = %holder.worker, %error, "cannot fetch ranges at once");
                })
                .ok()
        } else {
            traffic.local_bytes = batch.bytes;
            let store = self.store().clone();
            let read = move || read_ranges(&store, &ranges).ok();
            self.threads().run(read).await.ok().flatten()
        };
        match bytes.filter(|bytes| bytes.len() as u64 == batch.bytes) {
            Some(bytes) => Ok((bytes, traffic)),
            None => {
                failed
                    .lock()
                    .extend(batch.holder.map(|holder| holder.worker));
                self.read_each(batch, ticket).await
            }
        }
    }

    async fn ask_for_ranges(
        &self,
        holder: &Holder,
        ranges: Vec<(BlockSummary, Range<u64>)>,
        ticket: Bytes,
    ) -> Result<Bytes, BlockProblem> {
        let identity = self.identity().ok_or_else(|| BlockProblem::Refused {
            said: "this worker has not registered".to_owned(),
        })?;
        let ranges = ranges.into_iter().map(|(block, range)| v1::BlockRange {
            block: Some(block.into()),
            offset: range.start,
            bytes: range.end - range.start,
        });
        let request = v1::ReadRangesRequest {
            ranges: ranges.collect(),
            worker: holder.worker.0,
            cluster_id: identity.cluster.to_string(),
            ticket,
        };

        let mut client = self.client_of(holder)?;
        let answer = tokio::time::timeout(REQUEST_TIMEOUT, client.read_ranges(request))
            .await
            .map_err(|_elapsed| Status::deadline_exceeded("no data arrived in time"))?
            .inspect_err(|status| self.drop_broken_connection(holder, status))?
            .into_inner();
        if crc32c::crc32c(&answer.data) != answer.crc32c {
            return Err(BlockProblem::Corrupt);
        }
        Ok(answer.data)
    }

    /// Reads the pieces of a batch that has failed. Its holder is asked last.
    async fn read_each(
        &self,
        batch: &Batch<'_>,
        ticket: Bytes,
    ) -> Result<(Bytes, Traffic), BlockReadError> {
        let mut traffic = Traffic {
            requests: batch.holder.is_some().into(),
            ..Traffic::default()
        };
        let mut bytes = Vec::new();
        for piece in &batch.pieces {
            let mut block = piece.block.clone();
            block
                .holders
                .sort_by_key(|holder| Some(holder) == batch.holder);
            let mut input = self
                .read(&block, piece.range.clone())?
                .with_ticket(ticket.clone());
            while let Some(more) = input.next().await? {
                bytes.extend_from_slice(&more);
            }
            traffic.add(input.traffic());
        }
        Ok((bytes.into(), traffic))
    }
}

/// Groups ranges by their holders. A holder that is asked anyway gets all that it has.
fn batches<'b>(
    ranges: impl Iterator<Item = (&'b LocatedBlock, Range<u64>)>,
    own: Option<WorkerId>,
    turn: usize,
    failed: &BTreeSet<WorkerId>,
) -> Vec<Batch<'b>> {
    let (mut batches, mut end) = (Vec::<Batch<'b>>::new(), 0);
    // The last batch of each holder.
    let mut open = BTreeMap::<(DatasetId, Option<WorkerId>), usize>::new();
    for (block, whole) in ranges {
        let (dataset, holders) = (block.summary.id.dataset, &block.holders);
        let holder = if holders.iter().any(|holder| Some(holder.worker) == own) {
            None
        } else {
            let first = turn.checked_rem(holders.len()).unwrap_or(0);
            holders[first..]
                .iter()
                .chain(&holders[..first])
                .min_by_key(|holder| {
                    let is_asked = open.contains_key(&(dataset, Some(holder.worker)));
                    (failed.contains(&holder.worker), !is_asked)
                })
        };

        for start in whole.clone().step_by(size(REQUEST_BYTES_MAX)) {
            let range = start..whole.end.min(start + REQUEST_BYTES_MAX);
            let bytes = range.end - range.start;
            let key = (dataset, holder.map(|holder| holder.worker));
            let has_room = |batch: &Batch<'_>| {
                // What comes from this worker's disk need not fit in a message.
                let fits = holder.is_none() || batch.bytes + bytes <= REQUEST_BYTES_MAX;
                fits && batch.pieces.len() < REQUEST_RANGES_MAX
            };
            if !open.get(&key).is_some_and(|last| has_room(&batches[*last])) {
                open.insert(key, batches.len());
                batches.push(Batch {
                    dataset,
                    holder,
                    pieces: Vec::new(),
                    bytes: 0,
                });
            }
            let place = end..end + length(&range);
            end = place.end;
            let batch = &mut batches[open[&key]];
            batch.bytes += bytes;
            batch.pieces.push(Piece {
                block,
                range,
                place,
            });
        }
    }
    batches
}

/// Why this worker's disk does not have some range.
#[derive(Debug)]
pub(super) enum RangesError {
    /// The block here has other content than the caller expects.
    Differs(BlockId),
    Store(BlockId, StoreError),
}

/// Reads ranges from this worker's disk. Neighbouring ranges of a block share their checked chunks.
pub(super) fn read_ranges(
    store: &Store,
    ranges: &[(BlockSummary, Range<u64>)],
) -> Result<Bytes, RangesError> {
    let mut bytes = Vec::with_capacity(ranges.iter().map(|(_, range)| length(range)).sum());
    for of_block in ranges.chunk_by(|one, next| one.0 == next.0) {
        let block = of_block[0].0;
        let failed = |error| RangesError::Store(block.id, error);
        let reader = store.reader(block.id).map_err(failed)?;
        if reader.summary() != block {
            return Err(RangesError::Differs(block.id));
        }

        let (mut held, mut chunks) = (0..0, Bytes::new());
        for (_, range) in of_block {
            if range.start < held.start || held.end < range.end {
                // The store refuses a range that goes beyond the block.
                let end = range.end.next_multiple_of(CHUNK_BYTES).min(block.bytes);
                held = range.start / CHUNK_BYTES * CHUNK_BYTES..end.max(range.end);
                chunks = reader.read(held.start, length(&held)).map_err(failed)?;
            }
            bytes.extend_from_slice(&chunks[size(range.start - held.start)..][..length(range)]);
        }
    }
    Ok(bytes.into())
}

fn length(range: &Range<u64>) -> usize {
    size(range.end - range.start)
}

/// Converts a number of bytes that fit in memory.
fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(index: u64, workers: [u32; 2]) -> LocatedBlock {
        let holder = |worker| Holder {
            worker: WorkerId(worker),
            address: String::new(),
        };
        LocatedBlock {
            summary: BlockSummary {
                id: BlockId {
                    dataset: DatasetId(1),
                    index,
                },
                bytes: 8 << 20,
                crc32c: 0,
            },
            holders: workers.map(holder).into(),
        }
    }

    #[test]
    fn each_holder_gets_one_request_unless_the_answer_would_be_too_large() {
        let blocks: Vec<_> = (0..200)
            .map(|index: u32| block(index.into(), [index % 4, (index + 1) % 4]))
            .collect();
        let small = batches(
            blocks.iter().map(|block| (block, 5..50)),
            Some(WorkerId(0)),
            0,
            &BTreeSet::new(),
        );
        let asked = small
            .iter()
            .map(|batch| batch.holder.map(|holder| holder.worker.0));
        assert_eq!(Vec::from_iter(asked), [None, Some(1), Some(2)]);
        assert_eq!(small[1].pieces[1].place, 225..270);

        let large = batches(
            [(&blocks[1], 7..3 << 20)].into_iter(),
            None,
            0,
            &BTreeSet::from([WorkerId(1)]),
        );
        let sizes = large
            .iter()
            .map(|batch| (batch.holder.unwrap().worker.0, batch.bytes));
        assert_eq!(
            Vec::from_iter(sizes),
            [(2, 1 << 20), (2, 1 << 20), (2, (1 << 20) - 7)]
        );

        let ranges = [(&blocks[1], 7..3 << 20)].into_iter();
        let local = batches(ranges, Some(WorkerId(1)), 0, &BTreeSet::new());
        assert_eq!(local.len(), 1);
    }
}
