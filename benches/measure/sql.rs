//! Runs a folder of queries, such as those of TPC-H, beside DataFusion in one process. Every row
//! must give DataFusion's answers.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use vivat_testkit::proxy::Rule;

use crate::harness::network::Link;
use crate::harness::{Cluster, Extras, JobView, Setup, Shape, command_of, describe, parse};
use crate::memory;
use crate::options::Options;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/peers/queries.py");
const REFERENCE: &str = "datafusion";
/// The peers whose answers may differ.
pub const OTHER_PEERS: [&str; 2] = ["duckdb", "pyspark"];
/// The rows that run if none is named.
pub const ROWS: [&str; 2] = ["alone", "cluster"];
/// The rows that check the answers on three workers.
pub const STRESS_ROWS: [&str; 3] = ["tiny-splits", "leader-kills", "worker-kills"];
/// Four workers behind proxies, without a delay and with 2 ms for each round trip between them.
pub const DISTANCE_ROWS: [&str; 2] = ["near", "far"];
const MEMORY: [&str; 2] = ["--memory", "1GiB"];
const TINY_SPLITS: [&str; 2] = ["--split-size", "64KiB"];

/// The seconds of each query, by its name.
type Seconds = BTreeMap<String, f64>;

struct Bench {
    tables: PathBuf,
    queries: PathBuf,
    python: PathBuf,
    binary: PathBuf,
    is_official: bool,
    answers: tempfile::TempDir,
}

/// Runs the named rows, or the usual ones.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    let folder = |given: &Option<PathBuf>, flag| {
        let given = given.as_ref().and_then(|it| it.canonicalize().ok());
        given.unwrap_or_else(|| panic!("sql needs {flag} with a folder that exists"))
    };
    let bench = Bench {
        tables: folder(&options.tables, "--tables"),
        queries: folder(&options.queries, "--queries"),
        python: options.python.clone().expect("sql needs --python"),
        binary: options.binary(),
        is_official: options.is_official,
        answers: tempfile::tempdir().expect("a temporary directory"),
    };
    let reference = bench.peer(REFERENCE);
    let all: f64 = reference.values().sum();
    println!("{REFERENCE:<14} {all:>7.1} s, {} queries", reference.len());
    for &name in if names.is_empty() { &ROWS[..] } else { names } {
        let (seconds, remark) = match name {
            peer if OTHER_PEERS.contains(&peer) => (bench.peer(peer), String::new()),
            row => bench.ours(row, &reference),
        };
        let sum: f64 = seconds.values().sum();
        println!("{name:<14} {sum:>7.1} s, {:.2} x{remark}", sum / all);
        let each = seconds.iter().filter_map(|(query, took)| {
            Some(format!("{query}: {:.1}", took / reference.get(query)?))
        });
        println!("  {}", each.collect::<Vec<_>>().join(", "));
        // The other peers divide and round in their own ways.
        assert!(bench.is_right(name) || OTHER_PEERS.contains(&name));
    }
}

impl Bench {
    fn peer(&self, name: &str) -> Seconds {
        let mut command = Command::new(&self.python);
        command.args([SCRIPT, "run", name]);
        command.args([&self.tables, &self.queries, &self.answers.path().join(name)]);
        let output = command.stderr(Stdio::inherit()).output();
        let output = output.expect("the peers' Python starts");
        assert!(output.status.success(), "{}", describe(&output));
        let printed = String::from_utf8_lossy(&output.stdout);
        let lines = printed.lines().filter_map(|line| {
            let (query, seconds) = line.strip_prefix("seconds ")?.split_once(' ')?;
            Some((query.to_owned(), seconds.parse().ok()?))
        });
        lines.collect()
    }

    fn is_right(&self, name: &str) -> bool {
        let [reference, own] = [REFERENCE, name].map(|it| self.answers.path().join(it));
        let agrees = |action, expected: &Path| {
            let mut command = Command::new(&self.python);
            let status = command
                .args([SCRIPT, action])
                .args([expected, &own])
                .status();
            status.expect("the peers' Python starts").success()
        };
        agrees("compare", &reference) && (!self.is_official || agrees("official", &self.queries))
    }

    /// Returns the arguments that write the answer to a query into the folder of a row.
    fn line(&self, row: &str, query: &str) -> Vec<String> {
        let text = |path: &Path| path.display().to_string();
        let folder = self.answers.path().join(row);
        fs::create_dir_all(&folder).expect("the benchmark owns it");
        let mut line = vec![
            "sql".to_owned(),
            format!(
                "--file={}",
                text(&self.queries.join(format!("{query}.sql")))
            ),
            format!("--tables={}", text(&self.tables)),
            format!(
                "--output={}",
                text(&folder.join(format!("{query}.parquet")))
            ),
        ];
        let flags = ["--output-format=parquet", "--overwrite", "-o", "json"].into_iter();
        let tiny = TINY_SPLITS.into_iter().filter(|_| row == "tiny-splits");
        line.extend(flags.chain(tiny).map(str::to_owned));
        line
    }

