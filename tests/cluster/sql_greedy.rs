//! Queries that would take all memory, time or disk of a worker fail or stop alone.

use std::fs;
use std::thread;
use std::time::Duration;

use vivat_testkit::seeds::runs_all_cases;

use crate::faults::await_true;
use crate::harness::{Cluster, Extras, Shape, describe};
use crate::owners::write_identity;

const QUERIES: &str = include_str!("greedy.sql");
/// `--memory`, and the 256 MiB that deployments add.
const MEMORY_KIB_MAX: u64 = (64 + 256) << 10;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// A process that has computed for so many ticks is amid its query.
const BUSY_TICKS: u64 = 30;

fn start() -> Cluster {
    start_with("--memory=64MiB")
}

fn start_with(memory: &str) -> Cluster {
    let shape = Shape {
        masters: 1,
        workers: 1,
        slots: 2,
    };
    let extras = Extras {
        worker_args: [memory, "--disk=40MiB"].map(str::to_owned).into(),
        ..Extras::default()
    };
    let cluster = Cluster::start_with(shape, &extras);
    let ids: Vec<_> = (1..=20_000).map(|id: u32| id.to_string()).collect();
    fs::write(cluster.path("t.csv"), format!("id\n{}\n", ids.join("\n"))).expect("it is written");
    cluster
}

fn of_process(pid: &str, file: &str) -> String {
    fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
}

fn query_processes(worker: &str) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{worker}/task"))
        .expect("the worker runs")
        .flatten();
    let children: String = threads
        .filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok())
        .collect();
    children
        .split_whitespace()
        .filter(|pid| of_process(pid, "cmdline").contains("query-process"))
        .map(str::to_owned)
        .collect()
}

fn memory_kib(worker: &str) -> u64 {
    let own = |pid: &String| {
        of_process(pid, "status")
            .split_once("RssAnon:")?
            .1
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    };
    query_processes(worker)
        .iter()
        .chain([&worker.to_owned()])
        .filter_map(own)
        .sum()
}

/// Returns the time that a process has computed, or 0 once it has ended.
fn ticks(pid: &str) -> u64 {
    of_process(pid, "stat")
        .split(' ')
        .nth(13)
        .map_or(0, |ticks| ticks.parse().expect("it is a number"))
}

/// Submits a query that does not end. Returns its job and the process that computes it.
fn start_endless(cluster: &Cluster, worker: &str, query: &str) -> (String, String) {
    let before = query_processes(worker)
        .iter()
        .map(|pid| ticks(pid))
        .max()
        .unwrap_or(0);
    let job = cluster.submit_line(&["sql", "--table=t=t.csv", "--detach", query]);
    let busy = || {
        query_processes(worker)
            .into_iter()
            .find(|pid| ticks(pid) > before + BUSY_TICKS)
    };
    let process = std::cell::RefCell::new(None);
    await_true(query, || {
        process.replace(busy());
        process.borrow().is_some()
    });
    (job, process.take().expect("one is busy"))
}

fn check(cluster: &Cluster, worker: &str, line: &str) {
    let (expected, query) = line.split_once(" | ").expect("it has two columns");
    if expected == "cancel" {
        let (job, process) = start_endless(cluster, worker, query);
        cluster.run(&["job", "cancel", &job]);
        await_true(query, || !query_processes(worker).contains(&process));
        return;
    }
    let output = cluster.vivat(&["sql", "--table=t=t.csv", query]);
    let is_expected = match expected.split_at(2) {
        ("= ", row) => String::from_utf8_lossy(&output.stdout).lines().nth(1) == Some(row),
        (_, error) => output.status.code() == Some(2) && describe(&output).contains(error),
    };
    assert!(is_expected, "{line}: {}", describe(&output));
}

#[test]
fn greedy_queries_harm_neither_the_worker_nor_another_owners_job() {
    let mut cluster = start();
    let worker = cluster.worker(0).id().to_string();
    write_identity(&cluster, "alice", "client/submit/alice");
    let orders = cluster.worker_orders(0);
    orders.give(&["map-done wait".to_owned()]);
    let other = cluster.submit_line(&[
        "submit",
        "word-count",
        "t.csv",
        "--output=vivat://words",
        "--speculation=off",
        "--identity=alice",
    ]);
    await_true("the other job in a slot", || !orders.struck().is_empty());

    let peak_kib = thread::scope(|scope| {
        let (running, ended) = std::sync::mpsc::channel::<()>();
        let worker = worker.as_str();
        let watcher = scope.spawn(move || {
            let mut peak_kib = 0;
            while ended.recv_timeout(SAMPLE_INTERVAL)
                == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
            {
                peak_kib = peak_kib.max(memory_kib(worker));
            }
            peak_kib
        });
        for line in QUERIES.lines().filter(|line| !line.starts_with("--")) {
            match line.strip_prefix("slow ") {
                Some(variant) if runs_all_cases() => check(&cluster, worker, variant),
                Some(_) => {}
                None => check(&cluster, worker, line),
            }
        }
        drop(running);
        watcher.join().unwrap()
    });
    assert!(
        (MEMORY_KIB_MAX / 2..MEMORY_KIB_MAX).contains(&peak_kib),
        "{peak_kib} KiB"
    );

    orders.withdraw();
    let view = cluster.await_success(&other);
    for ending in ["failed", "lost", "killed"] {
        assert_eq!(view.attempts(ending), 0, "{}", view.0);
    }
}

#[test]
fn idle_query_process_gives_back_the_memory_that_it_has_kept() {
    let mut cluster = start_with("--memory=4GiB");
    let worker = cluster.worker(0).id().to_string();
    let query = "select max(repeat('x', 30000) || id) > 'x' from t where id < 8000";
    cluster.run(&["sql", "--table=t=t.csv", query]);
    let processes = query_processes(&worker);
    assert!(!processes.is_empty());
    for process in &processes {
        assert!(of_process(process, "environ").contains("PURGE_MULT=1000"));
    }

    // The texts alone took 229 MiB.
    await_true("less memory", || memory_kib(&worker) < 160 << 10);
    assert_eq!(query_processes(&worker), processes);
}

#[test]
fn query_process_ends_with_its_worker() {
    let mut cluster = start();
    let worker = cluster.worker(0).id().to_string();
    let (_, process) = start_endless(
        &cluster,
        &worker,
        "select max(value % 7) from range(1000000000000)",
    );
    cluster.kill_worker(0);
    await_true("the end of the process", || {
        of_process(&process, "cmdline").is_empty()
    });
}

#[test]
fn spills_and_stages_count_towards_the_disk_and_are_freed() {
    let cluster = start();
    let sort = "select repeat('x', 200) || value s from range(2000000) order by value % 999, value";
    let noise = "select count(distinct uuid() || uuid() || uuid()) from t, range(100)";
    for (query, cause) in [(sort, "no space left for a spill"), (noise, "--disk")] {
        let output = cluster.vivat(&[
            "sql",
            "--table=t=t.csv",
            "--split-size=256KiB",
            "--max-attempts=1",
            query,
        ]);
        assert!(
            !output.status.success() && describe(&output).contains(cause),
            "{}",
            describe(&output)
        );

        let groups = "select count(*) n from t group by id % 2";
        assert_eq!(
            cluster.run(&["sql", "--table=t=t.csv", "--split-size=64KiB", groups]),
            b"n\n10000\n10000\n"
        );
    }
    fs::write(cluster.path("large"), "a line\n".repeat(4 << 20)).unwrap();
    await_true("room for 28 MiB", || {
        cluster
            .vivat(&["data", "put", "large", "large"])
            .status
            .success()
    });
}
