//! A master process: it binds its listeners, starts Raft, opens the services, and ends in order.
//!
//! The caller's runtime serves clients and workers. Raft and its transport have a runtime of their
//! own, so that no service can delay a heartbeat. `vivat master` runs one master, and so does
//! `vivat run` for a cluster inside its process.
//!
//! The command line turns errors into exit codes: 4 if a port or the directory is in use
//! ([`StartError::PortInUse`], [`StartError::DirInUse`]), 2 if settings contradict one another, 1
//! for every other failure to start, and 70 for a fatal end. After a fatal end the process should
//! be started again: everything acknowledged is safe, and it recovers from its disk.

mod ending;
mod error;
mod listen;
mod security;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use vivat_core::command::LeaderRecord;
use vivat_ground::Listener;
use vivat_ground::browsers::Names;
use vivat_proto::v1::worker_service_server::WorkerService;
use vivat_shared::ids::{ClusterId, NodeId, Seat};

pub use self::error::{Fatal, StartError};
pub use self::listen::Addresses;
use self::listen::Listeners;
use crate::config::MasterConfig;
use crate::grpc::{self, Enrolment, Services};
use crate::http::{self, Probe};
use crate::leader::{Gate, LeaderSettings, Lifecycle};
use crate::metrics::Metrics;
use crate::raft::{Handle, Node, NodeConfig, Role, TransferError};

// A process must end within ten seconds. These deadlines add up to nine.
/// Deadline for handing leadership over when the process ends.
const HAND_OVER_DEADLINE: Duration = Duration::from_secs(3);
/// Shared deadline for running requests and all loops to finish when the process ends.
const DRAIN_DEADLINE: Duration = Duration::from_secs(3);
/// How long to wait for Raft's own error after something that depends on Raft has ended.
const REASON_DEADLINE: Duration = Duration::from_millis(200);
/// Deadline for stopping Raft.
const RAFT_DEADLINE: Duration = Duration::from_secs(3);

/// A master process. See [`Master::start`].
#[derive(Debug)]
pub struct Master;

impl Master {
    /// Starts a master, and returns once its Raft runs and its services answer. There may be no
    /// leader yet. Dropping the future or the handle stops everything at once, as a kill would.
    ///
    /// # Errors
    ///
    /// Returns a [`StartError`]. Nothing keeps running then.
    // Boxed, like the shutdown, so that callers link this code instead of compiling all of Raft and
    // its services again.
    pub fn start(config: MasterConfig) -> BoxFuture<'static, Result<MasterHandle, StartError>> {
        Box::pin(start(config))
    }
}

async fn start(mut config: MasterConfig) -> Result<MasterHandle, StartError> {
    config.validate().map_err(StartError::Config)?;
    let life = Life::new();
    let stop_on_drop = life.stop.clone().drop_guard();
    let renewing = security::secure(&mut config, life.stop.clone())?;
    let listeners = Listeners::bind(&mut config)?;
    let metrics = Arc::new(Metrics::default());
    let running: Arc<OnceLock<http::Running>> = Arc::default();
    let mut tasks = Vec::from_iter(renewing);
    // Start this first: a master that waits for its peers is alive, and must say so.
    if let Some(listener) = listeners.http {
        let probe = Probe {
            running: Arc::clone(&running),
            metrics: Arc::clone(&metrics),
            draining: life.draining.clone(),
            names: names(&config, &listeners.addresses),
            keyring: config.environment.transport.keyring().cloned(),
        };
        tasks.push(spawn_http(probe, listener, life.stop.clone()));
    }
    let settings = settings(&config);
    let addresses = listeners.addresses;
    let (authority, enrolment) = (config.authority.clone(), Enrolment::from_config(&config));
    let node = start_node(config, listeners.raft, &addresses).await?;
    let raft = node.handle();
    let identity = Identity::from_raft(&raft);
    let (lifecycle, gate) = Lifecycle::new(
        raft.clone(),
        settings,
        Arc::clone(&metrics),
        identity.cluster_id,
        identity.record(&addresses),
        authority.clone(),
    );
    // This is the only place that sets it.
    let _first = running.set(http::Running {
        raft: raft.clone(),
        gate: gate.clone(),
    });
    let lifecycle = tokio::spawn(lifecycle.run(life.stop.clone()));
    let counting = count_elections(raft.clone(), Arc::clone(&metrics), life.stop.clone());
    tasks.push(tokio::spawn(counting));
    let services = Services {
        raft: raft.clone(),
        gate: gate.clone(),
        metrics,
        cluster: identity.cluster_id,
        seat: identity.seat,
        sent_on: Arc::default(),
        authority,
        enrolment,
        exchanges: Arc::default(),
        shut_out: Arc::default(),
        common_answer: Arc::default(),
    };
    let worker_service = services.clone();
    let services = tokio::spawn(serve(services, listeners.client, life.stop.clone()));
    identity.log_start(&addresses);
    Ok(MasterHandle {
        identity,
        addresses,
        node,
        raft,
        gate,
        life,
        worker_service,
        services,
        lifecycle,
        tasks,
        _stop_on_drop: stop_on_drop,
    })
}

