//! What clients are told of an output that is not a dataset yet.

use vivat_core::State;
use vivat_proto::convert::job::format_to_wire;
use vivat_proto::v1;
use vivat_shared::caller::Caller;
use vivat_shared::dataset::{REPLICAS_DEFAULT, Shape};
use vivat_shared::ids::DatasetId;
use vivat_shared::job::InputFormat;

/// Describes the output of a job that runs, or that keeps its tasks, as a dataset that is not
/// sealed. Its blocks are on the workers' disks, and `data check` must not take them for strays.
pub(super) fn unfinished(
    state: &State,
    caller: &Caller,
    output: DatasetId,
) -> Option<v1::GetDatasetResponse> {
    let directory = state.directory();
    let job = directory
        .writer(output)
        .filter(|_| directory.get(output).is_none());
    let job = state.job(job?).filter(|job| state.may_see(caller, job))?;
    let dataset = Some(v1::Dataset {
        dataset: output.0,
        format: format_to_wire(InputFormat::Text).0.into(),
        shape: v1::DatasetShape::from(Shape::Directory).into(),
        replicas: u32::from(REPLICAS_DEFAULT),
        job: job.id.0,
        ..v1::Dataset::default()
    });
    let files = None;
    Some(v1::GetDatasetResponse { dataset, files })
}
