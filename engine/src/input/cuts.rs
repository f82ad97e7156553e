//! Decides where a file is divided, for programs and for queries.
//!
//! A task can read its split without the rest of the file. What it must know of the file's
//! beginning is stored in the plan, as the file's header.

use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::job::InputFormat;

use super::csv_splits::{CsvStarts, Division, exact_cuts, plain_offsets};
use super::{
    INSPECTED_BYTES, InputOpener, InputOptions, csv_header, csv_header_line, dialect_splits,
    is_indivisible, of_input, plan_table,
};
use crate::error::EngineError;

/// A CSV block of up to this many times the split size becomes one split. Larger ones are divided.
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
    /// CSV that is rewritten while it is read may be divided. The offsets of its records then
    /// depend on the splits.
    pub splits_dialects: bool,
    /// How tasks find their first record of CSV. `None` if some worker cannot, as those of release
    /// 0.4.0: then the plan finds the records.
    pub starts: Option<CsvStarts>,
}

/// Where the blocks of a dataset's file end. Other files have none.
#[derive(Debug, Clone, Copy, Default)]
pub struct BlockEnds<'t> {
    /// The offsets in the file, in rising order.
    pub offsets: &'t [u64],
    /// A record of CSV ends at each of them.
    pub end_csv: bool,
}

/// Where a file may be divided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cuts {
    /// It can be read only from its beginning.
    Nowhere,
    /// A task finds its first record by itself.
    Anywhere,
    /// Only at these offsets, which rise.
    At(Vec<u64>),
}

impl Cuts {
    /// Returns the cuts of a file. If any place will do, there is one every `split_bytes`, counting
    /// from the start of each block.
    #[must_use]
    pub fn into_offsets(self, file_bytes: u64, block_ends: &[u64], split_bytes: u64) -> Vec<u64> {
        match self {
            Self::Nowhere => Vec::new(),
            Self::At(offsets) => offsets,
            Self::Anywhere => {
                let step = usize::try_from(split_bytes.max(1)).unwrap_or(usize::MAX);
                let starts = std::iter::once(&0).chain(block_ends);
                starts
                    .zip(block_ends.iter().chain([&file_bytes]))
                    .flat_map(|(start, end)| (*start..*end).step_by(step))
                    .filter(|cut| *cut > 0)
                    .collect()
            }
        }
    }
}

/// Finds where a file may be divided, and gives it the header that its splits need. A file that
/// fits into one split is not opened. If `stopped` returns true, the result must not be used.
///
/// # Errors
///
/// The file cannot be read, has another format, or is CSV without a header.
pub fn find_cuts(
    file: &mut InputFile,
    opener: &dyn InputOpener,
    options: CutOptions<'_>,
    blocks: BlockEnds<'_>,
    stopped: &dyn Fn() -> bool,
) -> Result<Cuts, EngineError> {
    if file.bytes <= options.split_bytes && blocks.offsets.is_empty() {
        return Ok(Cuts::At(Vec::new()));
    }
    let input = options.input;
    let is_csv = input.format == InputFormat::Csv && !input.is_converted();
    if is_csv {
        announce_front(file, opener);
    }

    if !input.reading.as_is {
        match is_indivisible(file, opener, input) {
            Ok(false) => {}
            Ok(true) if is_csv && options.splits_dialects && !is_on_web(file) => {
                let Some(first) = dialect_splits::plan(file, opener, options)? else {
                    return Ok(Cuts::Nowhere);
                };
                // The blocks were cut by the quotes of the usual dialect.
                let blocks = BlockEnds {
                    end_csv: false,
                    ..blocks
                };
                return cut_records(file, opener, options, blocks, first, stopped);
            }
            // The tasks will wait for unreachable holders. One split is always correct.
            Ok(true) | Err(EngineError::InputUnreachable { .. }) => return Ok(Cuts::Nowhere),
            Err(error) => return Err(error),
        }
    }

    if is_csv {
        cut_csv(file, opener, options, blocks, stopped)
    } else if input.is_converted() {
        cut_converted(file, opener, options, stopped)
    } else {
        Ok(Cuts::Anywhere)
    }
}

