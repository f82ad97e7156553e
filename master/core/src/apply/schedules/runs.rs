//! Creates the jobs of schedules, and records how they end.
//!
//! A schedule has at most one active job, whether a due time, a user or a retry has started it.

use vivat_shared::caller::Caller;
use vivat_shared::cause::FailureCause;
use vivat_shared::compat::refused_run_text;
use vivat_shared::dataset::SCHEME;
use vivat_shared::details::{Inputs, ScheduledRun};
use vivat_shared::ids::JobId;
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, Visibility};
use vivat_shared::schedule::{Run, RunState, SkippedTimes};
use vivat_shared::shown::shorten;
use vivat_shared::task_settings::{self, EARLIER, REUSE};

use super::{changed, check_not_revoked, conflict, memory};
use crate::apply::effects::fail_job;
use crate::apply::{Context, describe_job, retry_job, submit_job};
use crate::command::{Advance, Due, FilledJob, Rejection, Reply};
use crate::level::Level;
use crate::limits::{QUEUED_RUNS_MAX, REASON_BYTES_MAX, REFUSED_JOB_INTERVAL_MS};
use crate::schedules::{CANNOT_TELL, RunPlan, Starter, plan_run, retry_problem, summarize};
use crate::state::{ActiveRun, Job, JobEnd, JobOrigin, Life, Outcome, QueuedRun, Schedule, State};

/// Uses up a due time, even if its job is refused: the next one must still start.
pub(super) fn fire(
    context: &mut Context<'_>,
    schedule: &Schedule,
    due: Due,
    advance: &Advance,
    filled: &Result<Box<FilledJob>, String>,
) -> Result<Reply, Rejection> {
    let first_ms = advance
        .skipped
        .first_ms
        .first()
        .copied()
        .unwrap_or(due.at_ms);
    let goes_forward = first_ms <= due.at_ms
        && advance
            .next_due_ms
            .is_none_or(|next_ms| next_ms > due.at_ms);
    if schedule.pending_ms() != Some(first_ms) || !goes_forward || schedule.active.is_some() {
        return Err(changed(schedule));
    }

    let name = &schedule.spec.name;
    let schedules = &mut context.state.schedules;
    schedules.update(name, |schedule| {
        schedule.note_window(due);
        if schedule.queue.pop_front().is_none() {
            schedule.last_due_ms = due.at_ms;
            schedule.next_due_ms = advance.next_due_ms;
            schedule.chosen_at_ms = advance.chosen_at_ms;
        }
    });
    schedules.record_skipped(
        name,
        advance.skipped.clone(),
        "a later time was due before it could start",
    );
    memory::note_spanned(context.state, name, advance);
    Ok(start(context, schedule, due, filled))
}

/// Starts the run of a due time, or records why it has none.
fn start(
    context: &mut Context<'_>,
    schedule: &Schedule,
    due: Due,
    filled: &Result<Box<FilledJob>, String>,
) -> Reply {
    act_as_owner(context, schedule);
    let key = free_key(context.state, schedule);
    match plan_run(context.state, schedule, due.at_ms, Starter::Trigger) {
        RunPlan::NewJob => {}
        RunPlan::Continue(job) => {
            let retries = context.state.job(job).map_or(0, |job| job.retries);
            let continued = continue_job(context, schedule, &format!("{key}-{retries}"), job);
            return continued.unwrap_or_else(|_| spare(context.state, schedule, due, CANNOT_TELL));
        }
        RunPlan::Refuse(reason) => return spare(context.state, schedule, due, reason),
    }
    match filled {
        Ok(filled) => {
            submit(context, schedule, &key, due, filled, false).unwrap_or_else(|refusal| {
                refuse(context, schedule, due, &filled.spec, refusal.to_string())
            })
        }
        Err(reason) => refuse(context, schedule, due, &schedule.spec.job, reason.clone()),
    }
}

