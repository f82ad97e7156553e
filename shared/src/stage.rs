//! Steps whose plan appends stages, as a query's does.
//!
//! A stage is a round without maps and without a shuffle. Its tasks count as reduces. They read
//! splits of the step's input, which the plan names, and the outputs of earlier stages. Each output
//! is a dataset that keeps its partitions. Masters know which stage reads which, and nothing of
//! what a task does with its input.
//!
//! A survey is a plan of one stage, in which all workers read the inputs for the planner. The step
//! is planned again after it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::attempt::{Broadcast, ClosedBroadcast, Counters, OutputIdentity, PlanFindings};
use crate::ids::DatasetId;
use crate::job::JobSpec;
use crate::limits::{REDUCERS_MAX, STAGES_MAX};
use crate::timeline::KillReason;

/// The programs whose steps may have stages. Only the first one always has.
pub const PROGRAMS: [&str; 4] = [crate::query::PROGRAM, "group-by", "join", "sort"];

/// The parameter of a job's last step that makes each part a file of its own, with this suffix.
pub const PART_SUFFIX: &str = "part-suffix";

/// Why a plan was discarded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplanReason {
    /// A task has run out of memory.
    OutOfMemory,
    /// The types came from a sample, and a task has failed.
    WrongTypes {
        /// What the task has said.
        error: String,
        /// The input file that it could not read, as the user wrote it.
        file: Option<String>,
    },
    /// A worker would make another plan than the stored one.
    OtherVersion,
    /// No worker has an earlier stage's output.
    LostStage,
    /// A task has guessed wrongly where its first record of CSV begins.
    WrongGuess,
    /// The spills of a task have filled the disk.
    DiskFull,
    /// The query has read the table to which it appends, and its commit has found other rows.
    TableChanged,
    /// A disk was full while stages ran before their turn. The next plan's stages run in order.
    EarlyStages,
    /// Only a later release knows the reason. This is its text.
    Unknown(String),
}

impl ReplanReason {
    /// Returns why the attempts of the plan are killed.
    #[must_use]
    pub fn kill_reason(&self) -> KillReason {
        match self {
            Self::OutOfMemory => KillReason::OutOfMemory,
            Self::WrongTypes { .. } => KillReason::WrongTypes,
            Self::OtherVersion => KillReason::OtherVersion,
            Self::LostStage => KillReason::LostStage,
            Self::WrongGuess => KillReason::WrongGuess,
            Self::DiskFull => KillReason::DiskFull,
            Self::TableChanged => KillReason::TableChanged,
            Self::EarlyStages => KillReason::EarlyStages,
            Self::Unknown(_) => KillReason::Unknown,
        }
    }

    /// Returns true if the tasks of the next plan must need less room.
    #[must_use]
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::OutOfMemory | Self::DiskFull)
    }

    /// Returns what a task has said. It may be empty.
    #[must_use]
    pub fn error(&self) -> &str {
        match self {
            Self::WrongTypes { error, .. } | Self::Unknown(error) => error,
            Self::OutOfMemory
            | Self::OtherVersion
            | Self::LostStage
            | Self::WrongGuess
            | Self::DiskFull
            | Self::EarlyStages
            | Self::TableChanged => "",
        }
    }
}

const SUFFIX_BYTES_MAX: usize = 16;

/// The names of the metrics that a finished stage has in its job's history.
pub mod metrics {
    /// Its number, from 1.
    pub const STAGE: &str = "stage";
    /// How many stages its plan has.
    pub const STAGES: &str = "stages";
    /// How many tasks it had.
    pub const TASKS: &str = "tasks";
    /// The rows that they wrote.
    pub const ROWS: &str = "rows";
    /// The bytes that they wrote.
    pub const BYTES: &str = "bytes";
    /// The rows that they read, from tables and from earlier stages.
    pub const ROWS_READ: &str = "rows_read";
    /// The bytes that they spilled to disk.
    pub const SPILLED_BYTES: &str = "spilled_bytes";
    /// Their CPU time.
    pub const CPU_MS: &str = "cpu_ms";
    /// How long the median task ran.
    pub const MEDIAN_TASK_MS: &str = "median_task_ms";
    /// How long the slowest task ran.
    pub const LONGEST_TASK_MS: &str = "longest_task_ms";
    /// The round of an earlier plan in which it ran. Only a stage that was kept has this.
    pub const KEPT_FROM_ROUND: &str = "kept_from_round";
    /// 1. Only a survey has this.
    pub const SURVEY: &str = "survey";
}

