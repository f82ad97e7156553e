//! A cluster of real processes on loopback, and what tests can do to it.
//!
//! Any number of clusters can run at once: each has its own temporary directory, free ports
//! and child processes, and leaves nothing behind. Nothing here sleeps for a fixed time and
//! then assumes that something has happened: [`Cluster::await_status`] and
//! [`Cluster::await_job`] poll a condition until a deadline. If it passes, they fail and
//! print the last lines of all logs, as every failed test does.

pub mod commands;
mod costs;
mod files;
mod held_tasks;
mod identities;
mod job;
mod masters;
pub mod network;
mod other_machine;
mod process;
mod query_processes;
mod setup;
mod terminal;
mod ui;
mod view;
mod waiting;
pub mod web;
pub mod words;

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use files::give_away;
use network::{MasterAddresses, Network};
use vivat_client::{ClientOptions, LeaderClient};
use vivat_testkit::failpoints::{Orders, VARIABLE};
use vivat_testkit::files::copy;

pub use commands::{binary, command, command_of, describe, output_of, parse, vivat};
pub use costs::Account;
pub use held_tasks::HeldTasks;
pub use identities::{CONFIG_HOME, Identities};
pub use job::{Job, assert_same_as_oracle, output_bytes};
pub use process::Process;
pub use query_processes::{QueryProcesses, StoppedQueries};
pub use setup::{Extras, Setup};
pub use terminal::Terminal;
pub use ui::Ui;
pub use view::{JobView, Status, at};
pub use vivat_testkit::ports::free_address;

/// Far longer than anything takes on a busy machine with two cores.
pub const DEADLINE: Duration = Duration::from_secs(300);
/// The shortest pause between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How many starts are tried, because a port may be taken in the meantime.
const STARTS_MAX: u32 = 5;
/// The exit code of a server whose port is taken.
const EXIT_CONFLICT: i32 = 4;

/// How many masters, workers and slots a cluster has.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// Master processes.
    pub masters: usize,
    /// Worker processes.
    pub workers: usize,
    /// Attempts that each worker runs at once.
    pub slots: usize,
}

impl Shape {
    /// The shape for most tests. Each further master costs processor time for as long as it runs.
    pub const ONE_MASTER: Self = Self {
        masters: 1,
        workers: 2,
        slots: 1,
    };

    /// For tests in which a master fails, or which look at elections or replication.
    pub const THREE_MASTERS: Self = Self {
        masters: 3,
        ..Self::ONE_MASTER
    };
}

/// What users deploy, and so what benchmarks and upgrades use.
impl Default for Shape {
    fn default() -> Self {
        Self::THREE_MASTERS
    }
}

/// A master's process and where it listens.
struct Master {
    process: Process,
    seat: MasterAddresses,
    args: Vec<String>,
}

/// A worker's process and how it was started.
struct Worker {
    process: Process,
    args: Vec<String>,
}

/// Masters, workers, and the directory that holds all their files.
pub struct Cluster {
    setup: Setup,
    masters: Vec<Master>,
    workers: Vec<Worker>,
    network: Option<Network>,
    identities: Option<Identities>,
    // Last, so that it is dropped after the processes that write into it.
    dir: TempDir,
}

/// The leader that [`Cluster::kill_leader`] killed.
#[derive(Debug, Clone, Copy)]
pub struct LeaderKill {
    pub seat: usize,
    /// The term in which it led.
    pub term: u64,
    /// The time just before the kill.
    pub at: jiff::Timestamp,
}

impl Cluster {
    /// Starts a cluster and waits until it has a leader and knows every worker.
    pub fn start(shape: Shape) -> Self {
        Self::start_with(shape, &Extras::default())
    }

    /// Starts a cluster whose processes get extra arguments or settings.
    pub fn start_with(shape: Shape, extras: &Extras) -> Self {
        Self::start_as(&Setup {
            shape,
            extras: extras.clone(),
            ..Setup::default()
        })
    }

    /// Starts a cluster with a proxy in every link.
    pub fn start_proxied(shape: Shape) -> Self {
        Self::start_as(&Setup {
            shape,
            proxied: true,
            ..Setup::default()
        })
    }

    /// Like [`Self::start_proxied`], without TLS, for tests that recognize requests by length.
    pub fn start_proxied_in_clear(shape: Shape) -> Self {
        Self::start_as(&Setup {
            shape,
            proxied: true,
            plain: true,
            ..Setup::default()
        })
    }

