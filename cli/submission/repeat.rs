//! Lets a line that is repeated with its `--key` end as the first one did.
//!
//! The key is looked up before anything is uploaded, and before the output is inspected: the first
//! run may have changed both. A result that the command prints is a dataset, which stays as long as
//! its job. One that it writes to a file or folder stays until it is written. So a repeated line
//! finishes what a killed one has left, and writes no result twice.

use std::path::Path;

use serde_json::{Value, json};
use vivat_client::json::timestamp;
use vivat_client::{LeaderClient, Submitted, host};
use vivat_files::output::Manifest;
use vivat_shared::commands::runs_commands;
use vivat_shared::details::TableKey;
use vivat_shared::ids::JobId;
use vivat_shared::job::OutputLocation;
use vivat_shared::keys::KeyRecord;
use vivat_shared::masking::masked_submission;
use vivat_shared::view::{JobState, JobView};
use vivat_view::details::Remark;
use vivat_view::failure::{Failure, exit};
use vivat_view::job_text::is_temporary_result;
use vivat_view::query;

use super::fetch::{Fetch, remove_fetched};
use super::reupload::further_keys;
use super::transfer::Transfer;
use crate::app::App;
use crate::datasets::{self, uploads};
use crate::draft::Draft;
use crate::draft::paths::Location;
use crate::draft::request::Request;
use crate::process::terminal;

/// The first bytes of every Parquet file.
const PARQUET_MAGIC: &[u8] = b"PAR1";

/// Returns a key that only makes the tries of one command safe.
pub fn once_key() -> String {
    format!("once-{:032x}", rand::random::<u128>())
}

/// Returns the key with which the user may repeat the line.
pub fn lasting_key(draft: &Draft) -> Option<&str> {
    if draft.request.is_unique() {
        return None;
    }
    draft.key.as_deref()
}

/// Leaves the key to the job's Delta table, because no master will remember it. A job that only
/// prints or replaces its result needs no key.
///
/// # Errors
///
/// Exit 2 if the job runs commands, which may do anything a second time, or if it reads the result
/// that it replaces.
pub fn without_cluster(draft: &mut Draft) -> Result<(), Failure> {
    let Some(key) = lasting_key(draft).map(str::to_owned) else {
        return Ok(());
    };
    if draft.steps.iter().any(runs_commands) {
        return Err(Failure::usage(
            "--key needs a cluster to remember that the job's commands have run",
        )
        .hint("name one with --cluster HOST:PORT, or leave --key out to run them each time"));
    }
    if draft.table_output().is_some_and(|table| table.is_delta) {
        let hash = draft.request.hash();
        let first_bytes = hash.iter().take(7);
        let request = first_bytes.fold(1, |sum, byte| (sum << 8) | i64::from(*byte));
        draft.details.add(&TableKey { key, request });
        return Ok(());
    }

    let own = draft.own_output();
    let host = host::identity();
    if draft
        .inputs
        .iter()
        .any(|place| own.is_named_by(&place.clone().input(&host)))
    {
        return Err(Failure::usage(
            "--key needs a cluster to remember that the job has changed its own input",
        )
        .hint("name one with --cluster HOST:PORT, write a Delta table, or leave --key out"));
    }
    Ok(())
}

/// Sets [`Draft::earlier`] if the same line has submitted a job before. A command calls this once,
/// as soon as its request is complete.
///
/// # Errors
///
/// If there is no leader.
pub async fn look_up(app: &App, draft: &mut Draft) -> Result<(), Failure> {
    if app.cluster.is_some()
        && let Some(key) = lasting_key(draft)
    {
        draft.earlier = find(&app.client()?, key, &draft.request).await?;
    }
    Ok(())
}

/// Returns the last job that a request with this key has led to.
///
/// # Errors
///
/// If there is no leader.
pub async fn find(
    client: &LeaderClient,
    key: &str,
    request: &Request,
) -> Result<Option<KeyRecord>, Failure> {
    let hash = request.hash();
    let mut found = None;
    // If a job has failed because its upload was lost, another has taken its place.
    for key in std::iter::once(key.to_owned()).chain(further_keys(key)) {
        let Some(record) = client.find_key(&key, &hash).await? else {
            continue;
        };
        if record.is_same_request != Some(true) {
            break;
        }
        found = Some(record);
        if record.state != JobState::Failed {
            break;
        }
    }
    Ok(found)
}

