//! Uploads the files of a drafted job, submits it, and waits for it if the command asks for that.

use std::path::Path;

use vivat_client::{LeaderClient, Submitted, host};
use vivat_shared::details::KeyedRequest;
use vivat_shared::input_list;
use vivat_shared::job::{JobSpec, OutputLocation};
use vivat_shared::view::JobState;
use vivat_view::failure::Failure;
use vivat_view::quantity::TimeSpan;

use super::fetch::{Fetch, until_fetched};
use super::first_worker::choose_transfer;
use super::fit::{check_level, note_missing_secrets};
use super::remarks::note_early;
use super::reupload::Reupload;
use super::transfer::{Attendance, Transfer, needs_upload};
use super::upload::{UploadScope, upload};
use super::{input_names, repeat};
use crate::app::App;
use crate::app::ended_job::summary;
use crate::app::follow::{end_of, follow};
use crate::app::progress::Progress;
use crate::datasets::uploads::Uploads;
use crate::draft::{Draft, piped};
use crate::process::signals::Interrupt;

/// Submits a drafted job and prints its id. If it `waits`, it does so for at most `timeout`.
/// The draft must have been through [`repeat::look_up`].
///
/// # Errors
///
/// What the cluster refuses, and the job's failure.
pub async fn submit_as(
    app: &App,
    mut draft: Draft,
    waits: bool,
    timeout: Option<TimeSpan>,
) -> Result<(), Failure> {
    if let Some(record) = draft.earlier.filter(|record| record.is_forgotten) {
        if waits {
            repeat::check_delivered(app, &draft, record.job).await?;
        }
        repeat::tell_forgotten(app, &draft, record)?;
        return app.lines((!app.print.is_json()).then_some(record.job));
    }
    note_missing_secrets(app, &draft.secrets.names).await?;
    let client = app.client()?;
    note_early(app, &mut draft);
    let is_file = |path: &&Path| !piped::is_piped(path);
    let files: Vec<&Path> = draft.files_of_this_host().filter(is_file).collect();
    let attendance = if waits {
        Attendance::Waits
    } else {
        Attendance::Detaches
    };
    let (transfer, time_left) =
        choose_transfer(app, &client, &draft, &files, attendance, timeout).await?;
    let mut reupload = Reupload::new(&draft);
    let (mut job, fetched) = loop {
        let (submitted, fetched) =
            upload_and_submit(app, &client, &mut draft, transfer, waits).await?;
        reupload.remove_obsolete(&client).await;
        let id = submitted.job;
        repeat::note_if_known(app, submitted);
        if !waits {
            return app.show(&submitted, id, &id.to_string());
        }
        if !app.print.is_json() {
            app.data(&format!("{id}\n"))?;
        }
        let time_left = reupload.time_left(time_left);
        let waiting = async {
            let progress = Progress::new(app);
            let mut interrupt = Interrupt::new()?;
            let ended = follow(app, &client, id, time_left, progress, &mut interrupt).await?;
            end_of(id, timeout, ended)
        };
        let job = if fetched.is_some() {
            until_fetched(app, &client, id, waiting).await?
        } else {
            waiting.await?
        };
        match reupload.next_draft(app, &client, &draft, &job).await {
            Some(next) => draft = next,
            None => break (job, fetched),
        }
    };
    if let Some(fetch) = &fetched {
        fetch.add_details(&client, &mut job).await;
    }
    app.job_json(&client, &job).await?;
    let ended = vivat_view::failed_inputs::check(&client, &job).await;
    if job.state != JobState::Succeeded {
        return ended.map_err(|failure| repeat::with_retry_hint(failure, &draft, &job));
    }
    app.note(&summary(&job));
    if let Some(fetch) = fetched {
        fetch.run(app, &client, &job).await?;
    }
    ended
}