    /// Starts a cluster from a full [`Setup`].
    pub fn start_as(setup: &Setup) -> Self {
        for _ in 0..STARTS_MAX {
            if let Some(mut cluster) = Self::spawn(setup)
                && cluster.is_up()
            {
                return cluster;
            }
        }
        panic!("{STARTS_MAX} starts failed, each because a port was taken");
    }

    /// The directory that holds everything; commands run in it, too.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// A path in the cluster's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The cluster's identities, or `None` if it runs without TLS.
    pub fn identities(&self) -> Option<&Identities> {
        self.identities.as_ref()
    }

    /// Returns a client that runs in the test's own process.
    pub fn client(&self) -> LeaderClient {
        self.client_with(self.client_options())
    }

    /// Like [`Self::client`], with a worker's identity.
    pub fn client_as_worker(&self, index: usize) -> LeaderClient {
        let identities = self.identities.as_ref();
        let options = identities.map(|it| it.worker_options(worker_name(index).as_ref()));
        self.client_with(options.unwrap_or_default())
    }

    fn client_with(&self, options: ClientOptions) -> LeaderClient {
        let masters = self.addresses();
        LeaderClient::new(masters.split(',').map(str::to_owned).collect(), options)
    }

    /// How the client of [`Self::client`] connects.
    pub fn client_options(&self) -> ClientOptions {
        let identities = self.identities.as_ref();
        identities.map_or_else(ClientOptions::default, Identities::client_options)
    }

    /// The masters' addresses, as `--cluster` takes them.
    pub fn addresses(&self) -> String {
        let masters = self.masters.iter();
        let addresses: Vec<&str> = masters.map(|it| it.seat.listen.as_str()).collect();
        addresses.join(",")
    }

    /// The address at which one master serves clients.
    pub fn address_of(&self, seat: usize) -> &str {
        &self.masters[seat].seat.listen
    }

    /// The address of one master's web endpoint.
    pub fn web_address_of(&self, seat: usize) -> &str {
        &self.masters[seat].seat.http
    }

    /// The links of a cluster that was started with proxies.
    pub fn network(&self) -> &Network {
        let network = self.network.as_ref();
        network.expect("this cluster has no proxies: start it with `start_proxied`")
    }

    /// Runs a client command that knows the address of only one master.
    pub fn ask(&self, seat: usize, args: &[&str]) -> Output {
        vivat(self.dir.path(), Some(self.address_of(seat)), args)
    }

    /// Returns the cluster's status as one master reports it, or `None` if it doesn't answer.
    pub fn status_of(&self, seat: usize) -> Option<Status> {
        let output = self.ask(seat, &["cluster", "status", "-o", "json"]);
        output.status.success().then(|| Status(parse(&output)))
    }

    /// Returns a number from one master's `/metrics`, or `None` while the master joins its
    /// peers. `name` includes the labels, but not the prefix `vivat_master_`.
    pub fn metric(&self, seat: usize, name: &str) -> Option<u64> {
        let identity = self.identities.as_ref().map(Identities::admin);
        setup::metric(&self.masters[seat].seat.http, name, identity)
    }

    /// Returns the status that any master reports, or `None` if none answers.
    pub fn status(&self) -> Option<Status> {
        let output = self.vivat(&["cluster", "status", "-o", "json"]);
        output.status.success().then(|| Status(parse(&output)))
    }

    pub fn worker(&mut self, index: usize) -> &mut Process {
        &mut self.workers[index].process
    }

    pub fn master(&mut self, seat: usize) -> &mut Process {
        &mut self.masters[seat].process
    }

    /// Kills the leader with SIGKILL. Its pid is gone when this returns.
    pub fn kill_leader(&mut self) -> LeaderKill {
        let status = self.await_status("a leader", |status| status.leader().is_some());
        let seat = status.leader().expect("awaited just now");
        let kill = LeaderKill {
            seat,
            term: status.term(),
            at: jiff::Timestamp::now(),
        };
        self.kill_master(seat);
        kill
    }

    /// Kills a master with SIGKILL. Its pid is gone when this returns.
    pub fn kill_master(&mut self, seat: usize) {
        let process = &mut self.masters[seat].process;
        assert!(
            process.exit_status().is_none(),
            "seat {seat} ended before the kill"
        );
        process.kill();
        assert!(process.is_gone(), "seat {seat} outlived SIGKILL");
    }

    /// Starts a killed master again, with the same directory and addresses.
    pub fn restart_master(&mut self, seat: usize) {
        let args = &self.masters[seat].args;
        let process = run_master(&self.setup, self.dir.path(), seat, args);
        self.masters[seat].process = process;
    }

