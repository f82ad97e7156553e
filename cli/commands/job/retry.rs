//! `vivat job retry`: continues a job that failed or was cancelled.

use serde_json::json;
use vivat_client::LeaderClient;

use super::{summary, wait_for};
use crate::app::App;
use crate::args::job::RetryArgs;
use crate::failure::Failure;
use crate::form;
use crate::quantity::TimeSpan;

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
    let timeout = args.timeout.map(|TimeSpan(limit)| limit);
    let view = wait_for(app, client, job, timeout).await?;
    if app.print.is_json() {
        app.json(&form::job_of(client, &view).await)?;
    }
    if let Some(start) = form::retry_start(&view) {
        app.note(&format!("{job} {start}"));
    }
    crate::failed_inputs::check(client, &view).await?;
    app.note(&summary(&view));
    Ok(())
}
