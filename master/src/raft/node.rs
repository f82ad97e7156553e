//! Starts a replica, and owns the runtime on which it runs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, watch};
use vivat_ground::{Environment, Listener, Threads};
use vivat_shared::ids::Seat;

use super::api::{FatalReason, Leadership, StartError};
use super::bootstrap::{self, Local};
use super::handle::{Handle, Inner, READS_IN_FLIGHT_MAX};
use super::log::RaftLog;
use super::machine::{Machine, Shared};
use super::network::Network;
use super::peers::Peers;
use super::server::{self, OurRaft, Running};
use super::settings::{self, RaftLimits, Timing};
use super::types::MemberNode;
use super::wire::Target;
use super::{age, duties, early, following};
use crate::disk::{Directory, Disk};
use crate::identity::{Identity, Stage};
use crate::storage::{LogStore, SnapshotStore, StartSnapshots, StorageError};

/// Threads of Raft's own runtime, for the core and its transport.
const THREADS: usize = 2;
/// Tests set this to 1, so that a call that blocks the runtime shows at once.
const THREADS_SET_BY_TESTS: &str = "VIVAT_RAFT_THREADS";
/// How long the end of a node waits for tasks in blocking calls.
const END_DEADLINE: Duration = Duration::from_secs(10);

/// The settings of a node.
#[derive(Debug)]
pub struct NodeConfig {
    /// The configured seat.
    pub seat: Seat,
    /// The directory. It is created if it does not exist.
    pub dir: PathBuf,
    /// A bound listener, so that the caller knows its port.
    pub raft_listener: Listener,
    /// `HOST:PORT` under which others reach that listener.
    pub raft_address: String,
    /// The Raft address of every seat as `HOST:PORT`, including its own.
    pub peers: BTreeMap<Seat, String>,
    /// The advertised address of the client and worker services.
    pub client_address: String,
    /// The advertised address of the HTTP endpoint, if there is one.
    pub http_address: Option<String>,
    /// Timeouts.
    pub timing: Timing,
    /// Limits.
    pub limits: RaftLimits,
    /// A disk to use instead of the directory.
    pub disk: Option<Arc<dyn Disk>>,
    /// The network, threads and wall clock. A replica without threads of its own runs on its
    /// caller's runtime. Only the end of that runtime stops it, as a crash would.
    pub environment: Environment,
}

/// A replica. Dropping it stops it at once, as a crash would.
pub struct Node {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Node {
    /// Starts a replica: locks the directory, recovers its data, listens, and joins or forms a
    /// cluster. Waits as long as that takes.
    ///
    /// # Errors
    ///
    /// Returns a [`StartError`].
    pub async fn start(config: NodeConfig) -> Result<Self, StartError> {
        settings::validate(&config.timing, &config.limits).map_err(StartError::Config)?;
        if matches!(config.environment.threads, Threads::Callers(_)) {
            let handle = start(config).await?;
            let runtime = None;
            return Ok(Self { handle, runtime });
        }
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(vivat_failpoint::setting(THREADS_SET_BY_TESTS, THREADS))
            .thread_name("raft")
            .enable_all()
            .build()
            .map_err(io("start raft's runtime"))?;
        // If this future is dropped, `Owned` ends the runtime in the background: a runtime must not
        // be dropped on a thread of another one.
        let mut owned = Owned {
            runtime: Some(runtime),
        };
        let starting = owned.spawn(config);
        let outcome = match starting.await {
            Ok(outcome) => outcome,
            Err(error) => Err(StartError::Raft {
                problem: error.to_string(),
            }),
        };
        match outcome {
            Ok(handle) => Ok(Self {
                handle,
                runtime: owned.runtime.take(),
            }),
            Err(error) => {
                // Wait, so that the directory is free when the caller gets the error.
                end(owned.runtime.take()).await;
                Err(error)
            }
        }
    }

    /// Returns a handle for the rest of the process.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Stops the replica in order. Returns when its directory is free.
    pub async fn stop(mut self) {
        self.handle.shutdown().await;
        end(self.runtime.take()).await;
    }

    /// Stops the replica as a crash would. Returns when its directory is free.
    pub async fn kill(mut self) {
        end(self.runtime.take()).await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            vivat_shared::threads::drop_in_background(runtime);
        }
    }
}

struct Owned {
    runtime: Option<Runtime>,
}

