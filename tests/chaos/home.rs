//! The side of the clients: a directory, the addresses of the cluster, and the
//! requests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use vivat_client::{ClientOptions, LeaderClient};
use vivat_ground::Transport;
use vivat_identity::{Keyring, files};

use crate::access::{Access, TeamAccess};
use crate::harness::{Status, command, describe, parse, vivat, words};
use crate::loads::Lake;
use crate::place::Place;
use crate::{Node, store};

/// Time limit for the cluster to recover after a fault.
pub const STEADY_WITHIN: Duration = Duration::from_secs(60);
/// Time limit for a job. Without faults it takes about a second.
pub const JOB_DEADLINE: Duration = Duration::from_secs(180);
/// The share of a process's calls to the leader that lose their first reply.
pub const LOST_REPLIES: &str = "VIVAT_LOST_REPLIES_PERCENT";
/// Time limit for a verdict to pass at the real times. After many relapses it lasts 16 minutes.
const VERDICT_MAX: Duration = Duration::from_secs(17 * 60);
/// Time between two checks. Each check starts a process, so a long wait makes fewer.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(1);
const LOOK_SHARE: u32 = 30;
/// Some faults last until so many jobs have ended.
pub const JOBS_AMID_A_FAULT: u32 = 2;

/// The file with the administrator's identity.
const IDENTITY: &str = "admin.pem";

/// The input of the large jobs.
pub const WORDS: &str = "words";
/// The input of the small jobs.
pub const FEW_WORDS: &str = "few-words";
const FEW_WORDS_BYTES: usize = 2048;
/// Number of reduce tasks in every large job.
pub const REDUCERS: &str = "3";

/// The sizes of the largest jobs.
#[derive(Clone, Copy)]
pub struct Sizes {
    words_bytes: usize,
    pub python_items: u64,
}

impl Sizes {
    /// Faults then hit most jobs halfway.
    pub const USUAL: Self = Self {
        words_bytes: 6 * 1024 * 1024,
        python_items: 200,
    };
    /// For ten jobs at a time. Otherwise most of them would be of these two kinds.
    pub const SMALL: Self = Self {
        words_bytes: 512 * 1024,
        python_items: 4,
    };
}

/// The clients' directory, addresses and identity.
#[derive(Clone)]
pub struct Home {
    dir: Arc<TempDir>,
    addresses: String,
    admin: Keyring,
    pub team: TeamAccess,
    /// `None` if the workers share no folder.
    pub lake: Option<Lake>,
    /// `None` if the workers have no object store.
    pub store_port: Option<u16>,
    /// Keeps apart the files and tables of jobs that run at the same time.
    pub lane: String,
    /// By how much masters and workers shorten the times of health.
    pub health_speed: u32,
    pub sizes: Sizes,
    pub tally: Arc<Tally>,
    oracle: Arc<OnceLock<Vec<u8>>>,
}

/// What faults and jobs tell one another.
#[derive(Default)]
pub struct Tally {
    /// Jobs that have ended with the right answer.
    pub jobs: AtomicU32,
    /// How many of the team's next commands lose the first reply to each call.
    pub lossy_commands: AtomicU32,
    /// It is odd during a fault that may make attempts fail, and rises before and after it.
    pub costly_faults: AtomicU32,
    pub upgrades: AtomicU32,
    lanes: AtomicU32,
    begun: AtomicU32,
    /// The numbers of the jobs that [`Home::await_running_jobs`] would wait for.
    running: Mutex<BTreeSet<u32>>,
}

impl Tally {
    /// Counts a job as running, until the result is dropped.
    pub fn begin_job(&self) -> RunningJob<'_> {
        let number = self.begun.fetch_add(1, Ordering::SeqCst);
        self.running().insert(number);
        RunningJob {
            tally: self,
            number,
        }
    }

    fn running(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// See [`Tally::begin_job`].
pub struct RunningJob<'a> {
    tally: &'a Tally,
    number: u32,
}

impl Drop for RunningJob<'_> {
    fn drop(&mut self) {
        self.tally.running().remove(&self.number);
    }
}

impl Home {
    /// Creates a directory for clients that act as the cluster's administrator.
    pub fn new(place: &impl Place, health_speed: u32, sizes: Sizes) -> Self {
        let admin = place.admin();
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let text = admin.current().to_pem();
        files::create(&dir.path().join(IDENTITY), &text).expect("the file can be created");
        Self {
            team: TeamAccess::new(Access {
                addresses: place.addresses(),
                identity: dir.path().join(IDENTITY),
            }),
            dir: Arc::new(dir),
            addresses: place.addresses(),
            admin,
            lake: place.shared_folder().map(Lake::create),
            store_port: place.store_port(),
            lane: "main".to_owned(),
            health_speed,
            sizes,
            tally: Arc::default(),
            oracle: Arc::default(),
        }
    }

    /// Returns a copy for one more thread of jobs.
    pub fn with_new_lane(&self) -> Self {
        Self {
            lane: format!("lane{}", self.tally.lanes.fetch_add(1, Ordering::SeqCst)),
            ..self.clone()
        }
    }

