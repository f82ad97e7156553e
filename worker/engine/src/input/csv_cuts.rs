//! Finds where to cut a CSV file into splits.
//!
//! A CSV split follows the rule for lines: it begins after the first line end at or after its first
//! byte, and ends with the first line end at or after its end. So the plan puts each cut *on* the
//! last byte of a record's line end. Readers then need not know whether they begin within quotes.
//!
//! Only all quotes before a line end tell whether a record ends there. Several threads can still
//! share the work: they guess that it does, and each checks that a split which begins with a record
//! also ends with one. From the first wrong guess on, one thread reads alone.
//!
//! An object needs no guess. Its pieces are fetched at once, and one thread keeps up with them.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use memchr::memchr;
use vivat_mapreduce::CsvScanner;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::reading::Reading;
use vivat_shared::threads;

use super::csv::{READ_BYTES, csv_header, table};
use super::{CutOptions, Input, InputOpener, is_indivisible};
use crate::error::{EngineError, InputProblem};

/// Bytes of one read when searching for the end of a record.
const PROBE_BYTES: usize = 16 * 1024;
/// Smaller splits are not worth a guess, which reads [`PROBE_BYTES`].
const GUESSED_SPLIT_BYTES_MIN: u64 = 256 * 1024;

/// Finds the `\n` that end records, in a text that comes piece by piece.
pub(super) trait RecordEnds: Clone + Sync {
    /// Reads a piece up to the first end. Returns the position after it.
    fn first_end(&mut self, piece: &[u8]) -> Option<usize>;

    /// Reads a whole piece. Returns the position after its last end.
    fn last_end(&mut self, piece: &[u8]) -> Option<usize>;
}

impl RecordEnds for CsvScanner {
    fn first_end(&mut self, piece: &[u8]) -> Option<usize> {
        Self::first_end(self, piece)
    }

    fn last_end(&mut self, piece: &[u8]) -> Option<usize> {
        Self::last_end(self, piece)
    }
}

