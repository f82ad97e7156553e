//! Runs a folder of queries, such as those of TPC-H, beside DataFusion in one process. Every row
//! must give DataFusion's answers. The rows run in turn, and each query's median counts.
//! Queries that DataFusion refuses are named, and Vivat does not run them.
//!
//! A query that begins with `-- with FLAGS` gets these flags, and writes a folder.

mod report;
mod wide;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use vivat_testkit::proxy::Rule;

use self::report::Measured;
use crate::figures::Seconds;
use crate::harness::network::Link;
use crate::harness::{Cluster, Extras, JobView, Setup, Shape, binary, command_of, describe, parse};
use crate::load::NO_BACKUPS;
use crate::memory;
use crate::options::Options;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/peers/queries.py");
const REFERENCE: &str = "datafusion";
/// The peers whose answers may differ.
pub const OTHER_PEERS: [&str; 2] = ["duckdb", "pyspark"];
/// The rows that run if none is named.
pub const ROWS: [&str; 2] = ["alone", "cluster"];
/// The rows that check the answers on three workers.
pub const STRESS_ROWS: [&str; 4] = ["tiny-splits", "leader-kills", "worker-kills", WIDE_KILLS];
/// Tiny splits in plans for 64 slots. It kills workers and leaders in turn.
const WIDE_KILLS: &str = "wide-kills";
const WIDE_KILLS_SLOTS: usize = 64;
/// Four workers behind proxies, without a delay and with 2 ms for each round trip between them.
pub const DISTANCE_ROWS: [&str; 2] = ["near", "far"];
/// The same as the usual rows, with the binary of `--old`.
pub const OLD_ROWS: [&str; 2] = ["old-alone", "old-cluster"];
/// Plans for many slots on two real ones. Only `pyspark` can follow this row.
pub const WIDE_ROW: &str = "wide";
const MEMORY: [&str; 2] = ["--memory", "1GiB"];
const TINY_SPLITS: [&str; 2] = ["--split-size", "64KiB"];

struct Bench {
    tables: PathBuf,
    queries: PathBuf,
    python: PathBuf,
    old: Option<PathBuf>,
    is_official: bool,
    answers: tempfile::TempDir,
}

/// Runs the named rows, or the usual ones.
pub fn run(options: &Options) {
    let names = &options.words_from(1);
    let folder = |given: &Option<PathBuf>, flag| {
        let given = given.as_ref().and_then(|path| path.canonicalize().ok());
        given.unwrap_or_else(|| panic!("sql needs {flag} with a folder that exists"))
    };
    let bench = Bench {
        tables: folder(&options.tables, "--tables"),
        queries: folder(&options.queries, "--queries"),
        python: options.python.clone().expect("sql needs --python"),
        old: options.old.clone(),
        is_official: options.is_official,
        answers: tempfile::tempdir().expect("a temporary directory"),
    };
    if names.first() == Some(&WIDE_ROW) {
        return wide::run(&bench, options.runs(), names.contains(&"pyspark"));
    }
    let rows = [
        &[REFERENCE][..],
        if names.is_empty() { &ROWS[..] } else { names },
    ]
    .concat();
    let mut runs = vec![Vec::<Measured>::new(); rows.len()];
    for _ in 0..options.runs() {
        for (number, &row) in rows.iter().enumerate() {
            let measured = if is_peer(row) {
                bench.peer(row)
            } else {
                bench.ours(row, &runs[0][0].wall)
            };
            runs[number].push(measured);
        }
    }

    let medians: Vec<Measured> = runs.iter().map(|runs| Measured::median(runs)).collect();
    let suite = bench.queries.file_name().unwrap_or_default();
    report::print(&suite.to_string_lossy(), &rows, &medians);
    // The other peers divide and round in their own ways.
    for row in rows.into_iter().filter(|row| !is_peer(row)) {
        println!("the answers of {row}:");
        assert!(bench.is_right(row, REFERENCE));
    }
}

fn is_peer(row: &str) -> bool {
    row == REFERENCE || OTHER_PEERS.contains(&row)
}

/// Returns the seconds of some work, and the processor seconds of all our processes during it:
/// commands, masters and workers.
fn time<T>(work: impl FnOnce() -> T) -> (f64, f64) {
    let used = || memory::family_cpu_seconds(std::process::id().into());
    let before = used();
    let began = Instant::now();
    work();
    let wall = began.elapsed().as_secs_f64();
    // The kernel counts in hundredths, and no ratio may divide by 0.
    (wall, (used() - before).max(0.01))
}

impl Bench {
    fn binary(&self, row: &str) -> &Path {
        if OLD_ROWS.contains(&row) {
            self.old.as_ref().expect("this row needs --old BINARY")
        } else {
            binary()
        }
    }

