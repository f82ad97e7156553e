//! How far a job has come, as it is shown.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use vivat_client::JobChange;
use vivat_shared::attempt::counters::{MAP_INPUT_BYTES, settled};
use vivat_shared::commands::EACH_PROGRAM;
use vivat_shared::details::{EarlyStageTasks, Inputs};
use vivat_shared::shown::thousands;
use vivat_shared::view::{JobState, JobView, RoundView, TaskCounts};

use crate::failed_inputs::{self, InputCounts};
use crate::format::now_ms;
use crate::quantity::{ByteSize, TimeSpan, counted};
use crate::stages::{self, RunningStage};

/// The length of a whole bar.
pub const WHOLE: u64 = 1_000;

/// How far a query or a step without a shuffle is, in its own units.
pub struct Position {
    /// Like `stage 2 of 5, 1,000 rows read` or `37 of 200 files, 2 failed`.
    pub text: String,
    /// The part of [`WHOLE`] that is done. Each stage has an equal share.
    pub done: u64,
}

impl Position {
    /// Returns `None` for maps and reduces, and for a query of which no stage runs.
    pub fn new(job: &JobView) -> Option<Self> {
        if let Some(stage) = stages::running(job) {
            return Some(Self::in_query(job, &stage));
        }
        if job.step > 0 || job.details.sums::<Inputs>().total.is_none() {
            return None;
        }

        let counts = InputCounts::new(job);
        // Other programs may take a large file in several pieces.
        let unit = if job.programs.first()? == EACH_PROGRAM {
            "files"
        } else {
            "inputs"
        };
        let mut text = format!(
            "{} of {} {unit}",
            thousands(counts.done()),
            thousands(counts.total)
        );
        for (count, what) in [(counts.reused, "reused"), (counts.failed, "failed")] {
            if count > 0 {
                text += &format!(", {} {what}", thousands(count));
            }
        }
        Some(Self {
            text,
            done: share(counts.done(), counts.total),
        })
    }

    fn in_query(job: &JobView, stage: &RunningStage) -> Self {
        let tasks = share(job.reduce.completed.into(), job.reduce.total.into());
        let unit = if stage.rows_read == 1 { "row" } else { "rows" };
        let rows = format!("{} {unit}", thousands(stage.rows_read));
        if stage.is_survey {
            let text = format!("surveying the input, {rows} read");
            return Self { text, done: tasks };
        }

        let current = format!("stage {} of {}, {rows} read", stage.number, stage.stages);
        let beside = job.details.all::<EarlyStageTasks>().count() as u64;
        let stages_after_current = stages::failed_round(job).saturating_sub(job.round);
        let text = if stages_after_current > 0 {
            let failed = stage.number + u64::from(stages_after_current);
            format!("stage {failed} of {}", stage.stages)
        } else if beside > 0 {
            format!("{current}, beside {}", counted(beside, "other stage"))
        } else {
            current
        };
        // A later stage counts only in its turn: a list of jobs does not tell which have finished.
        let done = stage.number.saturating_sub(1) * WHOLE + tasks;
        Self {
            text,
            done: done / stage.stages.max(1),
        }
    }
}

/// Returns a part of [`WHOLE`].
pub fn share(done: u64, all: u64) -> u64 {
    done.min(all)
        .saturating_mul(WHOLE)
        .checked_div(all)
        .unwrap_or(0)
}

