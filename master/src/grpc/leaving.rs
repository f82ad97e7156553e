//! `LeaveCluster`: takes a worker one step further, and tells it what still keeps it.

use tonic::Status;
use vivat_core::leaving::{self, LeaveMode, LeaveRequest};
use vivat_core::state::Worker;
use vivat_core::{Level, State};
use vivat_proto::v1;
use vivat_shared::ids::WorkerEpoch;

use super::Services;
use crate::leader::Leader;

pub(super) async fn leave_cluster(
    services: &Services,
    leader: &Leader,
    worker: WorkerEpoch,
    request: &v1::LeaveClusterRequest,
) -> Result<v1::LeaveClusterResponse, Status> {
    let mode = match request.mode() {
        v1::LeaveMode::Idle => LeaveMode::Idle,
        v1::LeaveMode::Final => LeaveMode::Final,
        v1::LeaveMode::Stay => LeaveMode::Stay,
        v1::LeaveMode::Unspecified => return Err(Status::invalid_argument("`mode` is missing")),
    };
    if leader.raft().level() < Level::V0_6 {
        return Ok(v1::LeaveClusterResponse {
            is_unsupported: true,
            ..v1::LeaveClusterResponse::default()
        });
    }

    let uploads = leader.count_uploads(worker.worker, &request.datasets);
    let asked = LeaveRequest {
        worker,
        mode,
        may_drop: request.may_drop,
        receives_upload: uploads > 0,
        awaits_holders: false,
    };
    let outcome = leader.leave_cluster(asked, request.deadline_ms).await;
    let answer = leader
        .read_decided(|state, _| describe(state, worker, uploads))
        .await
        .map_err(|error| services.status(error))?;
    // After a lost answer the epoch is stale. If the worker heard that, it would register again.
    if !answer.has_left {
        outcome.map_err(|error| services.status(error))?;
    }
    Ok(answer)
}

fn describe(state: &State, worker: WorkerEpoch, uploads: u64) -> v1::LeaveClusterResponse {
    if leaving::has_left(state, worker.worker) {
        return v1::LeaveClusterResponse {
            has_left: true,
            ..v1::LeaveClusterResponse::default()
        };
    }
    let holdings = leaving::holdings(state, worker);
    v1::LeaveClusterResponse {
        has_left: false,
        is_unsupported: false,
        is_draining: state.worker(worker.worker).is_some_and(Worker::is_draining),
        attempts_held: holdings.needed.attempts,
        blocks_only_here: holdings.needed.blocks,
        segments_needed: holdings.needed.segments,
        uploads,
        dispensable_blocks: holdings.dispensable_blocks,
        another_stays: leaving::another_stays(state, worker.worker),
    }
}
