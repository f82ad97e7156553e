//! Two faults at once: a partial one, and meanwhile one of the masters or of another worker.
//!
//! The partial fault lasts until `node list` names the worker for the right cause, and the jobs
//! that ran meanwhile have ended. So a job that needs the repair to go on fails the test.

use std::fmt;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use crate::access::OtherAccess;
use crate::faults::{Fault, Round};
use crate::home::{Home, JOB_DEADLINE, poll_within};
use crate::partial::{Damage, Partial};
use crate::place::Place;
use crate::team::Typed;
use crate::{MASTERS, Node, WORKERS};

/// The store is away for at least this long. A job that does not wait has failed by then.
const OUTAGE_MIN: Duration = Duration::from_secs(30);

/// The faults that come second. Each leaves a healthy worker, which the first fault needs.
const SECOND: [Fault; 7] = [
    Fault::DrainWorker,
    Fault::KillLeader,
    Fault::KillWorker,
    Fault::PauseLeader,
    Fault::WorkerLeaves,
    Fault::KillTwoLeaders,
    Fault::PauseWorker,
];

#[derive(Debug, Clone, Copy)]
pub struct Pair {
    pub first: Partial,
    pub second: Fault,
    /// The worker that the first fault hits, if it hits one.
    pub worker: usize,
}

impl Pair {
    /// Returns a partial fault with the second fault and the worker whose turn it is.
    pub fn at_turn(first: Partial, turn: u64) -> Self {
        let position = |count: usize| usize::try_from(turn % count as u64).expect("it is small");
        let mut seconds = SECOND.into_iter().cycle().skip(position(SECOND.len()));
        // The proxies know workers by their processes, so a new one would not be cut off.
        let restarts_worker = |second| {
            matches!(
                second,
                Fault::DrainWorker | Fault::KillWorker | Fault::WorkerLeaves
            )
        };
        let fits = |second: &Fault| first != Partial::CutOffWorker || !restarts_worker(*second);
        Self {
            first,
            second: seconds.find(fits).expect("the cycle has no end"),
            worker: position(WORKERS),
        }
    }

    /// Causes both faults, the first one for at least `hold`, and ends them. Returns the worker
    /// that is to blame, if there is one, and the time until it was named.
    pub fn cause(
        self,
        round: &mut Round<'_, impl Place>,
        hold: Duration,
    ) -> Option<(usize, Duration)> {
        let (first, home) = (self.first, round.home);
        if matches!(first, Partial::ExpireClient | Partial::KillKnownMaster) {
            self.cause_for_team(round);
            return None;
        }
        let worker = self.unblamed_worker(home);
        home.tally.costly_faults.fetch_add(1, Ordering::SeqCst);
        let began = Instant::now();
        let damage = first.begin(round.place, worker, &mut round.dice);
        let what = format!("{first} on {}", Node::Worker(worker));
        let has_struck = || Some(damage.has_struck());
        poll_within(JOB_DEADLINE, &what, has_struck, |has_struck| *has_struck);

        // The second fault comes either before the leader knows of the first, or after.
        let is_early = round.dice.up_to(1) == 0;
        if is_early {
            self.cause_second(round, worker);
        }
        let named = if first == Partial::BusyStore {
            thread::sleep(OUTAGE_MIN);
            None
        } else {
            let what = format!("a verdict after {what}");
            let health = || Some(home.health(worker));
            poll_within(JOB_DEADLINE, &what, health, |seen| first.is_named_by(seen));
            Some((worker, began.elapsed()))
        };
        if !is_early {
            self.cause_second(round, worker);
        }
        if named.is_some() {
            home.await_running_jobs();
        }
        thread::sleep(hold.saturating_sub(began.elapsed()));
        drop(damage);

        // Meanwhile, the attempts that stood still go on. They must change no result.
        home.await_running_jobs();
        home.await_jobs();
        if let Some(lake) = &home.lake {
            lake.assert_outputs_kept();
        }
        if first == Partial::CutOffWorker {
            // Until then its connections may still fail.
            home.await_trusted();
        }
        home.tally.costly_faults.fetch_add(1, Ordering::SeqCst);
        named
    }

    fn cause_second(self, round: &mut Round<'_, impl Place>, broken: usize) {
        round.broken = Some(broken);
        round.run(self.second);
        round.broken = None;
    }

    /// Causes a fault of the team's access, until the commands that began with it have ended.
    fn cause_for_team(self, round: &mut Round<'_, impl Place>) {
        let (home, seat) = (round.home, self.worker % MASTERS);
        let access = if self.first == Partial::ExpireClient {
            OtherAccess::with_identity(home, &round.place.expired_admin())
        } else {
            round.place.allow_advertised(true);
            OtherAccess::with_one_address(home, seat, &round.place.admin().current())
        };
        let has_struck = || Some(access.has_struck());
        poll_within(JOB_DEADLINE, &self.to_string(), has_struck, |has| *has);
        round.run(self.second);

        if self.first == Partial::KillKnownMaster {
            round.place.kill(Node::Master(seat));
            Typed::Query.run(home);
            round.place.start(Node::Master(seat));
            home.await_steady(WORKERS);
        }
        access.finish();
        round.place.allow_advertised(false);
    }

    /// Returns the first worker from the wanted one on that is not blamed for such a fault already.
    fn unblamed_worker(self, home: &Home) -> usize {
        (self.worker..self.worker + WORKERS)
            .map(|number| number % WORKERS)
            .find(|number| !self.first.is_named_by(&home.health(*number)))
            .unwrap_or_else(|| {
                home.await_health(self.worker, |health| !self.first.is_named_by(health));
                self.worker
            })
    }
}

impl fmt::Display for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and {}", self.first, self.second)
    }
}
