//! Decides whether a job may go on after a reader has left records of a file out.
//!
//! Readers only count what they leave out, because samples and descriptions must not fail. Whoever
//! has read a split for a result asks here.

use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use vivat_shared::attempt::{InputFile, InputOrigin, SplitRange};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};
use vivat_shared::shown::thousands;

use super::logs::LineMatcher;
use super::{Input, InputError, InputOpener, InputOptions, is_indivisible, of_input, with_columns};
use crate::error::{EngineError, InputProblem};
use crate::log::is_half_line;

/// Nobody is writing a file that has not changed for so long.
pub const QUIET_TIME: Duration = Duration::from_mins(10);
/// So many foreign lines are fine in any log, such as the note that it was rotated.
const FEW_LINES: u64 = 3;
/// A stack trace has at most so many lines without indentation in a row.
const TRACE_HEADINGS_MAX: u64 = 4;
/// A large log is judged by so many ranges, at even distances.
const PROBES: u64 = 32;
const PROBE_BYTES: u64 = 128 << 10;

/// Returns true if a file has just changed. Objects and datasets appear only when complete.
#[must_use]
pub fn may_be_growing(file: &InputFile) -> bool {
    let InputOrigin::FileSystem { modified_ns } = file.origin else {
        return false;
    };
    let modified = UNIX_EPOCH + Duration::from_nanos(modified_ns.try_into().unwrap_or(0));
    // The clock of a file server may be ahead.
    modified.elapsed().unwrap_or_else(|ahead| ahead.duration()) < QUIET_TIME
}

/// Decides on a file that ends within a record, which its reader has left out.
///
/// # Errors
///
/// Fails unless the job skips bad records, or the file may be growing and the job replaces nothing.
pub fn check_cut_off(file: &InputFile, reading: &Reading) -> Result<(), EngineError> {
    if reading.skipped_max > 0 || may_be_growing(file) && !reading.overwrites {
        return Ok(());
    }
    let mut detail = "it is cut off within a record: run the job again when the file is complete, \
                      or leave that record out with --skip-bad-records 1"
        .to_owned();
    if reading.table != TableFormat::JsonLines {
        detail.push_str("; if its last line is whole, add a line end");
    }
    Err(refusal(file, detail))
}

/// Decides on a log after a split of it had `odd_lines` that do not match, and `rows` that do.
///
/// If most lines of a file are odd, the same holds for one of its splits. Only such a split looks
/// at the whole file, so the answer does not depend on the splits, and a good log is read once.
///
/// # Errors
///
/// Most lines of the file are foreign, or it cannot be read.
pub fn check_odd_lines(
    file: &InputFile,
    opener: &dyn InputOpener,
    options: InputOptions<'_>,
    odd_lines: u64,
    rows: u64,
) -> Result<(), EngineError> {
    if odd_lines <= rows {
        return Ok(());
    }
    let with_header = with_columns(file, opener, options, &|| false)?;
    let file = with_header.as_ref().unwrap_or(file);
    let options = InputOptions {
        format: InputFormat::Text,
        ..options
    };
    if file.bytes <= PROBES * PROBE_BYTES || is_indivisible(file, opener, options)? {
        let counts = LineCounts::read(file, opener, options.reading, 0..file.bytes)?;
        return counts.check(file, options.reading, "");
    }

    let step_bytes = file.bytes / PROBES;
    let mut counts = LineCounts::default();
    for probe in 0..PROBES {
        let start = probe * step_bytes + (step_bytes - PROBE_BYTES) / 2;
        let probed = LineCounts::read(file, opener, options.reading, start..start + PROBE_BYTES)?;
        let scaled = |count: u64| count.saturating_mul(step_bytes) / PROBE_BYTES;
        counts.matched += scaled(probed.matched);
        counts.odd += scaled(probed.odd);
        counts.in_traces += scaled(probed.in_traces);
    }
    counts.check(file, options.reading, "about ")
}