/// Lists a time as skipped, because its run would append rows twice.
fn spare(state: &mut State, schedule: &Schedule, due: Due, reason: &str) -> Reply {
    let name = &schedule.spec.name;
    if schedule.memory.outcomes.get(due.at_ms).is_none() {
        memory::note_outcome(state, name, due, Outcome::Unknown);
    }
    let skipped = summarize([due.at_ms].into_iter());
    state.schedules.record_skipped(name, skipped, reason);
    Reply::Done
}

/// Starts a run that uses up no due time. A refusal goes to the caller, and is not recorded.
pub(super) fn run_by_hand(
    context: &mut Context<'_>,
    schedule: &Schedule,
    key: &str,
    due: Due,
    filled: &FilledJob,
    starter: Starter,
) -> Result<Reply, Rejection> {
    if let Some(job) = context.state.job_of_key(schedule.owner(), key) {
        let origin = context.state.schedules.origins.get(&job);
        if origin.is_none_or(|origin| origin.schedule != schedule.spec.name) {
            let key = key.to_owned();
            return Err(Rejection::KeyConflict { key, job });
        }
        return Ok(Reply::Job {
            job,
            created: false,
        });
    }
    let mut listed = schedule
        .runs
        .iter()
        .filter_map(|run| context.state.job(run.job?));
    if context.state.level >= Level::V0_7
        && let Some(continued) = listed.find(|job| job.retry_key.as_deref() == Some(key))
    {
        return Ok(Reply::Job {
            job: continued.id,
            created: false,
        });
    }
    check_not_revoked(context.state, schedule)?;
    if let Some(active) = schedule.active {
        return Err(conflict(schedule, overlap_problem(active.job)));
    }
    act_as_owner(context, schedule);
    match plan_run(context.state, schedule, due.at_ms, starter) {
        RunPlan::NewJob => submit(context, schedule, key, due, filled, true),
        RunPlan::Continue(job) => continue_job(context, schedule, key, job),
        RunPlan::Refuse(reason) => Err(conflict(schedule, reason.to_owned())),
    }
}

fn continue_job(
    context: &mut Context<'_>,
    schedule: &Schedule,
    key: &str,
    job: JobId,
) -> Result<Reply, Rejection> {
    let retried = retry_job::apply(context, key, job);
    if let Err(Rejection::NotRetryable { .. }) = retried {
        return Err(conflict(
            schedule,
            format!("{job} cannot be continued, and {CANNOT_TELL}"),
        ));
    }
    retried?;
    Ok(Reply::Job {
        job,
        created: false,
    })
}

fn overlap_problem(job: JobId) -> String {
    format!("{job} has not ended, and runs never overlap: wait for it, or cancel it")
}

/// Gives the rest of this command the rights and limits of the schedule's owner.
pub(super) fn act_as_owner(context: &mut Context<'_>, schedule: &Schedule) {
    context.caller = schedule
        .identity
        .clone()
        .map_or(Caller::Local, Caller::Known);
}

/// Returns a key for the next job that the owner has not chosen for another one.
fn free_key(state: &State, schedule: &Schedule) -> String {
    let mut key = format!("schedule-{}-{}", schedule.spec.name, state.last_job + 1);
    while state.job_of_key(schedule.owner(), &key).is_some() {
        key.push('+');
    }
    key
}

fn submit(
    context: &mut Context<'_>,
    schedule: &Schedule,
    key: &str,
    due: Due,
    filled: &FilledJob,
    is_manual: bool,
) -> Result<Reply, Rejection> {
    let mut spec = filled.spec.clone();
    add_earlier_result(context.state, &mut spec);
    let job = submit_job::create(context, key, &spec)?;
    set_origin(context.state, schedule, job, due, false);
    context
        .state
        .schedules
        .update(&schedule.spec.name, |schedule| {
            schedule.refused_age_ms = None
        });
    activate(context.state, job, is_manual);
    // As with any submission, the job runs even if there is no room for what was typed.
    describe_job::apply(context, key, &filled.submission, &schedule.spec.details).ok();
    Ok(Reply::Job { job, created: true })
}

