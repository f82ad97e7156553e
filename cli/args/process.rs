//! Arguments of the commands that start or check a cluster's processes.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgAction, Args};
use vivat_engine::SegmentCompression;
use vivat_shared::dataset::check_name;
use vivat_shared::networks::Networks;
use vivat_view::parse::endpoint;
use vivat_view::quantity::{ByteSize, Cores, TimeSpan};
use vivat_worker::Hours;

use super::Switch;
use super::admission::{WorkerJoinArgs, certificate_life};
use super::amounts::{MEMORY_DEFAULT, Memory};
use super::commands::CommandArgs;
use super::secrets::SecretsArgs;
use super::settings::switch;

/// `vivat dev`
#[derive(Debug, Clone, Args)]
#[command(after_help = "Examples:\n  vivat dev\n  \
    vivat dev --masters 3 --workers 4 --dir ~/.local/state/vivat-dev --port 7070\n\n\
    Then, in another terminal, paste the `export VIVAT_CLUSTER=...` line that it prints.")]
pub struct DevArgs {
    /// Masters: 1 to 9, usually 1, 3 or 5
    #[arg(
        long,
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..=9)
    )]
    pub masters: u32,
    /// Workers
    #[arg(
        long,
        value_name = "N",
        default_value_t = 2,
        value_parser = clap::value_parser!(u32).range(0..=256)
    )]
    pub workers: u32,
    /// Attempts that each worker runs at once
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=1024)
    )]
    pub slots: u32,
    /// Keep the cluster's data here, to start it again [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// First port; the others follow it. 0 picks free ones
    #[arg(long, value_name = "PORT", default_value_t = 7070)]
    pub port: u16,
    /// Show the cluster in a browser (`vivat ui`)
    #[arg(long, switch())]
    pub ui: bool,
    /// Do not restart a child process that died
    #[arg(long, switch())]
    pub no_restart: bool,
    /// Which credentials jobs get.
    #[command(flatten)]
    pub credentials: SecretsArgs,
}

/// Checks that a prefix makes a valid dataset name once a date and a time are appended.
fn dataset_prefix(text: &str) -> Result<String, String> {
    let whole = match text {
        "" => String::new(),
        _ => format!("{text}-2026-01-31T031700Z"),
    };
    let checked = check_name("name", &whole);
    checked
        .map(|()| text.to_owned())
        .map_err(|error| error.problem)
}

/// `vivat master`
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Example:\n  vivat master --id 0 --dir /var/lib/vivat/master \
    --listen 10.0.0.1:7070 --raft 10.0.0.1:7071 --http 10.0.0.1:7072 \
    --peers 0=10.0.0.1:7071,1=10.0.0.2:7071,2=10.0.0.3:7071\n\n\
    Exit codes: 4 a port or the directory is taken, 70 the consensus core failed (start it again)."
)]
pub struct MasterArgs {
    /// Its seat: the number of this master among the peers
    #[arg(long, value_name = "N")]
    pub id: u32,
    /// Directory for its log, snapshots and identity
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Address to listen on for clients and workers
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7070")]
    pub listen: String,
    /// Address to listen on for the other masters
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7071")]
    pub raft: String,
    /// Address to listen on for /livez, /readyz and /metrics; `none` turns them off
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7072")]
    pub http: String,
    /// Name or address under which others reach it [default: the host of --listen]
    #[arg(long, value_name = "HOST")]
    pub advertise: Option<String>,
    /// Seat and Raft address of every master, including this one
    #[arg(
        long,
        value_name = "ID=HOST:RAFTPORT,...",
        value_delimiter = ',',
        required = true
    )]
    pub peers: Vec<Peer>,
    /// The cluster's certificate authority, the same file on every master [default: authority.pem
    /// in --dir, if it exists; without one, connections are unencrypted and on loopback only]
    #[arg(long, value_name = "FILE")]
    pub authority: Option<PathBuf>,
    /// Maximum number of ended jobs in the list of jobs; the oldest are forgotten first
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1_000,
        value_parser = clap::value_parser!(u32).range(1..=100_000)
    )]
    pub finished_jobs: u32,
    /// How long ended jobs stay in the list [default: as long as there is room]
    #[arg(long, value_name = "TIME")]
    pub finished_for: Option<TimeSpan>,
    /// Store ended jobs before they are forgotten, as JSON lines in datasets called NAME-TIMESTAMP
    /// [default: forget them]
    #[arg(long, value_name = "NAME", value_parser = dataset_prefix)]
    pub finished_into: Option<String>,
    /// How often --finished-into writes a dataset; a full batch of 1,000 jobs is written at once
    #[arg(long, value_name = "TIME", default_value = "24h")]
    pub finished_every: TimeSpan,
    /// Once a worker has been lost this long, let a new one with the party's password take its
    /// name, and revoke the old key; for Kubernetes, where names belong to pods [default: never]
    #[arg(long, value_name = "TIME")]
    pub replace_lost_after: Option<TimeSpan>,
    /// The highest --priority of clients that are not admins
    #[arg(
        long,
        value_name = "50..100",
        default_value_t = 100,
        value_parser = clap::value_parser!(u8).range(50..=100)
    )]
    pub client_priority_max: u8,
    /// Keep the cluster's level from rising above this, so that an upgrade can be undone
    #[arg(long, value_name = "LEVEL")]
    pub level_max: Option<u32>,
    /// How long certificates are valid, for tests of their renewal
    #[arg(
        long,
        value_name = "TIME",
        default_value = "24h",
        value_parser = certificate_life,
        hide = true
    )]
    pub certificate_life: TimeSpan,
    /// Raft's timers and limits.
    #[command(flatten)]
    pub raft_settings: RaftArgs,
    /// Whether it ends with the process that started it.
    #[command(flatten)]
    pub parent: ParentArgs,
}

