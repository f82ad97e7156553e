//! Processes that pause, end and return: how a master, a worker and `dev` behave when the
//! operating system or an operator stops them.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use crate::faults::await_true;
use crate::harness::{
    Cluster, DEADLINE, Job, Process, Shape, assert_same_as_oracle, command, command_of, vivat,
};

/// Time limit for a process that was asked to end.
const ENDS_WITHIN: Duration = Duration::from_secs(10);

const INPUT_BYTES: usize = 64 * 1024;

fn job_of_many_maps() -> Job {
    Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: 2 * 1024,
        reducers: 4,
        key: None,
    }
}

#[test]
#[ignore = "slow"]
fn a_paused_leader_is_replaced_and_follows_when_it_wakes() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", INPUT_BYTES, 21);
    let job = job_of_many_maps();
    let (id, held) = cluster.submit_amid_maps(&job);

    let before = cluster.await_status("a leader", |status| status.leader().is_some());
    let seat = before.leader().expect("awaited just now");
    cluster.master(seat).pause();
    // One worker reports to the paused leader. The other one still has its task when that leader
    // wakes.
    held.release_worker(0);
    let after = cluster.await_status("another leader in a later term", |status| {
        status.leader().is_some_and(|leader| leader != seat) && status.term() > before.term()
    });
    cluster.master(seat).resume();
    cluster.await_status("all masters, one leader", |status| {
        status.is_caught_up() && status.term() >= after.term()
    });
    held.release();

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_eq!(view.attempts("lost"), 0, "{}", view.0);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn a_worker_that_returns_with_its_disk_keeps_its_finished_maps() {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.write_words("words.txt", INPUT_BYTES, 22);
    let job = job_of_many_maps();
    let (id, held) = cluster.submit_amid_maps(&job);
    cluster.kill_worker(0);
    cluster.restart_worker(0);
    held.release();

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
#[ignore = "slow"]
fn a_master_that_was_killed_catches_up_by_its_own_disk_and_its_peers() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.kill_master(1);
    cluster.assert_serves_another_job();
    cluster.restart_master(1);
    cluster.await_status("all masters, caught up", |status| status.is_caught_up());
}

#[test]
#[ignore = "slow"]
fn all_masters_killed_at_once_lose_no_job() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", INPUT_BYTES, 23);
    let job = job_of_many_maps();
    let (id, held) = cluster.submit_amid_maps(&job);
    let before = cluster.show(&id).expect("the leader is well");
    for seat in 0..3 {
        cluster.kill_master(seat);
    }
    held.release_worker(0);
    for seat in 0..3 {
        cluster.restart_master(seat);
    }
    cluster.await_status("a leader in a later term", |status| {
        status.leader().is_some()
    });
    held.release();

    let view = cluster.await_success(&id);
    assert!(
        view.map("completed") >= before.map("completed"),
        "{}",
        view.0
    );
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn a_process_asked_to_end_ends_in_time_and_without_an_error() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    for role in ["worker", "master"] {
        let process = match role {
            "worker" => cluster.worker(0),
            _ => cluster.master(0),
        };
        process.terminate();
        let status = process.await_end(ENDS_WITHIN);
        assert!(status.success(), "{role}: {status}\n{}", process.log_tail());
    }
    cluster.assert_serves_another_job();
}

#[test]
fn dev_prints_what_a_client_needs_and_ends_its_children() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut command = command(dir.path());
    command.args(["dev", "--workers", "2", "--port", "0"]);
    let mut dev = Process::spawn("dev", command, &dir.path().join("dev.log"));
    let cluster = await_export(&mut dev);

    fs::write(dir.path().join("in.txt"), "one two two\n").expect("the test owns it");
    let args = ["run", "word-count", "in.txt"];
    let counted = cluster.vivat(dir.path(), &args);
    assert!(counted.status.success(), "{counted:?}");
    assert!(
        String::from_utf8_lossy(&counted.stdout).contains("two\t2"),
        "{counted:?}"
    );

    let pids = pids_of(dir.path(), &cluster);
    assert_eq!(
        pids.len(),
        5,
        "`dev` must run three masters and two workers"
    );
    dev.terminate();
    dev.await_end(ENDS_WITHIN);
    for pid in pids {
        assert!(test_kill_process(pid).is_err(), "{pid:?} outlived dev");
    }
}

