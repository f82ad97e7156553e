//! Writes a reduce's part of an output dataset, as blocks on this worker and on others, while the
//! reduce runs.

use std::io::{self, Write};

use bytes::{Bytes, BytesMut};
use memchr::memrchr;
use tokio_util::sync::CancellationToken;
use vivat_shared::dataset::{BLOCK_BYTES_DEFAULT, ReplicatedBlock, output_block};
use vivat_shared::ids::DatasetId;
use vivat_shared::limits::{OUTPUT_BLOCKS_MAX, STREAM_CHUNK_BYTES};
use vivat_store::FIRST_RESERVATION_BYTES;

use super::replicas::{OpenBlock, Replicator};

/// Number of blocks of the ordinary size. Later blocks are larger, because a part may have at most
/// [`OUTPUT_BLOCKS_MAX`].
const ORDINARY_BLOCKS: usize = OUTPUT_BLOCKS_MAX / 2;
/// Size of the larger blocks.
const LARGE_BLOCK_BYTES: u64 = 4 * BLOCK_BYTES_DEFAULT;
/// A block may exceed its size by this much, to end with a line.
const OVERSHOOT_BYTES: u64 = BLOCK_BYTES_DEFAULT;

/// The arguments for writing a part.
#[derive(Debug)]
pub(crate) struct PartOrder<'t> {
    pub(crate) replicator: Replicator<'t>,
    pub(crate) stopped: &'t CancellationToken,
    /// The dataset that the job writes.
    pub(crate) output: DatasetId,
    pub(crate) partition: u32,
    /// The number of the attempt.
    pub(crate) attempt: u16,
}

impl PartOrder<'_> {
    fn wait<T>(&self, work: impl Future<Output = T>) -> io::Result<T> {
        self.replicator
            .blocks
            .wait(work, self.stopped)
            .ok_or_else(stopped)
    }
}

/// A part that is being written.
#[derive(Debug)]
pub(crate) struct DatasetPart<'t> {
    order: PartOrder<'t>,
    gathered: BytesMut,
    current: Option<OpenBlock>,
    written: Vec<ReplicatedBlock>,
}

impl<'t> DatasetPart<'t> {
    pub(crate) fn new(order: PartOrder<'t>) -> Self {
        Self {
            order,
            gathered: BytesMut::with_capacity(2 * STREAM_CHUNK_BYTES),
            current: None,
            written: Vec::new(),
        }
    }

    /// Waits until every block is stored.
    ///
    /// # Errors
    ///
    /// Returns an error if no worker stored a block, or if the attempt was stopped.
    pub(crate) fn finish(mut self) -> io::Result<Vec<ReplicatedBlock>> {
        let rest = self.gathered.split().freeze();
        if self.current.is_none() && !rest.is_empty() {
            // The size is known, so the block needs no more room than that.
            self.current = Some(self.begin(rest.len() as u64)?);
        }
        self.push(rest)?;
        self.end_block()?;
        Ok(self.written)
    }

    /// Appends a piece. Ends the block at the end of a line once it is large enough.
    fn push(&mut self, mut piece: Bytes) -> io::Result<()> {
        while !piece.is_empty() {
            let bytes = self
                .current
                .as_ref()
                .map_or(0, |block| block.output.bytes());
            let after = bytes + piece.len() as u64;
            if after < self.block_bytes() {
                return self.send(piece);
            }
            let line_end = memrchr(b'\n', &piece).map(|at| at + 1);
            let forced = (after >= self.block_bytes() + OVERSHOOT_BYTES).then_some(piece.len());
            let Some(cut) = line_end.or(forced) else {
                return self.send(piece);
            };
            let head = piece.split_to(cut);
            self.send(head)?;
            self.end_block()?;
        }
        Ok(())
    }

    fn block_bytes(&self) -> u64 {
        bytes_of(self.written.len())
    }

    fn send(&mut self, piece: Bytes) -> io::Result<()> {
        if self.current.is_none() {
            let bytes_max = self.block_bytes() + OVERSHOOT_BYTES + STREAM_CHUNK_BYTES as u64;
            self.current = Some(self.begin(bytes_max)?);
        }
        let Some(current) = &mut self.current else {
            return Ok(());
        };
        self.order
            .wait(current.output.write(piece))?
            .map_err(io::Error::other)
    }

    fn begin(&self, bytes_max: u64) -> io::Result<OpenBlock> {
        let number = number_of(self.written.len())?;
        let order = &self.order;
        let block = output_block(order.output, order.partition, order.attempt, number);
        let part_bytes = self.written.iter().map(|block| block.summary.bytes).sum();
        let room_bytes = bytes_max.min(FIRST_RESERVATION_BYTES);
        order.wait(
            order
                .replicator
                .begin(block, part_bytes, room_bytes, bytes_max),
        )?
    }

    fn end_block(&mut self) -> io::Result<()> {
        if let Some(current) = self.current.take() {
            let block = self.order.wait(self.order.replicator.finish(current))??;
            self.written.push(block);
        }
        Ok(())
    }
}

impl Write for DatasetPart<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.gathered.extend_from_slice(bytes);
        while self.gathered.len() >= STREAM_CHUNK_BYTES {
            let piece = self.gathered.split_to(STREAM_CHUNK_BYTES).freeze();
            self.push(piece)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        // The collected bytes are sent with the next piece. Only [`DatasetPart::finish`] makes them
        // durable.
        Ok(())
    }
}

/// Returns the size of a block that has this many blocks before it.
fn bytes_of(before: usize) -> u64 {
    if before < ORDINARY_BLOCKS {
        BLOCK_BYTES_DEFAULT
    } else {
        LARGE_BLOCK_BYTES
    }
}

/// Returns the number of a block that has this many blocks before it, or an error if there are too
/// many.
fn number_of(before: usize) -> io::Result<u16> {
    let number = u16::try_from(before).ok();
    let number = number.filter(|_| before < OUTPUT_BLOCKS_MAX);
    number.ok_or_else(|| {
        io::Error::other(format!(
            "a partition's output has more than {OUTPUT_BLOCKS_MAX} blocks: use more reducers"
        ))
    })
}

/// Returns the error of a stopped attempt. Not `Interrupted`, which writers would retry.
fn stopped() -> io::Error {
    io::Error::other("the attempt was stopped")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_has_1024_blocks_at_most_and_the_second_half_are_large() {
        let sizes: Vec<u64> = (0..OUTPUT_BLOCKS_MAX).map(bytes_of).collect();
        let half = OUTPUT_BLOCKS_MAX / 2;
        assert!(sizes[..half].iter().all(|it| *it == BLOCK_BYTES_DEFAULT));
        assert!(sizes[half..].iter().all(|it| *it == LARGE_BLOCK_BYTES));
        assert_eq!(number_of(OUTPUT_BLOCKS_MAX - 1).unwrap(), 1_023);
        let refused = number_of(OUTPUT_BLOCKS_MAX).unwrap_err().to_string();
        assert!(refused.contains("more than 1024 blocks"), "{refused}");
        assert!(number_of(usize::MAX).is_err());
    }
}
