//! Fits a drafted job to the cluster that will run it.

use vivat_client::LeaderClient;
use vivat_master::Level;
use vivat_shared::dataset::SCHEME;
use vivat_shared::features::Features;
use vivat_shared::ids::DatasetId;
use vivat_shared::resources::Resources;
use vivat_shared::task_settings::EARLIER;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::draft::Draft;

/// Lets programs over typed tables read rows of text if the cluster is too old for queries. Finds
/// the dataset to reuse, and says if no worker has what the job needs.
///
/// # Errors
///
/// If there is no leader.
pub async fn fit_to_cluster(app: &App, draft: &mut Draft) -> Result<(), Failure> {
    let has_needs = draft
        .steps
        .iter()
        .any(|it| !Resources::from_step(it).is_empty());
    if app.cluster.is_none() || !(draft.has_typed_programs() || draft.reuses() || has_needs) {
        return Ok(());
    }
    let client = app.client()?;
    if draft.reuses() && replaced_dataset(&client, draft).await?.is_some() {
        // As an input, the earlier result can be read by the job, and stays until it ends.
        draft.inputs.extend(draft.output.clone());
        draft.steps[0]
            .parameters
            .insert(EARLIER.to_owned(), true.to_string());
    }
    let (cluster, nodes) = tokio::try_join!(client.cluster_status(), client.list_workers())?;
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
    let knows = |worker: Features<'_>| draft.steps.iter().all(|step| worker.knows_settings(step));
    let are_older = live.peek().is_some() && !live.any(knows);
    if are_older || cluster.level < Level::V0_3.0 {
        draft.use_text_programs();
    }
    Ok(())
}

/// Returns the dataset that has the name of the job's output.
///
/// # Errors
///
/// If there is no leader.
pub async fn replaced_dataset(
    client: &LeaderClient,
    draft: &Draft,
) -> Result<Option<DatasetId>, Failure> {
    let Some(name) = draft
        .output
        .as_ref()
        .and_then(|it| it.path.strip_prefix(SCHEME))
    else {
        return Ok(None);
    };
    let mut all = client.list_datasets().await?.into_iter();
    Ok(all
        .find(|view| view.name == name && view.sealed)
        .map(|view| view.id))
}
