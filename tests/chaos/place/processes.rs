//! Runs the cluster as plain processes on the loopback interface, with a proxy in every
//! link. Where the machine allows it, each worker has its own mounts and its own disk.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use vivat_identity::{Credential, Keyring};
use vivat_shared::health::SPEED_SET_BY_TESTS;
use vivat_testkit::failpoints::Orders;
use vivat_testkit::mounts::{BrokenMount, LoopDisk, own_mounts};
use vivat_testkit::proxy::{Direction, Rule};

use super::{Place, STOPS_WITHIN, WORKERS_LOSE_PERCENT};
use crate::faults::Fault;
use crate::harness::network::{Fault as Broken, Link, way};
use crate::harness::{Cluster, Extras, Process, Setup, Shape};
use crate::home::JOB_DEADLINE;
use crate::loads::RAW;
use crate::partial::{Damage, Partial};
use crate::store::Store;
use crate::{MASTERS, Node, WORKERS, nodes};

const SLOW_BYTES_PER_SECOND: u64 = 250_000;
/// Long enough for a worker to get tasks, segments and blocks.
const LEAVE_AFTER: &str = "--leave-after=15s";

/// A cluster of processes.
pub struct Processes {
    cluster: Cluster,
    broken: Vec<Broken>,
    /// The only folder that the workers open.
    lake: tempfile::TempDir,
    /// Why the workers have no mounts of their own, if they have none.
    shared_mounts: Option<String>,
    /// The disk of each worker, or why they have none.
    disks: Result<Vec<LoopDisk>, String>,
    store: Option<Store>,
}

impl Processes {
    /// Starts the cluster.
    pub fn start(health_speed: u32) -> Self {
        let own_args = |number| {
            let within = Node::Worker(number).leaves_within();
            Vec::from_iter(within.map(|within| format!("--leave-within={within}")))
        };
        let lake = tempfile::tempdir().expect("a temporary directory");
        let (unshare, store) = (own_mounts(), Store::start());
        let launcher = |number| {
            let mut words = unshare.clone().unwrap_or_default();
            words.extend(store.iter().flat_map(|store| store.launcher(number)));
            words
        };
        let disks: Result<Vec<_>, _> = (0..WORKERS).map(|_| LoopDisk::mount()).collect();
        let cluster = Cluster::start_as(&Setup {
            shape: Shape {
                masters: MASTERS,
                workers: WORKERS,
                slots: 1,
            },
            extras: Extras {
                own_worker_args: (0..WORKERS).map(own_args).collect(),
                worker_args: vec![format!("--files={}", lake.path().display())],
                worker_launchers: (0..WORKERS).map(launcher).collect(),
                worker_disks: disks.iter().flatten().map(LoopDisk::path).collect(),
                worker_path: Some("/usr/bin:/bin".to_owned()),
                settings: vec![
                    (crate::home::LOST_REPLIES, WORKERS_LOSE_PERCENT),
                    (SPEED_SET_BY_TESTS, health_speed),
                ],
                binary: crate::former_binary(),
                ..Extras::default()
            },
            proxied: true,
            plain: false,
        });
        Self {
            cluster,
            broken: Vec::new(),
            lake,
            shared_mounts: unshare.err(),
            disks,
            store,
        }
    }

    /// Returns the file of the cluster's authority.
    pub fn authority_file(&self) -> PathBuf {
        let identities = self.cluster.identities();
        identities.expect("the cluster uses TLS").authority_file()
    }

    /// Kills all masters, loses their disks, and starts new ones from a backup.
    pub fn restore(&mut self, backup: &Path) {
        for seat in 0..MASTERS {
            self.cluster.kill_master(seat);
            self.cluster.lose_disk(seat);
        }
        let backup = backup.to_str().expect("test paths are text");
        self.cluster.restore(backup, 0);
    }

