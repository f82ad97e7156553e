//! What a master knows about itself and tells its peers.
//!
//! It exists before Raft starts, and answers in every state of formation. The identity changes only
//! here, one change at a time, and each change is durable before the caller gets an answer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tonic::{Request, Response, Status};
use vivat_core::Level;
use vivat_ground::{Environment, Threads, WallClock};
use vivat_proto::raft::v1 as proto;
use vivat_proto::raft::v1::peer_service_server::PeerService;
use vivat_shared::ids::{ClusterId, NodeId, Seat};

use super::draw_node_id;
use crate::disk::Disk;
use crate::identity::{Identity, Stage};
use crate::raft::api::{Caller, Formation, PeerDescription, PeerRaft, StartError};
use crate::raft::peers::Peers;
use crate::raft::wire;
use crate::storage::StorageError;

/// Describes the state of Raft, or returns `None` before Raft runs.
pub type DescribeRaft = Box<dyn Fn() -> Option<PeerRaft> + Send + Sync>;

/// What a master knows about itself. See the module.
pub struct Local {
    level_max: Level,
    seat: Seat,
    disk: Arc<dyn Disk>,
    threads: Threads,
    clock: WallClock,
    client_address: String,
    http_address: Option<String>,
    identity: watch::Sender<Option<Identity>>,
    /// Held while the identity is being written.
    writing: Mutex<()>,
    initialized: AtomicBool,
    raft: OnceLock<DescribeRaft>,
    /// The node id that this process takes if it joins an existing cluster. It is not stored
    /// anywhere: a master that loses its disk restarts, and then draws another id.
    drawn: NodeId,
}

impl Local {
    /// Creates the description from the configuration and from what the disk holds.
    pub fn new(
        seat: Seat,
        disk: Arc<dyn Disk>,
        environment: &Environment,
        client_address: String,
        http_address: Option<String>,
        identity: Option<Identity>,
        initialized: bool,
    ) -> Self {
        Self {
            seat,
            disk,
            threads: environment.threads,
            clock: environment.clock.clone(),
            client_address,
            http_address,
            identity: watch::channel(identity).0,
            writing: Mutex::new(()),
            initialized: AtomicBool::new(initialized),
            raft: OnceLock::new(),
            drawn: draw_node_id(),
            level_max: Level::NEWEST,
        }
    }

    /// Lets this master claim to read no higher level.
    pub fn holding(self, level: Level) -> Self {
        Self {
            level_max: level.min(Level::NEWEST),
            ..self
        }
    }

    /// Returns the configured seat.
    pub fn seat(&self) -> Seat {
        self.seat
    }

    /// Returns the advertised address of the client and worker services.
    pub fn client_address(&self) -> &str {
        &self.client_address
    }

    /// Returns the advertised address of the HTTP endpoint.
    pub fn http_address(&self) -> Option<&str> {
        self.http_address.as_deref()
    }

    /// Returns the identity, if there is one yet.
    pub fn identity(&self) -> Option<Identity> {
        *self.identity.borrow()
    }

    /// Returns a receiver that watches the identity.
    pub fn watch_identity(&self) -> watch::Receiver<Option<Identity>> {
        self.identity.subscribe()
    }

    /// Returns true if Raft has a log or a vote.
    pub fn is_initialized(&self) -> bool {
        self.initialized.load(Ordering::Acquire)
    }

    /// Records that Raft has a log or a vote.
    pub fn set_initialized(&self) {
        self.initialized.store(true, Ordering::Release);
    }

    /// Sets how to ask Raft for its state. Only the first call has an effect.
    pub fn set_raft(&self, describe: DescribeRaft) {
        // This cannot fail, because a node starts its Raft only once.
        let _ = self.raft.set(describe);
    }

    /// Saves an identity durably.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk cannot write it.
    pub async fn save(&self, identity: Identity) -> Result<(), StartError> {
        let _writing = self.writing.lock().await;
        self.write(identity).await.map_err(StartError::Storage)
    }

    async fn write(&self, identity: Identity) -> Result<(), StorageError> {
        let disk = Arc::clone(&self.disk);
        let written = self.threads.run(move || disk.save_identity(&identity));
        let written = written.await;
        match written {
            Ok(outcome) => outcome?,
            // The runtime is ending, so the caller is gone.
            Err(_) => return Err(StorageError::Failed),
        }
        self.identity.send_replace(Some(identity));
        Ok(())
    }

