//! The stages of a job's queries, as people see them: those that are done, run and wait.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use vivat_shared::details::{EarlyStageTasks, Inputs, StageReads, SurveyOutline};
use vivat_shared::shown::thousands;
use vivat_shared::stage::{PROGRAMS, metrics};
use vivat_shared::view::{JobState, JobView, RoundView, TaskCounts};

use crate::quantity::{ByteSize, TimeSpan};

/// A stage is skewed if its slowest task takes this many times as long as the median one,
const SKEWED_RATIO: u64 = 3;
/// and at least this much longer.
const SKEWED_MS: u64 = 1_000;

/// How far a stage is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, derive_more::Display)]
#[serde(rename_all = "lowercase")]
#[display(rename_all = "lowercase")]
pub enum StageState {
    /// The stage has not begun: one that it reads is unfinished, or other stages fill the slots.
    #[default]
    Waiting,
    /// Its tasks run, or wait for slots.
    Running,
    /// All of its tasks are done.
    Succeeded,
    /// The job has failed in it.
    Failed,
    /// The job was cancelled in it, or has failed in a stage beside it.
    Cancelled,
    /// The job has ended before it.
    Skipped,
    /// It was done, but the query was planned again.
    Discarded,
    /// An earlier plan has run it, so it has no tasks in this one.
    Kept,
}

/// One stage. A figure is `None` until a task has reported it.
#[derive(Debug, Default, Serialize)]
pub struct Stage {
    /// Its step, from 0.
    pub step: u16,
    /// The round in the ids of its tasks.
    pub round: u32,
    /// Its number in its plan, from 1.
    pub number: u64,
    /// How far it is.
    pub state: StageState,
    /// It reads the inputs for the plan, and belongs to no plan's stages.
    #[serde(rename = "survey")]
    pub is_survey: bool,
    /// The round in which it ran, if it was kept.
    kept_from_round: Option<u64>,
    /// The numbers of the stages that it reads.
    pub reads: Vec<u64>,
    /// What it does, in order.
    pub operators: Vec<String>,
    /// Its tasks; 0 until it begins.
    pub tasks: u64,
    /// Those that are done.
    pub tasks_done: u64,
    rows_read: Option<u64>,
    fetched_bytes: Option<u64>,
    requests: Option<u64>,
    rows: Option<u64>,
    bytes: Option<u64>,
    spilled_bytes: Option<u64>,
    elapsed_ms: Option<u64>,
    cpu_ms: Option<u64>,
    median_task_ms: Option<u64>,
    longest_task_ms: Option<u64>,
}

impl Stage {
    /// Takes the figures of a round whose tasks are all done.
    fn measure(&mut self, round: &RoundView) {
        (self.step, self.round) = (round.step, round.round);
        self.state = StageState::Succeeded;
        self.number = count(round, metrics::STAGE).unwrap_or(1);
        self.is_survey = count(round, metrics::SURVEY).is_some();
        self.kept_from_round = count(round, metrics::KEPT_FROM_ROUND);
        if self.kept_from_round.is_some() {
            self.state = StageState::Kept;
            return;
        }
        self.tasks = count(round, metrics::TASKS).unwrap_or(0);
        self.tasks_done = self.tasks;
        self.rows_read = count(round, metrics::ROWS_READ);
        self.rows = count(round, metrics::ROWS);
        self.bytes = count(round, metrics::BYTES);
        self.spilled_bytes = count(round, metrics::SPILLED_BYTES);
        self.elapsed_ms = Some(round.elapsed_ms);
        self.cpu_ms = count(round, metrics::CPU_MS);
        self.median_task_ms = count(round, metrics::MEDIAN_TASK_MS);
        self.longest_task_ms = count(round, metrics::LONGEST_TASK_MS);
    }

    /// Returns its state, if its job is in it or has ended in it.
    fn open_state(&self, job: &JobView) -> StageState {
        match job.state {
            JobState::Queued | JobState::Running => StageState::Running,
            JobState::Succeeded => StageState::Succeeded,
            JobState::Failed if failed_round(job) == self.round => StageState::Failed,
            JobState::Failed | JobState::Cancelled => StageState::Cancelled,
        }
    }

    /// Makes it the first stage that a job is in, or has ended in.
    fn make_current(&mut self, job: &JobView) {
        self.state = self.open_state(job);
        (self.tasks, self.tasks_done) = (job.reduce.total.into(), job.reduce.completed.into());
        self.rows_read = running(job).map(|stage| stage.rows_read);
    }

