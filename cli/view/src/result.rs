//! Tells whether a job's output still holds its result.

use std::path::Path;

use vivat_client::LeaderClient;
use vivat_client::data::Workers;
use vivat_files::output::objects::ObjectResult;
use vivat_files::output::{Manifest, Owner};
use vivat_shared::dataset::SCHEME;
use vivat_shared::ids::JobId;
use vivat_shared::job::is_url;
use vivat_shared::view::JobView;

use crate::failure::Failure;

/// Returns a job of this cluster, as its manifest names it.
///
/// # Errors
///
/// There is no leader.
pub async fn owner(client: &LeaderClient, job: JobId) -> Result<Owner, Failure> {
    let cluster = Workers::of(client).await?.cluster_id().parse();
    let cluster = cluster.map_err(|_| Failure::failed("the leader sent no id of its cluster"))?;
    Ok(Owner { cluster, job })
}

/// Returns true if something else has taken the place of a job's result.
///
/// # Errors
///
/// There is no leader, or the output cannot be read.
pub async fn is_replaced(client: &LeaderClient, job: &JobView) -> Result<bool, Failure> {
    if let Some(name) = job.output.strip_prefix(SCHEME) {
        let (dataset, _) = client.get_dataset(name).await?;
        return Ok(dataset.job != Some(job.job_id));
    }
    let owner = owner(client, job.job_id).await?;
    if is_url(&job.output) {
        return Ok(!ObjectResult::open(&job.output)
            .await?
            .manifest()
            .is_of(owner));
    }
    let directory = Path::new(&job.output_path).to_owned();
    let read = move || match Manifest::read(&directory) {
        Ok(Some(manifest)) => Ok(!manifest.is_of(owner)),
        Ok(None) => Ok(directory.exists()),
        Err(error) => Err(Failure::file("read the output", &directory, &error)),
    };
    tokio::task::spawn_blocking(read).await?
}
