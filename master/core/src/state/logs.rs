//! The attempts of a job that failed or left a log. `job logs` needs this when their workers are
//! gone.
//!
//! The list is bounded, because ended jobs keep it. The earliest attempts are kept, because they
//! say most about what went wrong. The full texts are blocks of a dataset that belongs to the job.

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{AttemptId, WorkerId};
use vivat_shared::limits::{LOGS_OF_FAILURES_MAX, LOGS_OF_OTHERS_MAX, REDUCERS_MAX};
use vivat_shared::timeline::AttemptEnd;

use crate::limits::LOG_TAILS_BYTES_MAX;

/// One attempt that failed or left a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRow {
    /// The attempt.
    pub attempt: AttemptId,
    /// The worker that ran it.
    pub worker: WorkerId,
    /// When its outcome was recorded, in milliseconds since 1970.
    pub at_ms: u64,
    /// How it ended.
    pub end: AttemptEnd,
    /// Size of what it wrote to standard error.
    pub bytes: u64,
    /// Whether the stored log is incomplete.
    pub truncated: bool,
    /// Number of its blocks in the job's log dataset.
    pub blocks: u16,
    /// Why it failed; empty if it did not.
    pub problem: String,
    /// The end of a failed attempt's output, as far as there was room for it.
    pub tail: String,
}

/// Every task of a stage may leave a log that lists failed inputs.
const OTHERS_WITH_LISTS_MAX: usize = LOGS_OF_OTHERS_MAX + REDUCERS_MAX as usize;

/// The rows of one job, in the order in which the attempts ended.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Logs {
    rows: Vec<LogRow>,
    failures: u32,
    tail_bytes: u32,
    /// Whether the log dataset exists.
    pub(crate) stored: bool,
}

impl Logs {
    /// Returns the rows in order.
    #[must_use]
    pub fn rows(&self) -> &[LogRow] {
        &self.rows
    }

    /// Returns true if there is room for another attempt that ended this way.
    #[must_use]
    pub fn has_room(&self, end: AttemptEnd, lists_inputs: bool) -> bool {
        let failures = self.failures as usize;
        if end == AttemptEnd::Failed {
            failures < LOGS_OF_FAILURES_MAX
        } else if lists_inputs {
            self.rows.len() - failures < OTHERS_WITH_LISTS_MAX
        } else {
            self.rows.len() - failures < LOGS_OF_OTHERS_MAX
        }
    }

    /// Adds an attempt. The caller has checked that there is room.
    pub(crate) fn push(&mut self, mut row: LogRow) {
        let room = LOG_TAILS_BYTES_MAX.saturating_sub(self.tail_bytes as usize);
        let start = row.tail.len().saturating_sub(room);
        row.tail = row.tail.split_off(row.tail.ceil_char_boundary(start));
        self.tail_bytes += u32::try_from(row.tail.len()).unwrap_or(0);
        self.failures += u32::from(row.end == AttemptEnd::Failed);
        self.rows.push(row);
    }

    /// Notes that the log dataset is deleted. The rows keep their problems and tails.
    pub(crate) fn drop_texts(&mut self) {
        self.stored = false;
        for row in &mut self.rows {
            row.truncated |= row.blocks > 0;
            row.blocks = 0;
        }
    }

    /// Returns true if it is within its limits and its counts are right.
    pub(crate) fn is_consistent(&self) -> bool {
        let failed = |row: &&LogRow| row.end == AttemptEnd::Failed;
        let tails: usize = self.rows.iter().map(|row| row.tail.len()).sum();
        let failures = self.rows.iter().filter(failed).count();
        tails == self.tail_bytes as usize
            && tails <= LOG_TAILS_BYTES_MAX
            && failures == self.failures as usize
            && failures <= LOGS_OF_FAILURES_MAX
            && self.rows.len() - failures <= OTHERS_WITH_LISTS_MAX
            && (self.stored || self.rows.iter().all(|row| row.blocks == 0))
    }
}
