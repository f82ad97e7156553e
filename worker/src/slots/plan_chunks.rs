//! Sends the chunks of a plan to the leader. A slot does that for its attempt, because only the
//! slot knows whether it may block.

use std::time::Duration;

use vivat_client::services::Tasks;
use vivat_client::{ClientError, Refusal};
use vivat_failpoint::point;
use vivat_proto::convert::attempt::chunk_to_wire;
use vivat_proto::convert::outcome::run_to_wire;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::attempt::{Outcome, PlanChunk};
use vivat_shared::health::Wait;
use vivat_shared::ids::AttemptId;

use crate::attempt::downloads::tell_downloads;
use crate::attempt::{Fault, Services};
use crate::held::Grant;
use crate::leader::is_stale;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends one chunk and waits until a leader has accepted it.
pub(super) async fn send_chunk(
    services: &Services,
    grant: &Grant,
    chunk: u32,
    content: PlanChunk,
    seal: Option<&Outcome>,
) -> Result<(), Fault> {
    if seal.is_some() {
        grant.check_plan_was_served()?;
        grant.tell_answered_stores();
        tell_downloads(services, grant);
    }
    let (files, splits) = chunk_to_wire(content);
    let request = v1::AppendPlanRequest {
        worker: Some(grant.worker.into()),
        attempt: Some(grant.attempt.into()),
        chunk,
        files,
        splits,
        seal: seal.map(|outcome| {
            run_to_wire(grant.attempt, outcome.clone(), grant.report.lock().clone())
        }),
    };
    point("plan-send").map_err(|error| services.dir.cause("a plan", &error))?;
    let send = async {
        loop {
            let answer = services
                .leader
                .ask_within(CHUNK_TIMEOUT, CHUNK_TIMEOUT, Tasks::append_plan, &request)
                .await;
            let has_failed = matches!(answer, Err(ClientError::NoLeader { .. }));
            grant.leader_waits.set_failed(has_failed);
            match answer {
                Ok(_accepted) => return Ok(()),
                Err(error) if is_stale(&error) => return Err(Fault::Stopped),
                // There was no leader, or it was busy: try again.
                Err(error) if is_temporary(&error) => {}
                Err(error) => return Err(refused_chunk(grant.attempt, &error)),
            }
        }
    };
    let _waiting = grant.activity.wait(Wait::Leader);
    tokio::select! {
        sent = send => sent,
        () = grant.stopped.cancelled() => Err(Fault::Stopped),
    }
}

fn is_temporary(error: &ClientError) -> bool {
    let limit = matches!(error.detail(), Some(Kind::Limit(_)));
    !limit && error.refusal() == Refusal::Temporary
}

fn refused_chunk(attempt: AttemptId, error: &ClientError) -> Fault {
    tracing::warn!(%attempt, error = %error, "a piece of the plan was refused");
    Fault::internal(format!("a piece of the plan was refused: {error}"))
}