/// The output of an earlier stage, as a later one reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageInput {
    /// The stage that writes it, from 0.
    pub stage: u32,
    /// Each task reads all of it. Otherwise a task reads its own partitions.
    pub is_whole: bool,
}

/// Lets one task read several partitions, if they turn out to be small.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Merging {
    /// How many tasks can run at once.
    pub slots: u32,
    /// Less input is not worth another task.
    pub bytes_min: u64,
    /// More input may not fit a task's memory.
    pub bytes_max: u64,
}

/// One stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageSpec {
    /// The most tasks that it has, 1 to [`REDUCERS_MAX`].
    pub tasks_max: u32,
    /// The outputs that it reads.
    pub inputs: Vec<StageInput>,
    /// `None` if it always has `tasks_max` tasks.
    pub merging: Option<Merging>,
}

impl StageSpec {
    /// Returns the number of its tasks, if the inputs that it reads by partition have this size.
    #[must_use]
    pub fn tasks(&self, bytes: u64) -> u32 {
        let Some(merging) = self.merging else {
            return self.tasks_max;
        };
        let slots = u64::from(merging.slots.max(1));
        let needed = bytes.div_ceil(merging.bytes_max.max(1));
        let tasks = match needed.div_ceil(slots).min(u64::from(REDUCERS_MAX)) {
            0 | 1 => needed.max(bytes.div_ceil(merging.bytes_min.max(1)).min(slots)),
            // Plans have such a number of partitions, so each task gets equally many.
            waves => slots * waves.next_power_of_two(),
        };
        let tasks = u32::try_from(tasks).unwrap_or(u32::MAX);
        tasks.min(self.tasks_max).max(1)
    }
}

/// What the plan attempt of such a step reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedPlan {
    /// Each comes after those that it reads. The last one writes the step's output.
    pub stages: Vec<StageSpec>,
    /// The program's own plan, which every task gets. It is stored like a broadcast.
    pub plan: ClosedBroadcast,
    /// The size of the step's input.
    pub input_bytes: u64,
    /// Sums of what the plan has read itself.
    pub counters: Counters,
    /// The output that is there now, if `overwrite` allows replacing it.
    pub replaces: Option<OutputIdentity>,
    /// What a retry needs to know.
    pub findings: PlanFindings,
    /// What each stage does, for people, with a line for each operator. It may be empty.
    #[serde(skip)]
    pub operators: Vec<String>,
    /// `None` if no later plan can use these stages. The log has it in its list of added fields.
    #[serde(skip)]
    pub identity: Option<PlanIdentity>,
}

/// What lets a later plan of the step use the finished stages of this one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanIdentity {
    /// For each stage a hash of all that decides its output, with the keys of its inputs.
    pub keys: Vec<u64>,
    /// The only stage writes for the next plan, and not the step's output.
    pub is_survey: bool,
    /// What the plan has assumed.
    pub basis: PlanBasis,
}

impl PlanIdentity {
    /// Returns true if each of so many stages has a key of its own.
    fn fits(&self, stages: usize) -> bool {
        self.keys.len() == stages
            && BTreeSet::from_iter(&self.keys).len() == stages
            && (stages == 1 || !self.is_survey)
    }
}

/// What a plan assumes of the time and the cluster. Another plan gets the same stages only if it
/// assumes the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PlanBasis {
    /// What `now()` is, in nanoseconds since 1970.
    pub now_ns: i64,
    /// How many tasks can run at once.
    pub slots: u32,
    /// The memory of one slot.
    pub slot_bytes: u64,
}

