//! `LeaveCluster`: takes a worker one step further, and tells it what still keeps it.
//! `RemoveWorker` asks the same about a lost one.

use tonic::Status;
use vivat_core::command::Rejection;
use vivat_core::drain::{self, Holdings};
use vivat_core::leaving::{self, LeaveMode, LeaveRequest};
use vivat_core::{Level, State};
use vivat_proto::v1;
use vivat_shared::ids::{WorkerEpoch, WorkerId};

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

    let asked = LeaveRequest {
        worker,
        mode,
        may_drop: request.may_drop,
        receives_upload: false,
        awaits_holders: false,
    };
    let outcome = leader.leave_cluster(asked, request.deadline_ms).await;
    let holdings = outcome.as_ref().copied().unwrap_or_default();
    let answer = leader
        .read_decided(|state, _| describe(state, worker, holdings))
        .await
        .map_err(|error| services.status(error))?;
    // After a lost answer the epoch is stale. If the worker heard that, it would register again.
    if !answer.has_left {
        outcome.map_err(|error| services.status(error))?;
    }
    Ok(answer)
}

/// Refuses to remove a lost worker while no other copy of one of its blocks counts. `apply` checks
/// the same, but cannot know whether the other holders are alive.
pub(super) async fn check_removal(services: &Services, worker: WorkerId) -> Result<(), Status> {
    let leader = services.leader()?;
    if leader.raft().read(|state| state.is_registered(worker)) {
        return Ok(());
    }
    let holdings = leader.holdings_of_lost(worker).await;
    match holdings
        .map_err(|error| services.status(error))?
        .listed_blocks()
    {
        0 => Ok(()),
        blocks => Err(services.status(Rejection::OnlyCopies { worker, blocks }.into())),
    }
}

fn describe(state: &State, worker: WorkerEpoch, holdings: Holdings) -> v1::LeaveClusterResponse {
    if leaving::has_left(state, worker.worker) {
        return v1::LeaveClusterResponse {
            has_left: true,
            ..v1::LeaveClusterResponse::default()
        };
    }
    let known = state.worker(worker.worker);
    v1::LeaveClusterResponse {
        has_left: false,
        is_unsupported: false,
        is_draining: known.is_some_and(|known| drain::is_draining(state, known)),
        attempts_held: holdings.attempts,
        blocks_only_here: holdings.blocks,
        segments_needed: holdings.segments,
        uploads: holdings.uploads,
        dispensable_blocks: holdings.blocks_of_ended_jobs(),
        reason: holdings.reason(),
        has_download: holdings.download.is_some(),
        another_stays: leaving::another_stays(state, worker.worker),
    }
}
