//! The lines of one split, for tables of lines that become CSV while they are read.

use std::ops::Range;

use memchr::memchr;

use super::reader::{InputError, InputReader};

/// Bytes of one read when searching for the end of a line.
const PROBE_BYTES: usize = 16 * 1024;

/// Reads the lines that belong to a split, by the usual rule. A split begins after the first line
/// end at or after its first byte, unless it begins the file. It ends after the first line end at
/// or after its end.
#[derive(Debug)]
pub(super) struct SplitLines {
    reader: Box<dyn InputReader>,
    lines: Range<u64>,
}

impl SplitLines {
    /// Finds the lines. The length of the file must be known.
    pub fn new(mut reader: Box<dyn InputReader>, split: Range<u64>) -> Result<Self, InputError> {
        let start = match split.start {
            0 => 0,
            start => behind_line(reader.as_mut(), start)?,
        };
        let end = behind_line(reader.as_mut(), split.end)?.max(start);
        Ok(Self::from_lines(reader, start..end))
    }

    /// Reads a range that is known to hold whole lines.
    pub fn from_lines(mut reader: Box<dyn InputReader>, lines: Range<u64>) -> Self {
        reader.expect(lines.clone());
        Self { reader, lines }
    }

    /// Returns where the first line begins in the file.
    pub fn start(&self) -> u64 {
        self.lines.start
    }
}

/// Returns the offset after the first line end at or after `at`.
fn behind_line(reader: &mut dyn InputReader, mut at: u64) -> Result<u64, InputError> {
    let length = reader.length().unwrap_or(u64::MAX);
    let mut buffer = vec![0; PROBE_BYTES];
    while at < length {
        let left = usize::try_from(length - at).unwrap_or(usize::MAX);
        let got = reader.read_at(&mut buffer[..left.min(PROBE_BYTES)], at)?;
        match memchr(b'\n', &buffer[..got]) {
            Some(end) => return Ok(at + end as u64 + 1),
            // The file is shorter than planned. Reading the lines reports that.
            None if got == 0 => return Ok(length),
            None => at += got as u64,
        }
    }
    Ok(length)
}

impl InputReader for SplitLines {
    fn length(&self) -> Option<u64> {
        Some(self.lines.end - self.lines.start)
    }

    fn check(&mut self) -> Result<(), InputError> {
        self.reader.check()
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let at = self.lines.start + offset;
        let left = usize::try_from(self.lines.end.saturating_sub(at)).unwrap_or(usize::MAX);
        let wanted = left.min(buffer.len());
        if wanted == 0 {
            return Ok(0);
        }
        self.reader.read_at(&mut buffer[..wanted], at)
    }
}