/// Returns the names by which browsers may call the HTTP endpoint.
fn names(config: &MasterConfig, addresses: &Addresses) -> Names {
    let own = config.peers.get(&config.seat);
    let own = own.into_iter().chain(&addresses.http);
    Names::from_addresses(own.map(String::as_str))
}

/// The signals that tell the parts of a master to end.
struct Life {
    /// Cancelled as soon as the process is asked to end.
    draining: CancellationToken,
    /// Cancelled when everything must end.
    stop: CancellationToken,
}

impl Life {
    fn new() -> Self {
        Self {
            draining: CancellationToken::new(),
            stop: CancellationToken::new(),
        }
    }
}

/// The identity of a master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// Its seat.
    pub seat: Seat,
    /// Its Raft node id.
    pub node_id: NodeId,
    /// Its cluster.
    pub cluster_id: ClusterId,
}

impl Identity {
    fn from_raft(raft: &Handle) -> Self {
        let status = raft.status();
        Self {
            seat: status.seat,
            node_id: status.node_id,
            cluster_id: status.cluster_id,
        }
    }

    /// Returns what the log says about this master while it leads.
    fn record(&self, addresses: &Addresses) -> LeaderRecord {
        LeaderRecord {
            node_id: self.node_id,
            seat: self.seat,
            client_address: addresses.client.clone(),
        }
    }

    fn log_start(&self, addresses: &Addresses) {
        tracing::info!(
            seat = %self.seat,
            node_id = %self.node_id,
            cluster_id = %self.cluster_id,
            client_address = %addresses.client,
            raft_address = %addresses.raft,
            "master started"
        );
    }
}

/// A running master.
pub struct MasterHandle {
    identity: Identity,
    addresses: Addresses,
    node: Node,
    raft: Handle,
    gate: Gate,
    life: Life,
    worker_service: Services,
    services: JoinHandle<()>,
    lifecycle: JoinHandle<()>,
    tasks: Vec<JoinHandle<()>>,
    _stop_on_drop: DropGuard,
}

impl MasterHandle {
    /// Returns the addresses under which others reach this master.
    #[must_use]
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Returns the handle of its Raft.
    #[must_use]
    pub fn raft(&self) -> &Handle {
        &self.raft
    }

    /// Returns the service for workers, to be called in this process without a connection.
    ///
    /// Each request needs a [`vivat_ground::Peer`] as an extension, which says who sends it.
    /// Nothing else checks the caller, so only trusted code may have this.
    #[must_use]
    pub fn worker_service(&self) -> impl WorkerService + Clone + use<> {
        self.worker_service.clone()
    }

    /// Returns access to the leader in this process, while there is one.
    #[must_use]
    pub fn gate(&self) -> Gate {
        self.gate.clone()
    }

    /// Returns a view of this master for the program that runs it.
    #[must_use]
    pub fn health(&self) -> HealthHandle {
        HealthHandle {
            raft: self.raft.clone(),
            draining: self.life.draining.clone(),
        }
    }

    /// Returns true while this master is the leader and serves requests.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.gate.is_open()
    }

    /// Waits until the process must exit, and returns why.
    pub async fn fatal(&mut self) -> Fatal {
        let other = tokio::select! {
            reason = self.raft.wait_fatal() => return Fatal::Raft(reason),
            _ = &mut self.services => Fatal::Services,
            _ = &mut self.lifecycle => Fatal::Leadership,
        };
        // If Raft ended, the other parts ended because of it, so report Raft's reason.
        match tokio::time::timeout(REASON_DEADLINE, self.raft.wait_fatal()).await {
            Ok(reason) => Fatal::Raft(reason),
            Err(_elapsed) => other,
        }
    }

    /// Ends in order, within ten seconds: turns readiness off, hands leadership over, drains and
    /// closes the services, and stops Raft.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.end())
    }

    async fn end(self) {
        self.life.draining.cancel();
        self.hand_over().await;
        self.life.stop.cancel();
        let drained_by = Instant::now() + DRAIN_DEADLINE;
        let loops = self.tasks.into_iter().map(|task| ("a loop", task));
        let first = [("requests", self.services), ("leadership", self.lifecycle)];
        ending::until(drained_by, first.into_iter().chain(loops).collect()).await;
        if tokio::time::timeout(RAFT_DEADLINE, self.node.stop())
            .await
            .is_err()
        {
            tracing::warn!("raft did not stop in time");
        }
        tracing::info!(seat = %self.identity.seat, "master ended");
    }

    async fn hand_over(&self) {
        if !self.raft.leadership().borrow().is_leader {
            return;
        }
        let transfer = self.raft.transfer_leader(None);
        match tokio::time::timeout(HAND_OVER_DEADLINE, transfer).await {
            Ok(Ok(to)) => tracing::info!(seat = %to, "leadership handed over"),
            // There is no master to hand over to, for example in a cluster of one.
            Ok(Err(TransferError::NoTarget { .. } | TransferError::NotLeader { .. })) => {}
            Ok(Err(error)) => tracing::warn!(error = %error, "leadership not handed over"),
            Err(_elapsed) => tracing::warn!("leadership not handed over in time"),
        }
    }
}

