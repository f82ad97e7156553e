//! Clients that submit jobs while disks fail, and remember which ones were acknowledged.
//!
//! A submission with an unknown outcome is ignored, because it may or may not have happened.
//! An acknowledged job must exist for ever, with the same id for the same key (S1, S5).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use vivat_client::{ClientOptions, LeaderClient};
use vivat_shared::ids::JobId;
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};

use crate::faults::await_true;
use crate::harness::Cluster;

/// Clients that submit at the same time.
const CLIENTS: u64 = 4;
/// How many of the acknowledged keys are submitted again.
const KEYS_AGAIN: usize = 4;
/// How many jobs are requested at once.
const QUESTIONS: usize = 32;
/// Time limit for one submission, over all masters that it tries.
const BUDGET: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(5);

/// Keys and the ids that they were acknowledged with.
pub type Acknowledged = BTreeMap<String, JobId>;

/// Clients that submit jobs in the background.
pub struct Load {
    runtime: Runtime,
    client: LeaderClient,
    acknowledged: Arc<Mutex<Acknowledged>>,
    tasks: Vec<JoinHandle<()>>,
    rounds: u64,
}

impl Load {
    /// Creates the clients. They do nothing until [`Self::begin`].
    pub fn new(cluster: &Cluster) -> Self {
        let masters = cluster.addresses();
        let masters = masters.split(',').map(str::to_owned).collect();
        let options = ClientOptions {
            call_budget: BUDGET,
            ..cluster.client_options()
        };
        Self {
            runtime: Runtime::new().expect("a runtime"),
            client: LeaderClient::new(masters, options),
            acknowledged: Arc::default(),
            tasks: Vec::new(),
            rounds: 0,
        }
    }

    /// Starts submitting, until [`Self::end`].
    pub fn begin(&mut self) {
        self.rounds += 1;
        for number in 0..CLIENTS {
            let prefix = format!("load-{}-{number}", self.rounds);
            let clients = submit_for_ever(self.client.clone(), prefix, self.acknowledged.clone());
            self.tasks.push(self.runtime.spawn(clients));
        }
    }

    /// Waits until `jobs` more submissions are acknowledged.
    pub fn await_more(&self, jobs: usize) {
        let wanted = self.acknowledged().len() + jobs;
        await_true("acknowledged submissions", || {
            self.acknowledged().len() >= wanted
        });
    }

    /// Submits until `jobs` more submissions are acknowledged.
    pub fn submit(&mut self, jobs: usize) {
        self.begin();
        self.await_more(jobs);
        self.end();
    }

    /// Stops submitting, even in the middle of a request.
    pub fn end(&mut self) {
        for task in self.tasks.drain(..) {
            task.abort();
            // The task was aborted, so an error is expected.
            self.runtime.block_on(task).ok();
        }
    }

    /// What was acknowledged so far.
    pub fn acknowledged(&self) -> Acknowledged {
        let acknowledged = self.acknowledged.lock();
        acknowledged.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Checks that every acknowledged job exists under its id, and that submitting the newest
    /// keys again returns the same jobs.
    pub fn assert_nothing_missing(&self) {
        let acknowledged = self.acknowledged();
        let ids: Vec<JobId> = acknowledged.values().copied().collect();
        self.runtime.block_on(async {
            for ids in ids.chunks(QUESTIONS) {
                let views = ids.iter().map(|id| self.client.get_job(*id));
                for (id, view) in ids.iter().zip(futures_util::future::join_all(views).await) {
                    let view = view.unwrap_or_else(|error| panic!("S1: {id} is gone: {error}"));
                    assert_eq!(view.job_id, *id);
                }
            }
            for (key, id) in acknowledged.iter().rev().take(KEYS_AGAIN) {
                let again = self.client.submit_job(key, &spec()).await;
                let again = again.expect("the cluster has a leader");
                assert_eq!((again.job, again.created), (*id, false), "S5: {key}");
            }
        });
    }
}

async fn submit_for_ever(client: LeaderClient, prefix: String, to: Arc<Mutex<Acknowledged>>) {
    for number in 0..u64::MAX {
        let key = format!("{prefix}-{number}");
        match client.submit_job(&key, &spec()).await {
            Ok(submitted) => {
                let mut acknowledged = to.lock().unwrap_or_else(PoisonError::into_inner);
                acknowledged.insert(key, submitted.job);
            }
            // The outcome is unknown. The next submission uses a new key.
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// A job that never does anything: without workers it waits for ever, and with workers its
/// first attempt fails, because its input is not a regular file.
fn spec() -> JobSpec {
    let inputs = vec![InputPattern {
        path: "/dev/null".to_owned(),
        display: "/dev/null".to_owned(),
        visibility: Visibility::Everyone,
    }];
    let steps = vec![StepSpec::once("word-count", 1)];
    let output = OutputLocation::Directory {
        path: "/nonexistent/vivat-out".to_owned(),
        display: "/nonexistent/vivat-out".to_owned(),
        visibility: Visibility::Everyone,
    };
    JobSpec {
        name: "load".to_owned(),
        split_bytes: 1024 * 1024,
        priority: 0,
        attempts_max: 1,
        ..JobSpec::new(inputs, steps, output)
    }
}
