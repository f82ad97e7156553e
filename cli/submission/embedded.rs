//! A whole cluster inside this process: one master, one worker with a slot for each core, and a
//! temporary directory.
//!
//! It is a real cluster, with Raft and sockets, and ends with this process. Further masters would
//! end with it too, so they would protect nothing. Further workers would only send each other
//! segments that one worker reads from its own disk.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use vivat_client::{ClientOptions, LeaderClient};
use vivat_engine::SegmentCompression;
use vivat_identity::Authority;
use vivat_master::config::{Listen, MasterConfig};
use vivat_master::disk::Memory;
use vivat_master::process::{Master, MasterHandle};
use vivat_master::raft::RaftLimits;
use vivat_shared::commands::CommandRules;
use vivat_shared::identity::{Access, Role};
use vivat_shared::ids::Seat;
use vivat_shared::job::{StepKind, StepSpec};
use vivat_shared::resources::Resources;
use vivat_shared::shown::with_sources;
use vivat_view::failure::Failure;
use vivat_worker::{Worker, WorkerConfig, WorkerHandle};

use crate::access::identity::self_issued;
use crate::args::settings::switch;
use crate::draft::Draft;
use crate::process::resources;
use crate::process::temporary::TemporaryDir;

/// Maximum number of slots, even on larger machines.
const SLOTS_MAX: u32 = 64;
/// Memory for the sort buffers of all slots, in bytes, as for `vivat worker`.
const MEMORY_BYTES: u64 = 512 << 20;
/// What the process needs beside the memory of its slots.
const PROCESS_BYTES: u64 = 128 << 20;
/// What the limit of a control group must have beyond the memory of isolated queries.
const ISOLATION_BYTES: u64 = 256 << 20;
/// With less, a slot would spill all the time.
const SLOT_MEMORY_BYTES_MIN: u64 = 16 << 20;

/// The log is in memory, so it must stay short. Long jobs write thousands of entries.
const LOG_ENTRIES_MAX: u64 = 5_000;
/// No other master needs old entries, so keep only those that Raft itself may still read.
const LOG_MARGIN_BYTES: u64 = 1 << 20;

/// Maximum number of tries to remove the directory.
const REMOVE_TRIES_MAX: u32 = 10;
/// Pause between two tries.
const REMOVE_PAUSE: Duration = Duration::from_millis(20);

/// A running embedded cluster. Dropping it ends it abruptly.
pub struct Embedded {
    client: LeaderClient,
    worker: WorkerHandle,
    master: MasterHandle,
    directory: TemporaryDir,
}

impl Embedded {
    /// Starts the cluster. There may be no leader yet when this returns. A cluster for queries has
    /// more memory.
    ///
    /// # Errors
    ///
    /// If a port or a temporary directory is not available.
    pub async fn start(draft: &Draft) -> Result<Self, Failure> {
        let directory = TemporaryDir::new("vivat-run-")?;
        let authority = Arc::new(Authority::create()?);
        let master = start_master(directory.path(), &authority).await?;
        let endpoints = vec![master.addresses().client.clone()];
        tracing::debug!("master of the embedded cluster started");
        // The master is elected meanwhile.
        let worker = start_worker(directory.path(), endpoints.clone(), &authority, draft)?;
        let options = ClientOptions {
            transport: self_issued(&authority, Role::Client(Access::Admin), "0")?,
            ..ClientOptions::default()
        };
        Ok(Self {
            client: LeaderClient::new(endpoints, options),
            worker,
            master,
            directory,
        })
    }

    /// Returns a client of the cluster.
    pub fn client(&self) -> &LeaderClient {
        &self.client
    }

    /// Returns the directory that is removed with the cluster. Outputs of jobs below it are not
    /// synced.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Ends the cluster and removes all that it wrote.
    pub async fn stop(self) {
        tracing::debug!("ending the embedded cluster");
        self.worker.shutdown().await;
        tracing::debug!("worker of the embedded cluster ended");
        drop(self.master);
        let path = self.directory.keep();
        if let Err(error) = remove(&path).await {
            tracing::warn!(path = %path.display(), error = %error, "left behind");
        }
    }
}

fn no_start(error: &dyn std::error::Error) -> Failure {
    Failure::failed(format!(
        "the embedded cluster did not start: {}",
        with_sources(error)
    ))
}

/// Removes the directory. Tries more than once, because an attempt that did not stop in time may
/// still write to it.
async fn remove(path: &Path) -> io::Result<()> {
    let mut tries = 1;
    loop {
        match tokio::fs::remove_dir_all(path).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound && tries < REMOVE_TRIES_MAX => {
                tries += 1;
                tokio::time::sleep(REMOVE_PAUSE).await;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            ended => return ended,
        }
    }
}

async fn start_master(
    directory: &Path,
    authority: &Arc<Authority>,
) -> Result<MasterHandle, Failure> {
    let raft = bind()?;
    let address = raft
        .local_addr()
        .map_err(|error| Failure::failed(format!("a socket has no address: {error}")))?;
    let peers = BTreeMap::from([(Seat(0), address.to_string())]);
    let mut config = MasterConfig::new(Seat(0), directory.join("master"), peers);
    config.raft = Listen::Bound(raft);
    config.listen = Listen::Bound(bind()?);
    config.disk = Some(Arc::new(Memory::default()));
    config.raft_limits = raft_limits();
    config.authority = Some(authority.clone());
    Master::start(config)
        .await
        .map_err(|error| no_start(&error))
}

