//! `vivat job retry`: continues a job that failed or was cancelled.

use serde_json::json;
use vivat_client::LeaderClient;
use vivat_shared::ids::JobId;
use vivat_shared::job::OutputLocation;
use vivat_view::failure::Failure;
use vivat_view::format;

use super::wait_for;
use crate::app::App;
use crate::app::ended_job::summary;
use crate::app::progress::Progress;
use crate::args::job::RetryArgs;
use crate::datasets::uploads;
use crate::submission::repeat::once_key;

/// Retries, and waits when asked to.
pub async fn retry(app: &App, client: &LeaderClient, args: RetryArgs) -> Result<(), Failure> {
    let job = args.job.job;
    let key = args.key.unwrap_or_else(once_key);
    let step = client.retry_job(&key, job).await?;
    note_uploads(app, client, job).await;
    if !args.wait {
        let became = format!(
            "goes on with step {}, unless an input has changed",
            step + 1
        );
        let id = job.to_string();
        return app.print_change(&json!({"job_id": id, "step": step}), &id, &became);
    }
    let view = wait_for(app, client, job, args.timeout, Progress::new(app)).await?;
    app.job_json(client, &view).await?;
    if let Some(start) = format::retry_start(&view) {
        app.note(&format!("{job} {start}"));
    }
    vivat_view::failed_inputs::check(client, &view).await?;
    app.note(&summary(&view));
    Ok(())
}

/// Says so if the job reads copies of the user's files, and where its result then goes.
async fn note_uploads(app: &App, client: &LeaderClient, job: JobId) {
    let Ok((_, Some(spec))) = client.get_submitted_job(job).await else {
        return;
    };
    let mut datasets = spec
        .inputs_and_side_files()
        .filter_map(|input| input.dataset());
    if !datasets.any(|name| name.starts_with(uploads::PREFIX)) {
        return;
    }
    app.note(&format!(
        "{job} reads its files as they were uploaded; if you have changed one, submit the job again"
    ));
    if matches!(spec.output, OutputLocation::Dataset { name: None }) {
        app.note(&format!(
            "its result stays in the cluster; `vivat data get {job} DEST` fetches it"
        ));
    }
}
