//! The gRPC services of a master: jobs, data, cluster and workers on one listener.
//!
//! Messages are converted to domain types here and nowhere deeper, and errors become status codes
//! with typed details. Nothing is decided here: a service asks the gate for the leader, passes the
//! request on and converts the answer.

mod asked;
mod audit;
mod call_guard;
mod cluster;
mod credit;
mod data;
mod demand;
mod disk_limit;
mod enrolment;
mod exchanges;
mod jobs;
mod key_uses;
mod keys;
mod leaving;
mod masked;
mod outputs;
mod owner_limits;
mod rate_limiter;
mod recent;
mod schedules;
mod secrets;
mod shut_out;
mod status;
mod tickets;
mod values;
mod workers;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Server;
use tonic_health::server::{HealthReporter, health_reporter};
use vivat_ground::{Guard, Listener};
use vivat_identity::Authority;
use vivat_proto::v1::cluster_service_server::ClusterServiceServer;
use vivat_proto::v1::data_service_server::DataServiceServer;
use vivat_proto::v1::enrolment_service_server::EnrolmentServiceServer;
use vivat_proto::v1::job_service_server::JobServiceServer;
use vivat_proto::v1::key_service_server::KeyServiceServer;
use vivat_proto::v1::limit_service_server::LimitServiceServer;
use vivat_proto::v1::schedule_service_server::ScheduleServiceServer;
use vivat_proto::v1::value_service_server::ValueServiceServer;
use vivat_proto::v1::worker_service_server::WorkerServiceServer;
use vivat_shared::caller::Holder;
use vivat_shared::ids::{ClusterId, Seat};
use vivat_shared::limits::MESSAGE_BYTES_MAX;

use self::asked::opened;
use self::audit::AuditLayer;
use self::call_guard::CallGuard;
use self::key_uses::KeyUses;
use crate::leader::{Gate, Leader, LeaderError};
use crate::metrics::Metrics;
use crate::raft::Handle;

pub(crate) use self::exchanges::Exchanges;
pub(crate) use self::shut_out::ShutOutList;

/// Maximum number of concurrent requests on one connection. Flow control holds back the rest. A
/// worker has one pull, one report and its streams.
const REQUESTS_PER_CONNECTION_MAX: usize = 1_024;
/// Maximum number of HTTP/2 streams of one connection, including waiting ones.
const STREAMS_PER_CONNECTION_MAX: u32 = 4_096;
/// Largest message from callers without an identity, who send a signing request and a secret.
const ENROLMENT_BYTES_MAX: usize = 64 * 1024;
/// How often the health status is updated if the gate does not change.
const HEALTH_LOOK: Duration = Duration::from_secs(1);
/// Interval and timeout of keepalive pings. A peer that vanished silently is noticed within twice
/// this.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// What every service needs; cheap to clone.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) raft: Handle,
    pub(crate) gate: Gate,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) cluster: ClusterId,
    pub(crate) seat: Seat,
    pub(crate) sent_on: Arc<LastRedirect>,
    /// `None` if connections are not secured.
    pub(crate) authority: Option<Arc<Authority>>,
    pub(crate) enrolment: Enrolment,
    pub(crate) exchanges: Arc<Exchanges>,
    pub(crate) shut_out: Arc<ShutOutList>,
    /// What the answers to all heartbeats have in common.
    pub(crate) common_answer: Arc<recent::Recent<workers::CommonAnswer>>,
}

/// Settings for issuing certificates.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Enrolment {
    /// How long the certificates of workers are valid.
    pub(crate) certificate_life: Duration,
    /// How long a worker must be lost before another key can take its name; `None` for never.
    pub(crate) replace_lost_after: Option<Duration>,
    /// The highest priority that members other than admins may ask for.
    pub(crate) client_priority_max: u8,
}

impl Enrolment {
    pub(crate) fn from_config(config: &crate::config::MasterConfig) -> Self {
        Self {
            certificate_life: config.certificate_life,
            replace_lost_after: config.replace_lost_after,
            client_priority_max: config.client_priority_max,
        }
    }
}

/// When a worker last called this master and was sent to the leader instead.
///
/// A leader that hears from no worker asks the other masters for this: if workers reach them and
/// not the leader, the leader is cut off.
#[derive(Debug, Default)]
pub(crate) struct LastRedirect {
    at: Mutex<Option<Instant>>,
}

impl LastRedirect {
    fn note(&self) {
        *self.at.lock() = Some(Instant::now());
    }

