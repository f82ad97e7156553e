//! Deletes what attempts and jobs have written, once nobody needs it.

use vivat_files::output::objects::Objects;
use vivat_files::output::{Layout, Output, Owner};
use vivat_files::remote::Waiting;
use vivat_shared::ids::{JobId, TaskKind};
use vivat_shared::job::is_url;

use super::{may_repeat_a_name, output_owner, part_id};
use crate::attempt::Services;
use crate::held::Grant;

/// Deletes the output of an attempt that is not needed.
pub(crate) fn discard_output(services: &Services, grant: &Grant) {
    let attempt = grant.attempt;
    let deleted = match attempt.task.kind {
        TaskKind::Map => services.dir.remove_segment(attempt),
        TaskKind::Reduce => {
            discard_part(services, grant);
            Ok(())
        }
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => Ok(()),
    };
    if let Err(error) = deleted.and_then(|()| services.dir.remove_scratch(attempt)) {
        tracing::warn!(%attempt, error = %error, "cannot delete an attempt's files");
    }
}

/// Deletes an attempt's part. Blocks of a dataset go after the next report of all blocks.
fn discard_part(services: &Services, grant: &Grant) {
    // The name may be a published part's. If not, the commit or the job's end deletes the part.
    if may_repeat_a_name(grant) {
        return;
    }
    let layout = Layout::from_spec(&grant.spec);
    let waiting = services.waiting(grant);
    let output = Output::new(
        &grant.spec.output,
        output_owner(grant),
        layout,
        &services.stores(grant),
        waiting,
    );
    if let Ok(Some(output)) = output {
        output.discard_part(part_id(grant));
    }
}

/// Returns a future that deletes the leftover objects of ended jobs. Errors are only logged. The
/// call itself reads the worker's disk.
pub(crate) fn delete_leftover_objects(
    services: &Services,
    jobs: &[JobId],
) -> impl Future<Output = ()> + use<> {
    let open = |&job: &JobId| {
        let (url, stores) = services.secret_outputs.lock().remove(&job).or_else(|| {
            let url = services.dir.staging_of(job).filter(|url| is_url(url))?;
            Some((url, services.default_stores.clone()))
        })?;
        let waiting = Waiting {
            runtime: services.runtime.clone(),
            stopped: Default::default(),
            requests: Default::default(),
        };
        let cluster = services.dir.cluster()?;
        let objects = Objects::new(&stores, &url, Owner { cluster, job }, waiting);
        if let Err(error) = &objects {
            tracing::warn!(job_id = %job, error = %error, "cannot delete a job's objects");
        }
        Some((job, objects.ok()?))
    };
    let outputs: Vec<_> = jobs.iter().filter_map(open).collect();
    async move {
        for (job, objects) in outputs {
            if let Err(error) = objects.delete_unlisted_parts().await {
                tracing::warn!(job_id = %job, error = %error, "cannot delete a job's objects");
            }
        }
    }
}