    /// Returns a value that the stages of one plan share.
    pub fn plan(&self) -> (u16, u64) {
        (
            self.step,
            (u64::from(self.round) + 1).saturating_sub(self.number),
        )
    }

    /// Returns true if one task has kept the stage waiting.
    pub fn is_skewed(&self) -> bool {
        self.median_task_ms
            .zip(self.longest_task_ms)
            .is_some_and(|(median_ms, longest_ms)| {
                longest_ms >= (median_ms * SKEWED_RATIO).max(median_ms + SKEWED_MS)
            })
    }

    /// Returns the figures that are known, with their labels.
    pub fn figures(&self) -> Vec<(&'static str, String)> {
        let size = |bytes| ByteSize(bytes).to_string();
        let time = |ms| TimeSpan::from_ms(ms).to_string();
        let tasks = format!(
            "{} of {}",
            thousands(self.tasks_done),
            thousands(self.tasks)
        );
        let skew = self
            .median_task_ms
            .zip(self.longest_task_ms)
            .filter(|_| self.tasks_done > 1)
            .map(|(median_ms, longest_ms)| {
                format!("{:.1}×", longest_ms.max(1) as f64 / median_ms.max(1) as f64)
            });
        let figures = [
            ("tasks", (self.tasks > 0).then_some(tasks)),
            ("rows in", self.rows_read.map(thousands)),
            ("fetched", self.fetched_bytes.map(size)),
            ("requests", self.requests.map(thousands)),
            ("rows out", self.rows.map(thousands)),
            ("written", self.bytes.map(size)),
            ("time", self.elapsed_ms.map(time)),
            ("processor", self.cpu_ms.map(time)),
            ("spilled", self.spilled_bytes.map(size)),
            ("skew", skew),
        ];
        figures
            .into_iter()
            .filter_map(|(label, figure)| Some((label, figure?)))
            .collect()
    }
}

fn count(round: &RoundView, name: &str) -> Option<u64> {
    #[expect(clippy::cast_possible_truncation, reason = "it was a count")]
    round.metrics.get(name).map(|it| it.value() as u64)
}

/// Returns true if a step of the job may have stages.
pub fn has_stages(job: &JobView, step: u16) -> bool {
    is_query(job, step) || job.details.get::<Inputs>().is_some()
}

/// Returns true if the job's current or last step runs as stages. Their tasks are reduces only to
/// masters.
pub fn is_staged(job: &JobView) -> bool {
    has_stages(job, job.step) && job.map.total == 0
}

fn is_stage(job: &JobView, round: &RoundView) -> bool {
    has_stages(job, round.step) && count(round, metrics::STAGE).is_some()
}

/// Returns the finished rounds that are not stages.
pub fn other_rounds(job: &JobView) -> Vec<RoundView> {
    job.rounds
        .iter()
        .filter(|round| !is_stage(job, round))
        .cloned()
        .collect()
}

/// Returns the stages of the job's queries, in order. After a new plan, the numbers begin again.
pub fn of_queries(job: &JobView) -> Vec<Stage> {
    let mut stages = all(job);
    stages.retain(|stage| is_query(job, stage.step));
    stages
}

fn is_query(job: &JobView, step: u16) -> bool {
    job.programs
        .get(usize::from(step))
        .is_some_and(|program| PROGRAMS.contains(&program.as_str()))
}

/// Also returns the stages of steps without a shuffle.
fn all(job: &JobView) -> Vec<Stage> {
    let mut stages = BTreeMap::<(u16, u32), Stage>::new();
    for plan in job.stages.chunk_by(|one, next| one.step == next.step) {
        for (outline, number) in plan.iter().zip(1..) {
            let stage = Stage {
                step: outline.step,
                round: outline.round,
                number,
                state: if job.state.is_final() {
                    StageState::Skipped
                } else {
                    StageState::Waiting
                },
                reads: outline
                    .reads
                    .iter()
                    .map(|read| u64::from(*read) + 1)
                    .collect(),
                operators: outline.operators.lines().map(str::to_owned).collect(),
                ..Stage::default()
            };
            stages.insert((stage.step, stage.round), stage);
        }
    }
    if let Some(round) = &job.current_stage {
        stages
            .entry((round.step, round.round))
            .or_default()
            .measure(round);
    }
    if let Some(stage) = stages.get_mut(&(job.step, job.round)) {
        stage.make_current(job);
    }
    for round in job.rounds.iter().filter(|round| is_stage(job, round)) {
        stages
            .entry((round.step, round.round))
            .or_default()
            .measure(round);
    }

    let latest: BTreeMap<u16, u64> = stages.values().map(Stage::plan).collect();
    let lasting = lasting_rounds(job);
    for stage in stages.values_mut() {
        let (step, plan) = stage.plan();
        let is_replaced = latest[&step] != plan || (step == job.step && job.phase == "plan");
        let ran_in = stage.kept_from_round.unwrap_or(stage.round.into());
        if is_replaced && !lasting.contains(&(step, ran_in)) {
            stage.state = StageState::Discarded;
        }
    }
    add_details(job, stages.values_mut());
    stages.into_values().collect()
}