/// Copies local files to the cluster as `transfer` says, and submits the job. Also returns the
/// output's location if it is local and no worker can write there: the caller must fetch the result
/// when the job is done.
///
/// # Errors
///
/// Those of [`Fetch::new`], [`upload`] and [`submit_draft`].
pub async fn upload_and_submit(
    app: &App,
    client: &LeaderClient,
    draft: &mut Draft,
    transfer: Transfer,
    waits: bool,
) -> Result<(Submitted, Option<Fetch>), Failure> {
    if let Some(earlier) = draft.earlier {
        return repeat::resume(app, client, draft, earlier.job, waits).await;
    }
    check_level(client, draft).await?;
    let needs_upload = transfer == Transfer::Everything;
    let needs_fetch = transfer != Transfer::Nothing;
    let in_place = if needs_fetch {
        paths_in_place(client, draft).await?
    } else {
        Vec::new()
    };
    let host = host::identity();
    let output = draft.output.clone();
    let (output, fetched) = match output {
        Some(place) if needs_fetch && !place.everyone && !in_place.contains(&place.path) => {
            if draft.reuses() {
                return Err(Failure::usage(format!(
                    "--reuse: no worker can read `{}`",
                    place.display
                ))
                .hint(
                    "use --output vivat://NAME, and fetch it with `vivat data get`; or start a \
                     worker here that has it in --files",
                ));
            }
            let fetch = Fetch::new(place, draft, waits)?;
            (OutputLocation::Dataset { name: None }, Some(fetch))
        }
        Some(place) => (place.output(&host), None),
        None => (OutputLocation::Dataset { name: None }, None),
    };
    let brought = if needs_upload {
        upload_scope(client, draft, &in_place).await?
    } else {
        UploadScope::Piped
    };
    let mut uploads = Uploads::new(draft.key.as_deref());
    let submitted = async {
        upload(app, &mut uploads, draft, brought).await?;
        send(client, &mut uploads, draft, &draft.spec(output, &host)?).await
    }
    .await;
    if submitted.is_ok() && !needs_upload {
        // Masters that know no uploads can retry such a job, too, if its names stay.
        uploads.keep(input_names::PREFIX);
    }
    uploads.release(client, submitted.is_ok()).await;
    Ok((submitted?, fetched))
}

/// Returns the local paths that must not be uploaded. Fails unless one worker can open them all.
async fn paths_in_place(client: &LeaderClient, draft: &Draft) -> Result<Vec<String>, Failure> {
    let mut paths = Vec::new();
    for (path, failure) in draft.paths_needed_in_place() {
        paths.push(path);
        let so_far: Vec<&Path> = paths.iter().map(Path::new).collect();
        if needs_upload(client, &so_far).await? {
            return Err(failure);
        }
    }
    Ok(paths)
}

/// Keeps the side folders out of an upload, if one worker can open them and the paths `in_place`.
async fn upload_scope<'p>(
    client: &LeaderClient,
    draft: &Draft,
    in_place: &'p [String],
) -> Result<UploadScope<'p>, Failure> {
    let folders = draft
        .side_files
        .iter()
        .filter(|(_, place)| place.is_local_folder());
    let paths = folders.map(|(_, place)| &place.path).chain(in_place);
    let paths: Vec<&Path> = paths.map(Path::new).collect();
    Ok(if needs_upload(client, &paths).await? {
        UploadScope::AllBut(in_place)
    } else {
        UploadScope::AllButSideFoldersAnd(in_place)
    })
}

/// Submits a job whose files need no upload.
///
/// # Errors
///
/// If the cluster refuses the job, or has no leader.
pub async fn submit_draft(
    client: &LeaderClient,
    draft: &Draft,
    spec: &JobSpec,
) -> Result<Submitted, Failure> {
    check_level(client, draft).await?;
    let mut uploads = Uploads::new(draft.key.as_deref());
    let submitted = send(client, &mut uploads, draft, spec).await;
    uploads.release(client, submitted.is_ok()).await;
    submitted
}

/// Sends the specification under the draft's key, or under a new one. If the input names do not fit
/// into the specification, they become one more upload.
async fn send(
    client: &LeaderClient,
    uploads: &mut Uploads,
    draft: &Draft,
    spec: &JobSpec,
) -> Result<Submitted, Failure> {
    let key = draft.key.clone().unwrap_or_else(repeat::once_key);
    let mut details = draft.details.clone();
    if repeat::lasting_key(draft).is_some() {
        let hash = draft.request.hash();
        details.add(&KeyedRequest { hash });
    }
    let spec = if input_list::is_needed(spec) {
        &input_names::store(client, uploads, &key, spec).await?
    } else {
        spec
    };
    let mut submitted = client
        .submit_job_with_details(&key, spec, Some(draft.typed.clone()), &details)
        .await?;
    // Only a try whose reply was lost can have used a new key before.
    submitted.created |= draft.key.is_none();
    Ok(submitted)
}
