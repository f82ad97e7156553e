//! A cluster without workers says what it wants, and the manual's loop starts them.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::faults::{await_true, leader_of};
use crate::harness::{
    Cluster, DEADLINE, Process, Setup, Shape, command, command_of, describe, output_bytes, parse,
    vivat, web,
};
use crate::programs::ROOT;

const NO_WORKERS: Shape = Shape {
    masters: 1,
    workers: 0,
    slots: 1,
};
const FILES: usize = 200;
const GPU_JOB: &str = "each in --output on-gpu --stdout {name} --needs gpu=1 --detach -- cat";
const JOIN: &str = "select region, count(*) as n, sum(amount) as total \
    from 'sales.csv' join 'shops.csv' using (shop) group by region order by region";
/// DuckDB's answer to that query.
const JOINED: [&str; 3] = ["0,5941,35649", "1,5941,35650", "2,5940,35636"];

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn write_inputs(cluster: &Cluster, files: usize) {
    fs::create_dir(cluster.path("in")).expect("the test owns it");
    for number in 0..files {
        let path = cluster.path(&format!("in/{number:03}"));
        fs::write(path, format!("{number:03}\n")).expect("the test owns it");
    }
}

fn start_client(cluster: &Cluster, args: &[&str]) -> Process {
    let mut client = command(cluster.dir());
    client.env("VIVAT_CLUSTER", cluster.addresses()).args(args);
    Process::spawn("client", client, &cluster.path("client.log"))
}

fn await_json(cluster: &Cluster, line: &str, wanted: impl Fn(&Value) -> bool) {
    let look = || {
        let output = cluster.vivat(&words(&format!("{line} -o json")));
        output.status.success().then(|| parse(&output))
    };
    cluster.poll(line, look, wanted);
}

#[test]
fn command_with_local_files_wants_a_worker_also_from_a_new_leader_and_then_runs() {
    let mut cluster = Cluster::start(NO_WORKERS);
    fs::write(cluster.path("in"), "hello\n").expect("the test owns it");
    let mut client = start_client(&cluster, &words("run word-count in --output out"));
    let one = json!([{"needs": "", "slots_wanted": 1, "slots_live": 0}]);
    await_json(&cluster, "cluster demand", |rows| *rows == one);
    await_true("a note", || client.log().contains("no worker is live"));

    cluster.kill_master(0);
    cluster.restart_master(0);
    await_json(&cluster, "cluster demand", |rows| *rows == one);
    assert!(cluster.jobs().is_empty());

    // This worker may not open the files, so a job that had kept them in place would fail.
    let closed = cluster.path("other");
    fs::create_dir(&closed).expect("the test owns it");
    cluster.add_worker_with(&[&format!("--files={}", closed.display())]);
    assert!(client.await_end(DEADLINE).success(), "{}", client.log());
    assert_eq!(output_bytes(&cluster.path("out")), b"hello\t1\n");

    // Nor do they stay in place for a worker that could open them, but is about to leave.
    cluster.add_worker_with(&["--leave-after=24h"]);
    cluster.await_status("two workers", |status| status.workers_live() == 2);
    cluster.run(&words("node drain worker-2"));
    assert_eq!(cluster.run(&words("run word-count in")), b"hello\t1\n");
}

#[test]
fn detached_and_timed_out_jobs_wait_without_workers_and_show_in_the_metrics() {
    let cluster = Cluster::start_as(&Setup {
        shape: NO_WORKERS,
        plain: true,
        ..Setup::default()
    });
    write_inputs(&cluster, 1);
    let wanted = |needs: &str| cluster.metric(0, &format!("slots_wanted{{needs=\"{needs}\"}}"));
    let detached = cluster.vivat(&words(GPU_JOB));
    let said = describe(&detached);
    assert!(
        detached.status.success() && said.contains("file:///PATH"),
        "{said}"
    );
    assert_eq!((wanted(""), wanted("gpu=1")), (Some(0), Some(1)));
    let why = describe(&cluster.vivat(&words("job why job-1")));
    assert!(why.contains("a worker that has gpu=1 (--needs)"), "{why}");
    cluster.run(&words("job cancel job-1"));
    let (_, metrics) = web::get(cluster.web_address_of(0), "/metrics", None);
    assert!(!metrics.contains("gpu=1"), "{metrics}");

    let late = cluster.vivat(&words("run word-count in --output out --timeout 100ms"));
    assert_eq!(late.status.code(), Some(124), "{}", describe(&late));
    assert_eq!(cluster.jobs().len(), 2);
    assert_eq!(wanted(""), Some(1));

    let mut client = start_client(&cluster, &words("run word-count in"));
    await_true("a note", || client.log().contains("no worker is live"));
    client.terminate();
    assert_eq!(client.await_end(DEADLINE).code(), Some(130));
    assert_eq!(cluster.jobs().len(), 2);
}