/// Adds what workers and masters have told about the stages.
fn add_details<'s>(job: &JobView, stages: impl Iterator<Item = &'s mut Stage>) {
    let mut by_key: BTreeMap<String, &mut Stage> = stages
        .map(|stage| (StageReads::stage_key(stage.step, stage.round), stage))
        .collect();
    for reads in job.details.all::<StageReads>() {
        if let Some(stage) = by_key.get_mut(&reads.stage) {
            (stage.fetched_bytes, stage.requests) = (Some(reads.bytes), Some(reads.requests));
        }
    }
    for early in job.details.all::<EarlyStageTasks>() {
        if let Some(stage) = by_key.get_mut(&early.stage) {
            stage.state = stage.open_state(job);
            (stage.tasks, stage.tasks_done) = (early.total.into(), early.completed.into());
        }
    }
    for outline in job.details.all::<SurveyOutline>() {
        if let Some(stage) = by_key.get_mut(&outline.stage) {
            stage.operators = outline.operators.lines().map(str::to_owned).collect();
        }
    }
}

/// Returns the steps and rounds whose work counts although a plan has followed them: surveys, and
/// the stages that the latest plan has kept.
pub(crate) fn lasting_rounds(job: &JobView) -> BTreeSet<(u16, u64)> {
    let planned: BTreeSet<(u16, u32)> = job
        .stages
        .iter()
        .map(|stage| (stage.step, stage.round))
        .collect();
    let mut lasting = BTreeSet::new();
    for round in job.rounds.iter().filter(|round| is_stage(job, round)) {
        if count(round, metrics::SURVEY).is_some() {
            lasting.insert((round.step, round.round.into()));
        } else if let Some(from) = count(round, metrics::KEPT_FROM_ROUND)
            && planned.contains(&(round.step, round.round))
        {
            lasting.insert((round.step, from));
        }
    }
    lasting
}

/// Returns the reduces of the current round, or the tasks of all stages of its step so far.
pub fn tasks(job: &JobView) -> TaskCounts {
    let finished: u64 = all(job)
        .iter()
        .filter(|stage| {
            stage.step == job.step
                && stage.round != job.round
                && stage.state == StageState::Succeeded
        })
        .map(|stage| stage.tasks)
        .sum();
    let finished = u32::try_from(finished).unwrap_or(0);
    let mut sum = TaskCounts {
        total: job.reduce.total + finished,
        completed: job.reduce.completed + finished,
        ..job.reduce
    };
    for early in job.details.all::<EarlyStageTasks>() {
        let running = if job.state.is_final() {
            0
        } else {
            early.running
        };
        sum.total += early.total;
        sum.idle += early.total.saturating_sub(running + early.completed);
        sum.running += running;
        sum.completed += early.completed;
    }
    sum
}

/// The first stage of a query that has not finished.
pub(crate) struct RunningStage {
    pub(crate) number: u64,
    pub(crate) stages: u64,
    pub(crate) rows_read: u64,
    pub(crate) is_survey: bool,
}

/// Returns the round of the attempt that has failed the job. Without one, that is the job's round.
pub(crate) fn failed_round(job: &JobView) -> u32 {
    let failed = job.failure.as_ref().and_then(|failure| failure.attempt);
    failed.map_or(job.round, |attempt| attempt.task.round.round)
}

pub(crate) fn running(job: &JobView) -> Option<RunningStage> {
    let round = job
        .current_stage
        .as_ref()
        .filter(|round| is_query(job, round.step))?;
    Some(RunningStage {
        is_survey: count(round, metrics::SURVEY).is_some(),
        number: count(round, metrics::STAGE)?,
        stages: count(round, metrics::STAGES)?,
        rows_read: count(round, metrics::ROWS_READ)
            .unwrap_or(0)
            .saturating_add(job.running_counts.records),
    })
}
