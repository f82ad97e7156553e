//! `vivat job failures`: lists the inputs that a job has left out.

use vivat_client::LeaderClient;
use vivat_shared::ids::JobId;
use vivat_shared::shown::shown;
use vivat_view::failed_inputs::{self, InputCounts};
use vivat_view::failure::{Failure, exit};

use crate::app::App;
use crate::args::Print;

/// Prints each with its cause and the end of its log.
pub async fn failures(app: &App, client: &LeaderClient, job: JobId) -> Result<(), Failure> {
    let view = client.get_job(job).await?;
    let inputs = failed_inputs::list(client, &view).await?;
    if app.print.is_json() {
        app.json_list(&inputs)?;
    }
    for failed in &inputs {
        let input = shown(&failed.input);
        match app.print {
            Print::Json | Print::Ndjson => {}
            Print::Name => app.data(&format!("{input}\n"))?,
            Print::Table | Print::Wide => {
                let log = failed
                    .log
                    .lines()
                    .map(|line| format!("    {}\n", shown(line)));
                let (cause, log) = (shown(&failed.cause), log.collect::<String>());
                app.data(&format!("{input}: {cause}\n{log}"))?;
            }
        }
    }
    let failed = InputCounts::new(&view).failed;
    if failed == 0 {
        let cause = view
            .failure
            .as_ref()
            .map(|failure| vivat_view::failure::describe(&view, failure))
            .map(|text| format!("; it has failed: {text}"));
        app.note(&format!(
            "{job} has left out no input{}",
            cause.unwrap_or_default()
        ));
    }
    match failed.saturating_sub(inputs.len() as u64) {
        0 => Ok(()),
        more => {
            let message = format!("the logs that name {more} more inputs cannot be read");
            Err(Failure::new("logs-unreachable", exit::TEMPORARY, message)
                .hint("a task's list ends at 8 MiB; the result's _manifest.json lists all of them"))
        }
    }
}