/// Returns true for a file of a web server. Tasks do not search it for the ends of records,
/// because the server may not take ranges.
#[must_use]
pub fn is_on_web(file: &InputFile) -> bool {
    let scheme = file.path.get(..4).unwrap_or_default();
    matches!(file.origin, InputOrigin::Remote { .. }) && scheme.eq_ignore_ascii_case("http")
}

fn cut_csv(
    file: &mut InputFile,
    opener: &dyn InputOpener,
    options: CutOptions<'_>,
    blocks: BlockEnds<'_>,
    stopped: &dyn Fn() -> bool,
) -> Result<Cuts, EngineError> {
    let (reading, split_bytes) = (options.input.reading, options.split_bytes);
    if options.multiline && is_on_web(file) {
        return Ok(Cuts::Nowhere);
    }

    let is_one_split = file.bytes <= split_bytes && !blocks.end_csv;
    if options.multiline && is_one_split {
        return Ok(Cuts::At(Vec::new()));
    }

    let mut first = None;
    if options.multiline {
        let Some(header) = csv_header(file, opener, reading)? else {
            return Ok(Cuts::At(Vec::new()));
        };
        first = Some(header.end);
    }
    if !file.origin.is_local() && file.header.is_empty() {
        file.header = csv_header_line(file, opener, reading)?;
    }
    match first {
        Some(first) => cut_records(file, opener, options, blocks, first, stopped),
        None => Ok(Cuts::Anywhere),
    }
}

/// Cuts CSV whose fields may have line ends. A record behind the header begins at `first`.
fn cut_records(
    file: &mut InputFile,
    opener: &dyn InputOpener,
    options: CutOptions<'_>,
    blocks: BlockEnds<'_>,
    first: u64,
    stopped: &dyn Fn() -> bool,
) -> Result<Cuts, EngineError> {
    let split_bytes = options.split_bytes;
    let block_bytes = file.bytes / (blocks.offsets.len() as u64 + 1);
    let starts = options.starts.unwrap_or(CsvStarts::Confirmed);
    let mut division = Division { starts, first };
    let offsets =
        if blocks.end_csv && block_bytes <= split_bytes.saturating_mul(SPLITS_PER_BLOCK_MAX) {
            division.starts = CsvStarts::AtCuts;
            blocks.offsets.to_vec()
        } else {
            plain_offsets(file, opener, division, split_bytes)
                .map_err(|error| of_input(&file.display, error))?
        };

    if offsets.is_empty() || options.starts.is_some() && division.store(file) {
        return Ok(Cuts::At(offsets));
    }
    exact_cuts(file, opener, division, &offsets, stopped)
        .map_err(|error| of_input(&file.display, error))
}

/// Announces the bytes that show dialect and header. They are read several times.
fn announce_front(file: &InputFile, opener: &dyn InputOpener) {
    opener.announce(&mut std::iter::once((file, 0..INSPECTED_BYTES)));
}

/// Cuts a log, JSON lines or a binary table.
fn cut_converted(
    file: &mut InputFile,
    opener: &dyn InputOpener,
    options: CutOptions<'_>,
    stopped: &dyn Fn() -> bool,
) -> Result<Cuts, EngineError> {
    let reading = options.input.reading;
    // A map has only the blocks of its split, but Parquet describes its columns at the end.
    if matches!(file.origin, InputOrigin::Dataset { .. }) && reading.table.is_typed() {
        return Ok(Cuts::Nowhere);
    }
    let Some(plan) = plan_table(file, opener, reading, options.split_bytes, stopped)? else {
        return Ok(Cuts::Nowhere);
    };
    file.header = plan.header;
    Ok(plan.cuts.map_or(Cuts::Anywhere, Cuts::At))
}