/// Says how fast the first phase of the current round has been, and how long it still takes at that
/// rate. Nothing tells how long later phases will take.
pub fn pace(job: &JobView) -> Option<String> {
    let (tasks, what) = match job.map.total {
        0 if stages::running(job).is_some() => (job.reduce, "stage"),
        0 => (job.reduce, "tasks"),
        _ => (job.map, "maps"),
    };
    // The time before a retry would count as running time.
    if job.state != JobState::Running || job.retries > 0 || tasks.completed == tasks.total {
        return None;
    }
    let earlier_ms: u64 = job.rounds.iter().map(|it| it.elapsed_ms).sum();
    let elapsed_ms = match &job.current_stage {
        Some(stage) => stage.elapsed_ms,
        None => now_ms().checked_sub(job.started_at_ms? + earlier_ms)?,
    }
    .max(1);
    let elapsed = Duration::from_millis(elapsed_ms);
    let left = TimeSpan(
        elapsed
            .checked_div(tasks.completed)?
            .saturating_mul(tasks.total - tasks.completed),
    );
    let bytes = job
        .counters
        .get(MAP_INPUT_BYTES)
        .filter(|_| job.rounds.is_empty() && !stages::is_staged(job));
    let rate = match bytes.map(|bytes| bytes.saturating_mul(1_000) / elapsed_ms) {
        Some(rate @ 1_024..) => format!("{}/s", ByteSize(rate)),
        _ => format!(
            "{:.2} tasks/s",
            f64::from(tasks.completed) / elapsed.as_secs_f64()
        ),
    };
    Some(format!(
        "{rate}, about {} left for the {what}",
        left.coarse()
    ))
}

/// Says in a list of jobs what maps and reduces do not tell. It is empty if they tell all.
pub fn in_list(job: &JobView) -> String {
    Position::new(job)
        .map(|position| position.text)
        .or_else(|| failed_inputs::summary(job))
        .unwrap_or_default()
}

/// Returns the maps and the reduces for a list of jobs, like `3/8`. Stages have neither.
pub fn maps_and_reduces(job: &JobView) -> [String; 2] {
    [job.map, job.reduce].map(|tasks| {
        if stages::is_staged(job) {
            "-".to_owned()
        } else {
            format!("{}/{}", tasks.completed, tasks.total)
        }
    })
}

/// What changes while a job runs.
#[derive(Serialize)]
pub(crate) struct Progress<'a> {
    job_id: String,
    state: JobState,
    reason: &'a str,
    phase: &'a str,
    step: u16,
    round: u32,
    pub(crate) map: Tasks,
    pub(crate) reduce: Tasks,
    counters: BTreeMap<String, i128>,
    input_counts: Option<InputCounts>,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(job: &'a JobView) -> Self {
        let tasks = |counts, waiting_on_workers| Tasks {
            counts,
            waiting_on_workers,
        };
        Self {
            job_id: job.job_id.to_string(),
            state: job.state,
            reason: &job.reason,
            phase: &job.phase,
            step: job.step,
            round: job.round,
            map: tasks(job.map, job.waiting_on_workers.maps),
            reduce: tasks(job.reduce, job.waiting_on_workers.reduces),
            counters: settled(&job.counters),
            input_counts: Some(InputCounts::new(job)).filter(|counts| counts.total > 0),
        }
    }
}

#[derive(Serialize, derive_more::Display)]
#[display(
    "{} of {} done, {} running, {waiting_on_workers} waiting on workers, {} not granted yet",
    counts.completed, counts.total, counts.running.saturating_sub(*waiting_on_workers), counts.idle
)]
pub(crate) struct Tasks {
    #[serde(flatten)]
    pub(crate) counts: TaskCounts,
    pub(crate) waiting_on_workers: u32,
}

/// One change of a job that is watched.
#[derive(Serialize)]
pub struct Change<'a> {
    at: String,
    #[serde(flatten)]
    progress: Progress<'a>,
    leader_id: u32,
    term: u64,
}

impl<'a> Change<'a> {
    /// Gives the change the present time.
    pub fn new(change: &'a JobChange) -> Self {
        Self {
            at: jiff::Timestamp::now().to_string(),
            progress: Progress::new(&change.job),
            leader_id: change.leader_seat,
            term: change.term,
        }
    }
}

/// A round that is over.
#[derive(Serialize)]
pub struct Round {
    step: u16,
    round: u32,
    seconds: f64,
    metrics: BTreeMap<String, f64>,
}

impl Round {
    /// Converts the time and the metrics to plain numbers.
    pub fn new(round: &RoundView) -> Self {
        let metrics = round.metrics.iter();
        Self {
            step: round.step,
            round: round.round,
            seconds: Duration::from_millis(round.elapsed_ms).as_secs_f64(),
            metrics: metrics.map(|it| (it.0.clone(), it.1.value())).collect(),
        }
    }
}