#[test]
fn closing_the_terminal_ends_dev_and_leaves_no_directory() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let temporary = dir.path().join("tmp");
    fs::create_dir(&temporary).expect("the test owns it");
    // If the tests run under `nohup`, processes inherit that they ignore SIGHUP, and so would
    // `dev`.
    let mut command = command_of(Path::new("env"), dir.path());
    command
        .args(["--default-signal=HUP", env!("CARGO_BIN_EXE_vivat")])
        .args(["dev", "--workers", "1", "--port", "0"])
        .env("TMPDIR", &temporary);
    let mut dev = Process::spawn("dev", command, &dir.path().join("dev.log"));
    let cluster = await_export(&mut dev);
    let pids = pids_of(dir.path(), &cluster);
    let left = || fs::read_dir(&temporary).expect("it is there").count();
    assert!(left() > 0, "`dev` has no directories in TMPDIR");

    let pid = i32::try_from(dev.id()).ok().and_then(Pid::from_raw);
    kill_process(pid.expect("a pid"), Signal::HUP).expect("it runs");
    dev.await_end(ENDS_WITHIN);
    assert_eq!(left(), 0, "{}", dev.log_tail());
    for pid in pids {
        assert!(test_kill_process(pid).is_err(), "{pid:?} outlived dev");
    }
}

#[test]
fn next_command_deletes_the_files_of_a_killed_query_but_not_of_a_running_one() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let temporary = dir.path().join("tmp");
    fs::create_dir(&temporary).expect("the test owns it");
    let sql = |words: &[&str]| {
        let mut command = command(dir.path());
        command.arg("sql").args(words).env("TMPDIR", &temporary);
        command
    };
    let left = || fs::read_dir(&temporary).expect("it is there").flatten();
    let left_after_another = || {
        assert!(
            sql(&["select 1"])
                .output()
                .expect("it starts")
                .status
                .success()
        );
        left().count()
    };

    fs::write(dir.path().join("t.csv"), "a,b\n1,2\n").expect("the test owns it");
    let endless = "select sum(value % 7 + a) from t, range(1000000000000)";
    let line = sql(&[
        endless,
        "--table=t=t.csv",
        "--output-format=parquet",
        "--output=out.parquet",
    ]);
    let mut query = Process::spawn("sql", line, &dir.path().join("sql.log"));
    await_true("the files of its cluster and its result", || {
        let has_files = |path: &Path| fs::read_dir(path).is_ok_and(|files| files.count() > 0);
        left().filter(|entry| has_files(&entry.path())).count() == 2
    });
    assert_eq!(left_after_another(), 2);
    query.kill();
    assert_eq!(left_after_another(), 0);
}

/// The variables in the line that `dev` prints for users to paste.
pub struct Export {
    /// `VIVAT_CLUSTER`
    pub cluster: String,
    /// `VIVAT_IDENTITY`
    pub identity: String,
}

impl Export {
    /// Runs a client command against that cluster.
    fn vivat(&self, dir: &Path, args: &[&str]) -> std::process::Output {
        let identified = [args, &["--identity", &self.identity]].concat();
        vivat(dir, Some(&self.cluster), &identified)
    }
}

/// Waits for the line that `dev` prints for users to paste.
pub fn await_export(dev: &mut Process) -> Export {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let found = dev.log().lines().find_map(|line| {
            let variables = line.strip_prefix("export VIVAT_CLUSTER=")?;
            let (cluster, identity) = variables.split_once(" VIVAT_IDENTITY=")?;
            Some(Export {
                cluster: cluster.to_owned(),
                identity: identity.to_owned(),
            })
        });
        if let Some(export) = found {
            return export;
        }
        assert!(dev.exit_status().is_none(), "dev ended: {}", dev.log_tail());
        assert!(
            Instant::now() < deadline,
            "no export line: {}",
            dev.log_tail()
        );
        // Only a pause between two looks.
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The process ids of masters and workers, from the cluster's own status.
fn pids_of(dir: &Path, cluster: &Export) -> Vec<Pid> {
    let read = |args: &[&str]| -> serde_json::Value {
        let output = cluster.vivat(dir, args);
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
    };
    let status = read(&["cluster", "status", "-o", "json"]);
    let nodes = read(&["node", "list", "-o", "json"]);
    let masters = status["masters"].as_array().expect("a list");
    let workers = nodes.as_array().expect("a list");
    masters
        .iter()
        .chain(workers)
        .map(|role| {
            let pid = role["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok());
            pid.and_then(Pid::from_raw)
                .unwrap_or_else(|| panic!("no pid in {role}"))
        })
        .collect()
}
