//! Runs a real master or worker on a simulated host.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use vivat_ground::{DiskSwitch, Environment, Threads, WallClock};
use vivat_master::config::{Listen, MasterConfig};
use vivat_master::process::Master;
use vivat_master::raft::RaftLimits;
use vivat_programs::ProgramEntry;
use vivat_shared::ids::Seat;
use vivat_worker::{Worker, WorkerConfig};

use crate::disk::SimulatedDisk;
use crate::town::Town;
use crate::{network, random_keys, staged};

/// Number of masters in a cluster.
pub const MASTERS: u32 = 3;
/// The port of a master for clients and workers.
pub const CLIENT_PORT: u16 = 7000;
/// The most workers in a run.
pub const WORKERS_MAX: u32 = 3;
const RAFT_PORT: u16 = 7001;
const SEGMENT_PORT: u16 = 7100;

/// Shorter than the default, so that a run sees more leases expire.
const LEASE: Duration = Duration::from_secs(4);
const HEARTBEAT: Duration = Duration::from_millis(500);
const SLOTS: u32 = 2;
/// Disk space for blocks of datasets.
const DISK_BYTES: u64 = 1024 * 1024 * 1024;
/// Duration of an attempt, in milliseconds.
const PACE_MS: (u64, u64) = (50, 1_500);

static CATALOGUE: LazyLock<Vec<ProgramEntry>> = LazyLock::new(|| {
    [
        vivat_programs::catalogue(),
        &[random_keys::ENTRY, staged::ENTRY],
    ]
    .concat()
});

/// Each run is a process of its own, so these belong to one run.
static WORKER_DISKS: LazyLock<[DiskSwitch; WORKERS_MAX as usize]> = LazyLock::new(Default::default);

/// Returns the switch of a worker's disk.
pub fn worker_disk(number: u32) -> &'static DiskSwitch {
    &WORKER_DISKS[number as usize]
}

/// Returns the name of a master's host.
pub fn master_name(seat: u32) -> String {
    format!("m{seat}")
}

/// Returns the name of a worker's host.
pub fn worker_name(number: u32) -> String {
    format!("w{number}")
}

/// Returns the addresses of the masters.
pub fn endpoints() -> Vec<String> {
    let endpoint = |seat| format!("{}:{CLIENT_PORT}", master_name(seat));
    (0..MASTERS).map(endpoint).collect()
}

/// Small limits, so that logs are purged and snapshots are sent during a run.
fn limits() -> RaftLimits {
    RaftLimits {
        in_flight_max: 16,
        snapshot_interval_entries: 60,
        log_margin_entries: 40,
        ..RaftLimits::default()
    }
}

/// Runs a master until the simulation crashes it.
pub async fn master(seat: u32, disk: SimulatedDisk, town: Town) -> turmoil::Result {
    let name = master_name(seat);
    let raft_of = |seat| (Seat(seat), format!("{}:{RAFT_PORT}", master_name(seat)));
    let peers: BTreeMap<Seat, String> = (0..MASTERS).map(raft_of).collect();
    let mut config = MasterConfig::new(Seat(seat), PathBuf::from(&name), peers);
    config.listen = Listen::Other(network::listen(&name, CLIENT_PORT).await?);
    config.raft = Listen::Other(network::listen(&name, RAFT_PORT).await?);
    config.raft_limits = limits();
    config.lease = LEASE;
    config.heartbeat = HEARTBEAT;
    config.disk = Some(Arc::new(disk));
    let clock = town.clone();
    config.environment = Environment {
        transport: network::transport(&name, &town),
        threads: Threads::Callers(None),
        clock: WallClock::telling(move || clock.wall_clock_ms(seat)),
    };
    let mut master = match Master::start(config).await {
        Ok(master) => master,
        Err(error) => {
            town.violate("start", format_args!("{name} does not start: {error:?}"));
            return std::future::pending().await;
        }
    };
    let raft = master.raft().clone();
    town.tell(format_args!("{name} runs"));
    town.started(seat, raft);
    let fatal = master.fatal().await;
    town.violate("fatal", format_args!("{name} ends by itself: {fatal:?}"));
    std::future::pending().await
}

/// Runs a worker until the simulation crashes it.
pub async fn worker(number: u32, town: Town) -> turmoil::Result {
    let name = worker_name(number);
    let mut config = WorkerConfig::new(PathBuf::from(&name), endpoints());
    config.slots = SLOTS;
    config.catalogue = &CATALOGUE;
    // A fixed size instead of that of the real disk, so that two runs of the same seed
    // are equal.
    config.disk_bytes = Some(DISK_BYTES);
    config.listen = vivat_worker::Listen::Other(network::listen(&name, SEGMENT_PORT).await?);
    config.environment = Environment {
        transport: network::transport(&name, &town),
        threads: Threads::Callers(Some(worker_disk(number))),
        clock: WallClock::default(),
    };
    config.pace = || Duration::from_millis(rand::random_range(PACE_MS.0..=PACE_MS.1));
    let mut worker = match Worker::start(config) {
        Ok(worker) => worker,
        Err(error) => {
            town.violate("start", format_args!("{name} does not start: {error:?}"));
            return std::future::pending().await;
        }
    };
    town.tell(format_args!("{name} runs"));
    let why = worker.join().await;
    town.violate("fatal", format_args!("{name} ends by itself: {why:?}"));
    std::future::pending().await
}