/// Raft's timers and limits.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Raft options")]
pub struct RaftArgs {
    /// Milliseconds between two heartbeats of a leader
    #[arg(long, value_name = "MS", default_value_t = 100)]
    pub heartbeat_ms: u64,
    /// Shortest wait before a master stands for election, after the leader's lease has expired
    #[arg(long, value_name = "MS", default_value_t = 300)]
    pub election_min_ms: u64,
    /// Longest such wait, and also the length of a leader's lease
    #[arg(long, value_name = "MS", default_value_t = 600)]
    pub election_max_ms: u64,
    /// Log entries between two snapshots
    #[arg(long = "snapshot-entries", value_name = "N", default_value_t = 20_000)]
    pub snapshot_interval_entries: u64,
    /// Applied log entries kept after a snapshot, so that masters that were away can catch up
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    pub log_margin_entries: u64,
    /// The same limit in bytes; the smaller of the two applies
    #[arg(long, value_name = "BYTES", default_value = "64MiB")]
    pub log_margin_bytes: ByteSize,
    /// How many proposals may wait for a majority at once
    #[arg(long = "in-flight", value_name = "N", default_value_t = 256)]
    pub in_flight_max: u32,
}

/// `vivat health`
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Examples:\n  vivat health --dir /var/lib/vivat/master\n  \
    vivat health --dir /var/lib/vivat/worker --live\n\n\
    A master can serve when it knows a leader and is nearly caught up, a worker when it is \
    registered and its disk works.\n\
    Exit codes: 3 nothing runs there, 5 it cannot serve now."
)]
pub struct HealthArgs {
    /// Directory of the master or worker, on this machine
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Check only that the process is alive; a failure means that it needs a restart
    #[arg(long)]
    pub live: bool,
}

/// `vivat worker`
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Examples:\n  vivat worker --dir /var/lib/vivat/worker --join TOKEN\n  \
    vivat worker --dir /var/lib/vivat/worker --slots 4 \
    --cluster 10.0.0.1:7070,10.0.0.2:7070\n\n\
    Exit codes: 4 a port or the directory is taken."
)]
pub struct WorkerArgs {
    /// Directory for segments, blocks of datasets and its identity (identity.pem; without it,
    /// connections are unencrypted and on loopback only)
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// Directory that containers share: a missing --dir becomes a link to the first directory in
    /// here that no other worker uses
    #[arg(long, value_name = "DIR")]
    pub dirs: Option<PathBuf>,
    /// Attempts that it runs at once [default: as many as cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub slots: Option<u32>,
    /// Run a short job beside busy slots: on or off
    #[arg(
        long,
        value_name = "SWITCH",
        action = ArgAction::Set,
        default_value = "on",
        value_parser = switch
    )]
    pub spare_slot: bool,
    /// Memory for records and segments, over all slots; 50% is half of the machine's or
    /// control group's
    #[arg(long, value_name = "BYTES", default_value = MEMORY_DEFAULT)]
    pub memory: Memory,
    /// Maximum processor time, in cores: sets the default of --slots and the CPU limit of
    /// `vivat service install` [default: all]
    #[arg(long, value_name = "N")]
    pub cores: Option<Cores>,
    /// When it takes work, by this machine's clock, like 22:00-07:00 [default: always]
    #[arg(long, value_name = "HOURS")]
    pub hours: Option<Hours>,
    /// Maximum bytes per second to and from other workers and clients [default: no limit]
    #[arg(long, value_name = "BYTES")]
    pub bandwidth: Option<ByteSize>,
    /// When told to stop, hand what only it has to other workers, for at most this long [default:
    /// stop within ten seconds]
    #[arg(long, value_name = "TIME")]
    pub leave_within: Option<TimeSpan>,
    /// Hand over, leave the cluster and exit after this long idle
    #[arg(long, value_name = "TIME")]
    pub leave_when_idle: Option<TimeSpan>,
    /// Finish its attempts and leave, this long after its start
    #[arg(long, value_name = "TIME")]
    pub leave_after: Option<TimeSpan>,
    /// Address to listen on for /metrics [default: none]
    #[arg(long, value_name = "HOST:PORT")]
    pub metrics: Option<String>,
    /// How segments are compressed: lz4, zstd (smaller, slower) or none
    #[arg(long, value_name = "HOW", default_value = "lz4")]
    pub segment_compression: SegmentCompression,
    /// Disk space for datasets and the spills of queries [default: 80 % of what is free or holds
    /// blocks at the start]
    #[arg(long, value_name = "BYTES")]
    pub disk: Option<ByteSize>,
    /// Address to listen on for other workers and probes; port 0 picks a free one [default:
    /// 127.0.0.1:0; after joining a cluster: the address from which it reaches the masters]
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Name or address under which others reach it [default: the host of --listen]
    #[arg(long, value_name = "HOST")]
    pub advertise: Option<String>,
    /// Labels for people to read; no job can select workers by them
    #[arg(long, value_name = "K=V,...", value_delimiter = ',')]
    pub labels: Vec<super::settings::Param>,
    /// Files and whole directories that jobs may read and write by path; `/` allows all that this
    /// user may access [default: none; if it listens on loopback: all for the jobs of admins]
    #[arg(long, value_name = "PATH,...", value_delimiter = ',')]
    pub files: Option<Vec<PathBuf>>,
    /// Networks that URLs of jobs may lead to: any, public, none, or networks like 10.1.0.0/16.
    /// Cloud credential endpoints are always refused [default: any; after joining a party: public]
    #[arg(long, value_name = "NETWORK,...", value_delimiter = ',')]
    pub url_networks: Option<Vec<Networks>>,
    /// Which credentials jobs get.
    #[command(flatten)]
    pub credentials: SecretsArgs,
    /// What jobs may run.
    #[command(flatten)]
    pub commands: CommandArgs,
    /// Exit abruptly after this many attempts, for tests of faults
    #[arg(long, value_name = "N")]
    pub fail_after: Option<u32>,
    /// Simulate a busy machine, for tests: how often an attempt waits 3 s, and under least-loaded
    /// is handed back
    #[arg(long, value_name = "P", default_value_t = 0.0, value_parser = probability)]
    pub load_probability: f64,
    /// How it joins at its first start.
    #[command(flatten)]
    pub joining: WorkerJoinArgs,
    /// Whether it ends with the process that started it.
    #[command(flatten)]
    pub parent: ParentArgs,
}