    fn ago_ms(&self) -> Option<u64> {
        let at = *self.at.lock();
        at.map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

impl Services {
    /// Returns the leader of this process, if its services are open.
    fn leader(&self) -> Result<Arc<Leader>, Status> {
        self.gate.current().map_err(|error| self.status(error))
    }

    /// Returns the leader for a worker's call, and counts calls that came to the wrong master.
    fn leader_for_worker(&self) -> Result<Arc<Leader>, Status> {
        self.leader().inspect_err(|_| {
            self.metrics.workers_sent_on.inc();
            self.sent_on.note();
        })
    }

    fn status(&self, error: LeaderError) -> Status {
        status::from_error(error, &self.raft)
    }
}

/// Serves until shutdown, and then lets running requests finish.
///
/// # Errors
///
/// Returns an error if the listener or the transport fails.
pub(crate) async fn serve(
    services: Services,
    listener: Listener,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let raft = services.raft.clone();
    let incoming = listener.incoming().map_err(ServeError::Listener)?;
    let incoming = incoming.attended(move |Holder { identity, key }| {
        let refused = raft.read(|state| state.admission().refuses(identity, Some(*key)));
        refused.is_none()
    });
    let key_uses = Arc::<KeyUses>::default();
    let call_guard = Arc::new(CallGuard::new(
        services.raft.clone(),
        Arc::clone(&services.metrics),
        Arc::clone(&key_uses),
    ));
    // Without an authority nobody has a key.
    let noting = services.authority.is_some().then(|| {
        let (raft, gate) = (services.raft.clone(), services.gate.clone());
        tokio::spawn(key_uses::run(key_uses, raft, gate))
    });
    let (reporter, health) = health_reporter();
    let reporting = tokio::spawn(report_health(reporter, services.gate.clone()));
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(vivat_proto::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .map_err(ServeError::Reflection)?;
    let jobs = JobServiceServer::new(services.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let cluster = ClusterServiceServer::new(services.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let data = DataServiceServer::new(services.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let values = ValueServiceServer::new(services.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let enrolment = EnrolmentServiceServer::new(services.clone())
        .max_decoding_message_size(ENROLMENT_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let workers = WorkerServiceServer::new(services.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let served = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .concurrency_limit_per_connection(REQUESTS_PER_CONNECTION_MAX)
        .max_concurrent_streams(STREAMS_PER_CONNECTION_MAX)
        .layer(AuditLayer::new(services.gate.clone()))
        .layer(Guard(move |path: &str, caller: Option<&Holder>| {
            call_guard.check(path, caller)
        }))
        .add_service(health)
        .add_service(reflection)
        .add_service(jobs)
        .add_service(cluster)
        .add_service(workers)
        .add_service(data)
        .add_service(values)
        .add_service(LimitServiceServer::new(services.clone()))
        .add_service(KeyServiceServer::new(services.clone()))
        .add_service(ScheduleServiceServer::new(services))
        .add_service(enrolment)
        .serve_with_incoming_shutdown(incoming, shutdown.cancelled())
        .await;
    reporting.abort();
    if let Some(noting) = noting {
        noting.abort();
    }
    served.map_err(ServeError::Transport)
}

/// Why the services stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    /// The listener cannot be used.
    #[error("cannot use the listener of the services")]
    Listener(#[source] std::io::Error),
    /// The descriptors in the binary do not decode.
    #[error("cannot serve reflection")]
    Reflection(#[source] tonic_reflection::server::Error),
    /// Accepting failed.
    #[error("the services' transport failed")]
    Transport(#[source] tonic::transport::Error),
}

/// Reports health by service name. The process is healthy from its start. The job and worker
/// services are healthy only while this master leads and serves requests.
async fn report_health(reporter: HealthReporter, mut gate: Gate) {
    reporter
        .set_serving::<ClusterServiceServer<Services>>()
        .await;
    loop {
        if gate.is_open() {
            reporter.set_serving::<JobServiceServer<Services>>().await;
            reporter
                .set_serving::<WorkerServiceServer<Services>>()
                .await;
        } else {
            reporter
                .set_not_serving::<JobServiceServer<Services>>()
                .await;
            reporter
                .set_not_serving::<WorkerServiceServer<Services>>()
                .await;
        }
        // Check at intervals too. Once the last acknowledgement of a quorum is too old, the gate
        // counts as closed, but reports no change.
        if let Ok(false) = tokio::time::timeout(HEALTH_LOOK, gate.changed()).await {
            return;
        }
    }
}
