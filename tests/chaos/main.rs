//! Chaos test: runs three masters and three workers under load, and causes one fault
//! after another. A partial fault comes [with a second one](pairs).
//!
//! `cargo test --test chaos -- --seed 1`          some minutes, when a Docker engine answers
//! `cargo test --test chaos -- --hours 8`         a night
//! `cargo test --test chaos -- --jobs 400`        until so many jobs have ended
//! `cargo test --test chaos -- --only kill-leader --times 60`
//! `cargo test --test chaos -- --on compose`       with the compose file that users have
//! `cargo test --test chaos -- --mixed 300`       ten jobs at a time, under pairs of faults
//!
//! Without any of these flags, the program does nothing, so `cargo test --workspace`
//! stays fast. `--on processes` uses plain processes on this machine instead of
//! containers. `--on compose` breaks no network, disk or clock, but replaces all
//! containers, and checks that datasets are still there. `--seed N` repeats the random
//! choices of a run. If `VIVAT_RELEASED` names the binary of a former release, the cluster
//! starts with that, and the first fault is its upgrade. `--partial A,B` puts these partial
//! faults in the place of the first kills of the leader, and leaves out the other partial ones.
//! `VIVAT_HEALTH_SPEED` shortens the times of health: by default to a tenth, and with `--mixed`
//! not at all.
//!
//! Jobs run and clients write all the time. The run fails if
//!
//! - a fault did not take effect,
//! - a job fails, or its output differs from the expected one, even with random keys,
//! - a job cannot end while a worker is half broken, or `node list` does not name that worker,
//! - a worker that had notice took something with it that was needed,
//! - with `--mixed`, a worker is marked without a fault, or a schedule loses or repeats a run,
//! - the history of the clients' calls is not linearizable,
//! - a worker was declared lost because of a master's fault, or
//! - the cluster has not recovered within a minute after a fault.

mod access;
mod clients;
mod faults;
#[path = "../cluster/harness/mod.rs"]
#[expect(
    dead_code,
    unused_imports,
    reason = "shared with the tests, which use the rest of it"
)]
mod harness;
mod home;
mod jobs;
mod lanes;
mod loads;
mod mixed;
mod nightly;
mod options;
mod pairs;
mod partial;
mod place;
#[path = "../deploy/project.rs"]
mod project;
mod random_keys;
mod restore;
mod stalls;
mod store;
mod team;
mod watch;

use std::time::{Duration, Instant};

use vivat_shared::health::SPEED_SET_BY_TESTS;
use vivat_testkit::dice::Dice;

use clients::Clients;
use faults::{Deck, Fault, Round};
use home::{Home, Sizes};
use jobs::Jobs;
use options::{On, Options};
use partial::Partial;
use place::{Compose, Containers, Place, Processes};
use stalls::Stalls;

fn main() {
    let Some(options) = Options::read(std::env::args().skip(1)) else {
        return;
    };
    println!("chaos: seed {}, {options}", options.seed);
    let _told = Told(&options);
    let health_speed = options.health_speed();
    if let Some(jobs) = options.mixed {
        let mut place = Processes::start(health_speed);
        let home = prepare_home(&place, &options, Sizes::SMALL);
        return mixed::run(&mut place, &home, &options, jobs);
    }
    match options.on {
        On::Containers => match Containers::start(options.seed, health_speed) {
            Ok(place) => run(&options, place),
            Err(reason) => vivat_testkit::skip(format!("chaos on containers: {reason}")),
        },
        On::Compose => match Compose::start() {
            Ok(place) => run(&options, place),
            Err(reason) => vivat_testkit::skip(format!("chaos with compose: {reason}")),
        },
        On::Processes => run(&options, Processes::start(health_speed)),
    }
}

/// Prints the command that repeats the run if it fails.
struct Told<'a>(&'a Options);

impl Drop for Told<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "chaos failed; to repeat it, run: {SPEED_SET_BY_TESTS}={} \
                 cargo test --test chaos -- {}",
                self.0.health_speed(),
                self.0
            );
        }
    }
}

/// Creates the clients' directory, and the inputs of the jobs.
fn prepare_home(place: &impl Place, options: &Options, sizes: Sizes) -> Home {
    let home = Home::new(place, options.health_speed(), sizes);
    home.await_steady(WORKERS);
    home.put_inputs();
    random_keys::put(&home);
    team::write_files(&home);
    home
}

