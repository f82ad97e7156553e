//! Loads and merges into a Delta table, while files arrive, a rival loads, another tool compacts,
//! and a worker, the leader or the client is killed at each step of a commit (S21).

use std::fs;
use std::time::Duration;

use vivat_testkit::python;
use vivat_testkit::seeds::sample;

use crate::faults::await_true;
use crate::harness::{Cluster, Process, Shape, command, command_of, describe, vivat};

/// The steps that only the write of a Delta table has.
pub const POINTS: [&str; 4] = [
    "ledger-written",
    "version-write",
    "checkpoint-write",
    "table-sweep",
];
const SHARED_POINTS: [&str; 2] = ["part-done", "commit-begin"];

const PACKAGES: &str = "deltalake==1.8.0 pyarrow==27.0.0";
const ROWS_PER_FILE: usize = 30;
const ENDS_WITHIN: Duration = Duration::from_secs(120);
const EXIT_CONFLICT: i32 = 4;

const LOAD: [&str; 13] = [
    "sql",
    "select * from raw",
    "--table=raw=raw/*.csv",
    "--only-new=raw",
    "--output=lake",
    "--parts-format=delta",
    "--append",
    "--partition-by=day",
    // These give a load two stages of several tasks.
    "--split-size=256",
    "--reducers=2",
    "--max-attempts=8",
    "--speculation=off",
    "--quiet",
];

/// Returns a load that merges. It also replaces the rows of the first file with equal ones, so each
/// run rewrites files of the table.
fn merge() -> [&'static str; 13] {
    LOAD.map(|word| match word {
        "select * from raw" => "from raw where file > 0 union all from 'raw/000.csv'",
        "--append" => "--merge-on=id",
        same => same,
    })
}

/// Compacts the table, and checks each version that it sees, until the file `stop` exists. Each
/// input has rows in all partitions, so a part of a load would show as a part of a file.
const OTHER_TOOL: &str = r#"
import collections, os, sys, time
from deltalake import DeltaTable
from deltalake.exceptions import CommitFailedError

def check():
    rows = DeltaTable("lake").to_pyarrow_table(engine="datafusion").to_pylist()
    assert len({row["id"] for row in rows}) == len(rows), "a row is there twice"
    counts = collections.Counter(row["file"] for row in rows)
    assert counts == dict.fromkeys(range(len(counts)), int(sys.argv[1])), counts
    return len(counts)

compactions = 0
while not os.path.exists("stop"):
    check()
    try:
        compactions += DeltaTable("lake").optimize.compact()["numFilesAdded"] > 0
    except CommitFailedError:
        pass
    time.sleep(0.5)
assert compactions > 0
print(f"files: {check()}", flush=True)
os._exit(0)
"#;

#[derive(Debug, Clone, Copy)]
enum Victim {
    Worker,
    Leader,
    Client,
}

struct Lake {
    cluster: Cluster,
    line: [&'static str; 13],
    files: usize,
    /// How many loads have lost against a rival.
    defeats: usize,
}

impl Lake {
    fn add_file(&mut self) {
        let file = self.files;
        let row = |row| format!("{},{file},2026-01-0{}\n", file * 1_000 + row, 1 + row % 3);
        let rows: String = (0..ROWS_PER_FILE).map(row).collect();
        let new = self.cluster.path("raw/new");
        fs::write(&new, format!("id,file,day\n{rows}")).expect("the test owns it");
        fs::rename(&new, new.with_file_name(format!("{file:03}.csv"))).expect("the test owns it");
        self.files += 1;
    }

