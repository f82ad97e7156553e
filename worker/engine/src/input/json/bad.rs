//! Lines that are not JSON objects, in jobs that may skip bad records.

use std::io;
use std::sync::{Mutex, PoisonError};

use vivat_shared::attempt::SkippedRecord;
use vivat_shared::limits::{SKIPPED_BYTES_MAX, SKIPPED_RECORDS_MAX};

/// The lines that were left out so far. The reader adds lines while the map task reads the count.
#[derive(Debug, Default)]
pub(in crate::input) struct BadLines(Mutex<LeftOut>);

#[derive(Debug, Default)]
struct LeftOut {
    count: u64,
    /// The first ones.
    told: Vec<SkippedRecord>,
}

impl BadLines {
    pub(super) fn add(&self, offset: u64, line: &[u8], error: &io::Error) {
        // Nothing panics under this lock.
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.count += 1;
        if lines.told.len() < SKIPPED_RECORDS_MAX {
            lines.told.push(SkippedRecord {
                display: String::new(),
                offset,
                bytes: line[..line.len().min(SKIPPED_BYTES_MAX)].to_vec(),
                problem: error.to_string(),
                passed_over: None,
            });
        }
    }

    /// Returns the number of skipped lines, and the first few. Their file name is left empty.
    pub(in crate::input) fn told(&self) -> (u64, Vec<SkippedRecord>) {
        let lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        (lines.count, lines.told.clone())
    }
}
