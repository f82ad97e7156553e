//! Finds a file of CSV or a log that is still being copied.
//!
//! A load would store half a row of it, and all later loads would stop at the changed file. Unlike
//! JSON, these formats do not show where a record ends. So in doubt a file counts as whole.

use std::time::{Duration, UNIX_EPOCH};

use vivat_engine::{EngineError, WholeFile};
use vivat_shared::attempt::InputOrigin;
use vivat_shared::reading::TableFormat;

use super::no_table;

const TAIL_BYTES: u64 = 8 << 10;
/// A file that nobody has written for so long counts as whole.
const QUIET_MINUTES: u64 = 10;

/// Fails if a file has just been written, and its last line is only the start of a row.
pub(super) fn check(whole: &WholeFile, format: TableFormat) -> Result<(), EngineError> {
    // An object appears only when it is complete.
    let InputOrigin::FileSystem { modified_ns } = whole.file.origin else {
        return Ok(());
    };
    let modified = UNIX_EPOCH + Duration::from_nanos(modified_ns.try_into().unwrap_or(0));
    if modified.elapsed().unwrap_or_default() > Duration::from_mins(QUIET_MINUTES) {
        return Ok(());
    }

    if !has_half_row(whole, format)? {
        return Ok(());
    }
    let detail = format!(
        "it seems to be half copied, because its last row lacks fields and a line end: load again \
         when it is complete; if it is, add a line end, or wait {QUIET_MINUTES} minutes"
    );
    Err(no_table(&whole.file.display, detail))
}

/// Returns true if the last line of a file lacks fields and a line end.
pub(super) fn has_half_row(whole: &WholeFile, format: TableFormat) -> Result<bool, EngineError> {
    let separators: &[u8] = match format {
        TableFormat::Csv => b",;\t|",
        TableFormat::Log => b"\"",
        TableFormat::JsonLines | TableFormat::Parquet | TableFormat::Arrow => return Ok(false),
    };
    let start = whole.file.bytes.saturating_sub(TAIL_BYTES);
    let tail = whole.bytes(start..whole.file.bytes)?;
    let lines: Vec<&[u8]> = tail
        .split(|byte| *byte == b'\n')
        .skip(usize::from(start > 0))
        .collect();
    // Compressed files and UTF-16 have zeros.
    Ok(!tail.contains(&0) && ends_within_row(&lines, separators))
}

/// Returns true if all lines have equally many separators, except that the last has fewer.
fn ends_within_row(lines: &[&[u8]], separators: &[u8]) -> bool {
    let Some((last, before @ [.., previous])) = lines.split_last() else {
        return false;
    };
    let is_footer =
        last.starts_with(b"#") || begins_with_digit(previous) && !begins_with_digit(last);
    let is_in_quotes = count(previous, b'"') % 2 == 1;
    if !last.iter().any(u8::is_ascii_graphic) || is_footer || is_in_quotes {
        return false;
    }

    let mut is_short = false;
    for &separator in separators {
        let mut counts = before.iter().map(|line| count(line, separator));
        let usual = counts.clone().min().unwrap_or(0);
        // The lines of a log may have further quoted fields.
        if usual > 0 && (separator == b'"' || counts.all(|count| count == usual)) {
            if count(last, separator) >= usual {
                return false;
            }
            is_short = true;
        }
    }
    is_short
}

fn begins_with_digit(line: &[u8]) -> bool {
    line.first().is_some_and(u8::is_ascii_digit)
}

/// Counts quotes, or another sign where it is outside of them.
fn count(line: &[u8], sign: u8) -> usize {
    let pieces = line.split(|byte| *byte == b'"');
    if sign == b'"' {
        return pieces.count() - 1;
    }
    pieces
        .step_by(2)
        .flatten()
        .filter(|byte| **byte == sign)
        .count()
}