fn run(options: &Options, mut place: impl Place) {
    let home = prepare_home(&place, options, Sizes::USUAL);
    let mut stalls = Stalls::start(&home);
    let mut deck = Deck::new(Dice::new(options.seed), options.only, &options.partial);
    let began = Instant::now();
    let mut rounds = 0;
    let goes_on = |rounds, deck: &Deck| {
        let lacks_faults = !options.is_part() && !deck.has_dealt_all();
        lacks_faults || options.goes_on(began.elapsed(), rounds, &home)
    };
    for chapter in 0_u64.. {
        let jobs = Jobs::start(&home, chapter, team::Typed::all(place.has_tools()));
        let clients = Clients::start(&home, chapter, options.seed);
        let chapter_began = Instant::now();
        while goes_on(rounds, &deck) && chapter_began.elapsed() < CHAPTER {
            assert!(!jobs.has_failed(), "a job has failed; see above");
            let (fault, dice) = deck.deal();
            if let Some(reason) = fault.lacks().or_else(|| place.cannot(fault)) {
                deck.remove(fault, &reason);
                continue;
            }
            println!("{:>5} s  {fault}", began.elapsed().as_secs());
            let mut round = Round {
                place: &mut place,
                home: &home,
                stalls: &mut stalls,
                dice,
                broken: None,
            };
            round.run(fault);
            rounds += 1;
        }
        clients.finish(&home);
        jobs.finish(&home);
        home.assert_whole();
        remake(&mut place, &home, chapter);
        if !goes_on(rounds, &deck) {
            break;
        }
    }
    stalls.finish();
    println!("chaos: {rounds} faults: {deck}");
    stalls.print();
}

/// Replaces all nodes, if the place can do that. Checks that the new ones have the datasets and
/// serve a job.
fn remake(place: &mut impl Place, home: &Home, chapter: u64) {
    if !place.remake() {
        return;
    }
    home.await_steady(WORKERS);
    home.assert_inputs_kept();
    home.assert_whole();
    jobs::serve_one(home, chapter);
    println!("chaos: all nodes were replaced, and have all datasets");
}

/// A process of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Node {
    /// A master, by its position in the configuration.
    Master(usize),
    /// A worker, by its number.
    Worker(usize),
}

impl Node {
    /// Returns its `--leave-within`. The first worker has none, so both ways to stop occur.
    fn leaves_within(self) -> Option<&'static str> {
        matches!(self, Self::Worker(1..)).then_some("20s")
    }
}

impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Master(seat) => write!(f, "master-{seat}"),
            Self::Worker(number) => write!(f, "worker-{number}"),
        }
    }
}

/// After this time, all results are checked, and jobs and clients start again. The
/// cluster forgets old jobs, and the checks take longer the more there is to check.
const CHAPTER: Duration = Duration::from_secs(300);

/// Number of masters and workers in every run.
const MASTERS: usize = 3;
const WORKERS: usize = 3;

/// Returns all masters and workers.
fn nodes() -> impl Iterator<Item = Node> {
    let masters = (0..MASTERS).map(Node::Master);
    masters.chain((0..WORKERS).map(Node::Worker))
}

/// Returns the binary of a former release, if there is one.
fn former_binary() -> Option<std::path::PathBuf> {
    std::env::var_os("VIVAT_RELEASED").map(|path| std::path::absolute(path).expect("it is a path"))
}

impl Fault {
    /// Returns why this fault is possible nowhere, if it is not.
    fn lacks(self) -> Option<String> {
        if self == Self::LoseReplies && !cfg!(debug_assertions) {
            return Some("only a debug build drops replies".to_owned());
        }
        if self == Self::Partial(Partial::WakeLate) && !cfg!(debug_assertions) {
            return Some("only a debug build has failpoints".to_owned());
        }
        (self == Self::Upgrade && former_binary().is_none())
            .then(|| "VIVAT_RELEASED names no binary of a former release".to_owned())
    }

    /// Returns true if workers may be declared lost because of this fault.
    fn may_lose_workers(self) -> bool {
        match self {
            Self::KillWorker
            | Self::PauseWorker
            | Self::RollWorkers
            | Self::GiveNotice
            | Self::KillWorkerAfterElection
            | Self::DrainWorker
            | Self::WorkerLeaves
            | Self::Upgrade => true,
            Self::KillLeader
            | Self::KillTwoLeaders
            | Self::RollMasters
            | Self::PauseLeader
            | Self::UnplugLeader
            | Self::LeaveLeaderOneWorker
            | Self::DeafenLeader
            | Self::MuteLeader
            | Self::LosePackets
            | Self::SlowLinks
            | Self::FillDisk
            | Self::KillQueryProcesses
            | Self::LoseReplies
            | Self::TurnClock
            | Self::Partial(_) => false,
        }
    }
}
