//! `vivat data prune`: removes the blocks of datasets that are newer than the restored backup.

use serde_json::json;
use vivat_client::data::{Workers, find_forgotten};
use vivat_view::data as form;
use vivat_view::failure::Failure;
use vivat_view::worker_names::{self, label};

use crate::app::App;
use crate::app::confirm::confirm;
use crate::args::Print;

/// Runs the command.
pub async fn prune(app: &App, yes: bool) -> Result<(), Failure> {
    let client = app.client()?;
    let workers = Workers::of(&client).await?;
    let found = find_forgotten(&client, &workers).await?;
    let names = worker_names::fetch(&client).await;
    let what = form::held_copies(&found.copies, &names);
    if let Some(until) = found.until.filter(|_| !found.copies.is_empty()) {
        let question = format!(
            "remove {what}, of datasets that are newer than the restored backup? Only a later \
             backup could make them readable again."
        );
        confirm(yes, &question).await?;
        client.remove_forgotten(until).await?;
    }
    // The removed blocks count as deleted everywhere, also on workers that are not connected now.
    let later = match found.copies.is_empty() {
        true => "run this again when it is back",
        false => "if it has such blocks, it deletes them when it is back",
    };
    for worker in &found.unasked {
        let worker = label(*worker, &names);
        app.note(&format!("{worker} could not be asked: {later}"));
    }
    match app.print {
        Print::Json | Print::Ndjson => {
            app.json(&json!({"removed": form::forgotten(&found.copies, &names)}))
        }
        Print::Name => app.lines(found.copies.keys()),
        Print::Table | Print::Wide if found.copies.is_empty() => {
            app.data("nothing to remove: no worker has blocks of forgotten datasets\n")
        }
        Print::Table | Print::Wide => app.data(&format!(
            "{what}: the workers delete them within a minute\n"
        )),
    }
}
