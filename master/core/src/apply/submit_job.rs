//! `SubmitJob`: accepts a job. A key returns the same job until the job is forgotten (S5).
//! With `SubmitRequest` it does so for longer, if the job has succeeded.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivat_shared::binary;
use vivat_shared::caller::Caller;
use vivat_shared::details::KeyedRequest;
use vivat_shared::identity::Name;
use vivat_shared::ids::{DatasetId, JobId, RoundId};
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, SpecError, StepSpec};
use vivat_shared::limits::{JOB_KEY_BYTES_MAX, JOB_SPEC_BYTES_MAX, REDUCERS_MAX};
use vivat_shared::view::AttemptCounts;

use super::effects::{asks_to_replace, open_output, output_name};
use super::open_dataset::check_not_of_job;
use super::{Context, check_dataset_change};
use crate::command::{Event, Rejection, Reply, not_yours};
use crate::keys::find_key;
use crate::level::Level;
use crate::limits::{JOBS_ACTIVE_MAX, OWNER_JOBS_ACTIVE_MAX, OWNER_SPEC_BYTES_MAX, SPEC_BYTES_MAX};
use crate::state::job::{hosts, writes_dataset};
use crate::state::{Active, History, Job, Life, Logs, Reuse, State};
use crate::stored;

pub(super) fn apply(
    context: &mut Context<'_>,
    key: &str,
    spec: &JobSpec,
) -> Result<Reply, Rejection> {
    // Look up the key first: a repeated submission must get the same answer, even if this version
    // would refuse its specification.
    let owner = context.owner();
    if let Some(job) = context.state.job_of_key(owner.as_ref(), key) {
        return answer_repeated(context, key, job, spec);
    }
    let job = create(context, key, spec)?;
    Ok(Reply::Job { job, created: true })
}

pub(super) fn apply_request(
    context: &mut Context<'_>,
    key: &str,
    request: &[u8],
    spec: &JobSpec,
) -> Result<Reply, Rejection> {
    context.check_level(Level::V0_6)?;
    let known = find_key(
        context.state,
        &context.caller,
        key,
        request,
        context.state.age_ms,
    );
    if let Some(known) = known.filter(|known| known.is_same_request == Some(true)) {
        return Ok(Reply::Job {
            job: known.job,
            created: false,
        });
    }

    let reply = apply(context, key, spec)?;
    if let Reply::Job { job, created: true } = reply
        && let Some(reported) = context.state.reported_mut(job)
    {
        let hash = request.to_vec();
        reported.lasting.add(&KeyedRequest { hash });
    }
    Ok(reply)
}

/// Checks and adds a job whose key is free.
pub(super) fn create(
    context: &mut Context<'_>,
    key: &str,
    spec: &JobSpec,
) -> Result<JobId, Rejection> {
    let owner = context.owner();
    let spec_bytes = check_spec(key, spec, context.state.level).map_err(Rejection::InvalidSpec)?;
    check_quota(context.state, &owner, spec_bytes)?;
    let datasets = named_datasets(context, spec.inputs.iter())?;
    let side_files = spec.side_files.iter().map(|file| &file.location);
    let side_datasets = named_datasets(context, side_files)?;
    let state = &mut *context.state;
    check_room(state, spec_bytes)?;
    let job = Job {
        datasets,
        side_datasets,
        ..new_job(state, owner, key, spec, spec_bytes)
    };
    let id = job.id;
    check_output(state, &context.caller, &job)?;
    if has_stages(spec) || (0..spec.steps.len()).any(|step| writes_dataset(spec, step)) {
        state.directory.check_datasets()?;
    }
    state.last_job = id.0;
    open_datasets(state, &job);
    state.insert_job(job);
    open_output(context, id);
    context.made.push(id);
    context.events.push(Event::JobChanged { job: id });
    Ok(id)
}

/// Adds a job without checking it or opening its datasets. The caller must fail it at once.
pub(super) fn create_to_fail(
    context: &mut Context<'_>,
    key: &str,
    spec: &JobSpec,
) -> Result<JobId, Rejection> {
    let bytes = binary::size(spec);
    let spec_bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    check_room(context.state, spec_bytes)?;
    let job = new_job(context.state, context.owner(), key, spec, spec_bytes);
    let id = job.id;
    context.state.last_job = id.0;
    context.state.insert_job(job);
    Ok(id)
}

fn new_job(state: &State, owner: Option<Name>, key: &str, spec: &JobSpec, spec_bytes: u32) -> Job {
    let id = JobId(state.last_job + 1);
    let first = RoundId {
        job: id,
        step: 0,
        round: 0,
    };
    Job {
        id,
        key: Arc::from(key),
        owner,
        spec: Arc::new(spec.clone()),
        spec_bytes,
        datasets: Vec::new(),
        side_datasets: Vec::new(),
        host: hosts(spec).first().map(|host| (*host).clone()),
        submitted_at_ms: state.now_ms,
        submitted_age_ms: state.age_ms,
        started_at_ms: None,
        counts: AttemptCounts::default(),
        reduce_resets: 0,
        reuse: Reuse::default(),
        outline: Arc::default(),
        stopped_stage: None,
        result_lifetime: crate::state::Lifetime::Permanent,
        counters: BTreeMap::new(),
        kept_stages: Default::default(),
        reported: crate::state::Reported::default(),
        input_bytes: 0,
        history: History::default(),
        skipped_records: 0,
        skipped: Vec::new(),
        logs: Logs::default(),
        endings: 0,
        notice: None,
        retries: 0,
        retry_key: None,
        begun_age_ms: state.age_ms,
        numbers: 0,
        life: Life::Active(Box::new(Active::new(first, spec, state.age_ms, 0))),
    }
}

