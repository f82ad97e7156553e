//! Finds where a load has stopped in JSON lines that were copied only in part.
//!
//! Only JSON tells a whole record from a part of one. The last row of CSV may have been loaded
//! with half a value, so such a file cannot go on.

use vivat_engine::json_object::{members, of_line};
use vivat_engine::{EngineError, WholeFile};

/// The first look for the start of the last line. Each further one is 16 times as long.
pub(super) const TAIL_BYTES: u64 = 4 << 10;
const LINE_BYTES_MAX: u64 = 16 << 20;
const CHUNK_BYTES: u64 = 1 << 20;

/// How the first bytes of a file end.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum End {
    /// With a line that is one object.
    Whole,
    /// Within the object whose line begins at this offset.
    CutOff(u64),
    /// Unlike JSON lines.
    Other,
}

/// Returns how the first `bytes` of a file end.
pub(super) fn end(whole: &WholeFile, bytes: u64) -> Result<End, EngineError> {
    let mut tail_bytes = TAIL_BYTES;
    while tail_bytes <= LINE_BYTES_MAX {
        let start = bytes.saturating_sub(tail_bytes);
        let tail = whole.bytes(start..bytes)?;
        match tail
            .trim_ascii_end()
            .iter()
            .rposition(|byte| *byte == b'\n')
        {
            Some(at) => return Ok(end_of_line(&tail[at + 1..], start + at as u64 + 1)),
            None if start == 0 => return Ok(end_of_line(&tail, 0)),
            None => tail_bytes *= 16,
        }
    }
    Ok(End::Other)
}

fn end_of_line(line: &[u8], offset: u64) -> End {
    if !line.starts_with(b"{") {
        return End::Other;
    }
    match of_line(line).and_then(|json| members(&json.unwrap_or_default(), |_, _| {})) {
        Ok(()) => End::Whole,
        Err(problem) if problem.is_cut => End::CutOff(offset),
        Err(_) => End::Other,
    }
}

/// Returns where the new records begin, if these are JSON lines that have grown from `bytes` with
/// this checksum.
pub(super) fn resume_at(
    whole: &WholeFile,
    bytes: u64,
    crc32c: u32,
) -> Result<Option<u64>, EngineError> {
    // Offsets in an array, or in a text that is unpacked or converted, are not those of the file.
    if !(1..whole.file.bytes).contains(&bytes) || whole.bytes(0..1)? != b"{" {
        return Ok(None);
    }
    let seam = whole.bytes(bytes - 1..bytes + 1)?;
    let offset = match end(whole, bytes)? {
        End::CutOff(offset) => offset,
        End::Whole if seam.iter().any(|byte| b"\r\n".contains(byte)) => bytes,
        End::Whole | End::Other => return Ok(None),
    };
    Ok((checksum(whole, bytes)? == crc32c).then_some(offset))
}

/// Returns the checksum of the first `bytes` of a file.
pub(super) fn checksum(whole: &WholeFile, bytes: u64) -> Result<u32, EngineError> {
    let mut reader = whole.open()?;
    let (mut sum, mut start) = (0, 0);
    while start < bytes {
        let end = bytes.min(start + CHUNK_BYTES);
        sum = crc32c::crc32c_append(sum, &whole.read(reader.as_mut(), start..end)?);
        start = end;
    }
    Ok(sum)
}