    /// Returns why a partial fault is not possible on this machine.
    fn cannot_damage(&self, fault: Partial) -> Option<String> {
        match fault {
            Partial::StopQueryProcesses
            | Partial::CutOffWorker
            | Partial::WakeLate
            | Partial::ExpireClient
            | Partial::KillKnownMaster => None,
            Partial::FreezeDisk => self.disks.as_ref().err().cloned(),
            Partial::LoseMount | Partial::EmptyMount => self.shared_mounts.clone(),
            Partial::HangMount if !rustix::process::geteuid().is_root() => {
                Some("a mount that hangs needs root".to_owned())
            }
            Partial::HangMount if !Path::new("/dev/fuse").exists() => {
                Some("there is no /dev/fuse".to_owned())
            }
            Partial::HangMount => self.shared_mounts.clone(),
            Partial::StaleKey | Partial::BusyStore => {
                self.store.is_none().then(|| "there is no moto".to_owned())
            }
        }
    }

    fn process(&mut self, node: Node) -> &mut Process {
        match node {
            Node::Master(seat) => self.cluster.master(seat),
            Node::Worker(number) => self.cluster.worker(number),
        }
    }

    fn set(&mut self, ways: &[(Link, Direction)], rule: Rule) {
        let broken = self.cluster.network().set_ways(ways, rule);
        self.broken.push(broken);
    }
}

/// Returns the directions of links that carry data from one node to another, both
/// requests and responses. Empty if the two nodes don't talk to each other.
fn ways(from: Node, to: Node) -> Vec<(Link, Direction)> {
    match (from, to) {
        (Node::Master(from), Node::Master(to)) => way(from, to).to_vec(),
        (Node::Worker(worker), Node::Master(master)) => {
            vec![(Link::Work { worker, master }, Direction::ToTarget)]
        }
        (Node::Master(master), Node::Worker(worker)) => {
            vec![(Link::Work { worker, master }, Direction::ToCaller)]
        }
        // All nodes fetch from a worker through the same proxy, so it cannot tell them
        // apart.
        (Node::Worker(_), Node::Worker(_)) => Vec::new(),
    }
}

/// Returns the directions that carry everything that a node sends or receives.
fn all_ways(node: Node) -> Vec<(Link, Direction)> {
    let others = nodes().filter(|other| *other != node);
    let ways = others.flat_map(|other| [ways(node, other), ways(other, node)].concat());
    ways.collect()
}

impl Place for Processes {
    fn addresses(&self) -> String {
        self.cluster.addresses()
    }

    fn admin(&self) -> Keyring {
        let identities = self.cluster.identities();
        identities.expect("the cluster uses TLS").admin().clone()
    }

    fn expired_admin(&self) -> Credential {
        let identities = self.cluster.identities().expect("the cluster uses TLS");
        identities.expired(&identities.admin().current())
    }

    fn allow_advertised(&mut self, is_allowed: bool) {
        if is_allowed {
            self.cluster.network().open_hint_links();
        } else {
            self.cluster.network().close_hint_links();
        }
    }

    fn shared_folder(&self) -> Option<PathBuf> {
        Some(self.lake.path().to_owned())
    }

    fn store_port(&self) -> Option<u16> {
        self.store.as_ref().map(Store::port)
    }

    fn cannot(&self, fault: Fault) -> Option<String> {
        match fault {
            Fault::Partial(partial) => self.cannot_damage(partial),
            Fault::FillDisk | Fault::TurnClock => {
                Some("only containers have their own disks and clocks".to_owned())
            }
            Fault::KillLeader
            | Fault::KillTwoLeaders
            | Fault::KillWorker
            | Fault::RollMasters
            | Fault::RollWorkers
            | Fault::GiveNotice
            | Fault::PauseLeader
            | Fault::PauseWorker
            | Fault::UnplugLeader
            | Fault::LeaveLeaderOneWorker
            | Fault::DeafenLeader
            | Fault::MuteLeader
            | Fault::LosePackets
            | Fault::KillWorkerAfterElection
            | Fault::KillQueryProcesses
            | Fault::LoseReplies
            | Fault::Upgrade
            | Fault::DrainWorker
            | Fault::WorkerLeaves
            | Fault::SlowLinks => None,
        }
    }

    fn pid(&mut self, node: Node) -> u32 {
        self.process(node).id()
    }

    fn install(&mut self, _node: Node, binary: Option<PathBuf>) {
        self.cluster.run_with(binary);
    }

    fn kill(&mut self, node: Node) {
        match node {
            Node::Master(seat) => self.cluster.kill_master(seat),
            Node::Worker(number) => self.cluster.kill_worker(number),
        }
    }

