//! `RetryJob`: continues a failed or cancelled job from the round that did not end. The job keeps
//! its id, its history and its logs. New attempts get numbers that the job has never used, so late
//! reports of old attempts are refused (S4). `effects::reuse` gives it its finished tasks back.

use std::sync::Arc;

use vivat_shared::caller::Caller;
use vivat_shared::details::Details;
use vivat_shared::identity::{Access, Identity, Role};
use vivat_shared::ids::{DatasetId, JobId, RoundId};
use vivat_shared::limits::JOB_KEY_BYTES_MAX;

use super::effects::{drop_kept_stages, drop_kept_tasks, drop_notice, let_go, open_output};
use super::submit_job::{check_output, check_quota};
use super::{Context, check_job_change, schedules};
use crate::command::{Event, Rejection, Reply, not_yours};
use crate::level::Level;
use crate::limits::{JOBS_ACTIVE_MAX, RETRY_NUMBER_MAX};
use crate::state::{
    Active, Job, JobEnd, Life, Lifetime, Resume, State, StoredBroadcast, TaskTable,
};

pub(super) fn apply(context: &mut Context<'_>, key: &str, id: JobId) -> Result<Reply, Rejection> {
    let known = context.state.job(id).ok_or(Rejection::UnknownJob(id))?;
    check_job_change(context.state, &context.caller, known)?;
    if known.retry_key.as_deref() == Some(key) {
        let step = known.round_id().step;
        return Ok(Reply::Retried { step });
    }
    let resume = check(context, known, key)?;
    schedules::check_retry(context.state, known)?;
    let start = start_of(context.state, &resume);
    let step = start.step;
    drop_notice(context, id);
    begin(context, id, key, resume, start);
    schedules::note_retry(context.state, id);
    context.events.push(Event::JobRetried { job: id });
    context.events.push(Event::JobChanged { job: id });
    Ok(Reply::Retried { step })
}

fn check(context: &Context<'_>, job: &Job, key: &str) -> Result<Resume, Rejection> {
    let state = &*context.state;
    let refuse = |problem: &str| Rejection::NotRetryable {
        job: job.id,
        problem: problem.to_owned(),
    };
    // Only its schedule knows whether a run's rows are there by now.
    let anew = match state.schedules.origins.get(&job.id) {
        Some(origin) => format!("see `vivat schedule show {}`", origin.schedule),
        None => "submit it again".to_owned(),
    };
    if key.is_empty() || key.len() > JOB_KEY_BYTES_MAX {
        return Err(refuse("the retry's key has no or too many bytes"));
    }
    let ended = match &job.life {
        Life::Active(_) => return Err(refuse("it has not ended")),
        Life::Ended(ended) => ended,
    };
    let resume = match (&ended.end, &ended.resume) {
        (JobEnd::Succeeded, _) => return Err(refuse("it succeeded")),
        (JobEnd::Failed(_) | JobEnd::Cancelled, None) => {
            return Err(refuse(&format!("nothing of it is left: {anew}")));
        }
        (JobEnd::Failed(_) | JobEnd::Cancelled, Some(resume)) => resume,
    };
    if job.numbers > RETRY_NUMBER_MAX {
        return Err(refuse(&format!(
            "the numbers of its attempts are used up: {anew}"
        )));
    }
    let is_there = |dataset: &&DatasetId| {
        let known = state.directory.get(**dataset);
        known.is_some_and(|known| known.sealed.is_some())
    };
    let mut given = resume.datasets.iter().chain(&resume.side_datasets);
    if let Some(gone) = given.find(|dataset| !is_there(dataset)) {
        let problem = format!("{gone}, which it reads, was removed: {anew}");
        return Err(refuse(&problem));
    }
    let caller = on_behalf(&context.caller, job);
    check_inputs(state, &caller, resume)?;
    check_output(state, &caller, job)?;
    if state.active.len() >= JOBS_ACTIVE_MAX {
        return Err(Rejection::Limit {
            limit: format!("{JOBS_ACTIVE_MAX} jobs that have not ended"),
        });
    }
    check_quota(state, &job.owner, job.spec_bytes)?;
    state.directory.check_datasets()?;
    Ok(resume.as_ref().clone())
}

/// Returns the caller whose rights apply to a retry. The job keeps its owner, so a retry through a
/// share runs with the owner's rights.
fn on_behalf(caller: &Caller, job: &Job) -> Caller {
    match &job.owner {
        Some(owner) if !caller.is_admin() => Caller::Known(Identity {
            role: Role::Client(Access::Submit),
            name: owner.clone(),
        }),
        Some(_) | None => caller.clone(),
    }
}

