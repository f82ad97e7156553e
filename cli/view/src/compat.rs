//! What is shown for members that run an earlier release.

use vivat_shared::job::JobSpec;
use vivat_shared::view::{RELEASE_LABEL, WorkerView};

use crate::failure::Failure;

/// Returns the specification that came with a job. Leaders of 0.1.0 send none.
pub fn known_spec<'a>(spec: Option<&'a JobSpec>, lack: &str) -> Result<&'a JobSpec, Failure> {
    spec.ok_or_else(|| {
        Failure::conflict(format!("the leader runs release 0.1.0, which {lack}"))
            .hint("upgrade all masters, then try again")
    })
}

/// Returns a worker's release. Workers of 0.1.0 do not report it.
pub(crate) fn release(worker: &WorkerView) -> &str {
    worker.labels.get(RELEASE_LABEL).map_or("0.1.0", |it| it)
}
