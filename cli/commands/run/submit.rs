//! `vivat submit`: submits a job and prints its id.

use std::path::Path;

use vivat_client::{LeaderClient, Submitted, host};
use vivat_shared::files::{OPEN_FILES_LABEL, OpenFiles};
use vivat_shared::input_list;
use vivat_shared::job::{JobSpec, OutputLocation};
use vivat_shared::view::JobState;
use vivat_view::failure::Failure;
use vivat_view::quantity::TimeSpan;

use super::fetch::Fetch;
use super::fit::fit_to_cluster;
use super::hidden::note_hidden;
use super::input_names::{self, Names};
use super::upload::{UploadScope, Uploads};
use crate::app::App;
use crate::app::progress::Progress;
use crate::args::FlagSources;
use crate::args::job::SubmitArgs;
use crate::commands::job::{summary, wait_for};
use crate::draft::paths;
use crate::draft::{Draft, piped};

/// Submits, and waits when asked to.
pub async fn submit(app: &App, args: SubmitArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    let mut draft = Draft::new(args.what, &args.job, given, &paths::current_dir()?)?;
    fit_to_cluster(app, &mut draft).await?;
    submit_as(app, draft, args.wait, args.job.timeout).await
}

/// Submits a drafted job and prints its id. If it `waits`, it does so for at most `timeout`.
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
    let client = app.client()?;
    note_hidden(app, &draft);
    let is_file = |path: &&Path| !piped::is_piped(path);
    let files: Vec<&Path> = draft.files_of_this_host().filter(is_file).collect();
    let needs_upload = needs_upload(&client, &files).await?;
    let (submitted, fetched) =
        upload_and_submit(app, &client, &mut draft, needs_upload, waits).await?;
    if !submitted.created {
        app.note(&format!(
            "{} was submitted before with this key",
            submitted.job
        ));
    }
    if !waits {
        return app.show(&submitted, submitted.job, &submitted.job.to_string());
    }
    if !app.print.is_json() {
        app.data(&format!("{}\n", submitted.job))?;
    }
    let job = wait_for(app, &client, submitted.job, timeout, Progress::new(app)).await?;
    app.job_json(&client, &job).await?;
    let ended = vivat_view::failed_inputs::check(&client, &job).await;
    if job.state != JobState::Succeeded {
        return ended;
    }
    leave_names(&client, &draft).await;
    app.note(&summary(&job));
    if let Some(fetch) = fetched {
        fetch.run(app, &client, &job).await?;
    }
    ended
}

/// Copies local files to the cluster if `needs_upload`, and submits the job. Also returns the
/// output's location if it is local and no worker can write there: the caller must fetch the result
/// when the job is done.
///
/// # Errors
///
/// Those of [`Fetch::new`], [`Uploads::upload`] and [`submit_draft`].
pub async fn upload_and_submit(
    app: &App,
    client: &LeaderClient,
    draft: &mut Draft,
    needs_upload: bool,
    waits: bool,
) -> Result<(Submitted, Option<Fetch>), Failure> {
    if needs_upload {
        draft.check_table_is_reachable()?;
    }
    let host = host::identity();
    let output = draft.output.clone();
    let (output, fetched) = match output {
        Some(place) if needs_upload && !place.everyone => {
            if draft.reuses() {
                return Err(Failure::usage(format!(
                    "--reuse: no worker can read `{}`",
                    place.display
                ))
                .hint("use --output vivat://NAME, and fetch it with `vivat data get`"));
            }
            let fetch = Fetch::new(place, draft, waits)?;
            (OutputLocation::Dataset { name: None }, Some(fetch))
        }
        Some(place) => (place.output(&host), None),
        None => (OutputLocation::Dataset { name: None }, None),
    };
    let brought = if needs_upload {
        UploadScope::All
    } else {
        UploadScope::Piped
    };
    let uploads = Uploads::upload(app, client, draft, brought).await?;
    let submitted = match draft.spec(output, &host) {
        Ok(spec) => submit_with_names(client, draft, &spec, NamesStay::ForRetries).await,
        Err(failure) => Err(failure),
    };
    uploads.leave(app, client).await;
    let (submitted, names) = submitted?;
    draft.names = names;
    Ok((submitted, fetched))
}

/// Sends the specification under the draft's key, or under a new one. If the input names do not fit
/// into the specification, they are stored separately until the job ends.
///
/// # Errors
///
/// If the cluster refuses the job, or has no leader.
pub async fn submit_draft(
    client: &LeaderClient,
    draft: &Draft,
    spec: &JobSpec,
) -> Result<Submitted, Failure> {
    let sent = submit_with_names(client, draft, spec, NamesStay::UntilItEnds).await;
    sent.map(|(submitted, _)| submitted)
}

/// How long to keep the dataset of input names, if the names are stored separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NamesStay {
    UntilItEnds,
    /// A retry of a failed job reads them again.
    ForRetries,
}

/// Like [`submit_draft`], but also returns the dataset of the names, if there is one.
async fn submit_with_names(
    client: &LeaderClient,
    draft: &Draft,
    spec: &JobSpec,
    stay: NamesStay,
) -> Result<(Submitted, Option<String>), Failure> {
    let key = match &draft.key {
        Some(key) => key.clone(),
        None => format!("once-{:032x}", rand::random::<u128>()),
    };
    let typed = Some(draft.typed.clone());
    if !input_list::is_needed(spec) {
        let submitted = client.submit_typed_job(&key, spec, typed).await?;
        return Ok((submitted, None));
    }
    let names = Names::put(client, &key, spec).await?;
    let submitted = client.submit_typed_job(&key, &names.spec, typed).await;
    if submitted.is_err() || stay == NamesStay::UntilItEnds {
        // The dataset is deleted once no job reads it. After a failed submission, no job does.
        leave(client, &names.dataset).await;
    } else {
        input_names::remove_old(client).await;
    }
    Ok((submitted?, Some(names.dataset)))
}

/// Removes the names of the inputs if they were stored separately. Call this after the job has
/// ended.
pub async fn leave_names(client: &LeaderClient, draft: &Draft) {
    if let Some(names) = &draft.names {
        leave(client, names).await;
    }
}

async fn leave(client: &LeaderClient, names: &str) {
    if let Err(error) = client.remove_dataset_when_unread(names).await {
        tracing::warn!(dataset = names, error = %error, "input names not removed");
    }
}

/// Returns true if local files must be copied to the workers. That is so if some workers are alive,
/// but none of them runs on this machine with access to these files. If no worker is alive, the job
/// may wait for one on this machine, and `job why` says so. Standard input is always copied,
/// because it ends with the command.
///
/// # Errors
///
/// If there is no leader.
pub async fn needs_upload(client: &LeaderClient, files: &[&Path]) -> Result<bool, Failure> {
    if files.is_empty() {
        return Ok(false);
    }
    if files.iter().any(|path| piped::is_piped(path)) {
        return Ok(true);
    }
    let host = host::identity();
    let nodes = client.list_workers().await?;
    let any_live = nodes.iter().any(|node| node.worker.state.is_connected());
    let any_here = nodes.iter().any(|node| {
        let label = node.worker.labels.get(OPEN_FILES_LABEL);
        let open = OpenFiles::from_label(label.map(String::as_str));
        let is_here = node.host == host && node.worker.state.is_connected();
        is_here && files.iter().all(|path| open.have(path))
    });
    Ok(any_live && !any_here)
}
