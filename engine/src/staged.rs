//! Programs whose plan appends [stages](vivat_shared::stage), and the tasks that they get.

use std::collections::BTreeMap;
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;

use vivat_shared::attempt::{Counters, InputFile};
use vivat_shared::details::Details;
use vivat_shared::job::InputFormat;
use vivat_shared::stage::{PlanBasis, ReplanReason, StageSpec};

use crate::control::CancelFlag;
use crate::control::Progress;
use crate::deleted_keys::RememberedKeys;
use crate::error::EngineError;
use crate::input::{InputOpener, WholeFile, WholeInput};
use crate::segment::SegmentCompression;
use crate::table_files::TableDefinition;
use crate::task::PartReport;

/// The plan of a survey begins with this, and no other plan does.
pub const SURVEY_MARK: &[u8] = b"vivat survey\n";

/// A program that divides its work itself.
pub trait StagedProgram {
    /// Plans the stages.
    ///
    /// # Errors
    ///
    /// See [`EngineError`].
    fn plan(&self, task: PlanTask<'_>) -> Result<PlanReport, EngineError>;

    /// Runs one task of a stage.
    ///
    /// # Errors
    ///
    /// See [`EngineError`]. The output can be used only after [`StageEnd::Done`].
    fn run(&self, task: StageTask<'_>, output: &mut dyn Write) -> Result<StageEnd, EngineError>;
}

/// What plans and stages both get from the worker.
#[derive(Debug, Clone, Copy)]
pub struct StageSetting<'t> {
    /// The step's format. Whole files mean that the user has named none.
    pub format: InputFormat,
    /// The step's parameters.
    pub parameters: &'t BTreeMap<String, String>,
    /// An existing directory, used by this attempt only.
    pub scratch: &'t Path,
    /// The memory of one slot.
    pub memory_bytes: usize,
    /// How many bad records the job may skip.
    pub skipped_max: u64,
    /// Set when the task must stop.
    pub cancel: &'t CancelFlag,
}

/// A plan attempt.
#[derive(Debug)]
pub struct PlanTask<'t> {
    /// Its surroundings.
    pub setting: StageSetting<'t>,
    /// The inputs of the step.
    pub inputs: Vec<WholeInput>,
    /// The job's split size.
    pub split_bytes: u64,
    /// The time and the cluster that it plans for. They stay the same while stages are kept.
    pub basis: PlanBasis,
    /// How many threads may read inputs.
    pub threads: NonZeroUsize,
    /// Why earlier plans were discarded, in order.
    pub reasons: &'t [ReplanReason],
    /// The job's details so far.
    pub details: &'t Details,
    /// What the worker has found at the table into which a query writes.
    pub target: Target,
    /// The parts of the step's finished surveys, by key and in the order of their tasks. Empty
    /// parts are left out.
    pub surveys: BTreeMap<u64, Vec<WholeFile>>,
    /// Whether the plan may be a further survey. Otherwise it reads by itself what they lack.
    pub may_survey: bool,
}

impl PlanTask<'_> {
    /// Returns true if tasks may guess where records begin, because no guess was wrong so far.
    #[must_use]
    pub fn may_guess(&self) -> bool {
        !self.reasons.contains(&ReplanReason::WrongGuess)
    }
}

/// What a plan knows of the Delta table into which it writes.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct Target {
    /// `None` if the table does not exist.
    pub definition: Option<TableDefinition>,
    /// With `--overwrite-schema`, the table's definition is here instead.
    pub replaced: Option<TableDefinition>,
    /// With `--only-new`: how many files are new, and how many were loaded before.
    pub files: Option<NewFiles>,
    /// With `--only-new`: what earlier loads know of that input.
    pub source: Option<LoadSource>,
    /// With `--newest-by`: the keys that earlier merges have deleted.
    pub deleted_keys: Option<RememberedKeys>,
}

/// The input of which a load reads only the new files.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct LoadSource {
    /// Its name in the query, in any letter case.
    pub name: String,
    /// [`SourceReport::columns`] of the last load that has read it.
    pub columns: Option<Vec<u8>>,
    /// The paths of JSON lines that have grown, each with the offset of its first new record.
    pub resumed: BTreeMap<String, u64>,
}

/// What a plan has learned about a [`LoadSource`].
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct SourceReport {
    /// What the values of all its loads have been. Only the table engine decodes it.
    pub columns: Vec<u8>,
    /// A hash of the names, types and notations that follow from them.
    pub types_hash: u64,
    /// How many files end within a record. `None` if the plan has not read their ends.
    pub cut_off_files: Option<u64>,
    /// The column of the result that has the name of each row's file, as SQL spells it.
    pub filename_column: Option<String>,
}

/// What `--only-new` has found.
#[derive(Debug, Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub struct NewFiles {
    /// The files that the job reads. With none, its plan has nothing to do.
    pub new: u64,
    /// The files that earlier loads have read.
    pub loaded: u64,
}

/// What a plan attempt has decided.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub struct PlanReport {
    /// The stages, in the order in which they run.
    pub stages: Vec<StageSpec>,
    /// What each of them does, for people, with a line for each operator.
    pub operators: Vec<String>,
    /// For each of them a hash of all that decides its output. No two are equal. A later plan skips
    /// a finished stage with the same key. Without keys, nothing is kept.
    pub keys: Vec<u64>,
    /// The only stage writes for the next plan, which finds its parts in [`PlanTask::surveys`].
    pub is_survey: bool,
    /// What each of their tasks gets.
    pub plan: Vec<u8>,
    /// Sums of what the plan has read.
    pub counters: Counters,
    /// What else it has to tell.
    pub details: Details,
    /// What the ledger of a load must keep.
    pub source: Option<SourceReport>,
    /// Each input as the user wrote it, with the version of a Delta table if the query names one.
    pub asked_versions: Vec<(String, Option<u64>)>,
    /// The query gives no rows whatever its tables have, as with `limit 0`.
    pub is_always_empty: bool,
}

/// One task of a stage.
#[derive(Debug)]
pub struct StageTask<'t> {
    /// Its surroundings.
    pub setting: StageSetting<'t>,
    /// See [`PlanReport::plan`].
    pub plan: &'t [u8],
    /// The stage, from 0.
    pub stage: u32,
    /// The task, from 0.
    pub task: u32,
    /// How many tasks the stage has.
    pub tasks: u32,
    /// The parts that the tasks of earlier stages wrote, by stage and in order. Empty ones are left
    /// out.
    pub written: BTreeMap<u32, Vec<InputFile>>,
    /// Opens those parts, and the files of the step's inputs.
    pub opener: Arc<dyn InputOpener + Send>,
    /// Counts its spills.
    pub spills: Arc<dyn SpillSpace>,
    /// Counts the rows that it has read.
    pub progress: Arc<Progress>,
    /// How the worker wants data compressed that only later tasks read.
    pub compression: SegmentCompression,
}

/// The part of a worker's disk that the spills of one task take.
pub trait SpillSpace: std::fmt::Debug + Send + Sync {
    /// Notes their size. Returns the size that they may reach, or `None` if they are too large.
    fn resize(&self, bytes: u64) -> Option<u64>;
}

/// How a task of a stage has ended.
#[derive(Debug)]
pub enum StageEnd {
    /// Its output is complete.
    Done(PartReport),
    /// It needs another plan, for this reason.
    Outdated(ReplanReason),
}