/// Returns the file or folder that has the result after the command, unless it is printed.
pub fn lasting_place(draft: &Draft) -> Option<&Location> {
    let place = match &draft.final_file {
        Some(file) => file,
        None if draft.is_interim => return None,
        None => draft.output.as_ref()?,
    };
    (!is_temporary_result(&place.path)).then_some(place)
}

/// Returns true if workers must write the result to a dataset, where a repeated line finds it.
pub fn keeps_result(draft: &Draft) -> bool {
    lasting_key(draft).is_some() && (draft.is_interim || lasting_place(draft).is_none())
}

/// Returns what a command that prints or fetches the result must copy, given the usual choice.
pub fn transfer(draft: &Draft, usual: Transfer) -> Transfer {
    if usual == Transfer::Nothing && (keeps_result(draft) || draft.earlier.is_some()) {
        Transfer::Output
    } else {
        usual
    }
}

/// Removes the dataset of a key's job, now that a file has the result.
pub async fn release_result(app: &App, key: &str, request: &Request) {
    if let Ok(client) = app.client()
        && let Ok(Some(record)) = find(&client, key, request).await
    {
        remove_fetched(app, &client, &record.job.to_string()).await;
    }
}

/// Stands in for the submission of a job that the masters still have. Also returns the fetch of its
/// result, unless an earlier command has done that.
///
/// # Errors
///
/// Exit 3 if the result is needed and gone, and those of [`Fetch::new`].
pub async fn resume(
    app: &App,
    client: &LeaderClient,
    draft: &mut Draft,
    job: JobId,
    waits: bool,
) -> Result<(Submitted, Option<Fetch>), Failure> {
    let submitted = Submitted {
        job,
        created: false,
    };
    let (view, Some(spec)) = client.get_submitted_job(job).await? else {
        return Ok((submitted, None));
    };
    if !waits && is_retryable(&view) {
        app.note(&format!("{job} has no result: {}", retry_advice(job)));
    }

    // These tell whether the job has failed for a lost upload.
    for input in spec.inputs_and_side_files() {
        if input
            .dataset()
            .is_some_and(|name| name.starts_with(uploads::PREFIX))
        {
            draft.inputs.push(Location {
                display: input.display.clone(),
                ..Location::parse(&input.path, "input", Path::new("/"))?
            });
        }
    }

    let is_fetched = waits && matches!(spec.output, OutputLocation::Dataset { name: None });
    if !is_fetched {
        return Ok((submitted, None));
    }
    let Some(place) = draft.output.clone() else {
        return Ok((submitted, None));
    };
    if view.state == JobState::Succeeded {
        if !has_result(client, job).await? {
            let is_there =
                lasting_place(draft).is_some_and(|place| Path::new(&place.path).exists());
            return if is_there {
                Ok((submitted, None))
            } else {
                Err(result_gone(job))
            };
        }
        let owner = vivat_view::result::owner(client, job).await?;
        if let Ok(Some(manifest)) = Manifest::read(Path::new(&place.path))
            && manifest.is_of(owner)
        {
            return Ok((submitted, None));
        }
    }
    Ok((submitted, Some(Fetch::new(place, draft, waits)?)))
}

