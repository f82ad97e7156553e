//! Identifiers, one newtype each, with their text forms.
//!
//! Ids of replicated things (jobs, workers, epochs, attempts) are created only by `apply`, so that
//! they are the same on every master.

use std::fmt;
use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

/// A text that isn't an id of the expected form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not {expected}")]
pub struct ParseIdError {
    /// The text.
    pub text: String,
    /// The expected form, with an example.
    pub expected: &'static str,
}

fn parse_number<T: FromStr>(
    text: &str,
    prefix: &str,
    expected: &'static str,
) -> Result<T, ParseIdError> {
    text.strip_prefix(prefix)
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))
        .and_then(|digits| digits.parse().ok())
        .ok_or_else(|| ParseIdError {
            text: text.to_owned(),
            expected,
        })
}

/// A job. Ids grow in the order of submission.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("job-{_0}")]
pub struct JobId(pub u64);

impl FromStr for JobId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_number(text, "job-", "a job id like job-17").map(Self)
    }
}

/// A worker. The id belongs to its `--dir`, and stays the same when the worker registers again.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("worker-{_0}")]
pub struct WorkerId(pub u32);

impl FromStr for WorkerId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_number(text, "worker-", "a worker id like worker-3").map(Self)
    }
}

/// One registration of a worker. Requests with an older epoch are refused.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("epoch-{_0}")]
pub struct Epoch(pub u64);

impl FromStr for Epoch {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_number(text, "epoch-", "an epoch like epoch-42").map(Self)
    }
}

/// A Raft member. The id is never used again after the member's disk is lost.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("node-{_0}")]
pub struct NodeId(pub u64);

impl FromStr for NodeId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_number(text, "node-", "a node id like node-2").map(Self)
    }
}

/// A master's place in the configuration (`--id`, the StatefulSet's ordinal).
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("seat-{_0}")]
pub struct Seat(pub u32);

impl FromStr for Seat {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_number(text, "seat-", "a seat like seat-0").map(Self)
    }
}

/// A cluster. The id is created with the cluster, and every call between masters carries it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{_0:032x}")]
pub struct ClusterId(pub u128);

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterId({self})")
    }
}

impl FromStr for ClusterId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ParseIdError {
            text: text.to_owned(),
            expected: "32 hexadecimal digits",
        };
        // Each id has exactly one text: capitals and `+` would parse as numbers, but are refused.
        u128::from_str_radix(text, 16)
            .map(Self)
            .ok()
            .filter(|id| id.to_string() == text)
            .ok_or_else(error)
    }
}

/// What a task does in its round.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{}", self.word())]
pub enum TaskKind {
    /// Lists the inputs and cuts the splits.
    Plan,
    /// Maps one split.
    Map,
    /// Reduces one partition.
    Reduce,
    /// Reads a round's outputs and decides whether another follows.
    Close,
    /// Makes the job's output visible as a whole.
    Commit,
    /// Sends a notification that the job ended. A retried job ends more than once: the index says
    /// which end this is.
    Notify,
}

impl TaskKind {
    /// Returns true if the task runs in the worker's control slot, so that the end of one job never
    /// waits for tasks of another.
    #[must_use]
    pub fn is_control(self) -> bool {
        match self {
            Self::Plan | Self::Close | Self::Commit | Self::Notify => true,
            Self::Map | Self::Reduce => false,
        }
    }

    /// Returns the word used in ids and messages.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Plan => "plan",
            Self::Map => "map",
            Self::Reduce => "reduce",
            Self::Close => "close",
            Self::Commit => "commit",
            Self::Notify => "notify",
        }
    }
}

/// One round of one step of a job.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{job}.{step}.{round}")]
pub struct RoundId {
    /// The job.
    pub job: JobId,
    /// The step, from 0.
    pub step: u16,
    /// The round of the step, from 0.
    pub round: u32,
}

/// One split (map), one partition (reduce), or one of the control tasks.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{round}.{kind}-{index}")]
pub struct TaskId {
    /// The round that it belongs to.
    pub round: RoundId,
    /// What it does.
    pub kind: TaskKind,
    /// Split or partition number, from 0; 0 for control tasks of a round.
    pub index: u32,
}

impl TaskId {
    /// Returns a round's control task of this kind. There is only one.
    #[must_use]
    pub fn control(round: RoundId, kind: TaskKind) -> Self {
        Self {
            round,
            kind,
            index: 0,
        }
    }
}

/// One numbered attempt at a task; `job-17.0.0.map-3.1` in text and in file names.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{task}.{number}")]
pub struct AttemptId {
    /// The task.
    pub task: TaskId,
    /// The attempt's number, from 1. Never used twice for one task.
    pub number: u16,
}

