//! A cluster with the product's masters and the lab's workers, which know one more program
//! than `vivat worker`.
//!
//! Such a worker is this test binary, started again for a single test. Environment variables
//! tell that test to run a worker.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use rustix::process::{Signal, set_parent_process_death_signal};
use vivat_ground::Transport;
use vivat_identity::Keyring;
use vivat_identity::files::IDENTITY_FILE;
use vivat_programs::OracleInput;
use vivat_shared::job::{InputFormat, InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};
use vivat_worker::{Worker, WorkerConfig};

use crate::harness::{Cluster, JobView, Process, Shape, output_bytes, words};
use crate::lab_program::{EXIT_BY_PROGRAM, catalogue, expected};

const CLUSTER_VARIABLE: &str = "VIVAT_LAB_CLUSTER";
const DIR_VARIABLE: &str = "VIVAT_LAB_DIR";
const SLOTS_VARIABLE: &str = "VIVAT_LAB_SLOTS";
const WORKER_TEST: &str = "lab_cluster::process_with_the_variables_of_the_lab_is_a_worker";
const WORKERS: u64 = 2;
pub const FILES: usize = 8;
pub const REDUCERS: u32 = 6;
const FILE_BYTES: usize = 20 * 1024;

#[test]
fn process_with_the_variables_of_the_lab_is_a_worker() {
    let (Ok(cluster), Ok(dir)) = (env::var(CLUSTER_VARIABLE), env::var(DIR_VARIABLE)) else {
        return;
    };
    set_parent_process_death_signal(Some(Signal::KILL)).expect("the kernel can do that");
    let masters = cluster.split(',').map(str::to_owned).collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let mut config = WorkerConfig::new(PathBuf::from(dir), masters);
        let identity = Keyring::load(&config.dir.join(IDENTITY_FILE));
        let identity = identity.expect("the lab gave it one");
        config.environment.transport = Transport::default().secured(identity);
        config.catalogue = catalogue();
        if let Ok(slots) = env::var(SLOTS_VARIABLE) {
            config.slots = slots.parse().expect("a number of slots");
        }
        let mut worker = Worker::start(config).expect("the directory is its own");
        worker.join().await;
    });
    panic!("the worker ended by itself");
}

/// A cluster with input files for an index.
pub struct Lab {
    pub cluster: Cluster,
    workers: Vec<Process>,
    slots: u32,
}

impl Lab {
    /// Starts one master and two workers, and writes the input files.
    pub fn start() -> Self {
        Self::start_with(Shape::ONE_MASTER)
    }

    /// Like [`Self::start`], with the masters and the slots of this shape.
    pub fn start_with(shape: Shape) -> Self {
        let slots = u32::try_from(shape.slots).expect("few");
        let cluster = Cluster::start(Shape {
            workers: 0,
            ..shape
        });
        for index in 0..FILES {
            let seed = u64::try_from(index).expect("few");
            let text = words::generate(FILE_BYTES, seed);
            fs::write(cluster.path(&name(index)), text).expect("the test owns it");
        }
        fs::create_dir(cluster.path("marks")).expect("the test owns it");
        let workers = (0..WORKERS)
            .map(|index| spawn_worker(&cluster, index, slots))
            .collect();
        cluster.await_status("all workers of the lab", |status| {
            status.workers_live() == WORKERS
        });
        Self {
            cluster,
            workers,
            slots,
        }
    }

    /// Submits an index job whose tasks behave as `conduct` says. Its output is `out`.
    pub fn submit(&self, conduct: &str) -> String {
        self.submit_within(conduct, None)
    }

    /// Like [`Self::submit`], with a time limit for the job.
    pub fn submit_within(&self, conduct: &str, timeout_ms: Option<u64>) -> String {
        self.submit_spec(conduct, timeout_ms, true)
    }

    /// Like [`Self::submit`], without backup attempts for slow tasks.
    pub fn submit_without_backups(&self, conduct: &str) -> String {
        self.submit_spec(conduct, None, false)
    }