    /// Holds a load at a point, and kills somebody there.
    fn load(&mut self, point: &str, victim: Victim, has_rival: bool) {
        self.add_file();
        self.add_file();
        let orders = [0, 1].map(|worker| self.cluster.worker_orders(worker));
        for orders in &orders {
            orders.clear();
            orders.give(&[format!("{point} wait")]);
        }
        let mut line = command(self.cluster.dir());
        line.args(self.line)
            .env("VIVAT_CLUSTER", self.cluster.addresses());
        let mut client = Process::spawn("the client", line, &self.cluster.path("client.log"));
        let held = || orders.iter().position(|orders| orders.is_struck(point));
        await_true(point, || held().is_some() || client.exit_status().is_some());
        let Some(held) = held() else {
            panic!("the client ended before {point}: {}", client.log_tail());
        };

        self.add_file();
        if has_rival {
            let rival = vivat(self.cluster.dir(), None, &self.line);
            assert!(rival.status.success(), "{point}: {}", describe(&rival));
        }
        let killed_leader = match victim {
            Victim::Worker => {
                self.cluster.kill_worker(held);
                None
            }
            Victim::Leader => Some(self.cluster.kill_leader()),
            Victim::Client => {
                client.kill();
                None
            }
        };
        orders.iter().for_each(|orders| orders.withdraw());
        if let Some(kill) = killed_leader {
            self.cluster.restart_master(kill.seat);
        }
        if matches!(victim, Victim::Worker) {
            self.cluster.restart_worker(held);
        }

        let case = format!("{point}, {victim:?}, rival: {has_rival}");
        if !matches!(victim, Victim::Client) {
            let code = client.await_end(ENDS_WITHIN).code();
            let is_right = code == Some(0) || has_rival && code == Some(EXIT_CONFLICT);
            assert!(is_right, "{case}: {code:?}: {}", client.log_tail());
        }
        let job = self.cluster.await_job_end(&self.cluster.jobs()[0]);
        if job.state() != "succeeded" {
            let has_lost = job.0.to_string().contains("another load has written it");
            assert!(has_rival && has_lost, "{case}: {}", job.0);
            self.defeats += 1;
        }
    }
}

/// Each case is a point, by its number, with who is killed there and whether a rival loads.
fn survive(line: [&'static str; 13], cases: impl Iterator<Item = (usize, Victim, bool)>) {
    let Some(python) = python::with_modules(PACKAGES, "deltalake, pyarrow") else {
        return;
    };
    let mut lake = Lake {
        cluster: Cluster::start(Shape::THREE_MASTERS),
        line,
        files: 0,
        defeats: 0,
    };
    fs::create_dir(lake.cluster.path("raw")).expect("the test owns it");
    lake.add_file();
    lake.cluster.run(&lake.line);
    let mut line = command_of(&python, lake.cluster.dir());
    line.args(["-c", OTHER_TOOL, &ROWS_PER_FILE.to_string()]);
    let mut other = Process::spawn("deltalake", line, &lake.cluster.path("deltalake.log"));

    let points = [&POINTS[..], &SHARED_POINTS].concat();
    for (point, victim, has_rival) in cases {
        lake.load(points[point % points.len()], victim, has_rival);
    }
    lake.cluster.run(&lake.line);
    if lake.line == LOAD {
        assert!(lake.defeats > 0, "no rival has won");
    } else {
        assert_eq!(lake.defeats, 0, "a merge is planned again after a rival");
    }

    fs::write(lake.cluster.path("stop"), "").expect("the test owns it");
    let status = other.await_end(ENDS_WITHIN);
    let is_whole = other.log().contains(&format!("files: {}\n", lake.files));
    assert!(status.success() && is_whole, "{}", other.log_tail());
    let count = "select count(*) n, count(distinct id) ids from 'lake'";
    let rows = lake.files * ROWS_PER_FILE;
    let counted = lake.cluster.run(&["sql", count]);
    assert_eq!(counted, format!("n,ids\n{rows},{rows}\n").as_bytes());
    lake.cluster.assert_serves_another_job();
}

#[test]
fn each_row_is_loaded_once_if_the_worker_is_killed_at_any_step() {
    let of_workers = sample(0..6, 1).map(|point| (point, Victim::Worker, point % 2 == 1));
    survive(
        LOAD,
        of_workers.chain([(1, Victim::Leader, false), (2, Victim::Client, true)]),
    );
}

#[test]
#[ignore = "slow"]
fn each_row_is_there_once_after_fifty_loads_with_all_kills_and_rivals() {
    let victims = [Victim::Worker, Victim::Leader, Victim::Client];
    survive(
        LOAD,
        (0..50).map(|load| (load, victims[load / 6 % 3], load / 18 % 2 == 0)),
    );
}

#[test]
#[ignore = "slow"]
fn each_key_is_there_once_after_merges_with_all_kills_at_all_steps() {
    let victims = [Victim::Worker, Victim::Leader, Victim::Client];
    survive(
        merge(),
        (0..18).map(|load| (load, victims[load / 6], (load + load / 6) % 2 == 0)),
    );
}

#[test]
fn rival_during_a_survey_leaves_a_load_nothing_to_do_and_defeats_an_overwrite() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    let (orders, point) = (cluster.worker_orders(0), crate::sql_stages::POINT);
    let query = "select count(empty) n from raw";
    let load = [&["sql", query], &LOAD[2..6], &["--split-size=16KiB"]].concat();
    for (mode, exit) in [("--append", 0), ("--overwrite", EXIT_CONFLICT)] {
        let rows = format!("id,empty\n{}", format!("{exit},\n").repeat(1_500));
        crate::each::write(cluster.dir(), &format!("raw/{exit}.csv"), rows);
        orders.clear();
        orders.give(&[format!("{point} wait")]);
        let job = cluster.submit_line(&[&load[..], &[mode, "--detach"]].concat());
        await_true("a task of the survey waits", || orders.is_struck(point));
        let rival = vivat(cluster.dir(), None, &[&load[..], &["--append"]].concat());
        assert!(rival.status.success(), "{}", describe(&rival));
        orders.withdraw();

        let view = cluster.await_job_end(&job);
        assert_eq!(view.0["stages"][0]["survey"], true, "{}", view.0);
        let ended = cluster.vivat(&["job", "wait", &job]);
        assert_eq!(ended.status.code(), Some(exit), "{}", describe(&ended));
    }
    assert_eq!(cluster.run(&["sql", "from 'lake'"]), b"n\n0\n0\n");
}
