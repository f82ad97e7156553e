//! `vivat job report`: writes one file with everything about a job.

use vivat_client::LeaderClient;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::job::ReportArgs;

/// Writes the report.
pub async fn report(app: &App, client: &LeaderClient, args: ReportArgs) -> Result<(), Failure> {
    let (job, path) = (args.job.job, args.html);
    let text = vivat_pages::report::report(client, job).await?;
    std::fs::write(&path, text).map_err(|error| Failure::file("write", &path, &error))?;
    app.note(&format!("{job} is described in {}", path.display()));
    Ok(())
}
