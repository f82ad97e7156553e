//! Divides files into splits, in chunks that fit a log entry.
//!
//! Each chunk is sent as soon as it is full, so a plan with millions of splits is never in memory
//! as a whole.

pub use vivat_engine::CutOptions;
use vivat_engine::{BlockEnds, Cuts, InputOpener, find_cuts};
use vivat_shared::attempt::{InputOrigin, PlanChunk, SplitRange};
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;
use vivat_shared::limits::{PLAN_CHUNK_BYTES_MAX, SPLITS_MAX};
use vivat_shared::plan;

use super::combining::{Combining, Group, is_small};
use super::parts::Parts;
use crate::datasets::PlannedFile;

/// Encoded size of the lengths of a chunk's two lists.
const CHUNK_OVERHEAD_BYTES: usize = 20;

/// Returns a file with the offsets at which it may be split, and with the header that its splits
/// need.
///
/// # Errors
///
/// See [`find_cuts`].
pub fn divided(
    mut planned: PlannedFile,
    options: CutOptions<'_>,
    parts: &mut Parts<'_>,
    opener: &dyn InputOpener,
    stopped: &dyn Fn() -> bool,
) -> Result<PlannedFile, FailureCause> {
    let (file, is_table) = (&mut planned.file, options.input.format == InputFormat::Csv);
    if is_table {
        parts.complete(file, opener, options.input.reading)?;
    }
    if planned.is_whole {
        return Ok(planned);
    }

    let blocks = BlockEnds {
        offsets: &planned.cuts,
        end_csv: planned.blocks.end_csv,
    };
    let cuts = find_cuts(file, opener, options, blocks, stopped).map_err(|error| error.cause())?;
    planned.is_whole = cuts == Cuts::Nowhere;
    // The writer steps through the other formats by itself.
    if is_table {
        planned.cuts = cuts.into_offsets(file.bytes, &planned.cuts, options.split_bytes);
    }
    Ok(planned)
}

/// Divides files into splits and sends each chunk when it is full.
#[derive(Debug)]
pub struct PlanWriter {
    format: InputFormat,
    split_bytes: u64,
    combining: Combining,
    /// Small files that the next split covers.
    group: Option<Group>,
    chunk: PlanChunk,
    chunk_bytes: usize,
    sums: PlanSums,
}

/// What the last log entry of a plan contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PlanSums {
    /// The number of chunks.
    pub chunks: u32,
    /// The number of files.
    pub files: u32,
    /// The number of splits.
    pub splits: u32,
    /// The checksum of all chunks.
    pub crc32c: u32,
}

impl PlanWriter {
    /// Begins an empty plan.
    pub fn new(format: InputFormat, split_bytes: u64) -> Self {
        Self {
            format,
            split_bytes: split_bytes.max(1),
            combining: Combining::NONE,
            group: None,
            chunk: PlanChunk::default(),
            chunk_bytes: CHUNK_OVERHEAD_BYTES,
            sums: PlanSums::default(),
        }
    }

    /// Lets a split cover several small files.
    pub fn combining(mut self, combining: Combining) -> Self {
        self.combining = combining;
        self
    }

    /// Adds a file with its splits. Each chunk that becomes full is passed to `send` with its
    /// number. An empty file has one empty split, because a program may report something for every
    /// file (`grep count=true`).
    ///
    /// A split ends at each of the file's cuts, such as a block boundary, if a record can end
    /// there.
    pub fn add<E: From<FailureCause>>(
        &mut self,
        planned: PlannedFile,
        send: &mut impl FnMut(u32, PlanChunk) -> Result<(), E>,
    ) -> Result<(), E> {
        let combining = self.combining;
        let joins = combining.files > 1 && is_small(&planned, combining.bytes);
        let PlannedFile {
            file,
            cuts,
            is_whole,
            blocks: _,
            stamp: _,
        } = planned;
        let step = match is_whole {
            true => file.bytes.max(1),
            false => self.step_bytes(file.bytes),
        };
        let (index, bytes) = (self.sums.files, file.bytes);
        let encoded = text_bytes(&file.path)
            + text_bytes(&file.display)
            + varint_bytes(bytes)
            + origin_bytes(&file.origin)
            + varint_bytes(file.header.len() as u64)
            + file.header.len();
        self.make_room(encoded, send)?;
        let group = self.group.as_mut().filter(|_| joins);
        let is_taken = group.is_some_and(|group| group.take(&file, combining));
        let next = (joins && !is_taken).then(|| Group::new(index, &file));
        self.chunk.files.push(file);
        self.sums.files += 1;
        if is_taken {
            return Ok(());
        }
        self.end_group(send)?;
        if next.is_some() {
            self.group = next;
            return Ok(());
        }
        let mut offset = 0;
        let (format, cuts) = (self.format, cuts.into_iter());
        let mut cuts = cuts
            .filter(|cut| !is_whole && may_end(format, *cut))
            .peekable();
        loop {
            while cuts.next_if(|cut| *cut <= offset).is_some() {}
            let end = cuts.peek().copied().unwrap_or(bytes).min(bytes);
            let split = SplitRange {
                file: index,
                offset,
                bytes: step.min(end - offset),
            };
            self.push(split, send)?;
            offset += split.bytes;
            if offset >= bytes {
                return Ok(());
            }
        }
    }