    /// The file that orders what a master does at its failpoints from now on.
    pub fn orders(&self, seat: usize) -> Orders {
        Orders::at(&self.path(&orders_name(&master_name(seat))))
    }

    /// Like [`Self::orders`], for a worker.
    pub fn worker_orders(&self, index: usize) -> Orders {
        Orders::at(&self.path(&orders_name(&worker_name(index))))
    }

    /// The directory that a master stores its data in.
    pub fn master_dir(&self, seat: usize) -> PathBuf {
        let args = &self.masters[seat].args;
        let flag = args.iter().position(|arg| arg == "--dir");
        let dir = &args[flag.expect("every master has one") + 1];
        self.dir.path().join(dir)
    }

    /// Sets the binary for processes that are started from now on. `None` means the tested one.
    pub fn run_with(&mut self, binary: Option<PathBuf>) {
        self.setup.extras.binary = binary;
    }

    /// Starts a killed worker again, with the same directory.
    pub fn restart_worker(&mut self, index: usize) {
        self.restart_worker_with(index, &[]);
    }

    /// Does the same, this time with these arguments beside the usual ones.
    pub fn restart_worker_with(&mut self, index: usize, own: &[&str]) {
        let mut args = self.workers[index].args.clone();
        args.extend(own.iter().map(|&arg| arg.to_owned()));
        self.workers[index].process = self.run_worker(index, &args);
    }

    /// Kills a worker with SIGKILL. Its pid is gone when this returns.
    pub fn kill_worker(&mut self, index: usize) {
        let process = &mut self.workers[index].process;
        assert!(
            process.exit_status().is_none(),
            "worker {index} ended before the kill"
        );
        process.kill();
        assert!(process.is_gone(), "worker {index} outlived SIGKILL");
    }

    /// Waits until another master leads, in a later term.
    pub fn await_other_leader(&self, kill: LeaderKill) -> Status {
        self.await_status("another leader in a later term", |status| {
            status.leader().is_some_and(|seat| seat != kill.seat) && status.term() > kill.term
        })
    }

    /// Starts the processes. Returns `None` if a port was taken before any of them ran.
    fn spawn(setup: &Setup) -> Option<Self> {
        let dir = tempfile::Builder::new()
            .prefix("vivat-test-")
            .tempdir_in(
                setup
                    .extras
                    .parent
                    .clone()
                    .unwrap_or_else(std::env::temp_dir),
            )
            .expect("a temporary directory can be made");
        if let Some(files) = &setup.extras.files {
            copy(files, dir.path());
        }
        let identities = (!setup.plain).then(|| Identities::create(dir.path()));
        if setup.extras.worker_path.is_some() || setup.extras.worker_user.is_some() {
            // Workers that run as another user must be able to enter it and to write outputs.
            let open = std::fs::Permissions::from_mode(0o777);
            std::fs::set_permissions(dir.path(), open).expect("the test owns it");
        }
        setup.link_worker_disks(dir.path());
        let plan = setup.plan()?;
        let masters = plan.masters.into_iter().enumerate();
        let masters = masters
            .map(|(number, (seat, args))| Master {
                process: run_master(setup, dir.path(), number, &args),
                seat,
                args,
            })
            .collect();
        let mut cluster = Self {
            setup: setup.clone(),
            masters,
            workers: Vec::new(),
            network: plan.network,
            identities,
            dir,
        };
        for (index, mut args) in plan.workers.into_iter().enumerate() {
            args.extend(
                setup
                    .extras
                    .own_worker_args
                    .get(index)
                    .cloned()
                    .unwrap_or_default(),
            );
            cluster.push_worker(args);
        }
        Some(cluster)
    }

    /// Starts one more worker, without proxies, and returns its index.
    pub fn add_worker(&mut self) -> usize {
        self.add_worker_with(&[])
    }

    /// Starts one more worker, with these arguments beside the usual ones.
    pub fn add_worker_with(&mut self, own: &[&str]) -> usize {
        let name = worker_name(self.workers.len());
        let mut args = self.setup.worker_args(&name, &self.addresses());
        args.extend(own.iter().map(|&arg| arg.to_owned()));
        self.push_worker(args)
    }

