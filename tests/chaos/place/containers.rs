//! Runs the cluster in containers on a private network, from the images that users run.
//!
//! The network has no connection to the outside. Links are broken by the kernel, inside
//! the network namespaces of the containers, because the images contain neither a shell
//! nor tools.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use tempfile::TempDir;
use vivat_identity::Keyring;
use vivat_identity::files::{self, AUTHORITY_FILE, IDENTITY_FILE};
use vivat_shared::health::SPEED_SET_BY_TESTS;
use vivat_testkit::failpoints::{self, Orders};
use vivat_testkit::small_disk::SmallDisk;

use super::docker::{clock_library, docker, inside, missing, run, stop};
use super::{Place, WORKERS_LOSE_PERCENT};
use crate::faults::Fault;
use crate::harness::Identities;
use crate::home::LOST_REPLIES;
use crate::{MASTERS, Node, nodes};

/// The user in the images.
const USER: u32 = 65532;
/// The master that has a small disk, which a fault fills.
const SMALL_DISK_SEAT: usize = 2;
const SMALL_DISK_BYTES: u64 = 256 * 1024 * 1024;
/// Number of private subnets to try, because the first may be in use.
const SUBNETS: u64 = 200;
/// Time limit for a fault to affect some traffic. There are always heartbeats.
const EVIDENCE_DEADLINE: Duration = Duration::from_secs(20);
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// libfaketime reads the file with the clock's offset once a second.
const CLOCK_READ_WITHIN: Duration = Duration::from_secs(2);
const SLOW_RATE: &str = "2mbit";
/// The file on a worker's disk with the orders for its failpoints.
const ORDERS: &str = "failpoints";

/// A cluster in containers.
pub struct Containers {
    /// Prefix for the names of everything that Docker creates.
    prefix: String,
    /// The first three numbers of all addresses.
    subnet: String,
    health_speed: u32,
    lost: Vec<(Node, Node)>,
    slowed: Vec<Node>,
    disk: SmallDisk,
    identities: Identities,
    dir: TempDir,
}

impl Containers {
    /// Builds images with the binary under test and starts the cluster. Returns the
    /// reason if this is not possible here.
    pub fn start(seed: u64, health_speed: u32) -> Result<Self, String> {
        if let Some(reason) = missing() {
            return Err(reason);
        }
        let disk = SmallDisk::mount(SMALL_DISK_BYTES)
            .map_err(|error| format!("the small disk cannot be mounted: {error}"))?;
        let prefix = format!("vivat-chaos-{}", std::process::id());
        let around = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/docker/around");
        let built = run(around, &[env!("CARGO_BIN_EXE_vivat"), &prefix]);
        let message = String::from_utf8_lossy(&built.stderr).trim().to_owned();
        if !built.status.success() && message.contains("BuildKit") {
            return Err(message);
        }
        assert!(built.status.success(), "{message}");
        let dir = tempfile::tempdir().expect("a temporary directory");
        let place = Self {
            subnet: make_network(&prefix, seed).expect("Docker has a free subnet"),
            prefix,
            health_speed,
            lost: Vec::new(),
            slowed: Vec::new(),
            disk,
            identities: Identities::create(dir.path()),
            dir,
        };
        fs::create_dir(place.lake()).expect("the test owns it");
        chown(place.lake(), Some(USER), Some(USER)).expect("the test runs as root");
        for node in nodes() {
            place.create(node);
        }
        Ok(place)
    }

    /// Returns the folder that all workers have.
    fn lake(&self) -> PathBuf {
        self.dir.path().join("lake")
    }

    fn name(&self, node: Node) -> String {
        format!("{}-{node}", self.prefix)
    }

    fn address(&self, node: Node) -> String {
        let last = match node {
            Node::Master(seat) => 10 + seat,
            Node::Worker(number) => 20 + number,
        };
        format!("{}.{last}", self.subnet)
    }

    /// Returns the directory on this machine that a node uses as its disk.
    fn disk_of(&self, node: Node) -> PathBuf {
        match node {
            Node::Master(SMALL_DISK_SEAT) => self.disk.path().to_owned(),
            Node::Master(_) | Node::Worker(_) => self.dir.path().join(node.to_string()),
        }
    }

    /// Points a node's link at a binary, and returns the link. Docker follows it at each start.
    fn link_binary(&self, node: Node, binary: &Path) -> PathBuf {
        let link = self.dir.path().join(format!("{node}.vivat"));
        fs::remove_file(&link).ok();
        std::os::unix::fs::symlink(binary, &link).expect("the test owns it");
        link
    }

