//! Divides files into splits, in chunks that fit a log entry.
//!
//! Each chunk is sent as soon as it is full, so a plan with millions of splits is never in memory
//! as a whole.

use std::num::NonZeroUsize;

use vivat_engine::{
    EngineError, InputOpener, InputOptions, LocalFiles, csv_cuts, csv_cuts_behind, csv_header_line,
    is_indivisible, plan_table,
};
use vivat_shared::attempt::{InputOrigin, PlanChunk, SplitRange};
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;
use vivat_shared::limits::{PLAN_CHUNK_BYTES_MAX, SPLITS_MAX};
use vivat_shared::plan;
use vivat_shared::reading::{Reading, TableFormat};

use super::combining::{Combining, Group, is_small};
use super::parts::Parts;
use crate::datasets::PlannedFile;

/// Encoded size of the lengths of a chunk's two lists.
const CHUNK_OVERHEAD_BYTES: usize = 20;

/// A CSV block of up to this many times the split size becomes one split. Larger blocks are scanned
/// for record ends, so that they can be divided.
const SPLITS_PER_BLOCK_MAX: u64 = 4;

/// How to divide a job's input.
#[derive(Debug, Clone, Copy)]
pub struct CutOptions<'t> {
    /// How to find the records.
    pub input: InputOptions<'t>,
    /// Size of a split.
    pub split_bytes: u64,
    /// Fields of CSV may contain line ends.
    pub multiline: bool,
    /// How many threads may read a local CSV file.
    pub threads: NonZeroUsize,
}

/// Returns a file with the offsets at which it may be split. Some files, such as compressed ones,
/// cannot be split. That is checked only if a file is large enough for several splits.
///
/// # Errors
///
/// See `csv_file`.
pub fn divided(
    mut planned: PlannedFile,
    options: CutOptions<'_>,
    parts: &mut Parts<'_>,
    opener: &dyn InputOpener,
    stopped: &dyn Fn() -> bool,
) -> Result<PlannedFile, FailureCause> {
    let CutOptions {
        input, split_bytes, ..
    } = options;
    let is_cut = planned.file.bytes > split_bytes || !planned.cuts.is_empty();
    if !planned.is_whole && !input.reading.as_is && is_cut {
        planned.is_whole = match is_indivisible(&planned.file, opener, input) {
            // The file's holders are unreachable, and its maps will wait for them. One split is
            // always correct.
            Err(EngineError::InputUnreachable { .. }) => true,
            found => found.map_err(|error| error.cause())?,
        };
    }
    match input.format {
        InputFormat::Csv if input.reading.table != TableFormat::Csv && !input.reading.as_is => {
            other_table(planned, split_bytes, opener, input.reading, stopped)
        }
        InputFormat::Csv => {
            parts.complete(&mut planned.file, opener, input.reading)?;
            csv_file(planned, options, Some(opener), stopped)
        }
        InputFormat::Text | InputFormat::WholeFile | InputFormat::Fixed(_) => Ok(planned),
    }
}

/// Returns a CSV file with the offsets at which it may be split. These are ends of records, and
/// finding them means reading all quotes. In a dataset that was uploaded as CSV, blocks already end
/// at record ends. A file at a URL would have to be read completely, so it stays one split.
///
/// With `multiline=false` no field contains a line end, so a split may end anywhere.
///
/// If a file of a dataset or at a URL is split, its header is stored with it, because later splits
/// are read without the beginning of the file. Without an opener, a dataset is split where its
/// blocks end.
///
/// # Errors
///
/// Returns an error if the file cannot be read or has no header.
pub fn csv_file(
    mut planned: PlannedFile,
    options: CutOptions<'_>,
    opener: Option<&dyn InputOpener>,
    stopped: &dyn Fn() -> bool,
) -> Result<PlannedFile, FailureCause> {
    let CutOptions {
        input: InputOptions { reading, .. },
        split_bytes,
        multiline,
        threads,
    } = options;
    let file = &planned.file;
    if planned.is_whole {
        return Ok(planned);
    }
    let block_ends = std::mem::take(&mut planned.cuts);
    let is_remote = !matches!(file.origin, InputOrigin::FileSystem { .. });
    let cuts = match (&file.origin, opener) {
        _ if !multiline => Ok(steps(file.bytes, &block_ends, split_bytes)),
        (InputOrigin::FileSystem { .. }, _) => {
            csv_cuts(file, &LocalFiles, reading, split_bytes, threads, stopped)
        }
        (InputOrigin::Remote { .. }, _) => Ok(Vec::new()),
        (InputOrigin::Dataset { .. }, None) => Ok(block_ends),
        (InputOrigin::Dataset { .. }, Some(opener)) => {
            let block_bytes = file.bytes / (block_ends.len() as u64 + 1);
            let are_small = block_bytes <= split_bytes.saturating_mul(SPLITS_PER_BLOCK_MAX);
            match planned.blocks.end_csv && are_small {
                true => csv_cuts_behind(file, opener, reading, &block_ends, stopped),
                false => csv_cuts(
                    file,
                    opener,
                    reading,
                    split_bytes,
                    NonZeroUsize::MIN,
                    stopped,
                ),
            }
        }
    };
    let cuts = cuts.map_err(|error| error.cause())?;
    let has_header = !planned.file.header.is_empty();
    if let (true, false, Some(opener)) = (is_remote && !has_header, cuts.is_empty(), opener) {
        let header = csv_header_line(file, opener, reading);
        planned.file.header = header.map_err(|error| error.cause())?;
    }
    planned.cuts = cuts;
    Ok(planned)
}

/// Returns a log, JSON lines or a Parquet file with the offsets at which it may be split, and with
/// the header that every split needs.
fn other_table(
    mut planned: PlannedFile,
    split_bytes: u64,
    opener: &dyn InputOpener,
    reading: &Reading,
    stopped: &dyn Fn() -> bool,
) -> Result<PlannedFile, FailureCause> {
    let block_ends = std::mem::take(&mut planned.cuts);
    let file = &planned.file;
    // A map has only the blocks of its split, but Parquet describes its columns at the end.
    let is_apart = matches!(file.origin, InputOrigin::Dataset { .. }) && reading.table.is_typed();
    let is_cut = file.bytes > split_bytes || !block_ends.is_empty();
    if planned.is_whole || is_apart || !is_cut {
        planned.is_whole = true;
        return Ok(planned);
    }
    let plan = plan_table(file, opener, reading, split_bytes, stopped);
    match plan.map_err(|error| error.cause())? {
        Some(plan) => {
            let steps = || steps(file.bytes, &block_ends, split_bytes);
            planned.cuts = plan.cuts.unwrap_or_else(steps);
            planned.file.header = plan.header;
        }
        None => planned.is_whole = true,
    }
    Ok(planned)
}

/// Returns an offset every `split_bytes`, counting from the start of each block.
fn steps(bytes: u64, block_ends: &[u64], split_bytes: u64) -> Vec<u64> {
    let step = usize::try_from(split_bytes.max(1)).unwrap_or(usize::MAX);
    let mut start = 0;
    let mut cuts = Vec::new();
    for end in block_ends.iter().copied().chain([bytes]) {
        cuts.extend((start..end).step_by(step).filter(|cut| *cut > 0));
        start = end;
    }
    cuts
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
        // The cuts of a CSV file are ends of records, see [`csv_file`].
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
