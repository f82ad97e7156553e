//! Larger jobs, one after the other. Word counts are compared with a run without a cluster.
//! Others have random keys, are queries, load a Delta table, or use a shared folder or a store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::harness::{JobView, describe, parse};
use crate::home::{Home, JOB_DEADLINE, REDUCERS, WORDS};
use crate::loads::Lake;
use crate::team::Typed;
use crate::{random_keys, store};

/// Small enough to give each job many tasks, so that faults hit jobs halfway.
const SPLIT_BYTES: &str = "128KiB";
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    WordCount,
    RandomKeys,
    Query,
    Load,
    SharedFolder,
    Store,
}

/// A job that the cluster accepted.
pub struct Accepted {
    kind: Kind,
    key: String,
    id: String,
}

/// The threads that submit jobs.
pub struct Jobs {
    stop: Arc<AtomicBool>,
    submitted: JoinHandle<Vec<Accepted>>,
    typed: JoinHandle<usize>,
}

impl Jobs {
    /// Starts one thread that submits jobs over datasets, and one that types the team's.
    pub fn start(home: &Home, chapter: u64, typed: Vec<Typed>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut kinds = vec![Kind::WordCount, Kind::RandomKeys, Kind::Query];
        kinds.extend(home.lake.as_ref().map(|_| Kind::Load));

        let (own_home, stopped) = (home.clone(), Arc::clone(&stop));
        let submitted = thread::spawn(move || {
            let mut accepted = Vec::new();
            while accepted.len() < kinds.len() || !stopped.load(Ordering::Relaxed) {
                let key = format!("load-{chapter}-{}", accepted.len());
                accepted.push(run(&own_home, kinds[accepted.len() % kinds.len()], key));
                own_home.tally.jobs.fetch_add(1, Ordering::SeqCst);
            }
            accepted
        });

        let (own_home, stopped) = (home.clone(), Arc::clone(&stop));
        let typed = thread::spawn(move || {
            let mut count = 0;
            while count < typed.len() || !stopped.load(Ordering::Relaxed) {
                typed[count % typed.len()].run(&own_home);
                own_home.tally.jobs.fetch_add(1, Ordering::SeqCst);
                count += 1;
            }
            count
        });
        Self {
            stop,
            submitted,
            typed,
        }
    }

    /// Returns true if a job has failed.
    pub fn has_failed(&self) -> bool {
        self.submitted.is_finished() || self.typed.is_finished()
    }

    /// Waits for the running jobs. Then submits each job again with the same key, which
    /// must return the same id (S1, S5).
    pub fn finish(self, home: &Home) {
        self.stop.store(true, Ordering::Relaxed);
        let accepted = self.submitted.join().expect("every job succeeded");
        let typed = self.typed.join().expect("every job of the team succeeded");
        for job in &accepted {
            let again = submit(home, job.kind, &job.key);
            assert_eq!(again, job.id, "the key {} now returns another job", job.key);
        }
        home.assert_tidy();
        println!(
            "chaos: {} jobs over datasets and {typed} over the client's files, all with the \
             expected output",
            accepted.len()
        );
    }
}

/// Runs one job, while no others run, and checks its output.
pub fn serve_one(home: &Home, chapter: u64) {
    run(home, Kind::WordCount, format!("load-{chapter}-last"));
}

/// Submits a job, waits for its end, and checks its output.
pub fn run(home: &Home, kind: Kind, key: String) -> Accepted {
    let _running = home.tally.begin_job();
    if kind == Kind::Load {
        lake(home).add_file(&home.lane);
    }
    let costly_faults = || home.tally.costly_faults.load(Ordering::SeqCst);
    let faults_before = costly_faults();
    let id = submit(home, kind, &key);
    let began = Instant::now();
    let ended = loop {
        // A new process for each look would take most of the processor from ten such jobs. The
        // exit code does not matter, because the job's state follows.
        home.vivat(&["job", "wait", &id, "--quiet"]);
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
    // Only a killed query process or a partial fault may cost an attempt.
    if faults_before % 2 == 0 && faults_before == costly_faults() {
        assert_eq!(ended.attempts("failed"), 0, "{id}: {}", ended.0);
    }
    let take_output = || {
        let output = home.insist(&["data", "cat", &key]).stdout;
        let removed = home.vivat(&["data", "rm", &key, "--yes"]);
        assert!(removed.status.success(), "{key}: {}", describe(&removed));
        output
    };
    let is_right = match kind {
        Kind::WordCount => take_output() == home.oracle(),
        Kind::RandomKeys => random_keys::is_right(&take_output()),
        Kind::Query => take_output() == random_keys::answer().as_bytes(),
        Kind::Load => lake(home).is_loaded(home),
        Kind::SharedFolder => lake(home).is_counted(&key),
        Kind::Store => store::is_right(home, &key),
    };
    assert!(is_right, "{id}: its output is wrong: {}", ended.0);
    Accepted { kind, key, id }
}

fn lake(home: &Home) -> &Lake {
    let lake = home.lake.as_ref();
    lake.expect("such jobs run only with a shared folder")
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
        Kind::Load => (lake(home).load(&home.lane), Some("select * from raw")),
        Kind::SharedFolder => (lake(home).word_count(key), None),
        Kind::Store => (store::job(key), Some(store::QUERY)),
    };
    let line = format!("{job} --key {key}");
    let submitted = home.insist(&line.split(' ').chain(query).collect::<Vec<_>>());
    let id = String::from_utf8(submitted.stdout).expect("ids are text");
    id.trim_end().to_owned()
}
