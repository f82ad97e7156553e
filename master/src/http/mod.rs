//! `/livez`, `/readyz` and `/metrics`: for kubelets, load balancers and
//! Prometheus.
//!
//! A master is live while the process and its Raft core run: a master without a quorum is alive,
//! and restarting it would not help. It is ready when it knows a leader and follows it. It need not
//! lead.

mod browsers;

use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

use axum::Router;
use axum::extract::{ConnectInfo, State as Shared};
use axum::http::{StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio_util::sync::CancellationToken;
use vivat_core::{State, view};
use vivat_ground::browsers::Names;
use vivat_ground::local_user::NEEDS_IDENTITIES;
use vivat_ground::{Arriving, Authentication, Caller, Listener};
use vivat_identity::Keyring;
use vivat_shared::health::Health;
use vivat_shared::ids::WorkerId;
use vivat_shared::view::{JobState, WorkerState};

use crate::leader::Gate;
use crate::leader::demand::slot_demand;
use crate::metrics::{Metrics, Snapshot};
use crate::raft::{Handle, Role};

/// Maximum number of committed entries that a ready replica may still have to apply.
const BEHIND_ENTRIES_MAX: u64 = 1_000;
/// The text format that Prometheus asks for.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// What the endpoints need for their answers.
#[derive(Clone)]
pub(crate) struct Probe {
    /// Set once Raft runs. Until then the master waits for its peers.
    pub(crate) running: Arc<OnceLock<Running>>,
    pub(crate) metrics: Arc<Metrics>,
    /// Cancelled as soon as the process is asked to end.
    pub(crate) draining: CancellationToken,
    /// The host names by which browsers may call this master.
    pub(crate) names: Names,
    /// `None` if connections are not secured.
    pub(crate) keyring: Option<Keyring>,
}

/// A master whose Raft runs.
pub(crate) struct Running {
    pub(crate) raft: Handle,
    pub(crate) gate: Gate,
}

/// Serves until shutdown.
///
/// # Errors
///
/// Returns an error if the listener fails.
pub(crate) async fn serve(
    probe: Probe,
    listener: Listener,
    shutdown: CancellationToken,
) -> std::io::Result<()> {
    let arriving = Arriving::new(listener.incoming()?);
    let router = Router::new()
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/metrics", get(render))
        .layer(from_fn_with_state(probe.names.clone(), browsers::guard))
        .with_state(probe);
    let router = router.into_make_service_with_connect_info::<Caller>();
    axum::serve(arriving, router)
        .with_graceful_shutdown(async move { shutdown.cancelled().await })
        .await
}

async fn livez(Shared(probe): Shared<Probe>) -> Response {
    let role = probe
        .running
        .get()
        .map(|running| running.raft.status().role);
    match role {
        Some(Role::Stopped) => refuse("raft core stopped\n"),
        None | Some(Role::Learner | Role::Follower | Role::Candidate | Role::Leader) => {
            "ok\n".into_response()
        }
    }
}

fn refuse(why: &'static str) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
}

async fn readyz(Shared(probe): Shared<Probe>) -> Response {
    if probe.draining.is_cancelled() {
        return refuse("shutting down\n");
    }
    let Some(running) = probe.running.get() else {
        return refuse("waiting for peers\n");
    };
    match unready(&running.raft) {
        Some(why) => refuse(why),
        None => "ok\n".into_response(),
    }
}

/// Returns why a replica is not ready, or `None` if it is. A follower can be ready.
pub(crate) fn unready(raft: &Handle) -> Option<&'static str> {
    if !raft.is_led() {
        return Some("no leader known\n");
    }
    let status = raft.status();
    if status.committed > status.applied_index + BEHIND_ENTRIES_MAX {
        return Some("behind\n");
    }
    // A replica that receives nothing does not know how far behind it is, so use the leader's
    // report.
    let stragglers = raft.stragglers();
    let is_one = stragglers.iter().any(|(seat, _)| *seat == status.seat);
    is_one.then_some("not following the leader\n")
}