/// Lets a job with `--reuse` read the dataset that its result replaces.
fn add_earlier_result(state: &State, spec: &mut JobSpec) {
    let OutputLocation::Dataset { name: Some(name) } = &spec.output else {
        return;
    };
    let Some(step) = spec.steps.first_mut() else {
        return;
    };
    if !task_settings::has(step, REUSE) || state.directory.named(name).is_none() {
        return;
    }
    step.parameters.insert(EARLIER.to_owned(), true.to_string());
    let path = format!("{SCHEME}{name}");
    spec.inputs.push(InputPattern {
        display: path.clone(),
        path,
        visibility: Visibility::Everyone,
    });
}

/// Records a refused run as a job that fails at once. So it is listed, and notifies like any other.
/// The refusals that follow within [`REFUSED_JOB_INTERVAL_MS`] get no job.
fn refuse(
    context: &mut Context<'_>,
    schedule: &Schedule,
    due: Due,
    spec: &JobSpec,
    mut reason: String,
) -> Reply {
    shorten(&mut reason, REASON_BYTES_MAX);
    let detail = refused_run_text(&reason);
    let age_ms = context.state.age_ms;
    if schedule
        .refused_age_ms
        .is_some_and(|last_ms| age_ms.saturating_sub(last_ms) < REFUSED_JOB_INTERVAL_MS)
    {
        return refuse_without_job(context.state, schedule, due, detail);
    }

    let Ok(job) = create_stand_in(context, schedule, spec) else {
        return refuse_without_job(context.state, schedule, due, detail);
    };

    set_origin(context.state, schedule, job, due, true);
    activate(context.state, job, false);
    context
        .state
        .schedules
        .update(&schedule.spec.name, |schedule| {
            schedule.refused_age_ms = Some(age_ms);
        });
    fail_stand_in(context, job, detail);
    Reply::Job { job, created: true }
}

/// Creates a job that only notifies. The owner's quota may be used up, so it keeps little else.
pub(super) fn create_stand_in(
    context: &mut Context<'_>,
    schedule: &Schedule,
    spec: &JobSpec,
) -> Result<JobId, Rejection> {
    let mut spec = spec.clone();
    spec.inputs.truncate(1);
    spec.side_files.clear();
    for step in &mut spec.steps {
        step.parameters
            .retain(|name, _| task_settings::NAMES.contains(&name.as_str()));
    }
    let key = free_key(context.state, schedule);
    submit_job::create_to_fail(context, &key, &spec)
}

/// Fails such a job, so that it cannot be retried.
pub(super) fn fail_stand_in(context: &mut Context<'_>, job: JobId, detail: String) {
    fail_job(context, job, FailureCause::Refused { detail });
    if let Some(Life::Ended(ended)) = context.state.job_mut(job).map(|job| &mut job.life) {
        ended.resume = None;
    }
}

fn refuse_without_job(state: &mut State, schedule: &Schedule, due: Due, reason: String) -> Reply {
    memory::note_outcome(state, &schedule.spec.name, due, Outcome::Failed);
    let run = new_run(due, None, RunState::Refused, reason);
    state.schedules.record(&schedule.spec.name, run);
    Reply::Done
}

fn set_origin(state: &mut State, schedule: &Schedule, job: JobId, due: Due, is_refused: bool) {
    let schedule = schedule.spec.name.clone();
    if let Some(reported) = state.reported_mut(job) {
        reported.lasting.add(&ScheduledRun {
            schedule: schedule.clone(),
            due_ms: due.at_ms,
            is_refused,
        });
    }
    let origin = JobOrigin {
        schedule,
        due,
        is_refused,
    };
    state.schedules.origins.insert(job, origin);
}

