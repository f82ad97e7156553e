//! Builds what users and scripts see of jobs and workers. Only the leader knows some fields, such
//! as the age of a heartbeat. It fills them in itself.

mod attempts;
mod demand;
mod faults;
mod find;
mod mark;
mod owner_limits;
mod schedules;
mod statement;
mod tasks_waiting;
mod timeline;
mod waiting;
mod worker_queues;

use vivat_shared::cause::JobFailure;
use vivat_shared::compat;
use vivat_shared::ids::JobId;
use vivat_shared::submission::Submission;
use vivat_shared::view::{
    JobState, JobView, RunningCounts, TaskCounts, WaitingOnWorkers, WorkerState, WorkerView,
};

use crate::scheduler::LivenessView;
use crate::state::{Active, Ended, Job, JobEnd, Life, Notice, Phase, State, Worker};

pub use attempts::{AttemptReader, Step, held_ms, running};
pub use demand::{DEMAND_ROWS_MAX, slot_demand};
pub use find::{JobsFound, TextSearch, with_failed_inputs};
pub use mark::JobMark;
pub use owner_limits::limits;
pub use schedules::{ScheduleCounts, needs_attention, schedule, schedule_counts};
pub use tasks_waiting::tasks_waiting;
pub use timeline::{
    PartitionSizes, TimelineFacts, clock_time_ms, elections, facts, inputs, leaders, timeline,
};
pub use waiting::{explain, reached_limit, wait_reason};
pub use worker_queues::{QueueExplanation, WaitingTasks, explain_queues, waiting_on_workers};

/// Returns one job; `None` if it is unknown or forgotten.
#[must_use]
pub fn job(state: &State, job: JobId, liveness: &LivenessView) -> Option<JobView> {
    let known = state.job(job)?;
    let typed = state.submission(job).cloned();
    Some(JobView {
        submission: typed.unwrap_or_else(|| Submission::of_spec(&known.spec)),
        rounds: known.history.view(),
        skipped: known.skipped.clone(),
        stages: known.outline.to_vec(),
        statement: statement::whole(&known.spec),
        ..view_of(state, known, liveness)
    })
}

/// Returns what a list shows of a job. It leaves out the history, because a thousand histories
/// would make the answer too large.
fn view_of(state: &State, job: &Job, liveness: &LivenessView) -> JobView {
    let progress = match &job.life {
        Life::Active(active) => active_progress(active),
        Life::Ended(ended) => ended_progress(ended),
    };
    let failure = failure(job);
    let mut counters = job.counters.clone();
    compat::add_details(&mut counters, &job.reported.details());
    let mut attempts = job.counts;
    attempts.reruns_of_completed += job.reported.query_tasks_discarded;
    JobView {
        job_id: job.id,
        owner: job.owner.clone(),
        shared_with: state.shares.of_job(job.id).cloned(),
        key: job.key.to_string(),
        name: job.spec.name.clone(),
        programs: job
            .spec
            .steps
            .iter()
            .map(|step| step.program.clone())
            .collect(),
        state: job.state(),
        reason: reason(state, job, failure.as_ref(), liveness),
        failure,
        submitted_at_ms: job.submitted_at_ms,
        started_at_ms: job.started_at_ms,
        finished_at_ms: progress.finished_at_ms,
        step: progress.step,
        round: progress.round,
        phase: progress.phase.to_owned(),
        map: progress.maps,
        reduce: progress.reduces,
        // Only the leader knows what runs in a slot. It fills this in.
        waiting_on_workers: WaitingOnWorkers::default(),
        attempts,
        counters,
        details: job.details(),
        input_bytes: job.input_bytes,
        output: job.spec.output.display(job.id),
        output_path: job.spec.output.path().unwrap_or_default().to_owned(),
        priority: job.spec.priority,
        rounds: Vec::new(),
        skipped: Vec::new(),
        retries: job.retries,
        tasks_kept: job.tasks_kept(),
        tasks_reused: job.reuse.tasks_reused,
        input_changed: job.reuse.input_changed,
        reduce_resets: job.reduce_resets,
        short_blocks: short_blocks(state, job),
        notify: job.notice.as_ref().map(Notice::view),
        // Workers report these to the leader, not to the log. The leader fills them in.
        statuses: Vec::new(),
        running_counts: RunningCounts::default(),
        current_stage: state
            .running_stage(job)
            .or_else(|| job.stopped_stage.clone()),
        stages: Vec::new(),
        statement: statement::beginning(&job.spec),
        comment: job.spec.comment.clone(),
        source: job.spec.source.clone(),
        // The other fields may be long, and a list doesn't need them.
        submission: Submission {
            submitted_by: submitted_by(state, job.id).to_owned(),
            ..Submission::default()
        },
    }
}