    fn create(&self, node: Node) {
        let disk = self.disk_of(node);
        self.furnish(node, &disk);
        let (name, address) = (self.name(node), self.address(node));
        let volume = format!("{}:/var/lib/vivat", disk.display());
        let mut args: Vec<String> = [
            "run",
            "--detach",
            "--name",
            &name,
            "--network",
            &self.prefix,
            "--ip",
            &address,
            "--read-only",
            "--cap-drop=ALL",
            "--security-opt=no-new-privileges",
            "--volume",
            &volume,
            "--env=RUST_BACKTRACE=0",
        ]
        .map(str::to_owned)
        .into();
        let mut set = |name: &str, value: &str| {
            args.extend(["--env".to_owned(), format!("{name}={value}")]);
        };
        set(SPEED_SET_BY_TESTS, &self.health_speed.to_string());
        let image = match node {
            Node::Master(seat) => {
                let peers =
                    (0..MASTERS).map(|it| format!("{it}={}:7071", self.address(Node::Master(it))));
                set("VIVAT_MASTER_ID", &seat.to_string());
                set("VIVAT_MASTER_PEERS", &peers.collect::<Vec<_>>().join(","));
                set("VIVAT_MASTER_ADVERTISE", &address);
                if let Some(library) = clock_library() {
                    set("LD_PRELOAD", "/clock.so");
                    set("FAKETIME_TIMESTAMP_FILE", "/var/lib/vivat/clock");
                    set("FAKETIME_DONT_FAKE_MONOTONIC", "1");
                    set("FAKETIME_CACHE_DURATION", "1");
                    args.push(format!("--volume={}:/clock.so:ro", library.display()));
                    self.write_clock(seat, "+0");
                }
                "vivat-master"
            }
            Node::Worker(_) => {
                set("VIVAT_CLUSTER", &self.addresses());
                set("VIVAT_WORKER_ADVERTISE", &address);
                set("VIVAT_WORKER_SLOTS", "1");
                set(failpoints::VARIABLE, &format!("/var/lib/vivat/{ORDERS}"));
                if let Some(within) = node.leaves_within() {
                    set("VIVAT_WORKER_LEAVE_WITHIN", within);
                }
                let lake = self.lake().display().to_string();
                set("VIVAT_WORKER_FILES", &lake);
                set(LOST_REPLIES, &WORKERS_LOSE_PERCENT.to_string());
                args.extend([
                    format!("--volume={lake}:{lake}"),
                    "--volume=/usr:/usr:ro".to_owned(),
                ]);
                "vivat-worker"
            }
        };
        if let Some(former) = crate::former_binary() {
            let link = self.link_binary(node, &former);
            args.push(format!("--volume={}:/vivat:ro", link.display()));
        }
        args.push(format!("{image}:{}", self.prefix));
        docker(&args.iter().map(String::as_str).collect::<Vec<_>>());
    }

    /// Creates a node's directory for the user in the images, with the identity that
    /// makes the node a member of the cluster.
    fn furnish(&self, node: Node, disk: &Path) {
        let (folder, file) = match node {
            Node::Master(_) => ("master", AUTHORITY_FILE),
            Node::Worker(_) => ("worker", IDENTITY_FILE),
        };
        let folder = disk.join(folder);
        fs::create_dir_all(&folder).expect("a directory can be made");
        match node {
            Node::Master(_) => {
                let text = self.identities.authority().to_pem();
                files::create(&folder.join(file), &text).expect("the file can be created");
            }
            Node::Worker(_) => self.identities.identify_worker(&folder, &node.to_string()),
        }
        for path in [disk, &folder, &folder.join(file)] {
            chown(path, Some(USER), Some(USER)).expect("root may change owners");
        }
    }

    /// Returns the name of the network device in a container. It changes each time the
    /// container was disconnected.
    fn device(&self, node: Node) -> String {
        let links = inside(&self.name(node), &["ip", "-brief", "link"]);
        let names = links
            .lines()
            .filter_map(|line| line.split(['@', ' ']).next());
        let devices: Vec<&str> = names.filter(|name| *name != "lo").collect();
        let [device] = devices[..] else {
            panic!("{node} does not have exactly one network: {links}");
        };
        device.to_owned()
    }

