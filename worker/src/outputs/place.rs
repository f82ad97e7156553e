//! Opens the directory or the prefix that a job writes to, and checks that the job may write there.

use vivat_files::output::objects::Objects;
use vivat_files::output::{Durability, Layout, Output, Prepared};
use vivat_ground::Threads;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::NotedResult;
use vivat_shared::job::OutputLocation;
use vivat_shared::table_output::TableOutput;

use super::delta::{begin_load, inspect_table};
use super::mount::{note_mount, open_directory};
use super::{job_past, output_gate, output_owner};
use crate::attempt::{Attempt, Fault};

/// Returns the job's output, after recording that this worker writes there. A dataset has none.
pub(crate) fn open_output(attempt: &Attempt<'_>) -> Result<Option<Output>, Fault> {
    let services = attempt.services;
    let owner = output_owner(attempt.grant);
    let layout = Layout::from_spec(attempt.spec);
    let (staging, output) = match &attempt.spec.output {
        OutputLocation::Dataset { .. } => return Ok(None),
        // Nothing is staged beside a Delta table, and no worker may clean up inside it.
        _ if TableOutput::from_spec(attempt.spec).is_some_and(|table| table.is_delta) => {
            return Ok(None);
        }
        OutputLocation::Objects { url } => {
            let stores = attempt.stores();
            let mut objects = Objects::new(&stores, url, owner, attempt.waiting())?;
            objects.gate = output_gate(attempt.grant);
            let output = Output::from_objects(objects, layout);
            if vivat_shared::secrets::are_named(attempt.spec) {
                services.dir.remember_job(owner.job);
                let place = (url.clone(), stores);
                services.secret_outputs.lock().insert(owner.job, place);
                return Ok(Some(output));
            }
            (url.into(), output)
        }
        OutputLocation::Directory { path, display, .. } => {
            let mut directory = open_directory(attempt, path.as_ref(), display)?;
            directory.check_mount()?;
            directory.durability = match services.dir.threads() {
                _ if services.dir.is_temporary(path.as_ref()) => Durability::Temporary,
                Threads::Own => Durability::SyncedEarly,
                Threads::Callers(_) => Durability::Synced,
            };
            (
                directory.staging(),
                Output::from_directory(directory, layout),
            )
        }
    };
    services
        .dir
        .remember_staging(owner.job, &staging)
        .map_err(attempt.disk_fault("a note of the output"))?;
    Ok(Some(output))
}

/// Like [`open_output`], for work that masters grant only if the result is no dataset.
pub(crate) fn required_output(attempt: &Attempt<'_>) -> Result<Output, Fault> {
    open_output(attempt)?
        .ok_or_else(|| Fault::internal("the job's output is a dataset, but its task names none"))
}

/// Checks that the job may write its output. For a dataset, the log decides that.
pub(crate) fn prepare_output(attempt: &Attempt<'_>) -> Result<Prepared, Fault> {
    // A statement is a job of one step, whose plan has inspected the table already.
    if TableOutput::from_spec(attempt.spec).is_some_and(|table| table.operation.is_none())
        && let Some(load) = inspect_table(attempt)?
    {
        return begin_load(attempt, load);
    }
    let Some(output) = open_output(attempt)? else {
        return Ok(Prepared::default());
    };
    let prepared = output
        .prepare(attempt.spec.overwrite)
        .map_err(|cause| attempt.unless_stopped(cause))?;
    check_past(attempt, &prepared)
        .and_then(|()| check_first_result(attempt, &prepared))
        .inspect_err(|_| output.abandon())?;
    note_mount(attempt);
    Ok(prepared)
}

/// Refuses a result of which the job cannot tell whether it should replace it. That happens only
/// after a restore. A job that has noted a result before the backup can tell.
fn check_past(attempt: &Attempt<'_>, prepared: &Prepared) -> Result<(), FailureCause> {
    let grant = attempt.grant;
    let noted = grant.details.get::<NotedResult>();
    let has_noted = noted.is_some_and(|noted| noted.retries == grant.retries);
    if attempt.id.task.round.step == 0
        && !has_noted
        && let Some(result) = &prepared.contents.result
        && let Some(reason) = job_past(grant).doubt_about(result, output_owner(grant))
    {
        let place = attempt.spec.output.display(attempt.id.job());
        return Err(FailureCause::output_conflict(&place, reason));
    }
    Ok(())
}

/// Refuses a result that has appeared since the job's first plan. Masters give the commit what the
/// latest plan of the first step has found, also after a survey or a discarded plan.
fn check_first_result(attempt: &Attempt<'_>, prepared: &Prepared) -> Result<(), FailureCause> {
    if !attempt.spec.overwrite || attempt.id.task.round.step > 0 {
        return Ok(());
    }
    let found = if prepared.contents.result.is_some() {
        prepared.replaces.as_ref()
    } else {
        None
    };
    let now = NotedResult {
        retries: attempt.grant.retries,
        hash: found.map(|identity| identity.device ^ identity.inode),
    };
    let result = prepared.contents.result.as_ref();
    let is_own_since_backup = job_past(attempt.grant).is_restored()
        && result.is_some_and(|result| result.is_of(output_owner(attempt.grant)));
    if let Some(first) = attempt.grant.details.get::<NotedResult>()
        && !is_own_since_backup
        && first.retries == now.retries
        && now.hash.is_some()
        && first.hash != now.hash
    {
        let place = attempt.spec.output.display(attempt.id.job());
        return Err(FailureCause::output_conflict(
            &place,
            "another job has written it while this one ran",
        ));
    }
    attempt.grant.tell(&now);
    Ok(())
}

/// Tells the user what a commit has had to leave beside its result.
pub(crate) fn tell_undeleted(attempt: &Attempt<'_>, output: &Output) {
    if let Some(files) = output.undeleted() {
        attempt.grant.tell(&files);
    }
}