/// Returns true if the cluster has the dataset that is named after a job.
///
/// # Errors
///
/// If there is no leader.
pub async fn has_result(client: &LeaderClient, job: JobId) -> Result<bool, Failure> {
    match client
        .get_dataset(&job.to_string())
        .await
        .map_err(Failure::from)
    {
        Ok(_) => Ok(true),
        Err(failure) if failure.exit == exit::NOT_FOUND => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Returns the failure of a line whose job has succeeded. With exit 0, a script would take the
/// missing result for an empty one.
pub fn result_gone(job: JobId) -> Failure {
    let message = format!(
        "{job} has succeeded with this key before; its result is no longer in the cluster, and \
         cannot be printed or fetched again"
    );
    Failure::new("result-gone", exit::NOT_FOUND, message)
        .hint("choose another --key to run the job again")
}

/// Returns the JSON of a job of which only the key may be left.
pub fn summary(key: &str, record: KeyRecord) -> Value {
    json!({
        "job_id": record.job.to_string(),
        "key": key,
        "state": record.state.word(),
        "finished_at": record.ended_at_ms.map(timestamp),
        "created": false,
        "is_forgotten": record.is_forgotten,
        "counters": {},
        "remarks": Vec::from_iter(record.is_forgotten.then(|| forgotten(record))),
    })
}

fn forgotten(record: KeyRecord) -> Remark {
    let when = record
        .ended_at_ms
        .map(|at_ms| format!(" at {}", timestamp(at_ms)));
    let text = format!(
        "{} has succeeded with this key{}, and is forgotten by now; it is not run again",
        record.job,
        when.unwrap_or_default()
    );
    let kind = "forgotten-job";
    Remark { kind, text }
}

/// Says that a forgotten job is not run again, also under `--quiet`.
///
/// # Errors
///
/// If standard output cannot be written.
pub fn tell_forgotten(app: &App, draft: &Draft, record: KeyRecord) -> Result<(), Failure> {
    if !app.print.is_json() {
        terminal::note(&forgotten(record).text);
        return Ok(());
    }
    let mut job = summary(draft.key.as_deref().unwrap_or_default(), record);
    job["output"] = json!(lasting_place(draft).map_or("", |place| &place.display));
    job["steps"] = json!(masked_submission(&draft.typed).steps);
    app.json(&job)
}

/// Ends a command that would wait for a forgotten job, and then print or write its result.
///
/// # Errors
///
/// Exit 3 if the result is needed.
pub async fn end_forgotten(app: &App, draft: &Draft, record: KeyRecord) -> Result<(), Failure> {
    check_delivered(app, draft, record.job).await?;
    if draft.output.is_some() || app.print.is_json() {
        return tell_forgotten(app, draft, record);
    }

    let name = record.job.to_string();
    if !has_result(&app.client()?, record.job).await? {
        return Err(result_gone(record.job));
    }
    // The first line may have asked for Parquet, to show it on a terminal.
    if draft.steps.last().is_some_and(query::is_query)
        && datasets::starts_with(app, &name, PARQUET_MAGIC).await?
    {
        return Err(not_fetched(record.job));
    }
    tell_forgotten(app, draft, record)?;
    datasets::cat(app, &name).await
}

/// Checks that the result of a forgotten job has reached its place on this machine, if it has one.
///
/// # Errors
///
/// Exit 3 if it was never fetched, or is no longer there.
pub async fn check_delivered(app: &App, draft: &Draft, job: JobId) -> Result<(), Failure> {
    if draft.output.as_ref().is_none_or(|place| place.everyone) {
        return Ok(());
    }
    if has_result(&app.client()?, job).await? {
        return Err(not_fetched(job));
    }
    if lasting_place(draft).is_none() || is_removed(draft) {
        return Err(result_gone(job));
    }
    Ok(())
}

/// Returns true if nothing is at a local output. A load without files creates no Delta table.
pub fn is_removed(draft: &Draft) -> bool {
    let is_load = draft
        .table_output()
        .is_some_and(|table| table.only_new.is_some());
    !is_load
        && lasting_place(draft)
            .is_some_and(|place| !place.everyone && !Path::new(&place.path).exists())
}

fn not_fetched(job: JobId) -> Failure {
    let message = format!(
        "{job} has succeeded with this key, and is forgotten by now; its result cannot be printed \
         or written by this line"
    );
    Failure::new("result-gone", exit::NOT_FOUND, message).hint(format!(
        "`vivat data get {job} DEST` still fetches its parts; another --key runs the job again"
    ))
}

/// Says so if a submission has created no job.
pub fn note_if_known(app: &App, submitted: Submitted) {
    if !submitted.created {
        app.note(&format!(
            "{} was submitted before with this key",
            submitted.job
        ));
    }
}

/// Names `job retry` in the failure of a repeated line, which has run nothing.
pub fn with_retry_hint(mut failure: Failure, draft: &Draft, job: &JobView) -> Failure {
    if draft.earlier.is_some() && is_retryable(job) {
        let separator = if failure.hint.is_empty() { "" } else { "; " };
        failure.hint = format!("{}{separator}{}", retry_advice(job.job_id), failure.hint);
    }
    failure
}

fn is_retryable(job: &JobView) -> bool {
    job.state.is_final() && job.state != JobState::Succeeded
}

fn retry_advice(job: JobId) -> String {
    format!("the same --key does not run it again, but `vivat job retry {job}` does")
}