    fn write_clock(&self, seat: usize, offset: &str) {
        let path = self.disk_of(Node::Master(seat)).join("clock");
        fs::write(path, offset).expect("a file can be written");
    }

    fn is(&self, node: Node, state: &str) -> bool {
        let format = format!("{{{{.State.{state}}}}}");
        docker(&["inspect", "-f", &format, &self.name(node)]) == "true"
    }

    /// Returns the iptables rule that drops packets from a node.
    fn rule(&self, from: Node, percent: u8) -> Vec<String> {
        let share = f64::from(percent) / 100.0;
        let (source, share) = (self.address(from), format!("{share:.2}"));
        let chance = [
            "-m",
            "statistic",
            "--mode",
            "random",
            "--probability",
            &share,
        ];
        let mut rule = vec!["INPUT", "-s", &source];
        if percent < 100 {
            rule.extend(chance);
        }
        rule.extend(["-j", "DROP"]);
        rule.into_iter().map(str::to_owned).collect()
    }

    /// Returns how many packets from a node the rules have dropped.
    fn dropped(&self, at: Node, from: Node) -> u64 {
        let list = inside(&self.name(at), &["iptables", "-w", "-vxnL", "INPUT"]);
        let source = self.address(from);
        let rules = list.lines().filter(|line| {
            let mut words = line.split_whitespace();
            words.any(|word| word == source)
        });
        let packets = rules.filter_map(|line| line.split_whitespace().next()?.parse::<u64>().ok());
        packets.sum()
    }

    fn await_true(&self, what: &str, is_true: impl Fn() -> bool) {
        let began = Instant::now();
        while !is_true() {
            let late = began.elapsed() > EVIDENCE_DEADLINE;
            assert!(!late, "the fault did not take effect: {what}");
            thread::sleep(LOOK_INTERVAL);
        }
    }
}

impl Place for Containers {
    fn addresses(&self) -> String {
        let masters = (0..MASTERS).map(|seat| format!("{}:7070", self.address(Node::Master(seat))));
        masters.collect::<Vec<_>>().join(",")
    }

    fn admin(&self) -> Keyring {
        self.identities.admin().clone()
    }

    fn shared_folder(&self) -> Option<PathBuf> {
        Some(self.lake())
    }

    fn cannot(&self, fault: Fault) -> Option<String> {
        if matches!(fault, Fault::Partial(partial) if !partial.is_portable()) {
            return Some("only `--on processes` has all partial faults".to_owned());
        }
        if fault == Fault::WorkerLeaves {
            return Some("only `--on processes` changes a worker's flags".to_owned());
        }
        let clock = fault == Fault::TurnClock && clock_library().is_none();
        clock.then(|| "libfaketime is missing (package faketime)".to_owned())
    }

    fn worker_orders(&self, worker: usize) -> Orders {
        Orders::at(&self.disk_of(Node::Worker(worker)).join(ORDERS))
    }

    fn pid(&mut self, node: Node) -> u32 {
        super::docker::pid(&self.name(node))
    }

    fn install(&mut self, node: Node, binary: Option<PathBuf>) {
        self.link_binary(
            node,
            &binary.unwrap_or_else(|| env!("CARGO_BIN_EXE_vivat").into()),
        );
    }

    fn kill(&mut self, node: Node) {
        docker(&["kill", "--signal", "KILL", &self.name(node)]);
        self.await_true("a killed container still runs", || {
            !self.is(node, "Running")
        });
    }

    fn stop(&mut self, nodes: &[Node]) {
        let names: Vec<String> = nodes.iter().map(|node| self.name(*node)).collect();
        stop(&names.iter().map(String::as_str).collect::<Vec<_>>());
    }

    fn start(&mut self, node: Node) {
        docker(&["start", &self.name(node)]);
    }

    fn pause(&mut self, node: Node) {
        // Docker may fail to freeze a busy process, which then continues.
        self.await_true(&format!("{node} paused"), || {
            run("docker", &["pause", &self.name(node)]);
            self.is(node, "Paused")
        });
    }

    fn resume(&mut self, node: Node) {
        docker(&["unpause", &self.name(node)]);
    }

    fn unplug(&mut self, node: Node) {
        docker(&["network", "disconnect", &self.prefix, &self.name(node)]);
        let links = inside(&self.name(node), &["ip", "-brief", "link"]);
        assert!(!links.contains("eth"), "{node} is still connected: {links}");
    }