    async fn adopt(
        &self,
        cluster_id: ClusterId,
        node_id: NodeId,
        drawn: bool,
    ) -> Result<(), Status> {
        let _writing = self.writing.lock().await;
        if let Some(ours) = self.identity() {
            return if ours.cluster_id == cluster_id && ours.node_id == node_id {
                Ok(())
            } else {
                Err(Status::failed_precondition(format!(
                    "{} in cluster {}",
                    ours.node_id, ours.cluster_id
                )))
            };
        }
        if self.is_initialized() {
            return Err(Status::failed_precondition(
                "initialized, without an identity",
            ));
        }
        if drawn && node_id != self.drawn {
            // The founder meant an earlier process at this address, which may have had another
            // disk.
            return Err(Status::failed_precondition(format!("drew {}", self.drawn)));
        }
        let identity = Identity {
            cluster_id,
            node_id,
            seat: self.seat,
            stage: Stage::Adopted,
            level: Level::default(),
        };
        self.write(identity).await.map_err(|error| {
            tracing::error!(error = %error, "cannot write the identity");
            Status::internal(error.to_string())
        })
    }

    /// Describes this master to a peer that it calls.
    pub fn caller(&self, raft_address: &str) -> Caller {
        let identity = self.identity();
        Caller {
            seat: self.seat,
            membership: identity.map(|identity| (identity.cluster_id, identity.node_id)),
            raft_address: raft_address.to_owned(),
        }
    }

    /// Returns true if the caller may be another master of the same cluster.
    fn may_be_with(&self, caller: &Caller) -> bool {
        let ours = self.identity().map(|identity| identity.cluster_id);
        let theirs = caller.membership.map(|(cluster_id, _)| cluster_id);
        caller.seat != self.seat && (ours == theirs || ours.is_none() || theirs.is_none())
    }

    /// Describes this master to a peer that asks.
    pub fn describe(&self) -> PeerDescription {
        let identity = self.identity();
        let formation = if self.is_initialized() {
            Formation::Initialized
        } else if identity.is_some() {
            Formation::Adopted
        } else {
            Formation::Pristine
        };
        PeerDescription {
            seat: self.seat,
            formation,
            membership: identity.map(|identity| (identity.cluster_id, identity.node_id)),
            client_address: self.client_address.clone(),
            http_address: self.http_address.clone(),
            pid: std::process::id(),
            raft: self.raft.get().and_then(|describe| describe()),
            drawn: (formation == Formation::Pristine).then_some(self.drawn),
            reads: self.level_max,
            now_ms: Some(self.clock.now_ms()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

/// Answers the questions of peers from a [`Local`].
pub struct PeerServer {
    local: Arc<Local>,
    peers: Arc<Peers>,
}

impl PeerServer {
    /// Creates the service. It tells `peers` about every master that calls.
    pub fn new(local: Arc<Local>, peers: Arc<Peers>) -> Self {
        Self { local, peers }
    }
}

#[tonic::async_trait]
impl PeerService for PeerServer {
    async fn describe_master(
        &self,
        request: Request<proto::DescribeMasterRequest>,
    ) -> Result<Response<proto::DescribeMasterResponse>, Status> {
        if let Some(caller) = wire::caller_from_proto(request.into_inner())
            && self.local.may_be_with(&caller)
        {
            self.peers.note_caller(&caller);
        }
        if let delay_ms @ 1.. = vivat_failpoint::setting("VIVAT_DESCRIBE_DELAY_MS", 0) {
            tokio::time::sleep(Duration::from_millis(delay_ms as u64)).await;
        }
        let description = self.local.describe();
        Ok(Response::new(wire::description_to_proto(description)))
    }

    async fn adopt_cluster(
        &self,
        request: Request<proto::AdoptClusterRequest>,
    ) -> Result<Response<proto::AdoptClusterResponse>, Status> {
        let request = request.into_inner();
        if request.seat != self.local.seat.0 {
            return Err(Status::failed_precondition(self.local.seat.to_string()));
        }
        let cluster_id: ClusterId = request
            .cluster_id
            .parse()
            .map_err(|_| Status::invalid_argument("not a cluster id"))?;
        if request.node_id == 0 {
            return Err(Status::invalid_argument("not a node id"));
        }
        self.local
            .adopt(cluster_id, NodeId(request.node_id), request.drawn)
            .await?;
        Ok(Response::new(proto::AdoptClusterResponse {}))
    }
}
