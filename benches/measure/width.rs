//! Compares jobs as they are planned for two slots and for 256. Two real slots run both plans: a
//! worker outside its hours takes no task, but plans count its slots.
//!
//! - **Cost** is the processor time of the wide plan, divided by that of the narrow one.
//! - **Speed-up** is the processor time of the narrow plan, divided by the wide plan's path: the
//!   longest chain of stages that need each other, each with the time of its longest task. It
//!   estimates what 256 slots could gain over one.

use crate::figures::{Seconds, listed, medians, print_ratios, ratio_goal};
use crate::harness::{Cluster, Extras, Shape};
use crate::memory::family_cpu_seconds;

pub const SLOTS: usize = 256;
const REAL_WORKERS: usize = 2;

/// The cluster of one width, and its runs.
pub struct Side {
    pub name: &'static str,
    pub slots: usize,
    pub cluster: Cluster,
    /// For each run, the processor time of each job.
    cpu: Vec<Seconds>,
    /// The same for its path.
    path: Vec<Seconds>,
}

/// Starts the narrow side and the wide one.
pub fn start(runs: usize) -> [Side; 2] {
    [("narrow", REAL_WORKERS), ("wide", SLOTS)].map(|(name, slots)| {
        let extras = Extras {
            worker_args: vec!["--memory=2GiB".to_owned()],
            worker_log: Some("warn".to_owned()),
            ..Extras::default()
        };
        let shape = Shape {
            workers: REAL_WORKERS,
            slots: 1,
            ..Shape::default()
        };
        let mut cluster = Cluster::start_with(shape, &extras);
        if slots > REAL_WORKERS {
            cluster.add_absent_worker(slots - REAL_WORKERS);
        }
        Side {
            name,
            slots,
            cluster,
            cpu: vec![Seconds::new(); runs],
            path: vec![Seconds::new(); runs],
        }
    })
}

impl Side {
    /// Runs a job, and notes its processor time.
    pub fn measure<T>(&mut self, run: usize, job: &str, work: impl FnOnce(&Self) -> T) -> T {
        let before = self.cpu_seconds();
        let result = work(self);
        // The kernel counts in hundredths, and no ratio may divide by 0.
        let cpu = (self.cpu_seconds() - before).max(0.01);
        self.cpu[run].insert(job.to_owned(), cpu);
        result
    }

    /// Notes the milliseconds of a job's path.
    pub fn note_path(&mut self, run: usize, job: &str, path_ms: u64) {
        self.path[run].insert(job.to_owned(), path_ms.max(1) as f64 / 1e3);
    }

    /// Returns the median processor time of each job.
    pub fn cpu(&self) -> Seconds {
        medians(&self.cpu)
    }

    fn cpu_seconds(&mut self) -> f64 {
        (0..REAL_WORKERS)
            .map(|index| family_cpu_seconds(self.cluster.worker(index).id().into()))
            .sum()
    }
}

/// What the wide plans of a benchmark should reach, in the geometric mean and for the worst job.
pub struct Goals {
    pub mean_cost: f64,
    pub worst_cost: f64,
    pub mean_speed_up: f64,
    pub worst_speed_up: f64,
}

/// Prints the costs and the speed-ups beside their goals.
pub fn report([narrow, wide]: &[Side; 2], goals: &Goals) {
    let narrow = narrow.cpu();
    println!("processor seconds of the narrow plans: {}", listed(&narrow));

    let (cost, costs) = print_ratios("cost", &wide.cpu(), &narrow);
    ratio_goal("the mean cost", cost, goals.mean_cost);
    ratio_goal(
        "each cost",
        costs.into_values().fold(0.0, f64::max),
        goals.worst_cost,
    );

    let (speed_up, speed_ups) = print_ratios("speed-up", &narrow, &medians(&wide.path));
    let lowest = speed_ups.into_values().fold(f64::MAX, f64::min);
    for (which, goal, reached) in [
        ("the mean", goals.mean_speed_up, speed_up),
        ("each", goals.worst_speed_up, lowest),
    ] {
        let what = format!("{goal}, divided by {which} speed-up");
        ratio_goal(&what, goal / reached, 1.0);
    }
}
