//! Splits the output of commands into lines.

use memchr::memchr;
use vivat_mapreduce::ProgramError;

/// Longest line that a command may print. A longer one is treated as a bug in the command.
pub(super) const LINE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Why reading lines stopped.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LineError {
    /// A line is longer than [`LINE_BYTES_MAX`].
    TooLong,
    /// The receiver of the lines returned an error.
    Refused(ProgramError),
}

/// Splits the output of a command into lines. Only `\n` ends a line, and everything before it is
/// kept.
#[derive(Debug, Default)]
pub(super) struct Lines {
    /// The beginning of a line whose end has not arrived.
    partial: Vec<u8>,
}

impl Lines {
    /// Calls `sink` with each line that `bytes` completes.
    pub fn push(
        &mut self,
        bytes: &[u8],
        sink: &mut dyn FnMut(&[u8]) -> Result<(), ProgramError>,
    ) -> Result<(), LineError> {
        let mut rest = bytes;
        while let Some(end) = memchr(b'\n', rest) {
            if self.partial.is_empty() {
                sink(&rest[..end]).map_err(LineError::Refused)?;
            } else {
                self.partial.extend_from_slice(&rest[..end]);
                sink(&self.partial).map_err(LineError::Refused)?;
                self.partial.clear();
            }
            rest = &rest[end + 1..];
        }
        if self.partial.len() + rest.len() > LINE_BYTES_MAX {
            return Err(LineError::TooLong);
        }
        self.partial.extend_from_slice(rest);
        Ok(())
    }

    /// Returns the last line, if it has no line end.
    pub fn finish(&mut self) -> Option<Vec<u8>> {
        let last = std::mem::take(&mut self.partial);
        (!last.is_empty()).then_some(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_the_same_however_the_bytes_are_cut() {
        let text = b"one\n\ntwo\r\n\xFF\0\nlast";
        let expected: [&[u8]; 5] = [b"one", b"", b"two\r", b"\xFF\0", b"last"];
        for step in 1..text.len() {
            let mut lines = Lines::default();
            let mut found: Vec<Vec<u8>> = Vec::new();
            for piece in text.chunks(step) {
                let mut take = |line: &[u8]| {
                    found.push(line.to_vec());
                    Ok(())
                };
                lines.push(piece, &mut take).unwrap();
            }
            found.extend(lines.finish());
            assert_eq!(found, expected, "{step}");
        }
    }
}
