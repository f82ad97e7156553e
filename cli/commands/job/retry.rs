//! `vivat job retry`: continues a job that failed or was cancelled.

use serde_json::json;
use vivat_client::LeaderClient;
use vivat_view::failure::Failure;
use vivat_view::format;

use super::{summary, wait_for};
use crate::app::App;
use crate::app::progress::Progress;
use crate::args::job::RetryArgs;

/// Retries, and waits when asked to.
pub async fn retry(app: &App, client: &LeaderClient, args: RetryArgs) -> Result<(), Failure> {
    let job = args.job.job;
    let key = args
        .key
        .unwrap_or_else(|| format!("once-{:032x}", rand::random::<u128>()));
    let step = client.retry_job(&key, job).await?;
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