    fn end_group<E: From<FailureCause>>(
        &mut self,
        send: &mut impl FnMut(u32, PlanChunk) -> Result<(), E>,
    ) -> Result<(), E> {
        match self.group.take() {
            Some(group) => self.push(group.split, send),
            None => Ok(()),
        }
    }

    fn push<E: From<FailureCause>>(
        &mut self,
        split: SplitRange,
        send: &mut impl FnMut(u32, PlanChunk) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.sums.splits == SPLITS_MAX {
            return Err(FailureCause::PlanTooLarge {
                detail: format!("more than {SPLITS_MAX} splits"),
            }
            .into());
        }
        let encoded = varint_bytes(u64::from(split.file))
            + varint_bytes(split.offset)
            + varint_bytes(split.bytes);
        self.make_room(encoded, send)?;
        self.chunk.splits.push(split);
        self.sums.splits += 1;
        Ok(())
    }

    /// Sends the last chunk and returns the totals of the plan.
    pub fn finish<E: From<FailureCause>>(
        mut self,
        send: &mut impl FnMut(u32, PlanChunk) -> Result<(), E>,
    ) -> Result<PlanSums, E> {
        self.end_group(send)?;
        if !self.chunk.files.is_empty() || !self.chunk.splits.is_empty() {
            self.flush(send)?;
        }
        Ok(self.sums)
    }

    /// Returns the size of a split. For whole files and CSV it is the file's size, so CSV is split
    /// only at its cuts.
    fn step_bytes(&self, file_bytes: u64) -> u64 {
        match self.format {
            InputFormat::Text => self.split_bytes,
            InputFormat::Csv | InputFormat::WholeFile => file_bytes.max(1),
            InputFormat::Fixed(record) => {
                let record = u64::from(record).max(1);
                (self.split_bytes / record).max(1) * record
            }
        }
    }

    fn make_room<E>(
        &mut self,
        encoded_bytes: usize,
        send: &mut impl FnMut(u32, PlanChunk) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.chunk_bytes + encoded_bytes > PLAN_CHUNK_BYTES_MAX {
            self.flush(send)?;
        }
        self.chunk_bytes += encoded_bytes;
        Ok(())
    }

    fn flush<E>(
        &mut self,
        send: &mut impl FnMut(u32, PlanChunk) -> Result<(), E>,
    ) -> Result<(), E> {
        let chunk = std::mem::take(&mut self.chunk);
        self.chunk_bytes = CHUNK_OVERHEAD_BYTES;
        plan::checksum(&mut self.sums.crc32c, &chunk);
        let number = self.sums.chunks;
        self.sums.chunks += 1;
        send(number, chunk)
    }
}

/// Returns true if a split may end at this offset.
fn may_end(format: InputFormat, at: u64) -> bool {
    match format {
        InputFormat::Text | InputFormat::Csv => true,
        InputFormat::WholeFile => false,
        InputFormat::Fixed(record) => at.is_multiple_of(u64::from(record).max(1)),
    }
}

fn origin_bytes(origin: &InputOrigin) -> usize {
    let number = varint_bytes(u64::MAX);
    let content = match origin {
        InputOrigin::FileSystem { .. } => number,
        InputOrigin::Dataset { .. } => 2 * number,
        InputOrigin::Remote { version } => text_bytes(version),
    };
    1 + content
}

fn text_bytes(text: &str) -> usize {
    text.len() + varint_bytes(text.len() as u64)
}

/// Returns the encoded size of a number, with seven bits in each byte.
fn varint_bytes(value: u64) -> usize {
    (u64::BITS - value.leading_zeros()).div_ceil(7).max(1) as usize
}