    fn peer(&self, name: &str) -> Measured {
        let mut command = Command::new(&self.python);
        command.args([SCRIPT, "run", name]);
        command.args([&self.tables, &self.queries, &self.answers.path().join(name)]);
        let output = command.stderr(Stdio::inherit()).output();
        let output = output.expect("the peers' Python starts");
        assert!(output.status.success(), "{}", describe(&output));
        Measured::from_peer(&String::from_utf8_lossy(&output.stdout))
    }

    fn is_right(&self, name: &str, reference: &str) -> bool {
        let [reference, own] = [reference, name].map(|row| self.answers.path().join(row));
        let agrees = |action, folders: &[&PathBuf]| {
            let mut command = Command::new(&self.python);
            let status = command.args([SCRIPT, action]).args(folders).status();
            status.expect("the peers' Python starts").success()
        };
        agrees("compare", &[&self.tables, &self.queries, &reference, &own])
            && (!self.is_official || agrees("official", &[&self.queries, &own]))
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
        let sql = fs::read_to_string(self.queries.join(format!("{query}.sql")));
        let sql = sql.expect("the peers have read it");
        let own = sql
            .lines()
            .next()
            .and_then(|first| first.strip_prefix("-- with "));
        let own = own.unwrap_or("--output-format=parquet").split(' ');
        let flags = own.chain(["--overwrite", "-o", "json"]);
        let is_tiny = ["tiny-splits", WIDE_KILLS].contains(&row);
        let tiny = TINY_SPLITS.into_iter().filter(|_| is_tiny);
        line.extend(flags.chain(tiny).map(str::to_owned));
        line
    }

    fn ours(&self, row: &str, reference: &Seconds) -> Measured {
        let mut cluster = match row {
            "alone" | "old-alone" => None,
            "cluster" | "old-cluster" => Some(self.cluster(row, 2)),
            row if STRESS_ROWS.contains(&row) => Some(self.cluster(row, 3)),
            row if DISTANCE_ROWS.contains(&row) => Some(self.cluster(row, 4)),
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
        let (mut measured, mut struck) = (Measured::default(), 0);
        for (number, query) in reference.keys().enumerate() {
            let line = self.line(row, query);
            let (mut wall, mut processor) = time(|| self.ask(row, cluster.as_ref(), &line));
            if let Some(cluster) = cluster.as_mut().filter(|_| row.ends_with("kills")) {
                let kills_worker = row == "worker-kills" || (row == WIDE_KILLS && number % 2 == 0);
                let victim = kills_worker.then_some(number % 3);
                let after = Duration::from_secs_f64(wall / 2.0);
                (wall, processor) = time(|| {
                    struck += usize::from(self.ask_amid_kill(cluster, &line, victim, after));
                });
            }
            measured.wall.insert(query.clone(), wall);
            measured.processor.insert(query.clone(), processor);
        }
        measured.remark = match cluster.as_mut() {
            Some(_) if row.ends_with("kills") => format!(", {struck} ended after their kill"),
            Some(cluster) => {
                let peaks = [0, 1]
                    .map(|index| memory::family_peak_kib(cluster.worker(index).id().into()) >> 10);
                format!(", workers' peaks {peaks:?} MiB")
            }
            None => String::new(),
        };
        measured
    }

    fn cluster(&self, row: &str, workers: usize) -> Cluster {
        let extras = Extras {
            worker_args: MEMORY.map(str::to_owned).into(),
            worker_log: Some("warn".to_owned()),
            binary: Some(self.binary(row).to_owned()),
            client: Some(self.binary(row).to_owned()),
            ..Extras::short_lease()
        };
        let shape = Shape {
            workers,
            ..Shape::default()
        };
        let mut cluster = Cluster::start_as(&Setup {
            shape,
            extras,
            proxied: DISTANCE_ROWS.contains(&row),
            ..Setup::default()
        });
        if row == WIDE_KILLS {
            cluster.add_absent_worker(WIDE_KILLS_SLOTS - workers);
        }
        cluster
    }

    fn command(&self, binary: &Path, cluster: Option<&Cluster>, line: &[String]) -> Command {
        let folder = cluster.map_or(self.answers.path(), Cluster::dir);
        let mut command = command_of(binary, folder);
        command
            .args(line)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command.envs(cluster.map(|cluster| ("VIVAT_CLUSTER", cluster.addresses())));
        command
    }

    fn ask(&self, row: &str, cluster: Option<&Cluster>, line: &[String]) -> JobView {
        let output = self.command(self.binary(row), cluster, line).output();
        let output = output.expect("it starts");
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
        let before = cluster.await_status("a leader", |status| status.leader().is_some());
        let leader = before.leader().expect("it serves");
        let child = self
            .command(binary(), Some(cluster), line)
            .args(worker.is_none().then_some(NO_BACKUPS))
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
        cluster.await_status("all back", |status| {
            status.workers_live() == before.workers_live() && status.is_caught_up()
        });
        job.finished_at() > killed_at
    }
}