/// Does both checks for a program that parses a whole access log without the engine.
///
/// # Errors
///
/// Those of [`check_cut_off`] and [`check_odd_lines`].
pub fn check_access_log(
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
) -> Result<(), EngineError> {
    let counts = LineCounts::read(file, opener, reading, 0..file.bytes)?;
    if counts.is_cut_off {
        check_cut_off(file, reading)?;
    }
    counts.check(file, reading, "")
}

/// The lines of a log, without the blank ones.
#[derive(Debug, Default)]
struct LineCounts {
    matched: u64,
    odd: u64,
    /// The odd lines that are indented, and the few directly around them.
    in_traces: u64,
    is_cut_off: bool,
}

impl LineCounts {
    fn read(
        file: &InputFile,
        opener: &dyn InputOpener,
        reading: &Reading,
        range: Range<u64>,
    ) -> Result<Self, EngineError> {
        let mut matcher = LineMatcher::new(reading.log_pattern.as_deref(), &file.header)
            .map_err(|problem| of_input(&file.display, InputError::Problem(problem)))?;
        let split = SplitRange {
            file: 0,
            offset: range.start,
            bytes: range.end - range.start,
        };
        let format = InputFormat::Text;
        let mut input = Input::open_slice(file, opener, InputOptions { format, reading }, range)?;
        let mut blocks = input.blocks(split, format, 0)?;

        let mut counts = Self::default();
        let mut trace = Trace::default();
        while let Some(block) = blocks.next()? {
            for record in block.records() {
                let line = record.bytes.strip_suffix(b"\r").unwrap_or(record.bytes);
                if line.trim_ascii().is_empty() {
                    continue;
                }
                let is_match = matcher.matches(line);
                if !block.bytes.ends_with(b"\n") && record.offset > 0 {
                    counts.is_cut_off = is_half_line(line, is_match);
                }
                if is_match {
                    counts.matched += 1;
                    counts.in_traces += std::mem::take(&mut trace).lines();
                } else {
                    counts.odd += 1;
                    trace.add(line);
                }
            }
        }
        counts.in_traces += trace.lines();
        Ok(counts)
    }

    /// `about` stands before numbers that are estimates.
    fn check(&self, file: &InputFile, reading: &Reading, about: &str) -> Result<(), EngineError> {
        // A stack trace belongs to a line of the log.
        let foreign = if self.matched == 0 {
            self.odd
        } else {
            self.odd.saturating_sub(self.in_traces)
        };
        if foreign <= self.matched.max(FEW_LINES).max(reading.skipped_max) {
            return Ok(());
        }

        let odd = thousands(self.odd);
        let problem = match self.matched {
            0 => format!("none of the {about}{odd} lines of the file is a log line"),
            matched => format!(
                "{about}{odd} of its {} lines are not log lines",
                thousands(self.odd + matched)
            ),
        };
        let detail = format!(
            "{problem}: read it with --format log and a --log-pattern, or leave them out with \
             --skip-bad-records {}",
            self.odd
        );
        Err(refusal(file, detail))
    }
}

/// Finds the lines of stack traces among odd lines in a row.
#[derive(Debug, Default)]
struct Trace {
    /// The indented lines so far, with the headings before them.
    lines: u64,
    /// The lines without indentation since then, like `Caused by: ...`.
    headings: u64,
}

impl Trace {
    fn add(&mut self, line: &[u8]) {
        if !line.first().is_some_and(u8::is_ascii_whitespace) {
            self.headings += 1;
            return;
        }
        self.lines += 1 + self.headings.min(TRACE_HEADINGS_MAX);
        self.headings = 0;
    }

    fn lines(&self) -> u64 {
        match self.lines {
            0 => 0,
            lines => lines + self.headings.min(TRACE_HEADINGS_MAX),
        }
    }
}

fn refusal(file: &InputFile, detail: String) -> EngineError {
    let problem = InputProblem::NoTable { detail };
    of_input(&file.display, InputError::Problem(problem))
}
