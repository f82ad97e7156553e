//! Larger jobs, one after the other. Word counts are compared with a run without a cluster.
//! Others have random keys, are queries, or load a Delta table.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::harness::{JobView, describe, parse};
use crate::home::{Home, REDUCERS, WORDS};
use crate::random_keys;

/// Number of threads that submit jobs, so that there is always work.
const CHAINS: usize = 2;
/// Small enough to give each job many tasks, so that faults hit jobs halfway.
const SPLIT_BYTES: &str = "128KiB";
/// Time limit for a job. Without faults it takes about a second.
const JOB_DEADLINE: Duration = Duration::from_secs(180);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
enum Kind {
    WordCount,
    RandomKeys,
    Query,
    Load,
}

/// A job that the cluster accepted.
struct Accepted {
    kind: Kind,
    key: String,
    id: String,
}

/// The threads that submit jobs.
pub struct Jobs {
    stop: Arc<AtomicBool>,
    chains: Vec<JoinHandle<Vec<Accepted>>>,
}

impl Jobs {
    /// Starts the threads.
    pub fn start(home: &Home, chapter: u64) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let oracle = Arc::new(home.oracle());
        let chain = |number: usize| {
            let (home, stop, oracle) = (home.clone(), Arc::clone(&stop), Arc::clone(&oracle));
            thread::spawn(move || {
                let mut accepted = Vec::new();
                while !stop.load(Ordering::Relaxed) {
                    let kind = match (number + accepted.len()) % 4 {
                        1 => Kind::RandomKeys,
                        // With one thread, each load finds one new file.
                        2 if number == 0 && home.lake.is_some() => Kind::Load,
                        3 => Kind::Query,
                        _ => Kind::WordCount,
                    };
                    let key = format!("load-{chapter}-{number}-{}", accepted.len());
                    accepted.push(run(&home, kind, key, &oracle));
                }
                accepted
            })
        };
        Self {
            chains: (0..CHAINS).map(chain).collect(),
            stop,
        }
    }

    /// Waits for the running jobs. Then submits each job again with the same key, which
    /// must return the same id (S1, S5).
    pub fn finish(self, home: &Home) {
        self.stop.store(true, Ordering::Relaxed);
        let (mut jobs, mut loads) = (0, 0);
        for chain in self.chains {
            let accepted = chain.join().expect("every job succeeded");
            for job in &accepted {
                let again = submit(home, job.kind, &job.key);
                assert_eq!(again, job.id, "the key {} now returns another job", job.key);
            }
            jobs += accepted.len();
            let is_load = |job: &&Accepted| matches!(job.kind, Kind::Load);
            loads += accepted.iter().filter(is_load).count();
        }
        println!("chaos: {jobs} jobs with {loads} loads, all with the expected output");
        assert!(jobs > 0, "no job was submitted");
    }
}

/// Runs one job, while no others run, and checks its output.
pub fn serve_one(home: &Home, chapter: u64) {
    run(
        home,
        Kind::WordCount,
        format!("load-{chapter}-last"),
        &home.oracle(),
    );
}

/// Submits a job, waits for its end, and checks its output.
fn run(home: &Home, kind: Kind, key: String, oracle: &[u8]) -> Accepted {
    let lake = home.lake.as_ref().filter(|_| matches!(kind, Kind::Load));
    lake.inspect(|lake| lake.add_file());
    let id = submit(home, kind, &key);
    let began = Instant::now();
    let ended = loop {
        let job = JobView(parse(&home.insist(&["job", "show", &id, "-o", "json"])));
        if job.is_final() {
            break job;
        }
        assert!(
            began.elapsed() < JOB_DEADLINE,
            "{id} does not end: {}",
            job.0
        );
        thread::sleep(LOOK_INTERVAL);
    };
    assert_eq!(ended.state(), "succeeded", "{id}: {}", ended.0);
    assert_eq!(ended.attempts("failed"), 0, "{id}: {}", ended.0);
    let take_output = || {
        let output = home.insist(&["data", "cat", &key]).stdout;
        remove(home, &key);
        output
    };
    let is_right = match kind {
        Kind::WordCount => take_output() == oracle,
        Kind::RandomKeys => random_keys::is_right(&take_output()),
        Kind::Query => take_output() == random_keys::answer().as_bytes(),
        Kind::Load => lake.is_some_and(|lake| lake.is_right(home)),
    };
    assert!(is_right, "{id}: its output is wrong: {}", ended.0);
    Accepted { kind, key, id }
}

fn submit(home: &Home, kind: Kind, key: &str) -> String {
    let output = format!("--output vivat://{key}");
    let (job, query) = match kind {
        Kind::WordCount => {
            let flags = format!("--split-size {SPLIT_BYTES} --reducers {REDUCERS} {output}");
            (format!("submit word-count vivat://{WORDS} {flags}"), None)
        }
        Kind::RandomKeys => (format!("submit {} {output}", random_keys::JOB), None),
        Kind::Query => (
            format!("sql --detach --parts-format csv --split-size 16KiB {output}"),
            Some(random_keys::QUERY),
        ),
        Kind::Load => {
            let lake = home.lake.as_ref().expect("loads run only with a lake");
            (lake.job(), Some("select * from raw"))
        }
    };
    let line = format!("{job} --key {key}");
    let submitted = home.insist(&line.split(' ').chain(query).collect::<Vec<_>>());
    let id = String::from_utf8(submitted.stdout).expect("ids are text");
    id.trim_end().to_owned()
}

/// Removes a dataset. If the answer to the first attempt was lost, the second one
/// reports that the dataset does not exist.
fn remove(home: &Home, name: &str) {
    const NOT_FOUND: i32 = 3;
    let began = Instant::now();
    loop {
        let output = home.vivat(&["data", "rm", name, "--yes"]);
        if matches!(output.status.code(), Some(0 | NOT_FOUND)) {
            return;
        }
        let late = began.elapsed() > crate::home::STEADY_WITHIN;
        assert!(!late, "data rm {name}: {}", describe(&output));
        thread::sleep(LOOK_INTERVAL);
    }
}