fn raft_limits() -> RaftLimits {
    let usual = RaftLimits::default();
    RaftLimits {
        snapshot_interval_entries: LOG_ENTRIES_MAX,
        log_margin_entries: usual.kept_entries_min(),
        log_margin_bytes: LOG_MARGIN_BYTES,
        ..usual
    }
}

/// Returns how many slots the worker has: one for each core.
pub fn slots() -> u32 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    u32::try_from(cores).unwrap_or(SLOTS_MAX).min(SLOTS_MAX)
}

fn start_worker(
    directory: &Path,
    endpoints: Vec<String>,
    authority: &Arc<Authority>,
    draft: &Draft,
) -> Result<WorkerHandle, Failure> {
    let (slots, steps) = (slots(), &draft.steps);
    let mut config = WorkerConfig::new(directory.join("worker"), endpoints);
    // An interim result is beside the directory. It needs no sync either.
    let above = directory.parent().filter(|_| draft.is_interim);
    config.temporary = Some(above.unwrap_or(directory).to_owned());
    // Queries take this as they need it. Not all of their operators count what they use.
    let usable_bytes = vivat_worker::usable_memory_bytes();
    let half_bytes = usable_bytes.saturating_sub(PROCESS_BYTES) / 2;
    // At a control group's limit, the kernel would kill this process without a message. Elsewhere,
    // child processes are not worth their cost for short queries.
    if vivat_worker::is_memory_limited() {
        crate::tables::isolate_queries(usable_bytes.saturating_sub(ISOLATION_BYTES))
            .map_err(|error| no_start(&error))?;
    }
    let mut memory_bytes = MEMORY_BYTES.min(half_bytes);
    if steps.iter().all(|step| step.kind() == StepKind::Query) {
        memory_bytes = half_bytes;
        // What passes between stages crosses no network, and is deleted soon.
        config.segment_compression = SegmentCompression::None;
    }
    // Nobody can give this worker a `--disk`, so only the file system limits it.
    config.disk_bytes = Some(u64::MAX);
    config.slots = slots;
    let slot_bytes = (memory_bytes / u64::from(slots)).max(SLOT_MEMORY_BYTES_MIN);
    config.slot_memory_bytes = usize::try_from(slot_bytes).unwrap_or(usize::MAX);
    config.commands = commands(directory)?;
    config.secrets = draft.secrets.values.clone();
    // Environments outlive this cluster, or every job would install its packages again.
    let cache = std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|it| it.is_absolute());
    let cache = cache.or_else(|| Some(std::env::home_dir()?.join(".cache")));
    config.environments = Some(
        cache
            .as_deref()
            .unwrap_or(directory)
            .join("vivat/environments"),
    );
    set_resources(&mut config, steps)?;
    // Blocks are too short-lived to need scrubbing.
    config.scrub_bytes_per_second = 0;
    // When the worker is stopped, the job has ended or was abandoned.
    config.shutdown_grace = Duration::ZERO;
    config.environment.transport = self_issued(authority, Role::Worker, "0")?;
    Worker::start(config).map_err(|error| no_start(&error))
}

/// Gives the worker the resources that the environment names. No other worker will come, so it must
/// have all that the steps need.
pub(crate) fn set_resources(config: &mut WorkerConfig, steps: &[StepSpec]) -> Result<(), Failure> {
    let [resources, devices] =
        ["VIVAT_RESOURCES", "VIVAT_DEVICES"].map(|name| std::env::var(name).unwrap_or_default());
    let wrong = |problem| Failure::usage(format!("VIVAT_RESOURCES or VIVAT_DEVICES: {problem}"));
    let devices: Result<_, _> = devices.split_terminator(',').map(str::parse).collect();
    resources::set_resources(
        config,
        resources.parse().map_err(wrong)?,
        devices.map_err(wrong)?,
    )?;
    let all = config.all_resources();
    match steps
        .iter()
        .map(Resources::from_step)
        .find(|needs| !all.covers(needs))
    {
        Some(needs) => Err(Failure::usage(format!(
            "a task needs {needs}, and this machine has {all}"
        ))
        .hint("ask for less, or say what else it has: VIVAT_RESOURCES=gpu=1")),
        None => Ok(()),
    }
}

/// Returns the rules for commands. Jobs come from the user who started the cluster, so they may
/// read the current directory, and whatever the environment allows.
fn commands(directory: &Path) -> Result<CommandRules, Failure> {
    let here = std::env::current_dir().ok();
    // Exclude the current directory if it contains the cluster's own files, or the user's whole
    // home.
    let home = std::env::home_dir();
    let holds = |here: &Path, path: &Path| path.starts_with(here);
    let here = here.filter(|here| {
        !holds(here, directory) && !home.as_deref().is_some_and(|home| holds(here, home))
    });
    let more = std::env::var_os("VIVAT_COMMAND_READS").unwrap_or_default();
    let more = std::env::split_paths(&more).filter_map(|path| std::path::absolute(path).ok());
    let sockets = std::env::var("VIVAT_COMMAND_SOCKETS").map_or(Ok(false), |text| switch(&text));
    Ok(CommandRules {
        network: true,
        sockets: sockets.map_err(|why| Failure::usage(format!("VIVAT_COMMAND_SOCKETS: {why}")))?,
        reads: here.into_iter().chain(more).collect(),
        ..CommandRules::default()
    })
}

fn bind() -> Result<TcpListener, Failure> {
    TcpListener::bind("127.0.0.1:0")
        .map_err(|error| Failure::failed(format!("cannot listen on loopback: {error}")))
}