/// Returns the places where a CSV file is cut into splits of `split_bytes` or a little more, in
/// ascending order. Reads the file once, with up to `threads` threads, and calls `stopped` between
/// reads. If that returns true, the result is incomplete and must not be used.
///
/// # Errors
///
/// The file cannot be read, or has no header.
pub fn csv_cuts(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    split_bytes: u64,
    threads: NonZeroUsize,
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<u64>, EngineError> {
    let input = table(reading);
    if file.bytes <= split_bytes.max(1) || is_indivisible(file, opener, input)? {
        return Ok(Vec::new());
    }
    let Some(header) = csv_header(file, opener, reading)? else {
        return Ok(Vec::new());
    };
    let options = CutOptions {
        input,
        split_bytes,
        multiline: true,
        splits_dialects: true,
        threads,
    };
    record_cuts(
        file,
        opener,
        options,
        header.end,
        &CsvScanner::default(),
        stopped,
    )
}

/// Does the same for any dialect. A record begins at `first`, and no cut comes before it.
pub(super) fn record_cuts(
    file: &InputFile,
    opener: &dyn InputOpener,
    options: CutOptions<'_>,
    first: u64,
    scanner: &impl RecordEnds,
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<u64>, EngineError> {
    let (split_bytes, threads) = (options.split_bytes.max(1), options.threads);
    let as_is = Reading {
        as_is: true,
        ..Reading::default()
    };
    let open = || Input::open(file, opener, table(&as_is), 0..file.bytes);
    let mut input = open()?;

    let mut cuts = Vec::new();
    if matches!(file.origin, InputOrigin::Remote { .. }) {
        // The last split need not be read.
        let last_cut = file.bytes.saturating_sub(1) / split_bytes * split_bytes;
        opener.announce(&mut std::iter::once((
            file,
            first..last_cut + READ_BYTES as u64,
        )));
    } else if threads.get() > 1 && split_bytes >= GUESSED_SPLIT_BYTES_MIN {
        let splits = guessed_splits(&mut input, first, split_bytes, stopped)?;
        let right = count_right(&splits, &open, scanner, threads, stopped);
        cuts.extend(splits[..right].iter().map(|split| split.end - 1));
    }
    scan(
        &mut input,
        scanner.clone(),
        first,
        split_bytes,
        &mut cuts,
        stopped,
    )?;
    Ok(cuts)
}

/// Adds the cuts behind the last one of `cuts`. The first record begins at `first`.
fn scan(
    input: &mut Input<'_>,
    mut scanner: impl RecordEnds,
    first: u64,
    split_bytes: u64,
    cuts: &mut Vec<u64>,
    stopped: &dyn Fn() -> bool,
) -> Result<(), EngineError> {
    let bytes = input.planned.bytes;
    let mut at = cuts.last().map_or(first, |cut| cut + 1);
    let mut target = cuts.last().unwrap_or(&0) + split_bytes;
    let mut buffer = vec![0; READ_BYTES];
    while target < bytes && at < bytes && !stopped() {
        let mut piece = read(input, &mut buffer, at)?;
        while !piece.is_empty() {
            let before = usize::try_from(target.saturating_sub(at)).unwrap_or(usize::MAX);
            let before = before.min(piece.len());
            scanner.last_end(&piece[..before]);
            let end = scanner.first_end(&piece[before..]);
            let read = end.map_or(piece.len(), |end| before + end);
            at += read as u64;
            piece = &piece[read..];
            if end.is_some() && at < bytes {
                cuts.push(at - 1);
                target = at - 1 + split_bytes;
            }
        }
    }
    Ok(())
}

/// Reads at least one byte at an offset within the planned file.
fn read<'b>(input: &mut Input<'_>, buffer: &'b mut [u8], at: u64) -> Result<&'b [u8], EngineError> {
    match input.read_at(buffer, at)? {
        0 => Err(input.problem(InputProblem::SizeChanged {
            planned: input.planned.bytes,
            found: at,
        })),
        got => Ok(&buffer[..got]),
    }
}

/// Returns the records of each split but the last, if no field has a line end.
fn guessed_splits(
    input: &mut Input<'_>,
    first: u64,
    split_bytes: u64,
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<Range<u64>>, EngineError> {
    let bytes = input.planned.bytes;
    let mut buffer = vec![0; PROBE_BYTES];
    let (mut splits, mut start, mut at) = (Vec::new(), first, first.max(split_bytes));
    while at < bytes && !stopped() {
        let piece = read(input, &mut buffer, at)?;
        let Some(found) = memchr(b'\n', piece) else {
            at += piece.len() as u64;
            continue;
        };
        let end = at + found as u64 + 1;
        if end < bytes {
            splits.push(start..end);
        }
        (start, at) = (end, end - 1 + split_bytes);
    }
    Ok(splits)
}

/// Returns how many of the leading splits end with a record. A split that cannot be read counts as
/// wrong: it is read once more, which reports the error.
fn count_right<'t>(
    splits: &[Range<u64>],
    open: &(dyn Fn() -> Result<Input<'t>, EngineError> + Sync),
    scanner: &impl RecordEnds,
    threads: NonZeroUsize,
    stopped: &dyn Fn() -> bool,
) -> usize {
    let (next, right) = (AtomicUsize::new(0), AtomicUsize::new(splits.len()));
    let check = |stopped: &dyn Fn() -> bool| {
        let mut input = open().ok();
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let is_needless = || index >= right.load(Ordering::Relaxed) || stopped();
            let Some(split) = splits.get(index) else {
                return;
            };
            let ends =
                |input| ends_with_record(input, scanner.clone(), split, &mut buffer, &is_needless);
            if !input.as_mut().is_some_and(ends) {
                right.fetch_min(index, Ordering::Relaxed);
                return;
            }
        }
    };
    thread::scope(|scope| {
        // If a thread cannot start, the others do its share.
        let _others: Vec<_> = (1..threads.get().min(splits.len()))
            .map(|_| {
                let work = crate::cpu::delegated(|| check(&|| false));
                threads::named("csv-cuts").spawn_scoped(scope, work)
            })
            .collect();
        check(stopped);
    });
    right.into_inner()
}

/// Returns true if a range that begins with a record also ends with one.
fn ends_with_record(
    input: &mut Input<'_>,
    mut scanner: impl RecordEnds,
    range: &Range<u64>,
    buffer: &mut [u8],
    stopped: &dyn Fn() -> bool,
) -> bool {
    let mut at = range.start;
    while !stopped() {
        let left = usize::try_from(range.end - at).unwrap_or(usize::MAX);
        let wanted = left.min(buffer.len());
        let Ok(piece) = read(input, &mut buffer[..wanted], at) else {
            return false;
        };
        let end = scanner.last_end(piece);
        if piece.len() == left {
            return end == Some(left);
        }
        at += piece.len() as u64;
    }
    false
}

/// Returns the places where a CSV file is cut into splits that begin near `places`. Each of
/// `places` must be the start of a record, as the start of a block is. The cut is at the end of
/// that record, so nearly all bytes of a split are in one block. `stopped` works as in
/// [`csv_cuts`].
///
/// # Errors
///
/// The file cannot be read.
pub fn csv_cuts_behind(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
    places: &[u64],
    stopped: &dyn Fn() -> bool,
) -> Result<Vec<u64>, EngineError> {
    let mut cuts = Vec::with_capacity(places.len());
    // Opened from byte 1 on, because the layers must not inspect the start of the file.
    let mut input = Input::open(file, opener, table(reading), 1..file.bytes)?;
    let mut buffer = vec![0; PROBE_BYTES];
    for place in places {
        let (mut at, mut scanner) = (*place, CsvScanner::default());
        while at < file.bytes && !stopped() {
            let got = input.read_at(&mut buffer, at)?;
            let end = scanner.first_end(&buffer[..got]);
            at += end.unwrap_or(got) as u64;
            if got == 0 || end.is_some() {
                break;
            }
        }
        // If the record goes on to the end of the file, there is no split after it.
        if at < file.bytes {
            cuts.push(at - 1);
        }
    }
    Ok(cuts)
}