    fn stop(&mut self, nodes: &[Node]) {
        for node in nodes {
            self.process(*node).terminate();
        }
        for node in nodes {
            let status = self.process(*node).await_end(STOPS_WITHIN);
            assert!(
                status.success(),
                "{node} did not shut down cleanly: {status}"
            );
        }
    }

    fn start(&mut self, node: Node) {
        match node {
            Node::Master(seat) => self.cluster.restart_master(seat),
            Node::Worker(number) => self.cluster.restart_worker(number),
        }
    }

    fn run_until_it_leaves(&mut self, worker: Node) {
        let Node::Worker(number) = worker else {
            unreachable!("{worker} is no worker");
        };
        self.cluster.restart_worker_with(number, &[LEAVE_AFTER]);
        let status = self.process(worker).await_end(JOB_DEADLINE);
        assert!(status.success(), "{worker} has not left cleanly: {status}");
    }

    fn pause(&mut self, node: Node) {
        self.process(node).pause();
    }

    fn resume(&mut self, node: Node) {
        self.process(node).resume();
    }

    fn unplug(&mut self, node: Node) {
        self.set(&all_ways(node), Rule::Drop);
    }

    fn plug(&mut self, _node: Node) {
        self.heal();
    }

    /// Drops or delays data. A proxy cannot drop single packets, so partial loss is
    /// modelled as delay, which is how it appears above TCP.
    fn lose(&mut self, pairs: &[(Node, Node)], percent: u8) {
        let rule = match percent {
            100 => Rule::Drop,
            _ => Rule::Delay {
                fixed: Duration::ZERO,
                jitter: Duration::from_millis(50),
                seed: u64::from(percent),
            },
        };
        let ways: Vec<_> = pairs
            .iter()
            .flat_map(|&(from, to)| ways(from, to))
            .collect();
        self.set(&ways, rule);
    }

    fn slow(&mut self, node: Node) {
        let bytes_per_second = NonZeroU64::new(SLOW_BYTES_PER_SECOND).expect("not zero");
        self.set(&all_ways(node), Rule::Bandwidth { bytes_per_second });
    }

    fn heal(&mut self) {
        for broken in std::mem::take(&mut self.broken) {
            broken.await_somewhere();
        }
        let links = self.cluster.network().links(|link| match link {
            Link::Raft { .. } | Link::Work { .. } => true,
            Link::Client { .. } | Link::Hint { .. } | Link::Segments { .. } => false,
        });
        self.cluster.network().heal(&links);
    }

    fn worker_orders(&self, worker: usize) -> Orders {
        self.cluster.worker_orders(worker)
    }

    fn damage(&mut self, fault: Partial, worker: usize) -> Box<dyn Damage> {
        let pids: Vec<u32> = (0..WORKERS)
            .map(|number| self.pid(Node::Worker(number)))
            .collect();
        let (lake, pid) = (self.lake.path(), pids[worker]);
        let store = || self.store.as_ref().expect("refused by `cannot`");
        let change = match fault {
            Partial::CutOffWorker => {
                return Box::new(self.cluster.network().cut_off(worker, &pids));
            }
            Partial::StaleKey => return Box::new(store().refuse_key(worker)),
            Partial::BusyStore => return Box::new(store().refuse_all()),
            Partial::FreezeDisk => {
                let disks = self.disks.as_ref().expect("refused by `cannot`");
                disks[worker].freeze()
            }
            Partial::LoseMount => BrokenMount::Missing.put_over(lake, pid),
            Partial::EmptyMount => BrokenMount::Empty.put_over(&lake.join(RAW), pid),
            Partial::HangMount => BrokenMount::Hung.put_over(lake, pid),
            Partial::StopQueryProcesses
            | Partial::WakeLate
            | Partial::ExpireClient
            | Partial::KillKnownMaster => unreachable!("{fault} begins without the place"),
        };
        Box::new(change.unwrap_or_else(|reason| panic!("{fault}: {reason}")))
    }

    fn fill_disk(&mut self) {
        unreachable!("refused by `cannot`");
    }

    fn turn_clock(&mut self, _seat: usize, _minutes: u64) {
        unreachable!("refused by `cannot`");
    }
}
