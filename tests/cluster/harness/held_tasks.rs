//! Jobs that are caught in the middle. Each worker finishes one task and holds the next one until
//! the test lets it continue, so a job of a few dozen tasks lasts as long as a test needs it.

use vivat_testkit::failpoints::{Orders, once};

use super::{Cluster, Job};

/// The failpoints at the end of a map and of a reduce that writes a file.
const MAP: &str = "map-done";
const REDUCE: &str = "part-done";
/// What happens to each worker's first task. Workers hold two seconds of work ahead, so after a
/// task this long they hold few tasks. Most tasks of the job are then still idle.
const LONG: &str = "sleep=1000";

/// The tasks that the workers of a cluster hold. Their processes do everything else as usual.
pub struct HeldTasks {
    point: &'static str,
    /// The orders of each worker.
    orders: Vec<Orders>,
}

impl HeldTasks {
    /// Replaces the orders of all workers.
    fn order(cluster: &Cluster, point: &'static str, first: Option<String>) -> Self {
        let workers = 0..cluster.workers.len();
        let held = Self {
            point,
            orders: workers.map(|index| cluster.worker_orders(index)).collect(),
        };
        let lines: Vec<String> = first.into_iter().chain([held.wait()]).collect();
        for orders in &held.orders {
            orders.clear();
            orders.give(&lines);
        }
        held
    }

    fn wait(&self) -> String {
        format!("{} wait", self.point)
    }

    /// Waits until each worker holds a task.
    pub fn await_each(&self, cluster: &Cluster) {
        let wait = self.wait();
        let holding = || {
            let orders = self.orders.iter();
            orders.filter(|it| it.struck().contains(&wait)).count()
        };
        cluster.poll(
            "each worker holds a task",
            || Some(holding()),
            |count| *count == self.orders.len(),
        );
    }

    /// Lets one worker continue. The job cannot end without the tasks of the others.
    pub fn release_worker(&self, index: usize) {
        self.orders[index].withdraw();
    }

    /// Lets all workers continue.
    pub fn release(self) {
        for orders in &self.orders {
            orders.withdraw();
        }
    }
}

impl Cluster {
    /// From now on, each worker finishes one map and holds the next one.
    pub fn hold_maps(&self) -> HeldTasks {
        HeldTasks::order(self, MAP, Some(once(MAP, LONG)))
    }

    /// Submits a job whose slow tasks get no backups. With backups, the job could end while its
    /// first attempts are held.
    pub fn submit_without_backups(&self, job: &Job) -> String {
        self.submit_with(job, &["--speculation=off"])
    }

    /// Submits a job, and waits until each worker has finished one of its maps and holds another
    /// one. Other maps are still idle, if the job has at least five for each worker.
    pub fn submit_amid_maps(&self, job: &Job) -> (String, HeldTasks) {
        let held = self.hold_maps();
        let id = self.submit_without_backups(job);
        held.await_each(self);
        let finished = held.orders.len() as u64;
        let view = self.await_job(&id, "a finished map of each worker", |view| {
            view.map("completed") >= finished
        });
        assert!(view.map("idle") > 0, "no map is idle: {}", view.0);
        (id, held)
    }

    /// Submits a job, and waits until each worker has finished some of its maps and one of its
    /// reduces, and holds another reduce. Other reduces are still idle, if the job has at least
    /// five for each worker.
    pub fn submit_amid_reduces(&self, job: &Job) -> (String, HeldTasks) {
        self.amid_reduces(|| self.submit_without_backups(job))
    }

    /// Like [`Self::submit_amid_reduces`], for the job whose id `submit` returns.
    pub fn amid_reduces(&self, submit: impl FnOnce() -> String) -> (String, HeldTasks) {
        let maps = HeldTasks::order(self, MAP, None);
        let id = submit();
        // Otherwise one worker might run all maps.
        maps.await_each(self);
        let held = HeldTasks::order(self, REDUCE, Some(once(REDUCE, LONG)));
        held.await_each(self);
        let finished = held.orders.len() as u64;
        let view = self.await_job(&id, "a finished reduce of each worker", |view| {
            view.reduce("completed") >= finished
        });
        assert_eq!(view.map("completed"), view.map("total"), "{}", view.0);
        assert!(view.reduce("idle") > 0, "no reduce is idle: {}", view.0);
        (id, held)
    }
}