/// Refuses a retry that would read datasets that are no longer shared with the caller.
fn check_inputs(state: &State, caller: &Caller, resume: &Resume) -> Result<(), Rejection> {
    if state.level < Level::V0_2 {
        return Ok(());
    }
    let given = resume.datasets.iter().chain(&resume.side_datasets);
    let mut given = given.filter_map(|dataset| state.directory.get(*dataset));
    match given.find(|dataset| !state.may_read(caller, dataset)) {
        Some(dataset) => Err(not_yours(format!("`{}`", dataset.spec.name))),
        None => Ok(()),
    }
}

/// Returns the round that did not end, if all intermediate datasets that it needs can be read.
/// Otherwise returns the first round of the job, which needs none.
fn start_of(state: &State, resume: &Resume) -> RoundId {
    if !resume.let_go
        && resume
            .owned()
            .into_iter()
            .all(|dataset| state.is_readable(dataset))
    {
        return resume.round;
    }
    RoundId {
        step: 0,
        round: 0,
        ..resume.round
    }
}

fn begin(context: &mut Context<'_>, id: JobId, key: &str, resume: Resume, start: RoundId) {
    let state = &mut *context.state;
    let age_ms = state.age_ms;
    let goes_on = start == resume.round && !resume.let_go;
    let owned = resume.owned();
    let Some(job) = state.job_mut(id) else {
        return;
    };
    let from = job.numbers;
    let commit = resume.commit.filter(|_| goes_on);
    let commits = commit.is_some();
    let mut active = match commit {
        Some(mut active) => {
            active.commit = TaskTable::new(1, from);
            active
        }
        None => {
            let mut active = Box::new(Active::new(start, &job.spec, age_ms, from));
            active.replaces = resume.replaces;
            if goes_on {
                active.handed_on = resume.handed_on;
                active.kept = resume.kept;
                active.before = resume.before;
            }
            active
        }
    };
    // The result of the earlier commit can no longer be determined.
    active.unsettled = resume.unsettled;
    if !commits {
        job.history.forget_from(start);
        job.forget_outline(start.step);
        job.stopped_stage = None;
        job.counters.clone_from(&active.before.counters);
        job.skipped_records = active.before.skipped_records;
        job.reported.begin_again(goes_on);
    }
    job.reported.failure = Details::default();
    job.life = Life::Active(active);
    job.datasets = resume.datasets;
    job.side_datasets = resume.side_datasets;
    job.retries = job.retries.saturating_add(1);
    job.reuse.checks_input = job.reuse.fingerprint.is_some() && !commits;
    job.reuse.tasks_reused = 0;
    job.reuse.input_changed = false;
    // The client that would have fetched the result is gone.
    job.result_lifetime = Lifetime::Permanent;
    job.retry_key = Some(Arc::from(key));
    job.begun_age_ms = age_ms;
    let reads = job.reads();
    let deadline_ms = job.deadline_age_ms();
    if let Some(deadline_ms) = deadline_ms {
        state.timeouts.insert((deadline_ms, id));
    }
    state.active.insert(id);
    state.ended.retain(|ended| *ended != id);
    for dataset in &reads {
        state
            .directory
            .update(*dataset, |known| known.readers.insert(id));
    }
    for dataset in owned {
        if !reads.contains(&dataset) {
            let_go(context, id, dataset);
        }
    }
    if !goes_on {
        drop_kept_stages(context, id);
        drop_kept_tasks(context, id);
    }
    if !commits {
        open_output(context, id);
    }
}

/// If too many ended jobs keep intermediate datasets for a retry, deletes those of the oldest jobs.
pub(super) fn bound_kept(context: &mut Context<'_>) {
    let keeping = |id: &JobId| {
        let job = context.state.job(*id);
        let resume = job.and_then(Job::resume);
        resume.is_some_and(|resume| !resume.owned().is_empty())
    };
    let keeping: Vec<JobId> = context
        .state
        .ended
        .iter()
        .copied()
        .filter(keeping)
        .collect();
    let beyond = keeping.len().saturating_sub(crate::limits::RESUMABLE_MAX);
    for id in keeping.into_iter().take(beyond) {
        drop_intermediates(context, id);
    }
}

/// Deletes what an ended job has computed and keeps for a retry. A retry then begins anew.
pub(super) fn drop_intermediates(context: &mut Context<'_>, id: JobId) {
    let owned = context
        .state
        .job(id)
        .and_then(Job::resume)
        .map(Resume::owned);
    if let Some(resume) = context.state.job_mut(id).and_then(Job::resume_mut) {
        resume.let_go = true;
        resume.commit = None;
        resume.handed_on = StoredBroadcast::Nothing;
        resume.kept.clear();
    }
    drop_kept_tasks(context, id);
    for dataset in owned.into_iter().flatten() {
        let_go(context, id, dataset);
    }
}
