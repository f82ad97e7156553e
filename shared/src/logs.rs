//! Standard error of attempts. The full text is stored in blocks. The tail of a failed attempt's
//! output is also kept in the Raft log.
//!
//! The blocks of a job's logs belong to one hidden dataset. Its id is computed from the job's id,
//! so an attempt can write before the Raft log has any record of the dataset. It is deleted when
//! the job is forgotten.

use serde::{Deserialize, Serialize};

use crate::dataset::{LocatedBlock, ReplicatedBlock};
use crate::ids::{AttemptId, BlockId, DatasetId, JobId, TaskKind, WorkerId};
use crate::timeline::AttemptEnd;

/// Marks the ids of log datasets. Ids created by `apply` are far below it.
const LOGS: u64 = 1 << 62;

/// Returns the dataset that holds a job's logs.
#[must_use]
pub fn log_dataset(job: JobId) -> DatasetId {
    DatasetId(LOGS | job.0)
}

/// Returns the job whose logs `dataset` holds, or `None` if it isn't a log dataset.
#[must_use]
pub fn job_of_log_dataset(dataset: DatasetId) -> Option<JobId> {
    (dataset.0 & LOGS != 0).then_some(JobId(dataset.0 & !LOGS))
}

/// Returns the id of a block of an attempt's log. `number` must be below
/// [`crate::limits::LOG_BLOCKS_MAX`]. Each attempt has ids of its own.
///
/// The parts of an attempt's id are bounded by [`crate::limits::STEPS_MAX`],
/// [`crate::limits::ROUNDS_MAX`] and [`crate::limits::SPLITS_MAX`]. With 64 steps, 16,384 rounds,
/// eight kinds, 2^22 tasks, 2^16 attempt numbers and eight blocks they fill 64 bits.
#[must_use]
pub fn log_block(attempt: AttemptId, number: u16) -> BlockId {
    let kind = match attempt.task.kind {
        TaskKind::Plan => 0,
        TaskKind::Map => 1,
        TaskKind::Reduce => 2,
        TaskKind::Close => 3,
        TaskKind::Commit => 4,
        TaskKind::Notify => 5,
    };
    let fields = [
        (u64::from(attempt.task.round.step), 6),
        (u64::from(attempt.task.round.round), 14),
        (kind, 3),
        (u64::from(attempt.task.index), 22),
        (u64::from(attempt.number), 16),
        (u64::from(number), 3),
    ];
    let pack = |packed: u64, (value, bits): (u64, u32)| {
        let mask = (1 << bits) - 1;
        (packed << bits) | (value & mask)
    };
    BlockId {
        dataset: log_dataset(attempt.job()),
        index: fields.into_iter().fold(0, pack),
    }
}

/// Returns the block that lists the [inputs](crate::failed_inputs) that an attempt has left out.
/// It follows the block with the text.
#[must_use]
pub fn failed_inputs_block(attempt: AttemptId) -> BlockId {
    log_block(attempt, 1)
}

/// The block number under which a worker serves a running attempt's log. Workers store a log in one
/// block, with the number 0.
const RUNNING: u16 = 7;

/// Returns the id under which a worker serves the tail of a running attempt's log. No block with
/// this id is ever stored.
#[must_use]
pub fn running_log_block(attempt: AttemptId) -> BlockId {
    log_block(attempt, RUNNING)
}

/// Returns true for the ids of [`running_log_block`].
#[must_use]
pub fn is_running_log(block: BlockId) -> bool {
    let number = u64::from(RUNNING);
    job_of_log_dataset(block.dataset).is_some() && block.index & number == number
}

/// What an attempt wrote to its standard error, as its outcome carries it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptLog {
    /// Number of bytes written, including those that weren't kept.
    pub bytes: u64,
    /// Whether some of the text wasn't kept.
    pub truncated: bool,
    /// The text in order, in blocks with the ids of [`log_block`]; at most
    /// [`crate::limits::LOG_BLOCKS_MAX`] blocks with [`crate::limits::LOG_BYTES_MAX`] in total.
    pub blocks: Vec<ReplicatedBlock>,
}

impl AttemptLog {
    /// Returns true if it has a [`failed_inputs_block`].
    #[must_use]
    pub fn lists_failed_inputs(&self) -> bool {
        self.blocks.len() > 1
    }
}

/// An attempt that has a log or failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// The attempt.
    pub attempt: AttemptId,
    /// The worker that ran it.
    pub worker: WorkerId,
    /// When its outcome was accepted, in milliseconds since 1970, by a leader's clock.
    pub at_ms: u64,
    /// How it ended.
    pub end: AttemptEnd,
    /// Number of bytes that it wrote.
    pub bytes: u64,
    /// Whether some of the text wasn't kept.
    pub truncated: bool,
    /// Why it failed, in one line; empty if it didn't.
    pub problem: String,
    /// The last part of a failed attempt's output, at most
    /// [`crate::limits::OUTPUT_TAIL_BYTES_MAX`].
    pub tail: String,
    /// The full text in order, with the workers from which it can be read now.
    pub blocks: Vec<LocatedBlock>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{RoundId, TaskId};
    use crate::limits;

    fn attempt(step: u16, round: u32, kind: TaskKind, index: u32, number: u16) -> AttemptId {
        let round = RoundId {
            job: JobId(7),
            step,
            round,
        };
        let task = TaskId { round, kind, index };
        AttemptId { task, number }
    }

    #[test]
    fn logs_of_a_job_are_found_by_its_number() {
        let dataset = log_dataset(JobId(7));
        assert_eq!(job_of_log_dataset(dataset), Some(JobId(7)));
        assert_eq!(job_of_log_dataset(DatasetId(7)), None);
    }

    #[test]
    fn every_attempt_within_the_limits_has_blocks_of_its_own() {
        let last_step = u16::try_from(limits::STEPS_MAX - 1).unwrap();
        let last_block = u16::try_from(limits::LOG_BLOCKS_MAX - 1).unwrap();
        let far = attempt(
            last_step,
            limits::ROUNDS_MAX - 1,
            TaskKind::Map,
            limits::SPLITS_MAX - 1,
            u16::MAX,
        );
        let blocks = [
            log_block(attempt(0, 0, TaskKind::Map, 0, 1), 0),
            log_block(attempt(0, 0, TaskKind::Map, 0, 1), last_block),
            log_block(attempt(0, 0, TaskKind::Map, 0, 2), 0),
            log_block(attempt(0, 0, TaskKind::Map, 1, 1), 0),
            log_block(attempt(0, 0, TaskKind::Reduce, 0, 1), 0),
            log_block(attempt(0, 1, TaskKind::Plan, 0, 1), 0),
            log_block(attempt(1, 0, TaskKind::Plan, 0, 1), 0),
            log_block(far, last_block),
        ];
        assert!(blocks.is_sorted_by(|a, b| a.index < b.index), "{blocks:?}");
        let running = running_log_block(attempt(0, 0, TaskKind::Map, 0, 1));
        assert_eq!(running, blocks[1]);
        assert!(is_running_log(running) && !is_running_log(blocks[0]));
        // No bits of the largest number were cut off.
        assert_eq!(blocks[7].index >> 58, u64::from(last_step));
    }
}
