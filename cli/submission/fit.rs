//! Fits a drafted job to the cluster that will run it.

use vivat_client::data::DatasetView;
use vivat_client::{LeaderClient, NodeView};
use vivat_master::Level;
use vivat_shared::dataset::SCHEME;
use vivat_shared::features::{Features, LACKS_TABLES, needs_tables};
use vivat_shared::resources::Resources;
use vivat_shared::task_settings::{self, EARLIER, OUTAGE_WAIT, RUNNING_MAX};
use vivat_view::failure::{Failure, exit};

use crate::access::level::require_level;
use crate::app::App;
use crate::draft::Draft;
use crate::draft::paths::LocationKind;

/// Finds the job that has the key, or else the dataset to reuse, and calls [`fit_to_workers`].
///
/// # Errors
///
/// If there is no leader, or the job needs tables that no worker has.
pub async fn fit_to_cluster(app: &App, draft: &mut Draft) -> Result<(), Failure> {
    if app.cluster.is_none() {
        return crate::tables::require().or_else(|_| check_for_lite(draft));
    }
    super::repeat::look_up(app, draft).await?;
    if draft.earlier.is_some() {
        return Ok(());
    }
    if draft.reuses()
        && let Some(dataset) = replaced_dataset(&app.client()?, draft).await?
    {
        if !draft.may_replace(&dataset) {
            let message = format!("output exists: no job has written {SCHEME}{}", dataset.name);
            return Err(Failure::new("output-exists", exit::CONFLICT, message)
                .hint("choose another --output, or replace the dataset with --overwrite"));
        }
        // As an input, the earlier result can be read by the job, and stays until it ends.
        draft.inputs.extend(draft.output.clone());
        draft.steps[0]
            .parameters
            .insert(EARLIER.to_owned(), true.to_string());
    }
    fit_to_workers(app, draft).await
}

/// Lets programs over typed tables read rows of text if the cluster is too old for queries, and
/// says if no worker has what the job needs.
///
/// # Errors
///
/// If there is no leader, or the job needs tables that no worker has.
pub async fn fit_to_workers(app: &App, draft: &mut Draft) -> Result<(), Failure> {
    let has_needs = draft
        .steps
        .iter()
        .any(|step| !Resources::from_step(step).is_empty());
    if !(draft.has_typed_programs() || draft.reuses() || has_needs) {
        return Ok(());
    }
    let client = app.client()?;
    let (cluster, nodes) = tokio::try_join!(client.cluster_status(), client.list_workers())?;
    // Somebody may also put a dataset of that name while the job runs.
    draft.masters_know_reuse = cluster.level >= Level::V0_5.0
        && draft
            .output
            .as_ref()
            .is_some_and(|place| place.kind == LocationKind::Dataset);
    let live = nodes.iter().filter(|node| node.worker.state.is_connected());
    let is_unmet = |needs: &Resources| {
        !needs.is_empty()
            && !live
                .clone()
                .any(|node| Resources::from_labels(&node.worker.labels).covers(needs))
    };
    if let Some(needs) = draft.steps.iter().map(Resources::from_step).find(is_unmet) {
        app.note(&format!(
            "no worker has {needs}: the job waits for one (`vivat worker --resources`)"
        ));
    }
    let mut live = live
        .map(|node| Features::from_labels(&node.worker.labels))
        .peekable();
    if live.peek().is_some() && !live.clone().any(Features::has_tables) {
        return check_for_lite(draft);
    }
    let knows = |worker: Features<'_>| draft.steps.iter().all(|step| worker.knows_settings(step));
    let are_older = live.peek().is_some() && !live.any(knows);
    if are_older || cluster.level < Level::V0_3.0 {
        draft.use_text_programs();
    }
    Ok(())
}

/// Says that a job will wait, if no worker has all of its secrets for the caller.
///
/// # Errors
///
/// If there is no leader.
pub async fn note_missing_secrets(app: &App, names: &[String]) -> Result<(), Failure> {
    if names.is_empty() || app.cluster.is_none() {
        return Ok(());
    }
    let client = app.client()?;
    let mut nodes = client.list_workers_briefly().await?;
    nodes.retain(|node| node.worker.state.is_connected());
    let has_all = |node: &NodeView| names.iter().all(|name| node.secrets.usable.contains(name));
    // With older masters the job does not wait: it is refused.
    if nodes.iter().any(has_all) || client.cluster_status().await?.level < Level::V0_5.0 {
        return Ok(());
    }

    let is_nowhere = |name: &&String| !nodes.iter().any(|node| node.secrets.usable.contains(name));
    let missing = match names.iter().find(is_nowhere) {
        Some(name) => format!("the secret {name}"),
        None => format!("all of the secrets {}", names.join(", ")),
    };
    app.note(&format!(
        "no worker has {missing} for you: the job waits for one (`vivat worker --secrets`)"
    ));
    Ok(())
}

/// Refuses `--max-running`, `--secret` and `--outage-wait` while an older master may lead: it would
/// ignore them.
///
/// # Errors
///
/// Also if there is no leader.
pub async fn check_level(client: &LeaderClient, draft: &Draft) -> Result<(), Failure> {
    let has_limit = draft
        .steps
        .iter()
        .any(|step| task_settings::has(step, RUNNING_MAX));
    let waits = |step| task_settings::has(step, OUTAGE_WAIT);
    let (flag, level) = if draft.steps.iter().any(waits) {
        ("--outage-wait", Level::V0_6)
    } else if has_limit {
        ("--max-running", Level::V0_5)
    } else if draft.secrets.names.is_empty() {
        return Ok(());
    } else {
        ("--secret", Level::V0_5)
    };
    require_level(client, flag, level).await
}

/// Refuses a job that workers without tables cannot run. Rows of text are no way out: the answer
/// could differ from that of the whole binary.
fn check_for_lite(draft: &Draft) -> Result<(), Failure> {
    match draft.steps.iter().find(|step| needs_tables(step)) {
        Some(step) => Err(Failure::usage(format!(
            "{} needs the SQL engine for these inputs, and no worker has it",
            step.program
        ))
        .hint(LACKS_TABLES)),
        None => Ok(()),
    }
}

/// Returns the dataset that has the name of the job's output.
///
/// # Errors
///
/// If there is no leader.
pub async fn replaced_dataset(
    client: &LeaderClient,
    draft: &Draft,
) -> Result<Option<DatasetView>, Failure> {
    let Some(name) = draft
        .output
        .as_ref()
        .and_then(|place| place.path.strip_prefix(SCHEME))
    else {
        return Ok(None);
    };
    let mut all = client.list_datasets().await?.into_iter();
    Ok(all.find(|view| view.name == name && view.sealed))
}
