//! Threads that run one job after another, check each, and note how long it took.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use crate::home::Home;
use crate::jobs::{self, Kind};
use crate::team::Typed;

/// Any kind of job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    Submitted(Kind),
    Typed(Typed),
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Submitted(kind) => f.pad(&format!("{kind:?}")),
            Self::Typed(kind) => f.pad(&format!("{kind:?} (uploaded)")),
        }
    }
}

/// When a job ran, with the check of its result.
pub struct Timing {
    pub work: Work,
    pub began: Instant,
    pub ended: Instant,
}

/// One such thread.
pub struct Lane {
    pub home: Home,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Timing>>,
}

impl Lane {
    /// Starts to run these jobs in a circle.
    pub fn start(home: &Home, circle: Vec<Work>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let own_home = home.with_new_lane();
        let (home, stopped) = (own_home.clone(), Arc::clone(&stop));
        let thread = thread::spawn(move || {
            let mut timings = Vec::new();
            while !stopped.load(Ordering::Relaxed) {
                let (work, began) = (circle[timings.len() % circle.len()], Instant::now());
                match work {
                    Work::Submitted(kind) => {
                        jobs::run(&home, kind, format!("{}-{}", home.lane, timings.len()));
                    }
                    Work::Typed(kind) => kind.run(&home),
                }
                home.tally.jobs.fetch_add(1, Ordering::SeqCst);
                let ended = Instant::now();
                timings.push(Timing { work, began, ended });
            }
            timings
        });
        Self {
            home: own_home,
            stop,
            thread,
        }
    }

    /// Returns true if a job has failed.
    pub fn has_failed(&self) -> bool {
        self.thread.is_finished()
    }

    /// Lets it begin no further job.
    fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Waits for the running job.
    pub fn finish(self) -> Vec<Timing> {
        self.stop();
        self.thread.join().expect("every job succeeded")
    }

    /// Waits for the running jobs of all these lanes.
    pub fn finish_all(lanes: Vec<Self>) -> Vec<Timing> {
        lanes.iter().for_each(Self::stop);
        lanes.into_iter().flat_map(Self::finish).collect()
    }
}
