//! Work that keeps every slot busy: word counts over many names of one file.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::{Cluster, JobView};
use crate::scale::Scaled;

/// Bytes of a task. It runs for some tens of milliseconds, so that the tasks that a worker holds in
/// advance last for seconds.
const TASK_BYTES: Scaled<usize> = Scaled::new(4 * 1024 * 1024, 128 * 1024);
const REDUCERS: &str = "2";
/// The backup of a slow task would count as an attempt that a kill has restarted.
pub const NO_BACKUPS: &str = "--speculation=off";
/// Tasks of each job in the chain.
const CHAIN_TASKS: Scaled<usize> = Scaled::new(500, 80);
/// When a job has fewer tasks left, the next one is submitted.
const LEFT_MIN: Scaled<u64> = Scaled::new(200, 20);

/// Gives a file of words this many names in `dir/`.
pub fn write_inputs(cluster: &Cluster, dir: &str, tasks: usize) {
    let file = cluster.path("words.txt");
    if !file.exists() {
        cluster.write_words("words.txt", TASK_BYTES.get(), 1);
    }
    let folder = cluster.path(dir);
    fs::create_dir(&folder).expect("a folder can be made");
    for task in 0..tasks {
        let name = folder.join(format!("{task:05}.txt"));
        fs::hard_link(&file, name).expect("a file can have many names");
    }
}

/// Submits a count over all names in `dir/`.
pub fn submit(cluster: &Cluster, dir: &str, output: &str) -> String {
    let inputs = format!("{dir}/*.txt");
    let args = ["submit", "word-count", &inputs, "--output", output];
    // Larger than a file, so that each file is one task.
    let tasks = ["--split-size", "1GiB", "--reducers", REDUCERS, NO_BACKUPS];
    cluster.submit_line(&[&args[..], &tasks].concat())
}

const END_DEADLINE: Duration = Duration::from_secs(600);
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Jobs that follow one another without a gap.
#[derive(Debug, Default)]
pub struct Chain {
    jobs: Vec<String>,
}

impl Chain {
    /// Makes sure that there is work for the next seconds.
    pub fn feed(&mut self, cluster: &Cluster) {
        if self.jobs.is_empty() {
            write_inputs(cluster, "load", CHAIN_TASKS.get());
            self.add(cluster);
        }
        let newest = self.jobs.last().expect("one was submitted");
        let seen = cluster.await_job(newest, "the newest job", |_| true);
        if seen.map("completed") + LEFT_MIN.get() > seen.map("total") && seen.map("total") > 0 {
            self.add(cluster);
        }
        // Later, an older job is at work.
        let newest = self.jobs.last().expect("one was submitted");
        if self.jobs.len() == 1 {
            cluster.await_job(newest, "some maps done", |job| job.map("completed") > 20);
        }
    }

    fn add(&mut self, cluster: &Cluster) {
        let output = format!("load-{}", self.jobs.len());
        self.jobs.push(submit(cluster, "load", &output));
    }

    /// Waits for all jobs. Panics if anything was done twice or lost.
    pub fn finish(self, cluster: &Cluster) {
        for job in self.jobs {
            assert_undisturbed(&await_end(cluster, &job));
        }
        assert_no_worker_lost(cluster);
    }
}

/// Waits until a job has succeeded, however busy the machine is, and returns it.
pub fn await_end(cluster: &Cluster, job: &str) -> JobView {
    let deadline = Instant::now() + END_DEADLINE;
    loop {
        let view = cluster.await_job(job, "an answer", |_| true);
        if view.is_final() {
            return cluster.await_success(job);
        }
        assert!(Instant::now() < deadline, "{job} does not end: {}", view.0);
        // Each poll is a process, and more of them would slow the job.
        thread::sleep(LOOK_INTERVAL);
    }
}

/// Checks that no completed task ran again and no attempt was restarted.
pub fn assert_undisturbed(job: &JobView) {
    for what in ["reruns_of_completed", "lost", "failed", "killed"] {
        assert_eq!(job.attempts(what), 0, "{what}: {}", job.0);
    }
    assert_eq!(
        job.attempts("started"),
        job.attempts("succeeded"),
        "{}",
        job.0
    );
}

/// Checks that no worker was declared lost.
pub fn assert_no_worker_lost(cluster: &Cluster) {
    let status = cluster.await_status("a status", |_| true);
    assert_eq!(status.workers_lost(), 0, "{}", status.0);
}