impl WorkerArgs {
    /// Returns true if the worker leaves the cluster by itself.
    pub fn leaves_by_itself(&self) -> bool {
        self.leave_when_idle.is_some() || self.leave_after.is_some()
    }

    /// Returns the labels by key. If a key is given twice, the last one counts.
    pub fn label_map(&self) -> BTreeMap<String, String> {
        self.labels
            .iter()
            .map(|label| (label.key.clone(), label.value.clone()))
            .collect()
    }

    /// Returns how many cores the worker may use.
    pub fn cores_or_all(&self) -> Cores {
        self.cores.unwrap_or_else(Cores::all)
    }

    /// Returns how many attempts the worker runs at once.
    pub fn slots_or_default(&self) -> u32 {
        self.slots.unwrap_or_else(|| self.cores_or_all().slots())
    }
}

/// Whether a process ends with the one that started it.
#[derive(Debug, Clone, Copy, Args)]
pub struct ParentArgs {
    /// End when the process with this id ends; set by `vivat dev`
    #[arg(long, value_name = "PID", hide = true)]
    pub parent: Option<u32>,
}

/// A master's seat and the address of its Raft listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The seat.
    pub seat: u32,
    /// `HOST:PORT`.
    pub address: String,
}

impl std::str::FromStr for Peer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = || "ID=HOST:RAFTPORT is needed, like 0=10.0.0.1:7071".to_owned();
        let (seat, address) = text.split_once('=').ok_or_else(expected)?;
        Ok(Self {
            seat: seat.parse().map_err(|_| expected())?,
            address: endpoint(address).map_err(|_| expected())?,
        })
    }
}

/// Parses a number from 0 to 1.
fn probability(text: &str) -> Result<f64, String> {
    let read = text.parse().ok().filter(|p: &f64| (0.0..=1.0).contains(p));
    read.ok_or_else(|| format!("`{text}` is not a probability, 0 to 1, like 0.2"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probability_is_between_nothing_and_certainty() {
        assert!(probability("0.25").is_ok_and(|p| p > 0.2 && p < 0.3));
        for text in ["-0.1", "1.5", "NaN", "often", ""] {
            assert!(probability(text).is_err(), "{text}");
        }
    }

    #[test]
    fn peer_is_a_seat_and_an_address() {
        let peer: Peer = "2=[::1]:7071".parse().unwrap();
        assert_eq!((peer.seat, peer.address.as_str()), (2, "[::1]:7071"));
        for text in ["", "2", "x=h:1", "2=h", "2=:1", "2=h:99999", "2=http://h:1"] {
            assert!(text.parse::<Peer>().is_err(), "{text}");
        }
    }
}