    /// Runs a `vivat` command against the cluster.
    pub fn vivat(&self, args: &[&str]) -> Output {
        self.vivat_as(IDENTITY, args)
    }

    /// Does the same with the identity in this file.
    pub fn vivat_as(&self, identity: &str, args: &[&str]) -> Output {
        let mut command = command(self.dir.path());
        command
            .args(args)
            .env("VIVAT_IDENTITY", identity)
            .env("VIVAT_CLUSTER", &self.addresses)
            .envs(self.store_port.into_iter().flat_map(store::variables));
        let mut command = assert_cmd::Command::from_std(command);
        let output = command.timeout(JOB_DEADLINE).output();
        output.expect("it can be started")
    }

    /// Runs a command until it succeeds, because a temporary error must
    /// disappear within the time that the cluster has to recover.
    pub fn insist(&self, args: &[&str]) -> Output {
        let began = Instant::now();
        loop {
            let output = self.vivat(args);
            if output.status.success() {
                return output;
            }
            let late = began.elapsed() > STEADY_WITHIN;
            assert!(!late, "vivat {args:?}: {}", describe(&output));
            thread::sleep(LOOK_INTERVAL);
        }
    }

    /// Runs a command of the team, which finds the cluster in its environment.
    pub fn run_once(&self, mut command: Command) -> Output {
        let is_lossy = self.tally.lossy_commands.load(Ordering::SeqCst) > 0;
        let access = self.team.current();
        command
            .env("VIVAT_CLUSTER", &access.addresses)
            .env("VIVAT_IDENTITY", &access.identity)
            .env(LOST_REPLIES, if is_lossy { "100" } else { "0" });
        let mut command = assert_cmd::Command::from_std(command);
        let output = command
            .timeout(JOB_DEADLINE)
            .output()
            .expect("it can be started");
        self.tally
            .lossy_commands
            .fetch_sub(is_lossy.into(), Ordering::SeqCst);
        output
    }

    /// Checks that the team's commands have left no upload behind.
    pub fn assert_tidy(&self) {
        let listed = self.insist(&["data", "ls", "-o", "name"]).stdout;
        let listed = String::from_utf8_lossy(&listed);
        assert!(!listed.contains("upload-"), "{listed}");
    }

    /// Creates a client inside this process.
    pub fn client(&self) -> LeaderClient {
        let endpoints = self.addresses.split(',').map(str::to_owned).collect();
        let options = ClientOptions {
            transport: Transport::default().secured(self.admin.clone()),
            ..ClientOptions::default()
        };
        LeaderClient::new(endpoints, options)
    }

    /// Returns the path of a file in the directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Uploads the input of the jobs.
    pub fn put_inputs(&self) {
        for (name, bytes) in [
            (WORDS, self.sizes.words_bytes),
            (FEW_WORDS, FEW_WORDS_BYTES),
        ] {
            let text = words::generate(bytes, 7);
            fs::write(self.path(name), text).expect("a file can be written");
            self.insist(&["data", "put", name, name]);
        }
    }

    /// Checks that the inputs of the jobs are in the cluster as they were uploaded.
    pub fn assert_inputs_kept(&self) {
        for name in [WORDS, FEW_WORDS] {
            let kept = self.insist(&["data", "cat", name]).stdout;
            let uploaded = fs::read(self.path(name)).expect("the file can be read");
            assert!(kept == uploaded, "{name} has {} bytes now", kept.len());
        }
    }

    /// Waits until the cluster has recovered: there is a leader, all masters have
    /// nearly caught up, and no worker is lost.
    pub fn await_steady(&self, workers: usize) -> Status {
        let whole =
            |status: &Status| status.is_caught_up() && status.workers_live() == workers as u64;
        poll("a healthy cluster", || self.status(), whole)
    }

    /// Returns the leader's number and its term.
    pub fn leader(&self) -> (usize, u64) {
        self.await_leader(|_, _| true)
    }

    /// Waits for a leader whose number and term are as wanted.
    pub fn await_leader(&self, wanted: impl Fn(usize, u64) -> bool) -> (usize, u64) {
        let leads = |status: &Status| Some((status.leader()?, status.term()));
        let look = || leads(&self.status()?);
        poll("such a leader", look, |&(seat, term)| wanted(seat, term))
    }

    fn status(&self) -> Option<Status> {
        let output = self.vivat(&["cluster", "status", "-o", "json"]);
        output.status.success().then(|| Status(parse(&output)))
    }

    /// Returns the epoch of each live worker.
    pub fn epochs(&self) -> BTreeMap<String, u64> {
        let nodes = parse(&self.insist(&["node", "list", "-o", "json"]));
        let nodes = nodes.as_array().expect("a list of workers");
        let live = nodes.iter().filter(|node| node["state"] == "live");
        live.map(|node| {
            let id = node["worker_id"].to_string();
            (id, node["epoch"].as_u64().expect("epochs are numbers"))
        })
        .collect()
    }