    /// Starts a worker that plans count, but that is outside its hours and takes no task.
    pub fn add_absent_worker(&mut self, slots: usize) {
        let now = jiff::ZonedDateTime::now();
        let at = |hours: i64| (&now + jiff::SignedDuration::from_hours(hours)).strftime("%H:%M");
        let mut setup = self.setup.clone();
        setup.shape.slots = slots;
        setup.extras.worker_args = vec![
            format!("--hours={}-{}", at(12), at(13)),
            format!("--memory={}GiB", 2 * slots),
        ];
        let index = self
            .push_worker(setup.worker_args(&worker_name(self.workers.len()), &self.addresses()));
        self.await_status("the absent worker", |status| {
            status.workers_live() > index as u64
        });
    }

    fn push_worker(&mut self, args: Vec<String>) -> usize {
        let index = self.workers.len();
        let process = self.run_worker(index, &args);
        self.workers.push(Worker { process, args });
        index
    }

    fn run_worker(&self, index: usize, args: &[String]) -> Process {
        let name = worker_name(index);
        self.identify_worker(Path::new(&name), &name);
        let extras = &self.setup.extras;
        let log = extras.worker_log.clone().map(|log| ("VIVAT_LOG", log));
        let path = extras.worker_path.clone().map(|path| ("PATH", path));
        let variables = log.into_iter().chain(path);
        let mut command = prepared(&self.setup, self.dir.path(), &name, args, variables);
        if let Some(user) = extras.worker_user {
            give_away(&self.path(&name), user);
            command.uid(user).gid(user);
        }
        start(self.dir.path(), &name, command)
    }

    /// Gives an identity to a worker that the test starts itself, if the cluster uses TLS.
    pub fn identify_worker(&self, dir: &Path, name: &str) {
        if let Some(identities) = &self.identities {
            identities.identify_worker(dir, name);
        }
    }

    /// Waits until the cluster is up. Returns false if a port was taken; any other failure panics.
    fn is_up(&mut self) -> bool {
        let deadline = Instant::now() + DEADLINE;
        let shape = self.setup.shape;
        let workers = u64::try_from(shape.workers).expect("few");
        let client = self.client();
        while Instant::now() < deadline {
            let masters = self.masters.iter_mut().map(|it| &mut it.process);
            let mut all = masters.chain(self.workers.iter_mut().map(|it| &mut it.process));
            if let Some(status) = all.find_map(Process::exit_status) {
                let conflict = status.code() == Some(EXIT_CONFLICT);
                assert!(conflict, "{status}\n{}", self.log_tails());
                return false;
            }
            let up = waiting::preview_status(&client).is_some_and(|status| {
                status.leader().is_some()
                    && status.workers_live() == workers
                    && status.masters_reachable() == shape.masters
            });
            if up {
                return true;
            }
            thread::sleep(2 * POLL_INTERVAL);
        }
        panic!("the cluster did not come up\n{}", self.log_tails());
    }

    fn log_tails(&self) -> String {
        let masters = self.masters.iter().map(|master| master.process.log_tail());
        masters
            .chain(self.workers.iter().map(|it| it.process.log_tail()))
            .collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.log_tails());
        }
    }
}

fn run_master(setup: &Setup, dir: &Path, seat: usize, args: &[String]) -> Process {
    // Backtraces take seconds in a debug build, and tests limit how long a master may take to exit.
    let backtrace = ("RUST_BACKTRACE", "0".to_owned());
    let locations = ("VIVAT_LOCATIONS_AT_ONCE", "7".to_owned());
    let variables = [backtrace, locations];
    let name = master_name(seat);
    let command = prepared(setup, dir, &name, args, variables);
    start(dir, &name, command)
}

fn prepared(
    setup: &Setup,
    dir: &Path,
    name: &str,
    args: &[String],
    variables: impl IntoIterator<Item = (&'static str, String)>,
) -> Command {
    let mut command = setup.command(dir, name);
    command.env(VARIABLE, dir.join(orders_name(name)));
    command.envs(variables);
    let settings = setup.extras.settings.iter();
    command.envs(settings.map(|(name, number)| (*name, number.to_string())));
    // If this process is killed, the clusters that it started end by themselves.
    let parent = std::process::id().to_string();
    command.args(args).args(["--parent", &parent]);
    command
}

fn start(dir: &Path, name: &str, command: Command) -> Process {
    Process::spawn(name, command, &dir.join(format!("{name}.log")))
}

fn master_name(seat: usize) -> String {
    format!("master-{seat}")
}

/// The file with a process's failpoint orders, beside its log. It has none if the file is missing.
fn orders_name(name: &str) -> String {
    format!("{name}.failpoints")
}

fn worker_name(index: usize) -> String {
    format!("worker-{index}")
}
