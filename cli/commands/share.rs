//! `vivat data share` and `vivat job share`: say who else may read something, or change it.

use std::collections::BTreeSet;

use serde_json::json;
use vivat_client::LeaderClient;
use vivat_shared::caller::Sort;
use vivat_shared::ids::JobId;
use vivat_shared::sharing::{ALL, SharedWith};

use crate::app::App;
use crate::failure::Failure;
use crate::form;

/// Shares a dataset, or stops sharing it.
pub async fn dataset(app: &App, name: &str, with: Option<&SharedWith>) -> Result<(), Failure> {
    let client = app.client()?;
    client.share_dataset(name, with).await?;
    let answer = json!({
        "name": name,
        "shared_with": form::shared_with(with),
        "may_change": form::may_change(with),
    });
    app.print_change(&answer, name, &became(with))?;
    tell_unknown(app, &client, with).await;
    Ok(())
}

/// Shares a job, or stops sharing it.
pub async fn job(
    app: &App,
    client: &LeaderClient,
    job: JobId,
    with: Option<&SharedWith>,
) -> Result<(), Failure> {
    client.share_job(job, with).await?;
    let name = job.to_string();
    let answer = json!({
        "job_id": name,
        "shared_with": form::shared_with(with),
        "may_change": form::may_change(with),
    });
    app.print_change(&answer, &name, &became(with))?;
    tell_unknown(app, client, with).await;
    Ok(())
}

/// Warns of unknown client names. Anyone who later joins under a mistyped name would get access.
async fn tell_unknown(app: &App, client: &LeaderClient, with: Option<&SharedWith>) {
    let named = with.map_or_else(Vec::new, |with| [with.names(), with.changers()].concat());
    let mut unknown: BTreeSet<String> = named.into_iter().filter(|name| name != ALL).collect();
    if unknown.is_empty() {
        return;
    }
    // Ignore errors: the command has succeeded, and this is only a remark.
    let Ok(members) = client.list_credits().await else {
        return;
    };
    for member in members.iter().filter(|it| it.who.sort == Sort::Client) {
        unknown.remove(member.who.name.as_str());
    }
    for name in unknown {
        app.note(&format!(
            "nobody called client/{name} has joined or changed anything yet. If this is a typing \
             error, `vivat cluster credit` shows the members"
        ));
    }
}

fn became(with: Option<&SharedWith>) -> String {
    with.map_or_else(
        || "is not shared".to_owned(),
        |with| format!("is shared with {with}"),
    )
}