    fn plug(&mut self, node: Node) {
        let address = self.address(node);
        docker(&[
            "network",
            "connect",
            "--ip",
            &address,
            &self.prefix,
            &self.name(node),
        ]);
    }

    fn lose(&mut self, ways: &[(Node, Node)], percent: u8) {
        for &(from, to) in ways {
            let rule = self.rule(from, percent);
            let rule = rule.iter().map(String::as_str);
            let args: Vec<&str> = ["iptables", "-w", "-A"].into_iter().chain(rule).collect();
            inside(&self.name(to), &args);
        }
        self.lost.extend(ways);
    }

    fn slow(&mut self, node: Node) {
        let shape = ["rate", SLOW_RATE, "burst", "16kb", "latency", "400ms"];
        let device = self.device(node);
        let add = ["tc", "qdisc", "add", "dev", &device, "root", "tbf"];
        inside(&self.name(node), &[&add[..], &shape[..]].concat());
        self.slowed.push(node);
    }

    fn heal(&mut self) {
        let lost = std::mem::take(&mut self.lost);
        self.await_true("no packet was lost", || {
            lost.is_empty() || lost.iter().any(|&(from, to)| self.dropped(to, from) > 0)
        });
        for &(_, to) in &lost {
            inside(&self.name(to), &["iptables", "-w", "-F", "INPUT"]);
        }
        for node in std::mem::take(&mut self.slowed) {
            let (name, device) = (self.name(node), self.device(node));
            self.await_true("nothing was slowed", || {
                let told = inside(&name, &["tc", "-s", "qdisc", "show", "dev", &device]);
                !told.contains("Sent 0 bytes")
            });
            inside(&name, &["tc", "qdisc", "del", "dev", &device, "root"]);
        }
    }

    fn fill_disk(&mut self) {
        let master = Node::Master(SMALL_DISK_SEAT);
        let taken = self.disk.fill().expect("a disk can be filled");
        assert!(taken > 0, "the disk was already full");
        // A master that can no longer write must end (S13).
        self.await_true("a master with a full disk still runs", || {
            !self.is(master, "Running")
        });
        self.disk.free().expect("the space can be freed");
        self.start(master);
    }

    fn turn_clock(&mut self, seat: usize, minutes: u64) {
        self.write_clock(seat, &format!("+{minutes}m"));
        thread::sleep(CLOCK_READ_WITHIN);
        let name = self.name(Node::Master(seat));
        // Returns how many minutes the last line of the log is ahead of our clock.
        let ahead = || {
            let output = run("docker", &["logs", "--tail", "1", &name]);
            let line = String::from_utf8_lossy(&output.stderr).into_owned();
            let told: Timestamp = line.split_whitespace().next()?.parse().ok()?;
            u64::try_from(told.duration_since(Timestamp::now()).as_secs() / 60).ok()
        };
        // Handing over the leadership makes the master write to its log.
        let hand_over = ["exec", &name, "/vivat", "cluster", "step-down"];
        self.await_true("the clock did not change", || {
            run("docker", &hand_over);
            ahead().is_some_and(|ahead| ahead.abs_diff(minutes) <= 2)
        });
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        for node in nodes() {
            let name = self.name(node);
            if thread::panicking() {
                let log = run("docker", &["logs", "--tail", "30", &name]);
                eprintln!("--- {node} ---\n{}", String::from_utf8_lossy(&log.stderr));
            }
            run("docker", &["rm", "--force", "--volumes", &name]);
        }
        run("docker", &["network", "rm", &self.prefix]);
        let images = ["master", "worker", "cli"].map(|it| format!("vivat-{it}:{}", self.prefix));
        run("docker", &["rmi", &images[0], &images[1], &images[2]]);
    }
}

/// Creates a network without a connection to the outside. Returns the first three
/// numbers of its addresses.
fn make_network(name: &str, seed: u64) -> Result<String, String> {
    let mut refusal = String::new();
    for number in 0..SUBNETS {
        let subnet = format!("10.213.{}", (seed + number) % SUBNETS);
        let range = format!("{subnet}.0/24");
        let made = run(
            "docker",
            &["network", "create", "--internal", "--subnet", &range, name],
        );
        if made.status.success() {
            return Ok(subnet);
        }
        refusal = String::from_utf8_lossy(&made.stderr).trim().to_owned();
    }
    Err(refusal)
}
