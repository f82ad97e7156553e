//! The worker's metrics, in the text format of Prometheus.
//!
//! Each request reads the current values from the other parts of the worker. If the worker has an
//! identity, only members of the cluster can connect.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus_client::encoding::text;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use vivat_ground::local_user::NEEDS_IDENTITIES;
use vivat_ground::{Arriving, Authentication, Caller, Listener};
use vivat_identity::{Admission, Keyring, Spoken};
use vivat_shared::ids::WorkerEpoch;
use vivat_store::Usage;

use crate::health::WorkerHealth;
use crate::held::Held;
use crate::session::ShutOut;
use crate::shared_attempts::SharedAttempts;
use crate::start_error::StartError;

/// The text format that Prometheus asks for.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The parts of the worker that the metrics are read from.
#[derive(Clone)]
pub(crate) struct Facts {
    pub(crate) slots: u32,
    pub(crate) attempts: Arc<SharedAttempts>,
    pub(crate) health: WorkerHealth,
    pub(crate) registered: watch::Receiver<Option<WorkerEpoch>>,
    /// `None` if connections are not secured.
    pub(crate) keyring: Option<Keyring>,
}

/// Opens the listener. Without an identity, only loopback addresses are accepted.
pub(crate) fn listen(
    address: SocketAddr,
    facts: &Facts,
    shut_out: &ShutOut,
) -> Result<Arriving, StartError> {
    if facts.keyring.is_none() && !address.ip().is_loopback() {
        return Err(StartError::Exposed { address });
    }
    let listener =
        TcpListener::bind(address).map_err(|source| StartError::Listen { address, source })?;
    listener.set_nonblocking(true).map_err(StartError::Socket)?;
    let listener = match &facts.keyring {
        Some(keyring) => Listener::from(listener).secured(keyring, Admission::Known, Spoken::Http1),
        None => listener.into(),
    };
    let incoming = listener.incoming().map_err(StartError::Socket)?;
    let shut_out = shut_out.clone();
    let incoming = incoming.attended(move |holder| shut_out.check(Some(holder)).is_ok());
    Ok(Arriving::new(incoming))
}

/// Serves `/metrics` until `stop` is cancelled.
pub(crate) async fn serve(facts: Facts, listener: Arriving, stop: CancellationToken) {
    let router = Router::new()
        .route("/metrics", get(render))
        .with_state(facts)
        .into_make_service_with_connect_info::<Caller>();
    tokio::select! {
        served = axum::serve(listener, router) => if let Err(error) = served {
            tracing::error!(error = %error, "the metrics are no longer served");
        },
        () = stop.cancelled() => {}
    }
}

async fn render(
    ConnectInfo(Caller(peer)): ConnectInfo<Caller>,
    State(facts): State<Facts>,
) -> Response {
    if peer.standing == Authentication::OtherUser {
        return (StatusCode::FORBIDDEN, format!("{NEEDS_IDENTITIES}\n")).into_response();
    }
    let usage = facts.health.disk_space().await.blocks;
    let mut body = String::new();
    match text::encode(&mut body, &registry(&facts, usage)) {
        Ok(()) => ([(header::CONTENT_TYPE, OPENMETRICS)], body).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// Returns all metrics with their current values.
fn registry(facts: &Facts, usage: Usage) -> Registry {
    let mut registry = Registry::with_prefix("vivat_worker");
    let look = |held: &Held| (held.ids().len(), held.running().len(), held.sums());
    let (held, running, sums) = facts.attempts.read(look);
    let is_registered = facts.registered.borrow().is_some();
    let gauges = [
        (
            "registered",
            "1 while a leader knows this worker",
            u64::from(is_registered),
        ),
        ("slots", "Attempts that can run at once", facts.slots.into()),
        (
            "attempts_held",
            "Attempts that run or wait here",
            held as u64,
        ),
        ("attempts_running", "Attempts that run", running as u64),
    ];
    for (name, help, value) in gauges {
        registry.register(name, help, ConstGauge::new(value));
    }
    for (name, help, bytes) in [
        ("blocks", "Disk space that datasets take", usage.used),
        (
            "blocks_limit",
            "Disk space that datasets may take (`--disk`)",
            usage.budget,
        ),
    ] {
        registry.register_with_unit(name, help, Unit::Bytes, ConstGauge::new(bytes));
    }
    for (name, help, count) in [
        (
            "attempts_succeeded",
            "Attempts that ended with a result",
            sums.results,
        ),
        ("attempts_failed", "Attempts that failed", sums.failures),
    ] {
        registry.register(name, help, ConstCounter::new(count));
    }
    let busy = ConstCounter::new(sums.busy.as_secs_f64());
    registry.register_with_unit(
        "busy",
        "Busy time, summed over all slots",
        Unit::Seconds,
        busy,
    );
    if let Some(keyring) = &facts.keyring {
        let until = keyring.current().validity().until;
        let until = until.duration_since(UNIX_EPOCH).unwrap_or_default();
        registry.register_with_unit(
            "certificate_expiry_timestamp",
            "When this worker's certificate expires, in Unix time",
            Unit::Seconds,
            ConstGauge::new(until.as_secs_f64()),
        );
    }
    registry
}