    /// Returns what `node list` says about a worker's health.
    pub fn health(&self, worker: usize) -> Value {
        self.live_worker(Node::Worker(worker))["health"].clone()
    }

    /// Returns what `node list` says about a worker, which must be live.
    pub fn live_worker(&self, worker: Node) -> Value {
        let name = worker.to_string();
        let nodes = parse(&self.insist(&["node", "list", "-o", "json"]));
        let mut all = nodes.as_array().expect("a list of workers").iter();
        let node = all.find(|node| node["name"] == name && node["state"] == "live");
        node.unwrap_or_else(|| panic!("no live {name} in {nodes}"))
            .clone()
    }

    /// Waits until a worker's health is as wanted, for as long as a verdict may last.
    pub fn await_health(&self, worker: usize, wanted: impl Fn(&Value) -> bool) {
        let health = || Some(self.health(worker));
        poll_within(self.verdict_max(), "the end of a verdict", health, wanted);
    }

    /// Waits until no worker is left out or on trial.
    pub fn await_trusted(&self) {
        let nodes = || Some(parse(&self.insist(&["node", "list", "-o", "json"])));
        let are_trusted = |nodes: &Value| {
            let all = nodes.as_array().expect("a list of workers").iter();
            all.map(|node| &node["health"]["status"])
                .all(|status| status != "unhealthy" && status != "on-trial")
        };
        let what = "the return of all workers";
        poll_within(self.verdict_max(), what, nodes, are_trusted);
    }

    fn verdict_max(&self) -> Duration {
        STEADY_WITHIN + VERDICT_MAX / self.health_speed
    }

    /// Waits until some more jobs have ended.
    pub fn await_jobs(&self) {
        let count = || self.tally.jobs.load(Ordering::SeqCst);
        let wanted = count() + JOBS_AMID_A_FAULT;
        poll("more jobs", || Some(count()), |jobs| *jobs >= wanted);
    }

    /// Waits for the end of the jobs that are running now.
    pub fn await_running_jobs(&self) {
        let next = self.tally.begun.load(Ordering::SeqCst);
        let left = || Some(self.tally.running().range(..next).count());
        // A job's own limit comes first, because that tells which job hangs.
        let limit = JOB_DEADLINE + STEADY_WITHIN;
        poll_within(limit, "the end of all jobs", left, |left| *left == 0);
    }

    /// Returns the releases that the workers run.
    pub fn releases(&self) -> BTreeSet<String> {
        let nodes = parse(&self.insist(&["node", "list", "-o", "json"]));
        let nodes = nodes.as_array().expect("a list of workers");
        nodes
            .iter()
            .map(|node| node["release"].to_string())
            .collect()
    }

    /// Checks that this many workers have gone, and that nothing on them is needed.
    pub fn assert_handed_over(&self, workers: usize) {
        let nodes = parse(&self.insist(&["node", "list", "-o", "json"]));
        let all = nodes.as_array().expect("a list of workers").iter();
        let gone = all.filter(|node| node["may_go"] == true || node["state"] == "stopped");
        assert_eq!(gone.count(), workers, "{nodes}");
    }

    /// Waits for a live worker that has registered since `before`.
    pub fn await_newcomer(&self, before: &BTreeMap<String, u64>) {
        let new =
            |now: &BTreeMap<_, _>| now.iter().any(|(id, epoch)| before.get(id) != Some(epoch));
        poll("a newly registered worker", || Some(self.epochs()), new);
    }

    /// Checks that all masters have the same state, and that every block is where the
    /// directory says.
    pub fn assert_whole(&self) {
        self.insist(&["cluster", "check"]);
        self.insist(&["data", "check"]);
    }

    /// Counts the words in one thread without a cluster, for comparison.
    pub fn oracle(&self) -> &[u8] {
        self.oracle.get_or_init(|| self.count_words())
    }

    fn count_words(&self) -> Vec<u8> {
        let args = [
            "run",
            "--sequential",
            "word-count",
            WORDS,
            "--reducers",
            REDUCERS,
        ];
        let output = vivat(self.dir.path(), None, &args);
        assert!(output.status.success(), "the oracle: {}", describe(&output));
        output.stdout
    }
}

/// Repeats a check until the result is as wanted. Fails after [`STEADY_WITHIN`].
pub fn poll<T: Debug>(what: &str, look: impl Fn() -> Option<T>, wanted: impl Fn(&T) -> bool) -> T {
    poll_within(STEADY_WITHIN, what, look, wanted)
}

/// Like [`poll`], with another limit.
pub fn poll_within<T: Debug>(
    limit: Duration,
    what: &str,
    look: impl Fn() -> Option<T>,
    wanted: impl Fn(&T) -> bool,
) -> T {
    let began = Instant::now();
    let mut last = None;
    while began.elapsed() < limit {
        if let Some(seen) = look() {
            if wanted(&seen) {
                return seen;
            }
            last = Some(seen);
        }
        thread::sleep((began.elapsed() / LOOK_SHARE).clamp(LOOK_INTERVAL, LOOK_INTERVAL_MAX));
    }
    panic!("{what}: not within {limit:?}; last seen: {last:?}");
}