/// Refuses a job if its owner would exceed a limit.
pub(super) fn check_quota(
    state: &State,
    owner: &Option<Name>,
    spec_bytes: u32,
) -> Result<(), Rejection> {
    let Some(name) = owner else {
        return Ok(());
    };
    let usage = state.owners.usage(owner);
    let limit = if usage.jobs >= OWNER_JOBS_ACTIVE_MAX {
        format!("{OWNER_JOBS_ACTIVE_MAX} jobs of {name} that have not ended")
    } else if usage.spec_bytes + u64::from(spec_bytes) > OWNER_SPEC_BYTES_MAX {
        format!("{OWNER_SPEC_BYTES_MAX} bytes of the specifications of jobs of {name}")
    } else {
        return Ok(());
    };
    Err(Rejection::Limit { limit })
}

/// Checks that the owner has room for an output, and the caller may replace what has its name.
pub(super) fn check_output(state: &State, caller: &Caller, job: &Job) -> Result<(), Rejection> {
    stored::check_start(state, job)?;
    let there = output_name(job).and_then(|name| state.directory.named(&name));
    let Some(there) = there else {
        return Ok(());
    };
    if !asks_to_replace(state, job, there) {
        let name = there.spec.name.clone();
        return Err(Rejection::DatasetExists { name });
    }
    check_dataset_change(state, caller, there)
}

/// Returns the datasets that the locations name, in their order. The job is bound to these ids,
/// even if a name later refers to another dataset.
fn named_datasets<'a>(
    context: &Context<'_>,
    locations: impl Iterator<Item = &'a InputPattern>,
) -> Result<Vec<DatasetId>, Rejection> {
    let resolve = |name: &str| {
        let known = context.state.directory.named(name);
        let known = known.ok_or_else(|| Rejection::UnknownDatasetName(name.to_owned()))?;
        if !context.state.may_read(&context.caller, known) {
            return Err(not_yours(format!("`{name}`")));
        }
        Ok(known.id)
    };
    locations
        .filter_map(InputPattern::dataset)
        .map(resolve)
        .collect()
}

/// Adds the job to the readers of its datasets, so that they can't be deleted (S15).
fn open_datasets(state: &mut State, job: &Job) {
    for dataset in job.reads() {
        state
            .directory
            .update(dataset, |known| known.readers.insert(job.id));
    }
}

fn answer_repeated(
    context: &Context<'_>,
    key: &str,
    job: JobId,
    spec: &JobSpec,
) -> Result<Reply, Rejection> {
    let same = context
        .state
        .job(job)
        .is_some_and(|known| *known.spec == *spec && known.owner == context.owner());
    if same {
        return Ok(Reply::Job {
            job,
            created: false,
        });
    }
    Err(Rejection::KeyConflict {
        key: key.to_owned(),
        job,
    })
}

fn has_stages(spec: &JobSpec) -> bool {
    spec.steps.iter().any(StepSpec::has_stages)
}

/// Checks a submission. Returns the size of the specification.
///
/// # Errors
///
/// Returns an error that names the first wrong field.
pub fn check_spec(key: &str, spec: &JobSpec, level: Level) -> Result<u32, SpecError> {
    let fail = |field: &str, problem: String| {
        Err(SpecError {
            field: field.to_owned(),
            problem,
        })
    };
    if key.is_empty() || key.len() > JOB_KEY_BYTES_MAX {
        return fail("key", format!("1 to {JOB_KEY_BYTES_MAX} bytes"));
    }
    spec.validate()?;
    if level >= Level::V0_5 {
        vivat_shared::secrets::check(spec)?;
    }
    if level < Level::V0_3 && has_stages(spec) {
        // Masters of older releases refuse it with these words, and all must answer alike.
        return fail("reducers", format!("1 to {REDUCERS_MAX}"));
    }
    if let OutputLocation::Dataset { name: Some(name) } = &spec.output {
        check_not_of_job(name)?;
    }
    if hosts(spec).len() > 1 {
        let problem = "plain paths of one machine, so that a worker can see them all; \
                       paths that every worker sees are written file:///x";
        return fail("input", problem.to_owned());
    }
    let bytes = binary::size(spec);
    if bytes > JOB_SPEC_BYTES_MAX {
        return fail("input", format!("{JOB_SPEC_BYTES_MAX} bytes for the whole"));
    }
    Ok(u32::try_from(bytes).unwrap_or(u32::MAX))
}

/// Refuses a job for which the cluster has no room.
fn check_room(state: &State, spec_bytes: u32) -> Result<(), Rejection> {
    if state.active.len() >= JOBS_ACTIVE_MAX {
        return Err(Rejection::Limit {
            limit: format!("{JOBS_ACTIVE_MAX} jobs that have not ended"),
        });
    }
    if state.spec_bytes + u64::from(spec_bytes) > SPEC_BYTES_MAX {
        return Err(Rejection::Limit {
            limit: format!("{SPEC_BYTES_MAX} bytes of all jobs' specifications"),
        });
    }
    Ok(())
}