/// Starts the script of the manual. Its log has a line for each command that it runs.
fn start_loop(cluster: &Cluster) -> Process {
    let page = fs::read_to_string(Path::new(ROOT).join("docs/workers.md"));
    let page = page.expect("it is in the checkout");
    let (_, rest) = page.split_once("#!/bin/sh\n").expect("it has the script");
    let (script, _) = rest.split_once("```").expect("its block ends");
    fs::write(cluster.path("grow.sh"), script).expect("the test owns it");

    let binaries = Path::new(env!("CARGO_BIN_EXE_vivat")).with_file_name("");
    let path = std::env::var("PATH").expect("tests have one");
    let mut shell = command_of(Path::new("sh"), cluster.dir());
    shell
        .env("PATH", format!("{}:{path}", binaries.display()))
        .env("VIVAT_CLUSTER", cluster.addresses())
        // Without a sandbox, commands can record their calls.
        .arg("-c")
        .arg("exec sh -x grow.sh --leave-after 20s --slots 1 --sandbox off --parent $$");
    Process::spawn("loop", shell, &cluster.path("loop.log"))
}

/// Returns the number of worker processes that the loop has started and that still run.
fn count_running(cluster: &Cluster) -> usize {
    let flag = format!("--dir\0{}/worker-", cluster.dir().display());
    fs::read_dir("/proc")
        .expect("Linux has it")
        .filter_map(|entry| fs::read_to_string(entry.ok()?.path().join("cmdline")).ok())
        .filter(|line| line.contains(&flag))
        .count()
}

fn run_each_through_a_failover(cluster: &mut Cluster, shell: &Process) {
    let calls = cluster.path("calls");
    let script = format!("sleep 0.5; tee -a {} <\"$0\"", calls.display());
    let mut args = words("each in --output copies --stdout {name} -- sh -c");
    args.extend([script.as_str(), "{}"]);
    let mut client = start_client(cluster, &args);
    await_json(cluster, "cluster demand", |rows| rows[0]["slots_live"] == 4);
    assert!(count_running(cluster) >= 4, "{}", shell.log_tail());
    let kill = cluster.kill_leader();
    assert!(client.exit_status().is_none(), "{}", client.log());
    cluster.await_other_leader(kill);
    assert!(client.await_end(DEADLINE).success(), "{}", client.log());

    let calls = fs::read_to_string(calls).expect("the commands have written it");
    let mut calls: Vec<&str> = calls.lines().collect();
    calls.sort_unstable();
    let names: Vec<String> = (0..FILES).map(|number| format!("{number:03}")).collect();
    assert_eq!(calls, names);
    for name in names {
        let copy = fs::read_to_string(cluster.path("copies").join(&name));
        assert_eq!(copy.expect("each input has a result").trim(), name);
    }
}

fn run_join(cluster: &Cluster) {
    let mut sales = vec!["id,shop,amount".to_owned()];
    sales.extend((0..20_000).map(|id| format!("{id},{},{}", id * 7 % 101, id % 13)));
    let mut shops = vec!["shop,region".to_owned()];
    shops.extend((0..90).map(|shop| format!("{shop},{}", shop % 3)));
    for (name, lines) in [("sales.csv", sales), ("shops.csv", shops)] {
        fs::write(cluster.path(name), lines.join("\n") + "\n").expect("the test owns it");
    }
    let output = format!("--output=file://{}", cluster.path("joined").display());
    cluster.run(&["sql", JOIN, &output, "--split-size=16KiB"]);

    let read = [
        "sql",
        "from 'joined' order by region",
        "--output-format=csv",
    ];
    let result = vivat(cluster.dir(), None, &read);
    assert!(result.status.success(), "{}", describe(&result));
    let result = String::from_utf8(result.stdout).expect("it is text");
    let rows = result.lines().skip(1);
    assert_eq!(rows.collect::<Vec<_>>(), JOINED);
}

fn await_no_workers(cluster: &Cluster) {
    await_true("the end of all workers", || count_running(cluster) == 0);
    await_json(cluster, "node list", |nodes| *nodes == json!([]));
}

#[test]
#[ignore = "slow"]
fn loop_of_the_manual_grows_a_cluster_from_no_workers_and_leaves_none() {
    if std::process::Command::new("jq")
        .arg("--version")
        .output()
        .is_err()
    {
        vivat_testkit::skip("jq is not installed");
        return;
    }
    let mut cluster = Cluster::start_as(&Setup {
        shape: Shape {
            masters: 3,
            ..NO_WORKERS
        },
        plain: true,
        ..Setup::default()
    });
    write_inputs(&cluster, FILES);
    // This job waits throughout, first for its plan and then for a GPU.
    cluster.run(&words(GPU_JOB));
    let shell = start_loop(&cluster);
    let rounds = || shell.log().matches("sleep 1\n").count();
    await_true("two rounds of the loop", || rounds() >= 3);
    assert!(!shell.log().contains("mktemp"), "{}", shell.log());

    run_each_through_a_failover(&mut cluster, &shell);
    run_join(&cluster);
    await_no_workers(&cluster);

    let (leader, _) = leader_of(&cluster);
    assert_eq!(cluster.metric(leader, "slots_wanted{needs=\"\"}"), Some(0));
    assert!(cluster.metric(leader, "slots_wanted{needs=\"gpu=1\"}") >= Some(1));
}
