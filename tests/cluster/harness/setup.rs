//! The addresses and command lines that a cluster is started with.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use vivat_identity::Keyring;
use vivat_identity::files::AUTHORITY_FILE;
use vivat_testkit::ports::{free_port, is_free};

use super::network::{HOST, MasterAddresses, Network};
use super::{Shape, command_of, free_address, master_name, web, worker_name};

const TRIES_MAX: u32 = 100;

/// Extra arguments and settings for the processes of a cluster.
#[derive(Debug, Clone, Default)]
pub struct Extras {
    /// Extra arguments for every master.
    pub master_args: Vec<String>,
    /// Extra arguments for every worker.
    pub worker_args: Vec<String>,
    /// For each of the first workers, more arguments.
    pub own_worker_args: Vec<Vec<String>>,
    /// For each of the first workers, the words of a program that replaces itself with the worker,
    /// like `env NAME=VALUE` or `unshare --mount`.
    pub worker_launchers: Vec<Vec<String>>,
    /// For each of the first workers, the disk that its directory is on.
    pub worker_disks: Vec<PathBuf>,
    /// The workers' log filter, as in `VIVAT_LOG`.
    pub worker_log: Option<String>,
    /// The workers' `PATH`; by default that of this process.
    pub worker_path: Option<String>,
    /// The user that workers run as; by default that of this process.
    pub worker_user: Option<u32>,
    /// For each master, the disk that it stores its data on; by default the cluster's directory.
    pub master_disks: Vec<Option<PathBuf>>,
    /// Variables of all masters and workers that only tests set, see `vivat_failpoint::setting`.
    pub settings: Vec<(&'static str, u32)>,
    /// The binary for masters and workers, if it isn't the tested one.
    pub binary: Option<PathBuf>,
    /// The binary that `Cluster::vivat` runs, if it isn't the tested one.
    pub client: Option<PathBuf>,
    /// A folder whose files are copied into the cluster's directory before the start.
    pub files: Option<PathBuf>,
    /// Where that directory is made; by default among the temporary files.
    pub parent: Option<PathBuf>,
}

impl Extras {
    /// Lets masters notice in half the usual time that a worker is gone.
    pub fn short_lease() -> Self {
        Self {
            settings: vec![("VIVAT_LEASE_MS", 5_000)],
            ..Self::default()
        }
    }
}

/// Everything that decides how a cluster is started.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// How many masters, workers and slots it has.
    pub shape: Shape,
    /// Extra arguments and settings.
    pub extras: Extras,
    /// Whether every link goes through a proxy.
    pub proxied: bool,
    /// Whether the cluster runs without identities and TLS.
    pub plain: bool,
}

/// Chosen addresses and command lines. Only the proxies run already.
pub struct Plan {
    /// Each master's addresses and command line.
    pub masters: Vec<(MasterAddresses, Vec<String>)>,
    /// Each worker's command line.
    pub workers: Vec<Vec<String>>,
    /// The proxies between them, if any.
    pub network: Option<Network>,
}

impl Setup {
    /// Returns `None` if a port was taken in the meantime.
    pub(super) fn plan(&self) -> Option<Plan> {
        let seats: Vec<MasterAddresses> = (0..self.shape.masters).map(|_| self.seat()).collect();
        let listens: Vec<String> = (0..self.shape.workers).map(|_| self.free()).collect();
        let network = match self.proxied {
            true => Some(Network::start(&seats, &listens)?),
            false => None,
        };
        let masters = (0..seats.len())
            .map(|seat| self.master_args(seat, &seats, network.as_ref()))
            .collect::<Vec<_>>();
        let direct: Vec<&str> = seats.iter().map(|seat| seat.listen.as_str()).collect();
        let workers = listens
            .iter()
            .enumerate()
            .map(|(index, listen)| match &network {
                None => self.worker_args(&worker_name(index), &direct.join(",")),
                Some(network) => {
                    let masters = network.masters_of(index, seats.len());
                    let mut args = self.worker_args(&worker_name(index), &masters);
                    args.extend(owned(&["--listen", listen, "--advertise", HOST]));
                    args
                }
            })
            .collect();
        Some(Plan {
            masters: seats.into_iter().zip(masters).collect(),
            workers,
            network,
        })
    }