impl Owned {
    fn spawn(&self, config: NodeConfig) -> tokio::task::JoinHandle<Result<Handle, StartError>> {
        self.runtime
            .as_ref()
            .expect("it is taken when the start is over")
            .spawn(start(config))
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            vivat_shared::threads::drop_in_background(runtime);
        }
    }
}

async fn end(runtime: Option<Runtime>) {
    if let Some(runtime) = runtime {
        let ended = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(END_DEADLINE));
        if ended.await.is_err() {
            tracing::warn!("raft's runtime panicked at its end");
        }
    }
}

struct StoredState {
    log: Arc<dyn LogStore>,
    snapshots: Arc<StartSnapshots>,
    identity: Option<Identity>,
    /// True if Raft has a log or a vote.
    initialized: bool,
    /// The last entry in the log or in the newest snapshot, or 0 if there is neither.
    last_index: u64,
}

fn open_disk(seat: Seat, dir: PathBuf, disk: &dyn Disk) -> Result<StoredState, StartError> {
    let failed = |source: StorageError| match source {
        StorageError::DirInUse { path } => StartError::DirInUse { dir: path },
        source if source.is_damage() => StartError::DiskDamaged { seat, source },
        source => StartError::Storage(source),
    };
    disk.take().map_err(failed)?;
    let identity = disk.identity().map_err(failed)?;
    if let Some(identity) = identity
        && identity.seat != seat
    {
        return Err(StartError::OtherSeat {
            dir,
            configured: seat,
            found: identity.seat,
        });
    }
    let snapshots = disk.snapshots().and_then(StartSnapshots::read);
    let snapshots = Arc::new(snapshots.map_err(failed)?);
    let snapshot_index = snapshots.newest_index().map_err(failed)?;
    let log = disk.log().map_err(failed)?;
    let raft_log = RaftLog::new(Arc::clone(&log));
    let initialized = raft_log.is_initialized().map_err(io("read the vote"))?;
    let last_index = log.range().end.saturating_sub(1);
    let last_index = last_index.max(snapshot_index.unwrap_or(0));
    let loss = raft_log.find_loss(snapshot_index);
    let loss = match loss.map_err(io("read the log's marks"))? {
        None if initialized && identity.is_none() => Some("the identity file is missing".into()),
        found => found,
    };
    if let Some(problem) = loss {
        return Err(failed(StorageError::Damaged {
            what: "the raft log",
            path: dir.join("log"),
            problem,
        }));
    }
    Ok(StoredState {
        log,
        snapshots,
        identity,
        initialized,
        last_index,
    })
}

async fn start(config: NodeConfig) -> Result<Handle, StartError> {
    let (seat, dir, environment) = (config.seat, config.dir.clone(), config.environment);
    let disk = config
        .disk
        .unwrap_or_else(|| Arc::new(Directory::new(config.dir)));
    let opened = Arc::clone(&disk);
    let open = move || open_disk(seat, dir, &*opened);
    let found = environment.threads.run(open).await;
    let found = found.map_err(io("open the disk"))??;
    let (fatal, _) = watch::channel(None);
    let running = Arc::new(OnceLock::new());
    let local = Arc::new(
        Local::new(
            seat,
            disk,
            &environment,
            config.client_address,
            config.http_address,
            found.identity,
            found.initialized,
        )
        .holding(config.limits.level_max),
    );
    let transport = environment.transport.clone();
    let (asks, raft_address) = (Arc::clone(&local), config.raft_address);
    let caller = move || asks.caller(&raft_address);
    let peers = Arc::new(Peers::new(seat, config.peers.clone(), transport, caller));
    // Listen before anything else, so that the peers' first calls do not hit a closed port.
    server::serve(
        config.raft_listener,
        Arc::clone(&local),
        Arc::clone(&peers),
        Arc::clone(&running),
        fatal.clone(),
    )
    .map_err(io("listen for raft"))?;
    let identity = bootstrap::form(&local, &peers).await?;
    bootstrap::check_memory(&peers, &identity, found.last_index).await?;
    let parts = Parts {
        identity,
        local,
        peers,
        fatal,
        timing: config.timing,
        limits: config.limits,
        environment,
    };
    let ends = early::StreamEnds::default();
    let (inner, log) = run(parts, found, &running, ends.clone()).await?;
    tokio::spawn(super::leaderless::run(Arc::clone(&inner), ends.clone()));
    tokio::spawn(early::run(Arc::clone(&inner), ends));
    tokio::spawn(duties::watch_disk(Arc::clone(&inner), &*log));
    tokio::spawn(duties::watch_core(Arc::clone(&inner), log));
    tokio::spawn(duties::watch_machine(Arc::clone(&inner)));
    tokio::spawn(duties::compare_hashes(Arc::clone(&inner)));
    if identity.stage == Stage::Formed {
        initialize(&inner.raft, &config.peers).await?;
    }
    Ok(Handle { inner })
}

