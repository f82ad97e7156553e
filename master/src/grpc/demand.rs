//! `GetDemand` and `WantWorker`: how many slots the cluster could use.

use tonic::Status;
use vivat_core::view::worker_state;
use vivat_proto::v1;
use vivat_shared::resources::Resources;
use vivat_shared::view::WorkerState;

use super::Services;
use crate::leader::demand::slot_demand;

pub(super) async fn get(services: &Services) -> Result<v1::GetDemandResponse, Status> {
    let leader = services.leader()?;
    // A deposed leader must not answer (S10).
    leader
        .read_decided(|_, _| ())
        .await
        .map_err(|error| services.status(error))?;
    let demands = slot_demand(&leader).into_iter().map(|row| v1::SlotDemand {
        needs: row.needs,
        slots_wanted: row.slots_wanted,
        slots_live: row.slots_live,
    });
    Ok(v1::GetDemandResponse {
        demands: demands.collect(),
    })
}

pub(super) fn want_worker(
    services: &Services,
    request: &v1::WantWorkerRequest,
) -> Result<v1::WantWorkerResponse, Status> {
    let leader = services.leader()?;
    let needs: Resources = request
        .needs
        .parse()
        .map_err(|_| Status::invalid_argument("needs: not a list of NAME=AMOUNT"))?;
    let must_wait = !services.raft.read(|state| {
        state
            .workers()
            .any(|worker| worker_state(state, worker).0 == WorkerState::Live)
    });
    if must_wait {
        leader.waiting_commands.note(needs);
    }
    Ok(v1::WantWorkerResponse { must_wait })
}