    pub(super) fn master_args(
        &self,
        seat: usize,
        seats: &[MasterAddresses],
        network: Option<&Network>,
    ) -> Vec<String> {
        let peers = match network {
            Some(network) => network.peers_of(seat, seats),
            None => {
                let peers = seats.iter().enumerate();
                let peers: Vec<_> = peers
                    .map(|(seat, it)| format!("{seat}={}", it.raft))
                    .collect();
                peers.join(",")
            }
        };
        let MasterAddresses { listen, raft, http } = &seats[seat];
        let (id, dir) = (seat.to_string(), self.master_dir(seat));
        let mut args = owned(&[
            "master", "--id", &id, "--dir", &dir, "--peers", &peers, "--listen", listen, "--raft",
            raft, "--http", http,
        ]);
        if network.is_some() {
            args.extend(owned(&["--advertise", HOST]));
        }
        if !self.plain {
            args.extend(owned(&["--authority", AUTHORITY_FILE]));
        }
        args.extend(self.extras.master_args.iter().cloned());
        args
    }

    /// On a separate disk, each start gets a new directory: if a start failed because a port
    /// was taken, its masters may already have created another cluster there.
    fn master_dir(&self, seat: usize) -> String {
        static STARTS: AtomicU64 = AtomicU64::new(0);
        let name = master_name(seat);
        match self.extras.master_disks.get(seat) {
            Some(Some(disk)) => {
                let start = STARTS.fetch_add(1, Ordering::Relaxed);
                let dir = disk.join(format!("start-{start}")).join(name);
                dir.to_str().expect("test paths are text").to_owned()
            }
            Some(None) | None => name,
        }
    }

    /// Arguments of the worker whose directory has this name.
    pub(super) fn worker_args(&self, name: &str, masters: &str) -> Vec<String> {
        let slots = self.shape.slots.to_string();
        let mut args = owned(&[
            "worker",
            "--dir",
            name,
            "--cluster",
            masters,
            "--slots",
            &slots,
        ]);
        args.extend(self.extras.worker_args.iter().cloned());
        args
    }

    /// Returns the command that starts the process with this name, without its arguments.
    pub(super) fn command(&self, dir: &Path, name: &str) -> Command {
        let tested = super::binary();
        let binary = self.extras.binary.as_deref().unwrap_or(tested);
        let mut launchers = self.extras.worker_launchers.iter().enumerate();
        let launcher = launchers.find(|(index, _)| worker_name(*index) == name);
        let Some((program, args)) = launcher.and_then(|(_, words)| words.split_first()) else {
            return command_of(binary, dir);
        };
        let mut command = command_of(Path::new(program), dir);
        command.args(args).arg(binary);
        command
    }

    /// Makes the directories of workers that have their own disks, and links to them in `dir`.
    pub(super) fn link_worker_disks(&self, dir: &Path) {
        for (index, disk) in self.extras.worker_disks.iter().enumerate() {
            let real = disk.join(dir.file_name().expect("it has a name"));
            std::fs::create_dir(&real).expect("the test owns the disk");
            let link = dir.join(worker_name(index));
            std::os::unix::fs::symlink(real, link).expect("the test owns it");
        }
    }

    pub(super) fn seat(&self) -> MasterAddresses {
        MasterAddresses {
            listen: self.free(),
            raft: free_address(),
            http: free_address(),
        }
    }

    /// Returns a free address. With proxies, its port is free on [`HOST`] too.
    fn free(&self) -> String {
        for _ in 0..TRIES_MAX {
            let (host, port) = (HOST.parse().expect("an address"), free_port());
            if !self.proxied || is_free(host, port) {
                return format!("127.0.0.1:{port}");
            }
        }
        panic!("no port that is free on 127.0.0.1 and on {HOST}");
    }
}

fn owned(args: &[&str]) -> Vec<String> {
    args.iter().map(|&arg| arg.to_owned()).collect()
}

/// Reads one number from the `/metrics` at an address. Returns `None` while the master joins
/// its peers.
pub(super) fn metric(address: &str, name: &str, identity: Option<&Keyring>) -> Option<u64> {
    let (status, answer) = web::get(address, "/metrics", identity);
    if status == 503 {
        return None;
    }
    let name = format!("vivat_master_{name} ");
    let value = answer.lines().find_map(|line| line.strip_prefix(&name));
    let value = value.unwrap_or_else(|| panic!("no {name}in {answer}"));
    let number = value.parse();
    Some(number.unwrap_or_else(|error| panic!("{name}{value}: {error}")))
}