    fn submit_spec(&self, conduct: &str, timeout_ms: Option<u64>, speculation: bool) -> String {
        let path = |name: &str| self.cluster.path(name).to_string_lossy().into_owned();
        let parameters = [("marks", path("marks")), ("conduct", conduct.to_owned())];
        let parameters = parameters.map(|(name, value)| (name.to_owned(), value));
        let inputs = vec![InputPattern {
            path: path("doc-*.txt"),
            display: "doc-*.txt".to_owned(),
            visibility: Visibility::Everyone,
        }];
        let steps = vec![StepSpec {
            parameters: BTreeMap::from(parameters),
            ..StepSpec::once("lab-indexer", REDUCERS)
        }];
        let output = OutputLocation::Directory {
            path: path("out"),
            display: "out".to_owned(),
            visibility: Visibility::Everyone,
        };
        let spec = JobSpec {
            name: conduct.to_owned(),
            format: InputFormat::WholeFile,
            split_bytes: 1024 * 1024,
            timeout_ms,
            speculation,
            ..JobSpec::new(inputs, steps, output)
        };
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let submitted = runtime.block_on(async {
            let client = self.cluster.client();
            client.submit_job(conduct, &spec).await
        });
        submitted.expect("the cluster takes it").job.to_string()
    }

    /// The workers' process ids.
    pub fn worker_pids(&self) -> Vec<u32> {
        self.workers.iter().map(Process::id).collect()
    }

    /// Checks that no worker process has ended.
    pub fn assert_workers_live(&mut self) {
        for worker in &mut self.workers {
            let ended = worker.exit_status();
            assert!(ended.is_none(), "{ended:?}\n{}", worker.log_tail());
        }
    }

    /// Checks that the output equals the oracle's byte for byte.
    pub fn assert_output(&self) {
        let inputs: Vec<OracleInput> = (0..FILES)
            .map(|index| OracleInput {
                path: self.cluster.path(&name(index)),
                display: name(index),
            })
            .collect();
        let expected = expected(&inputs, REDUCERS);
        assert!(
            !expected.is_empty(),
            "the index is empty, so this would prove nothing"
        );
        let output = output_bytes(&self.cluster.path("out"));
        assert!(output == expected, "the index differs from the oracle's");
    }

    /// Restarts workers that the program ended, until the job is over. Returns the job and how
    /// many restarts that took.
    pub fn restart_workers_until_the_end(&mut self, job: &str) -> (JobView, usize) {
        let (cluster, slots) = (&self.cluster, self.slots);
        let mut ends = 0;
        let view = cluster.await_job_end_while(job, || {
            for (index, worker) in (0..WORKERS).zip(&mut self.workers) {
                let Some(status) = worker.exit_status() else {
                    continue;
                };
                let log = worker.log_tail();
                assert_eq!(status.code(), Some(EXIT_BY_PROGRAM), "{log}");
                ends += 1;
                *worker = spawn_worker(cluster, index, slots);
            }
        });
        (view, ends)
    }

    /// The names of the marks that begin with `prefix`, sorted.
    pub fn marks(&self, prefix: &str) -> Vec<String> {
        let entries = fs::read_dir(self.cluster.path("marks")).expect("it is there");
        let mut marks: Vec<String> = entries
            .map(|entry| {
                let name = entry.expect("it can be listed").file_name();
                name.to_string_lossy().into_owned()
            })
            .filter(|name| name.starts_with(prefix))
            .collect();
        marks.sort();
        marks
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for worker in &self.workers {
                eprintln!("{}", worker.log_tail());
            }
        }
    }
}

fn name(index: usize) -> String {
    format!("doc-{index}.txt")
}

fn spawn_worker(cluster: &Cluster, index: u64, slots: u32) -> Process {
    let name = format!("lab-worker-{index}");
    cluster.identify_worker(name.as_ref(), &name);
    let mut command = Command::new(env::current_exe().expect("this binary has a path"));
    command
        .current_dir(cluster.dir())
        .args([WORKER_TEST, "--exact", "--nocapture"])
        .env(CLUSTER_VARIABLE, cluster.addresses())
        .env(SLOTS_VARIABLE, slots.to_string())
        .env(DIR_VARIABLE, cluster.path(&name));
    Process::spawn(&name, command, &cluster.path(&format!("{name}.log")))
}
