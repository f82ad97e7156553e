//! Lines that are not JSON objects, and are left out.

use parking_lot::Mutex;
use vivat_shared::attempt::SkippedRecord;
use vivat_shared::limits::{SKIPPED_BYTES_MAX, SKIPPED_RECORDS_MAX};

use super::object::NoObject;

/// The lines that were left out so far. The reader adds lines while the map task reads the count.
#[derive(Debug, Default)]
pub(in crate::input) struct BadLines(Mutex<LeftOut>);

#[derive(Debug, Default)]
struct LeftOut {
    count: u64,
    /// The first ones.
    told: Vec<SkippedRecord>,
    /// Where the last record begins, if it has no end.
    cut_off: Option<u64>,
}

impl BadLines {
    pub(super) fn add(&self, offset: u64, line: &[u8], problem: NoObject) {
        let mut lines = self.0.lock();
        lines.count += 1;
        if lines.told.len() < SKIPPED_RECORDS_MAX {
            lines.told.push(SkippedRecord {
                display: String::new(),
                offset,
                bytes: line[..line.len().min(SKIPPED_BYTES_MAX)].to_vec(),
                problem: problem.detail,
                passed_over: None,
            });
        }
    }

    /// Returns the number of skipped lines, and the first few. Their file name is left empty.
    pub(in crate::input) fn told(&self) -> (u64, Vec<SkippedRecord>) {
        let lines = self.0.lock();
        (lines.count, lines.told.clone())
    }

    pub(super) fn cut_off(&self, offset: u64) {
        self.0.lock().cut_off = Some(offset);
    }

    /// Returns where the last record begins, if it has no end.
    pub(in crate::input) fn cut_off_at(&self) -> Option<u64> {
        self.0.lock().cut_off
    }
}