fn failure(job: &Job) -> Option<JobFailure> {
    match &job.life {
        Life::Active(_) => None,
        Life::Ended(ended) => match &ended.end {
            JobEnd::Failed(failure) => Some(failure.as_ref().clone()),
            JobEnd::Succeeded | JobEnd::Cancelled => None,
        },
    }
}

/// Counts the blocks of a job's result that lack copies, unless the result is about to be fetched.
/// Whoever runs a cluster of one worker expects no second copy.
fn short_blocks(state: &State, job: &Job) -> u32 {
    if state.workers().nth(1).is_none() {
        return 0;
    }
    state
        .result_dataset(job)
        .filter(|result| result.lifetime == crate::state::Lifetime::Permanent)
        .map_or(0, |result| {
            crate::placement::shortages(state, result).short_blocks
        })
}

/// Says why a job waits or has failed.
fn reason(
    state: &State,
    job: &Job,
    failure: Option<&JobFailure>,
    liveness: &LivenessView,
) -> String {
    let step = failure.and_then(|failure| failure.attempt);
    let step = step.and_then(|attempt| job.spec.steps.get(usize::from(attempt.task.round.step)));
    let program = step.map(|step| step.program.as_str());
    match (failure, job.state()) {
        (Some(failure), _) => job.with_doubt(failure.describe_for(job.id, program)),
        (None, JobState::Queued | JobState::Running) => wait_reason(state, job.id, liveness)
            .map_or_else(String::new, |reason| reason.word().to_owned()),
        (None, JobState::Succeeded | JobState::Failed | JobState::Cancelled) => {
            job.with_doubt(String::new())
        }
    }
}

fn submitted_by(state: &State, job: JobId) -> &str {
    let typed = state.submission(job);
    typed.map_or("", |typed| &typed.submitted_by)
}

/// How far a job has come.
struct Progress {
    step: u16,
    round: u32,
    phase: &'static str,
    maps: TaskCounts,
    reduces: TaskCounts,
    finished_at_ms: Option<u64>,
}

fn active_progress(active: &Active) -> Progress {
    let round = active.round();
    let phase = match active.phase {
        Phase::Plan => "plan",
        Phase::Work if round.maps.all_completed() => "reduce",
        Phase::Work => "map",
        Phase::Close => "close",
        Phase::Commit => "commit",
    };
    Progress {
        step: round.id.step,
        round: round.id.round,
        phase,
        maps: round.maps.counts(),
        reduces: round.reduces.counts(),
        finished_at_ms: None,
    }
}

fn ended_progress(ended: &Ended) -> Progress {
    Progress {
        step: ended.round.step,
        round: ended.round.round,
        phase: "",
        maps: ended.maps,
        reduces: ended.reduces,
        finished_at_ms: Some(ended.at_ms),
    }
}

/// Returns how many jobs are queued, running and ended. Scans only the active jobs, because there
/// may be thousands of ended ones.
#[must_use]
pub fn job_counts(state: &State) -> [u64; 3] {
    let active = state.active.iter().filter_map(|job| state.job(*job));
    let queued = active.filter(|job| job.state() == JobState::Queued).count();
    let active = state.active.len();
    [queued, active - queued, state.jobs.len() - active].map(|count| count as u64)
}

/// Returns all workers that are remembered. `last_heartbeat_ms` is `None`, because only the leader
/// knows it.
#[must_use]
pub fn workers(state: &State) -> Vec<WorkerView> {
    state
        .workers()
        .map(|worker| worker_view(state, worker))
        .collect()
}

/// Returns the state of a worker that users see, and why it is lost or has stopped.
#[must_use]
pub fn worker_state<'w>(state: &State, worker: &'w Worker) -> (WorkerState, &'w str) {
    if state.has_stopped(worker.id) {
        (WorkerState::Stopped, "it was drained")
    } else {
        worker.shown_state()
    }
}

fn worker_view(state: &State, worker: &Worker) -> WorkerView {
    let health = state.health().get(worker.id).cloned();
    let (state, reason) = worker_state(state, worker);
    WorkerView {
        worker_id: worker.id,
        epoch: worker.epoch,
        state,
        address: worker.info.address.clone(),
        pid: worker.info.pid,
        slots: worker.info.slots,
        // Workers are granted more attempts than they have slots, to prefetch work.
        busy: worker.held().min(worker.info.slots),
        last_heartbeat_ms: None,
        score: worker.throughput.score(),
        labels: worker.info.labels.clone(),
        reason: reason.to_owned(),
        health,
    }
}