fn new_run(due: Due, job: Option<JobId>, state: RunState, reason: String) -> Run {
    Run {
        due_ms: due.at_ms,
        job,
        state,
        reason,
        is_manual: false,
        skipped: SkippedTimes::default(),
    }
}

/// Returns the schedule of a job. Its name may have gone to somebody else since.
fn find_schedule(state: &State, job: JobId) -> Option<(&Schedule, JobOrigin)> {
    let (schedule, origin) = state.schedules.find_by_job(job)?;
    let is_its_own = schedule.active.is_some_and(|active| active.job == job)
        || schedule.owner() == state.job(job)?.owner.as_ref();
    is_its_own.then(|| (schedule, origin.clone()))
}

/// Makes a job the active run of its schedule.
fn activate(state: &mut State, job: JobId, is_manual: bool) {
    let Some((_, origin)) = find_schedule(state, job) else {
        return;
    };
    let active = ActiveRun::new(job, state.now_ms);
    state
        .schedules
        .update(&origin.schedule, |schedule| schedule.active = Some(active));
    let run = Run {
        is_manual,
        ..new_run(origin.due, Some(job), RunState::Running, String::new())
    };
    state.schedules.record(&origin.schedule, run);
}

/// Refuses the retry of a run while its schedule has another one, or if it would append twice.
pub(in crate::apply) fn check_retry(state: &State, job: &Job) -> Result<(), Rejection> {
    let problem = find_schedule(state, job.id).and_then(|(schedule, origin)| {
        let overlap = schedule.active.map(|active| overlap_problem(active.job));
        overlap.or_else(|| retry_problem(schedule, job, origin.due.at_ms))
    });
    problem.map_or(Ok(()), |problem| {
        Err(Rejection::NotRetryable {
            job: job.id,
            problem,
        })
    })
}

/// Lets a retried job count as its run again.
pub(in crate::apply) fn note_retry(state: &mut State, job: JobId) {
    activate(state, job, true);
}

/// Records the end of a job in its schedule. A success makes the followers due.
///
/// A job that has left out inputs is a failed run, so that it raises the alarm. Its followers still
/// run: it has written its output, and no retry would start them later.
pub(in crate::apply) fn note_end(state: &mut State, job: JobId, end: &JobEnd) {
    let Some((_, origin)) = find_schedule(state, job) else {
        return;
    };
    let left_out = state
        .job(job)
        .map_or(0, |job| job.details().sums::<Inputs>().failed);
    let (run_state, mut reason) = match end {
        JobEnd::Succeeded if left_out > 0 => (
            RunState::Failed,
            format!("it has left out {left_out} of its inputs: see `vivat job show {job}`"),
        ),
        JobEnd::Succeeded => (RunState::Succeeded, String::new()),
        JobEnd::Cancelled => (RunState::Cancelled, String::new()),
        JobEnd::Failed(failure) if origin.is_refused => {
            (RunState::Refused, failure.cause.to_string())
        }
        JobEnd::Failed(failure) => (RunState::Failed, failure.cause.to_string()),
    };
    shorten(&mut reason, REASON_BYTES_MAX);
    memory::note_job(state, &origin.schedule, origin.due, job);
    let schedules = &mut state.schedules;
    schedules.update(&origin.schedule, |schedule| {
        schedule.active.take_if(|active| active.job == job)
    });
    schedules.record(
        &origin.schedule,
        new_run(origin.due, Some(job), run_state, reason),
    );
    if *end != JobEnd::Succeeded {
        return;
    }

    let queued = QueuedRun {
        due: origin.due,
        since_ms: state.now_ms,
    };
    for name in schedules.followers(&origin.schedule) {
        let schedules = &mut state.schedules;
        schedules.update(&name, |follower| follower.queue.push_back(queued));
        memory::skip_queued(state, &name, QUEUED_RUNS_MAX, "too many runs were waiting");
    }
}