fn settings(config: &MasterConfig) -> LeaderSettings {
    LeaderSettings {
        lease: config.lease,
        heartbeat: config.heartbeat,
        quorum_silence_max: config.timing.lease(),
        retention: config.retention,
        stores_jobs: config.stores_jobs,
    }
}

/// A view of a master's health and leadership.
#[derive(Clone)]
pub struct HealthHandle {
    raft: Handle,
    draining: CancellationToken,
}

impl HealthHandle {
    /// Returns why its Raft core must be started again, or `None` if it runs.
    #[must_use]
    pub fn dead(&self) -> Option<&'static str> {
        (self.raft.status().role == Role::Stopped).then_some("raft core stopped")
    }

    /// Returns why it cannot serve now, or `None` if it can. Like `/readyz`, but with more detail.
    #[must_use]
    pub fn unready(&self) -> Option<String> {
        if self.draining.is_cancelled() {
            return Some("shutting down".to_owned());
        }
        let mut why = http::unready(&self.raft)?.trim_end().to_owned();
        let own = self.raft.status().seat;
        let stragglers = self.raft.stragglers();
        if let Some((_, straggler)) = stragglers.iter().find(|(seat, _)| *seat == own) {
            let (seconds, reason) = (straggler.for_ms / 1_000, straggler.reason.text());
            why.push_str(&format!(" for {seconds} s: {reason}"));
        }
        Some(why)
    }

    /// Returns a warning for each other master that is not following the leader.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let own = self.raft.status().seat;
        let stragglers = self.raft.stragglers().into_iter();
        let others = stragglers.filter(|(seat, _)| *seat != own);
        let warnings = others.map(|(seat, straggler)| {
            let (seconds, why) = (straggler.for_ms / 1_000, straggler.reason.text());
            format!("seat {} has not followed for {seconds} s: {why}", seat.0)
        });
        warnings.collect()
    }

    /// If this master leads, hands leadership to the voter with the most complete log.
    ///
    /// # Errors
    ///
    /// See [`TransferError`].
    pub async fn step_down(&self) -> Result<Option<Seat>, TransferError> {
        if !self.raft.leadership().borrow().is_leader {
            return Ok(None);
        }
        match self.raft.transfer_leader(None).await {
            Ok(seat) => {
                // The request came through the master's directory, past the layer for gRPC.
                tracing::info!(
                    target: "vivat::audit",
                    who = "local",
                    method = "StepDown",
                    allowed = true,
                    outcome = "done",
                    id = seat.to_string().as_str(),
                    "call"
                );
                Ok(Some(seat))
            }
            // Another master leads already, which was the goal, or no master can take over.
            Err(TransferError::NotLeader { .. } | TransferError::NoTarget { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

async fn start_node(
    config: MasterConfig,
    raft_listener: Listener,
    addresses: &Addresses,
) -> Result<Node, StartError> {
    let node = Node::start(NodeConfig {
        seat: config.seat,
        dir: config.dir,
        raft_listener,
        raft_address: addresses.raft.clone(),
        peers: config.peers,
        client_address: addresses.client.clone(),
        http_address: addresses.http.clone(),
        timing: config.timing,
        limits: config.raft_limits,
        disk: config.disk,
        environment: config.environment,
    });
    Ok(node.await?)
}

async fn serve(services: Services, listener: Listener, stop: CancellationToken) {
    if let Err(error) = grpc::serve(services, listener, stop).await {
        tracing::error!(error = &error as &dyn std::error::Error, "services ended");
    }
}

fn spawn_http(probe: Probe, listener: Listener, stop: CancellationToken) -> JoinHandle<()> {
    tokio::spawn(async move {
        if let Err(error) = http::serve(probe, listener, stop).await {
            tracing::error!(error = %error, "http endpoint ended");
        }
    })
}

async fn count_elections(raft: Handle, metrics: Arc<Metrics>, stop: CancellationToken) {
    let mut leadership = raft.leadership();
    let mut term = leadership.borrow_and_update().term;
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            changed = leadership.changed() => if changed.is_err() {
                return;
            },
        }
        let now = leadership.borrow_and_update().term;
        if now > term {
            metrics.elections.inc_by(now - term);
            term = now;
        }
    }
}
