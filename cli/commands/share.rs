//! `vivat data share` and `vivat job share`: say who else may read something, or change it.

use std::collections::BTreeSet;

use serde_json::value::Serializer;
use vivat_client::{LeaderClient, json};
use vivat_shared::caller::Sort;
use vivat_shared::ids::JobId;
use vivat_shared::sharing::{ALL, SharedWith};
use vivat_view::failure::Failure;

use crate::app::App;

/// Shares a dataset, or stops sharing it.
pub async fn dataset(app: &App, name: &str, with: Option<&SharedWith>) -> Result<(), Failure> {
    let client = app.client()?;
    client.share_dataset(name, with).await?;
    report(app, &client, ("name", name), with).await
}

/// Shares a job, or stops sharing it.
pub async fn job(
    app: &App,
    client: &LeaderClient,
    job: JobId,
    with: Option<&SharedWith>,
) -> Result<(), Failure> {
    client.share_job(job, with).await?;
    report(app, client, ("job_id", &job.to_string()), with).await
}

/// Warns of unknown client names. Anyone who later joins under a mistyped name would get access.
async fn tell_unknown(app: &App, client: &LeaderClient, with: Option<&SharedWith>) {
    let named = with.map_or_else(Vec::new, |with| [with.names(), with.changers()].concat());
    let names = named.into_iter().filter(|name| name != ALL).collect();
    note_unknown_clients(app, client, names).await;
}

/// Prints a remark for each of these names that no client has.
pub async fn note_unknown_clients(app: &App, client: &LeaderClient, mut unknown: BTreeSet<String>) {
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

/// Prints with whom something is shared now. Its id is in the JSON's field `key`.
async fn report(
    app: &App,
    client: &LeaderClient,
    (key, id): (&str, &str),
    with: Option<&SharedWith>,
) -> Result<(), Failure> {
    let mut answer = json::sharing(&with.cloned(), Serializer).unwrap_or_default();
    answer[key] = id.into();
    let became = with.map(|with| format!("is shared with {with}"));
    app.print_change(&answer, id, became.as_deref().unwrap_or("is not shared"))?;
    tell_unknown(app, client, with).await;
    Ok(())
}