struct Parts {
    identity: Identity,
    local: Arc<Local>,
    peers: Arc<Peers>,
    fatal: watch::Sender<Option<FatalReason>>,
    timing: Timing,
    limits: RaftLimits,
    environment: Environment,
}

async fn run(
    parts: Parts,
    found: StoredState,
    running: &OnceLock<Running>,
    ends: early::StreamEnds,
) -> Result<(Arc<Inner>, Arc<dyn LogStore>), StartError> {
    let target = Target {
        cluster_id: parts.identity.cluster_id,
        node_id: parts.identity.node_id,
    };
    let config = settings::openraft_config(&parts.timing, &parts.limits);
    let config = Arc::new(config.map_err(StartError::Config)?);
    let shared = Arc::new(Shared::new());
    let peers = Arc::clone(&parts.peers);
    let lease = parts.timing.lease();
    let following = Arc::new(following::Following::new(lease));
    let network = Network::new(target.cluster_id, peers, Arc::clone(&following), lease);
    let log = RaftLog::new(Arc::clone(&found.log));
    let threads = parts.environment.threads;
    let snapshots = Arc::clone(&found.snapshots);
    let machine = Machine::new(Arc::clone(&shared), snapshots, threads);
    let raft = OurRaft::build(target.node_id.0, config, network, log.clone(), machine)
        .await
        .map_err(|error| refused(&error))?;
    // The state is restored, so the snapshot need not stay in memory.
    found.snapshots.release();
    let permits = usize::try_from(parts.limits.in_flight_max).unwrap_or(Semaphore::MAX_PERMITS);
    let inner = Arc::new(Inner {
        identity: parts.identity,
        raft: raft.clone(),
        shared,
        peers: parts.peers,
        following,
        local: Arc::clone(&parts.local),
        runtime: tokio::runtime::Handle::current(),
        in_flight: Arc::new(Semaphore::new(permits)),
        reads: Arc::new(Semaphore::new(READS_IN_FLIGHT_MAX as usize)),
        leadership: watch::channel(Leadership::default()).0,
        fatal: parts.fatal,
        stopping: AtomicBool::new(false),
        timing: parts.timing,
        limits: parts.limits,
        age: age::Age::new(),
        given_away: AtomicU64::new(0),
        environment: parts.environment,
    });
    let described = Arc::downgrade(&inner);
    parts.local.set_raft(Box::new(move || {
        described.upgrade().map(|inner| inner.describe())
    }));
    // This is the only place that sets it. From now on calls are answered, and the core starts
    // next.
    let _ = running.set(Running {
        target,
        raft: raft.clone(),
        ends,
        shared: Arc::clone(&inner.shared),
    });
    raft.run();
    Ok((inner, found.log))
}

/// Writes the first membership to the log, unless it is there already.
async fn initialize(raft: &OurRaft, peers: &BTreeMap<Seat, String>) -> Result<(), StartError> {
    let seats: Vec<Seat> = peers.keys().copied().collect();
    let ids = bootstrap::node_ids(&seats);
    let members: BTreeMap<u64, MemberNode> = peers
        .iter()
        .map(|(seat, address)| {
            let node = MemberNode {
                seat: seat.0,
                raft_address: address.clone(),
            };
            (ids[seat].0, node)
        })
        .collect();
    match raft.initialize(members).await {
        // There is no leader yet, so an immediate election disrupts nothing.
        Ok(()) => raft
            .trigger()
            .elect(false)
            .await
            .map_err(|error| refused(&error)),
        // An earlier start has done it already.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(refused(&error)),
    }
}

fn io(action: &'static str) -> impl FnOnce(std::io::Error) -> StartError {
    move |source| StartError::Io { action, source }
}

fn refused(error: &dyn std::error::Error) -> StartError {
    StartError::Raft {
        problem: error.to_string(),
    }
}