impl AttemptId {
    /// The job that the attempt belongs to.
    #[must_use]
    pub fn job(&self) -> JobId {
        self.task.round.job
    }
}

const ATTEMPT_FORM: &str = "an attempt id like job-17.0.0.map-3.1";

impl FromStr for AttemptId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_attempt(text).ok_or_else(|| ParseIdError {
            text: text.to_owned(),
            expected: ATTEMPT_FORM,
        })
    }
}

fn parse_attempt(text: &str) -> Option<AttemptId> {
    let mut parts = text.split('.');
    let job = parts.next()?.parse().ok()?;
    let step = parts.next()?.parse().ok()?;
    let round = parts.next()?.parse().ok()?;
    let (word, index) = parts.next()?.split_once('-')?;
    let kind = [
        TaskKind::Plan,
        TaskKind::Map,
        TaskKind::Reduce,
        TaskKind::Close,
        TaskKind::Commit,
        TaskKind::Notify,
    ]
    .into_iter()
    .find(|kind| kind.word() == word)?;
    let index = index.parse().ok()?;
    let number = parts.next()?.parse().ok()?;
    if parts.next().is_some() {
        return None;
    }
    let task = TaskId {
        round: RoundId { job, step, round },
        kind,
        index,
    };
    let id = AttemptId { task, number };
    // Each id has exactly one text: `+1` and `01` would parse as numbers, but are refused.
    (id.to_string() == text).then_some(id)
}

/// One map attempt's sorted records for one partition.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{attempt}/{partition}")]
pub struct SegmentId {
    /// The map attempt that wrote it.
    pub attempt: AttemptId,
    /// The partition it is for.
    pub partition: u32,
}

/// A dataset. The id is created when its `put` begins, and never used again.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("dataset-{_0}")]
pub struct DatasetId(pub u64);

impl FromStr for DatasetId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_number(text, "dataset-", "a dataset id like dataset-4").map(Self)
    }
}

/// A block of a dataset; `dataset-4.block-17` in text. All replicas of an id have the same bytes:
/// different bytes need a different index.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{dataset}.block-{index}")]
pub struct BlockId {
    /// The dataset.
    pub dataset: DatasetId,
    /// The block's number in the dataset. Never used again for other bytes.
    pub index: u64,
}

impl FromStr for BlockId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (dataset, index) = text.split_once('.')?;
            let id = Self {
                dataset: dataset.parse().ok()?,
                index: index.strip_prefix("block-")?.parse().ok()?,
            };
            (id.to_string() == text).then_some(id)
        };
        parse().ok_or_else(|| ParseIdError {
            text: text.to_owned(),
            expected: "a block id like dataset-4.block-17",
        })
    }
}

/// A worker and its registration. Requests carry both, so that requests from an old registration
/// can be refused.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display,
)]
#[display("{worker} ({epoch})")]
pub struct WorkerEpoch {
    /// The worker.
    pub worker: WorkerId,
    /// Its registration.
    pub epoch: Epoch,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempt_id_reads_back_what_it_prints() {
        let id = AttemptId {
            task: TaskId {
                round: RoundId {
                    job: JobId(17),
                    step: 2,
                    round: 5,
                },
                kind: TaskKind::Reduce,
                index: 1_000_000,
            },
            number: 3,
        };
        assert_eq!(id.to_string(), "job-17.2.5.reduce-1000000.3");
        assert_eq!(id.to_string().parse(), Ok(id));
    }

    #[test]
    fn attempt_id_has_one_text_form_only() {
        for text in [
            "job-17.0.0.map-03.1",
            "job-+1.0.0.map-3.1",
            "job-1.0.0.map-3",
            "../x",
            "",
        ] {
            assert!(text.parse::<AttemptId>().is_err(), "{text}");
        }
    }

    #[test]
    fn cluster_id_has_one_text_form_only() {
        let id = ClusterId(0xab << 100);
        let text = id.to_string();
        assert_eq!(text.parse(), Ok(id));
        let signed = format!("+{}", &text[1..]);
        for other in [text.to_uppercase(), signed, text[1..].to_owned()] {
            assert!(other.parse::<ClusterId>().is_err(), "{other}");
        }
    }

    #[test]
    fn block_id_has_one_text_form_only() {
        let id = BlockId {
            dataset: DatasetId(4),
            index: u64::MAX,
        };
        assert_eq!(id.to_string(), "dataset-4.block-18446744073709551615");
        assert_eq!(id.to_string().parse(), Ok(id));
        for text in [
            "dataset-04.block-1",
            "dataset-4.block-+1",
            "dataset-4.block-1.",
            "dataset-4/../x",
            "",
        ] {
            assert!(text.parse::<BlockId>().is_err(), "{text}");
        }
    }
}