/// What a stage does, for people.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StageOutline {
    /// Its step, from 0.
    pub step: u16,
    /// The round as which it runs.
    pub round: u32,
    /// The stages whose outputs it reads, from 0.
    pub reads: Vec<u32>,
    /// A line for each operator, in the order in which rows pass them.
    pub operators: String,
}

impl StagedPlan {
    /// Returns true if the stages are within their limits, and each reads only earlier ones.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let is_sound = |(number, stage): (u32, &StageSpec)| {
            (1..=REDUCERS_MAX).contains(&stage.tasks_max)
                && stage.inputs.iter().all(|input| input.stage < number)
        };
        (1..=STAGES_MAX).contains(&self.stages.len())
            && (0..).zip(&self.stages).all(is_sound)
            && self
                .identity
                .as_ref()
                .is_none_or(|identity| identity.fits(self.stages.len()))
    }
}

/// The work of a plan attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanWork {
    /// The datasets that the job's inputs name, in the order of the inputs.
    pub datasets: Vec<DatasetId>,
    /// The dataset of an earlier step, if the step reads that instead of the job's inputs.
    pub previous: Option<DatasetId>,
    /// Number of slots that can run the stages.
    pub slots: u32,
    /// Where a plan is stored that is too large to be inline, as the partition 0.
    pub output: DatasetId,
    /// The old spelling of the step's discarded plans, and of the versions of the job's tables.
    pub reasons: Vec<String>,
    /// Whether CSV of any dialect may be divided: all workers can read such splits.
    pub may_split_dialects: bool,
    /// That of the earlier plans, if the job keeps stages of theirs.
    pub basis: Option<PlanBasis>,
    /// The outputs of the step's surveys, by key.
    pub surveys: BTreeMap<u64, DatasetId>,
    /// Whether the plan may be a further survey.
    pub may_survey: bool,
    /// Whether CSV may be cut at any offset: all workers can find the records of such splits.
    pub may_cut_anywhere: bool,
}

/// The work of one task of a stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageWork {
    /// The stage, from 0.
    pub stage: u32,
    /// How many tasks it has.
    pub tasks: u32,
    /// The program's own plan.
    pub plan: Broadcast,
    /// The datasets in which the step's input is.
    pub datasets: Vec<DatasetId>,
    /// The outputs that it reads, by stage.
    pub written: BTreeMap<u32, DatasetId>,
    /// The dataset that its output goes to, if any.
    pub output: Option<DatasetId>,
}

/// Returns true if parts can have this suffix, like `.csv.gz`.
#[must_use]
pub fn is_suffix(suffix: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase());
    let words = suffix.strip_prefix('.').map(|words| words.split('.'));
    suffix.len() <= SUFFIX_BYTES_MAX && words.is_some_and(|mut words| words.all(is_word))
}

/// Returns what the names of a job's parts end with. It is empty unless they are files of their
/// own.
#[must_use]
pub fn part_suffix(spec: &JobSpec) -> &str {
    let last = spec.steps.last().filter(|step| step.has_stages());
    let suffix = last.and_then(|step| step.parameters.get(PART_SUFFIX));
    suffix.filter(|it| is_suffix(it)).map_or("", String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_partitions_share_tasks_and_large_ones_fill_whole_waves() {
        let stage = StageSpec {
            tasks_max: 48,
            inputs: Vec::new(),
            merging: Some(Merging {
                slots: 6,
                bytes_min: 10,
                bytes_max: 100,
            }),
        };
        let tasks = [0, 10, 11, 59, 600, 601, 1_201, u64::MAX].map(|bytes| stage.tasks(bytes));
        assert_eq!(tasks, [1, 1, 2, 6, 6, 12, 24, 48]);
    }

    #[test]
    fn suffix_is_never_a_path() {
        assert!(is_suffix(".csv.gz"));
        for suffix in ["", ".", "csv", "./x", ".a/../b", "..", ".1"] {
            assert!(!is_suffix(suffix), "{suffix}");
        }
    }
}
