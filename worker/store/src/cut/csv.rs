//! Finds ends of CSV records. A line end within quotes is not one. Readers use the same scanner, so
//! they see the same records.

use std::collections::VecDeque;

use bytes::Bytes;
use vivat_mapreduce::{BYTE_ORDER_MARK, CsvScanner};

use super::lines::within;

/// Finds record ends in a sequence of pieces, reading each byte once.
#[derive(Debug, Default)]
pub(super) struct CsvEnds {
    scanner: CsvScanner,
    /// Everything before this offset has been read.
    scanned: u64,
    /// The last end that was found.
    last_end: u64,
}

impl CsvEnds {
    /// Returns the last end at or before the target, or else the first one after it. The pieces
    /// begin at `start` and extend beyond the target.
    pub(super) fn find(
        &mut self,
        pieces: &VecDeque<Bytes>,
        start: u64,
        target_end: u64,
    ) -> Option<u64> {
        self.scan(pieces, start, target_end, false);
        if self.last_end <= start {
            self.scan(pieces, start, u64::MAX, true);
        }
        (self.last_end > start).then_some(self.last_end)
    }

    /// Returns the end of the first record that does not consist only of line ends.
    pub(super) fn find_header(&mut self, pieces: &VecDeque<Bytes>, most: u64) -> Option<u64> {
        let beginning = pieces.iter().flatten().take(BYTE_ORDER_MARK.len());
        if self.scanned < BYTE_ORDER_MARK.len() as u64 {
            if beginning.clone().count() < BYTE_ORDER_MARK.len() {
                return None;
            }
            if beginning.eq(BYTE_ORDER_MARK) {
                // A field begins after the byte order mark.
                self.scanned = BYTE_ORDER_MARK.len() as u64;
            }
        }
        loop {
            let before = self.last_end;
            self.scan(pieces, 0, most, true);
            if self.last_end == before {
                return None;
            }
            let has_content = pieces
                .iter()
                .flatten()
                .take(usize::try_from(self.last_end).unwrap_or(usize::MAX))
                .any(|byte| !matches!(byte, b'\r' | b'\n'));
            if has_content {
                return Some(self.last_end);
            }
        }
    }

    /// Resumes scanning up to `until`. With `first`, stops at the first record end.
    fn scan(&mut self, pieces: &VecDeque<Bytes>, start: u64, until: u64, first: bool) {
        let mut piece_start = start;
        for piece in pieces {
            let from = within(piece, piece_start, self.scanned);
            let to = within(piece, piece_start, until);
            if from < to {
                let part = &piece[from..to];
                let end = match first {
                    true => self.scanner.first_end(part),
                    false => self.scanner.last_end(part),
                };
                if let Some(end) = end {
                    self.last_end = self.scanned + end as u64;
                }
                if let (true, Some(end)) = (first, end) {
                    self.scanned += end as u64;
                    return;
                }
                self.scanned += part.len() as u64;
            }
            piece_start += piece.len() as u64;
        }
    }
}