    fn ours(&self, row: &str, reference: &Seconds) -> (Seconds, String) {
        let mut cluster = match row {
            "alone" => None,
            "cluster" => Some(self.cluster(2, false)),
            row if STRESS_ROWS.contains(&row) => Some(self.cluster(3, false)),
            row if DISTANCE_ROWS.contains(&row) => Some(self.cluster(4, true)),
            other => panic!("there is no row `{other}`: see `measure list`"),
        };
        let _delay = cluster.as_ref().filter(|_| row == "far").map(|cluster| {
            let links = cluster
                .network()
                .links(|link| matches!(link, Link::Segments { .. }));
            cluster.network().set(
                &links,
                Rule::Delay {
                    fixed: Duration::from_millis(1),
                    jitter: Duration::ZERO,
                    seed: 0,
                },
            )
        });
        let (mut seconds, mut struck) = (Seconds::new(), 0);
        for (number, query) in reference.keys().enumerate() {
            let line = self.line(row, query);
            let began = Instant::now();
            self.ask(cluster.as_ref(), &line);
            let mut took = began.elapsed();
            if let Some(cluster) = cluster.as_mut().filter(|_| row.ends_with("kills")) {
                let victim = (row == "worker-kills").then_some(number % 3);
                let began = Instant::now();
                struck += usize::from(self.ask_amid_kill(cluster, &line, victim, took / 2));
                took = began.elapsed();
            }
            seconds.insert(query.clone(), took.as_secs_f64());
        }
        let remark = match cluster.as_mut() {
            Some(_) if row.ends_with("kills") => format!(", {struck} ended after their kill"),
            Some(cluster) => {
                let peaks = [0, 1].map(|it| peak_with_children_kib(cluster.worker(it).id()) >> 10);
                format!(", workers' peaks {peaks:?} MiB")
            }
            None => String::new(),
        };
        (seconds, remark)
    }

    fn cluster(&self, workers: usize, proxied: bool) -> Cluster {
        let extras = Extras {
            worker_args: MEMORY.map(str::to_owned).into(),
            worker_log: Some("warn".to_owned()),
            binary: Some(self.binary.clone()),
            client: Some(self.binary.clone()),
            ..Extras::short_lease()
        };
        let shape = Shape {
            workers,
            ..Shape::default()
        };
        Cluster::start_as(&Setup {
            shape,
            extras,
            proxied,
            ..Setup::default()
        })
    }

    fn command(&self, cluster: Option<&Cluster>, line: &[String]) -> Command {
        let folder = cluster.map_or(self.answers.path(), Cluster::dir);
        let mut command = command_of(&self.binary, folder);
        command
            .args(line)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command.envs(cluster.map(|it| ("VIVAT_CLUSTER", it.addresses())));
        command
    }

    fn ask(&self, cluster: Option<&Cluster>, line: &[String]) -> JobView {
        let output = self.command(cluster, line).output().expect("it starts");
        assert!(output.status.success(), "{line:?}: {}", describe(&output));
        JobView(parse(&output))
    }

    /// Kills a worker, or else the leader, after a while. Returns true if the query still ran.
    fn ask_amid_kill(
        &self,
        cluster: &mut Cluster,
        line: &[String],
        worker: Option<usize>,
        after: Duration,
    ) -> bool {
        let leader = cluster
            .await_status("a leader", |it| it.leader().is_some())
            .leader();
        let leader = leader.expect("it serves");
        let child = self
            .command(Some(cluster), line)
            .spawn()
            .expect("it starts");
        thread::sleep(after);
        match worker {
            Some(worker) => cluster.kill_worker(worker),
            None => cluster.kill_master(leader),
        }
        let killed_at = jiff::Timestamp::now();
        let job = JobView(parse(&child.wait_with_output().expect("it is our child")));
        assert_eq!(job.state(), "succeeded", "{}", job.0);
        match worker {
            Some(worker) => cluster.restart_worker(worker),
            None => {
                let repeated = job.attempts("started") - job.attempts("succeeded");
                assert_eq!(
                    job.attempts("reruns_of_completed") + repeated,
                    0,
                    "{}",
                    job.0
                );
                cluster.restart_master(leader);
            }
        }
        cluster.await_status("all back", |it| it.workers_live() == 3 && it.is_caught_up());
        job.finished_at() > killed_at
    }
}

/// Adds the peaks of a worker and of the query processes that it still has.
fn peak_with_children_kib(worker: u32) -> u64 {
    let threads = fs::read_dir(format!("/proc/{worker}/task")).expect("the worker runs");
    let children: String = threads
        .flatten()
        .filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok())
        .collect();
    children
        .split_whitespace()
        .filter_map(|pid| pid.parse().ok())
        .chain([worker.into()])
        .map(memory::peak_kib)
        .sum()
}