/// Renders the metrics. Unlike the health checks, they need an identity, because they reveal facts
/// about jobs and machines.
async fn render(
    ConnectInfo(Caller(peer)): ConnectInfo<Caller>,
    Shared(probe): Shared<Probe>,
) -> Response {
    let Some(running) = probe.running.get() else {
        return refuse("waiting for peers\n");
    };
    let refused = match &peer.standing {
        Authentication::Local => None,
        Authentication::OtherUser => Some(format!("{NEEDS_IDENTITIES}\n")),
        Authentication::Known(holder) => {
            let (identity, key) = (&holder.identity, holder.key);
            let refuses = |state: &State| state.admission().refuses(identity, Some(key));
            running.raft.read(refuses).map(|why| format!("{why}\n"))
        }
        Authentication::Anonymous => Some("an identity is needed\n".to_owned()),
    };
    if let Some(why) = refused {
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    let status = running.raft.status();
    let leader = running.gate.current().ok();
    let depths = leader.as_ref().map(|leader| leader.depths());
    let depths = depths.unwrap_or_default();
    let (workers, jobs) = running.raft.read(|state| (workers(state), jobs(state)));
    let (tasks_waiting, unhealthy) = if leader.is_some() {
        running
            .raft
            .read(|state| (view::tasks_waiting(state), unhealthy(state)))
    } else {
        (0, Vec::new())
    };
    let stuck = leader.as_ref().and_then(|leader| leader.stuck_jobs());
    let now = leader
        .as_ref()
        .map(|leader| leader.schedule_clock.estimate(&running.raft));
    let snapshot = Snapshot {
        schedules: running.raft.read(|state| view::schedule_counts(state, now)),
        term: status.term,
        leads: leader.is_some(),
        applied_index: status.applied_index,
        committed_index: status.committed,
        proposals_waiting: depths.proposals as u64,
        pulls_waiting: depths.pulls as u64,
        tasks_waiting,
        demand: leader.as_deref().map(slot_demand).unwrap_or_default(),
        jobs_unstored: stuck.map_or(0, |stuck| stuck.jobs.len() as u64),
        cluster: status.cluster_id.to_string(),
        seat: status.seat.0,
        certificate_until: probe.keyring.as_ref().map(certificate_until),
        authority_until: probe.keyring.as_ref().and_then(|keyring| {
            let until = keyring.current().authority_expiry()?;
            Some(until.duration_since(UNIX_EPOCH).ok()?.as_secs())
        }),
        longest: running.raft.longest(),
        stragglers: running.raft.stragglers(),
        workers,
        unhealthy,
        workers_full: leader.as_ref().map_or(0, |leader| leader.full_workers()),
        jobs,
    };
    match probe.metrics.render(&snapshot) {
        Ok(body) => ([(header::CONTENT_TYPE, OPENMETRICS)], body).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// Returns when the certificate expires, in seconds since 1970.
fn certificate_until(keyring: &Keyring) -> u64 {
    let until = keyring.current().validity().until;
    let since_epoch = until.duration_since(UNIX_EPOCH);
    since_epoch.map_or(0, |since_epoch| since_epoch.as_secs())
}

fn unhealthy(state: &State) -> Vec<(WorkerId, Health)> {
    let records = state.health().iter();
    records
        .map(|(worker, health)| (worker, health.clone()))
        .collect()
}

fn workers(state: &State) -> Vec<(&'static str, u64)> {
    let states = [
        WorkerState::Live,
        WorkerState::Draining,
        WorkerState::Lost,
        WorkerState::Stopped,
    ];
    let counts = worker_counts(state);
    states
        .map(WorkerState::word)
        .into_iter()
        .zip(counts)
        .collect()
}

/// Returns how many workers are live, draining, lost and stopped.
pub(crate) fn worker_counts(state: &State) -> [u64; 4] {
    let mut counts = [0; 4];
    for worker in state.workers() {
        let position = match view::worker_state(state, worker).0 {
            WorkerState::Live => 0,
            WorkerState::Draining => 1,
            WorkerState::Lost => 2,
            WorkerState::Stopped => 3,
        };
        counts[position] += 1;
    }
    counts
}

fn jobs(state: &State) -> Vec<(&'static str, u64)> {
    let counts = job_counts(state);
    JobState::ALL
        .map(JobState::word)
        .into_iter()
        .zip(counts)
        .collect()
}

/// Returns how many jobs are queued, running, succeeded, failed and cancelled.
fn job_counts(state: &State) -> [u64; 5] {
    let mut counts = [0; 5];
    for job in state.jobs() {
        let position = match job.state() {
            JobState::Queued => 0,
            JobState::Running => 1,
            JobState::Succeeded => 2,
            JobState::Failed => 3,
            JobState::Cancelled => 4,
        };
        counts[position] += 1;
    }
    counts
}
