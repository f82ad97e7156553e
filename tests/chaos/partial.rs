//! Faults that break a worker or a store by halves: heartbeats go on, and the work does not.
//!
//! A fault lasts until `node list` names the worker for the right cause, and the jobs that ran
//! meanwhile have ended. So a job that needs the repair to go on fails the test.

use std::fmt;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use vivat_testkit::dice::Dice;
use vivat_testkit::failpoints::Hang;
use vivat_testkit::mounts::Change;
use vivat_testkit::store_front::Refusing;

use crate::access::OtherAccess;
use crate::harness::StoppedQueries;
use crate::harness::network::CutOff;
use crate::home::{Home, JOB_DEADLINE, poll_within};
use crate::jobs::Kind;
use crate::lanes::Work;
use crate::place::Place;
use crate::team::Typed;
use crate::{MASTERS, Node, WORKERS};

/// The store is away for at least this long. A job that does not wait has failed by then.
const OUTAGE_MIN: Duration = Duration::from_secs(30);
/// Where a late worker sleeps: with a finished plan, before a commit, and amid one.
const SLEEPING_POINTS: [&str; 3] = ["plan-done", "commit-begin", "output-show"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Partial {
    /// All writes to a worker's directory wait.
    FreezeDisk,
    /// A worker's query processes are stopped.
    StopQueryProcesses,
    /// A worker's shared folder is gone.
    LoseMount,
    /// The store refuses a worker's key.
    StaleKey,
    /// A worker reaches the masters, but no other worker.
    CutOffWorker,
    /// A worker's shared folder does not answer.
    HangMount,
    /// A worker's plans or commits stand still, and go on after others have done their work.
    WakeLate,
    /// A worker sees an empty folder where the inputs of loads are.
    EmptyMount,
    /// The store answers 503.
    BusyStore,
    /// The team's identity has expired.
    ExpireClient,
    /// The team was told one master, and that one is killed.
    KillKnownMaster,
}

impl Partial {
    /// All of them. If the workers take turns, each gets only one that overrules it.
    pub const ALL: [Self; 11] = [
        Self::FreezeDisk,
        Self::StopQueryProcesses,
        Self::LoseMount,
        Self::StaleKey,
        Self::CutOffWorker,
        Self::HangMount,
        Self::WakeLate,
        Self::EmptyMount,
        Self::BusyStore,
        Self::ExpireClient,
        Self::KillKnownMaster,
    ];

    /// Returns true if signals and failpoints are all that it needs.
    pub fn is_portable(self) -> bool {
        matches!(self, Self::StopQueryProcesses | Self::WakeLate)
    }

    /// Returns the kind of job that meets it.
    pub fn victim(self) -> Work {
        match self {
            Self::StopQueryProcesses | Self::EmptyMount => Work::Submitted(Kind::Load),
            Self::StaleKey | Self::BusyStore => Work::Submitted(Kind::Store),
            Self::FreezeDisk
            | Self::LoseMount
            | Self::CutOffWorker
            | Self::HangMount
            | Self::WakeLate => Work::Submitted(Kind::SharedFolder),
            Self::ExpireClient | Self::KillKnownMaster => Work::Typed(Typed::Query),
        }
    }

    /// Returns true if a worker's `health` in `node list` blames it for this fault.
    fn is_named_by(self, health: &Value) -> bool {
        let causes: &[&str] = match self {
            Self::FreezeDisk => &["disk", "stalled"],
            Self::StopQueryProcesses | Self::HangMount | Self::WakeLate => &["stalled"],
            Self::CutOffWorker => &["unreachable"],
            Self::LoseMount | Self::EmptyMount | Self::StaleKey => &["overruled"],
            Self::BusyStore | Self::ExpireClient | Self::KillKnownMaster => &[],
        };
        health["is_healthy"] == false && causes.iter().any(|cause| health["cause"] == *cause)
    }

    /// Causes the fault for at least `hold`, and ends it. Returns the time until the worker was
    /// named, or `None` if no worker is to blame.
    pub fn cause(
        self,
        place: &mut impl Place,
        home: &Home,
        worker: usize,
        dice: &mut Dice,
        hold: Duration,
    ) -> Option<Duration> {
        if matches!(self, Self::ExpireClient | Self::KillKnownMaster) {
            self.cause_for_team(place, home, worker % MASTERS);
            return None;
        }
        let worker = self.unblamed_worker(home, worker);
        home.tally.costly_faults.fetch_add(1, Ordering::SeqCst);
        let began = Instant::now();
        let damage = self.begin(place, worker, dice);
        let what = format!("{self} on {}", Node::Worker(worker));
        let has_struck = || Some(damage.has_struck());
        poll_within(JOB_DEADLINE, &what, has_struck, |has_struck| *has_struck);

        let named_after = if self == Self::BusyStore {
            thread::sleep(OUTAGE_MIN);
            None
        } else {
            let what = format!("a verdict after {what}");
            let health = || Some(home.health(worker));
            poll_within(JOB_DEADLINE, &what, health, |seen| self.is_named_by(seen));
            let named_after = began.elapsed();
            home.await_running_jobs();
            Some(named_after)
        };
        thread::sleep(hold.saturating_sub(began.elapsed()));
        drop(damage);

        // Meanwhile, the attempts that stood still go on. They must change no result.
        home.await_running_jobs();
        home.await_jobs();
        if let Some(lake) = &home.lake {
            lake.assert_outputs_kept();
        }
        if self == Self::CutOffWorker {
            // Until then its connections may still fail.
            home.await_trusted();
        }
        home.tally.costly_faults.fetch_add(1, Ordering::SeqCst);
        named_after
    }

    /// Causes a fault of the team's access, until the commands that began with it have ended.
    fn cause_for_team(self, place: &mut impl Place, home: &Home, seat: usize) {
        let access = if self == Self::ExpireClient {
            OtherAccess::with_identity(home, &place.expired_admin())
        } else {
            place.allow_advertised(true);
            OtherAccess::with_one_address(home, seat, &place.admin().current())
        };
        let has_struck = || Some(access.has_struck());
        poll_within(JOB_DEADLINE, &self.to_string(), has_struck, |has| *has);

        if self == Self::KillKnownMaster {
            place.kill(Node::Master(seat));
            Typed::Query.run(home);
            place.start(Node::Master(seat));
            home.await_steady(WORKERS);
        }
        access.finish();
        place.allow_advertised(false);
    }

    /// Returns the first worker from `wanted` on that is not blamed for such a fault already.
    fn unblamed_worker(self, home: &Home, wanted: usize) -> usize {
        (wanted..wanted + WORKERS)
            .map(|number| number % WORKERS)
            .find(|number| !self.is_named_by(&home.health(*number)))
            .unwrap_or_else(|| {
                home.await_health(wanted, |health| !self.is_named_by(health));
                wanted
            })
    }

    fn begin(self, place: &mut impl Place, worker: usize, dice: &mut Dice) -> Box<dyn Damage> {
        if self == Self::StopQueryProcesses {
            return Box::new(StoppedQueries::start(place.pid(Node::Worker(worker))));
        }
        if self == Self::WakeLate {
            let point = dice.pick(&SLEEPING_POINTS).expect("there are some");
            return Box::new(place.worker_orders(worker).hang_at(point));
        }
        place.damage(self, worker)
    }
}

impl fmt::Display for Partial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FreezeDisk => "freeze-disk",
            Self::LoseMount => "lose-mount",
            Self::StopQueryProcesses => "stop-query-processes",
            Self::CutOffWorker => "cut-off-worker",
            Self::StaleKey => "stale-key",
            Self::HangMount => "hang-mount",
            Self::WakeLate => "wake-late",
            Self::BusyStore => "busy-store",
            Self::EmptyMount => "empty-mount",
            Self::ExpireClient => "expire-client",
            Self::KillKnownMaster => "kill-known-master",
        })
    }
}

/// A fault that ends when it is dropped, so also after a panic.
pub trait Damage {
    /// Returns true if it has taken effect.
    fn has_struck(&self) -> bool;
}

/// The kernel has confirmed the mount or the freeze. The leader's verdict shows that it mattered.
impl Damage for Change {
    fn has_struck(&self) -> bool {
        true
    }
}

impl Damage for StoppedQueries {
    fn has_struck(&self) -> bool {
        Self::has_struck(self)
    }
}

impl Damage for CutOff {
    fn has_struck(&self) -> bool {
        Self::has_struck(self)
    }
}

impl Damage for Refusing {
    fn has_struck(&self) -> bool {
        self.requests() > 0
    }
}

impl Damage for Hang {
    fn has_struck(&self) -> bool {
        Self::has_struck(self)
    }
}
