//! A new plan and a retry go on with the stages that have finished.

use std::fs;

use serde_json::Value;

use crate::harness::{Cluster, JobView, Shape, Ui, describe};
use crate::sql_stages::POINT;

const ROWS: u64 = 30_000;

fn start() -> Cluster {
    let mut cluster = Cluster::start(Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    });
    cluster.add_worker_with(&["--memory=64MiB"]);
    for name in ["a.csv", "b.csv"] {
        write_ids(&cluster, name, ROWS);
    }
    cluster
}

fn write_ids(cluster: &Cluster, name: &str, rows: u64) {
    let ids: String = (0..rows).map(|id| format!("{id}\n")).collect();
    fs::write(cluster.path(name), format!("id\n{ids}")).expect("the test owns it");
}

/// Submits a join of both tables, whose rows get a text of this length. Each scan has two tasks.
fn submit_join(cluster: &Cluster, text_bytes: usize) -> String {
    let side = |name: &str| {
        format!(
            "(select id, now() began, repeat('x', {text_bytes}) || id as text \
             from '{name}.csv') {name}"
        )
    };
    let query = format!(
        "select count(*) filter (where a.text = b.text and a.began = b.began) n \
         from {} full join {} using (id)",
        side("a"),
        side("b")
    );
    cluster.submit_line(&[
        "sql",
        &query,
        "--detach",
        "--split-size=16KiB",
        "--reducers=2",
        "--parts-format=csv",
    ])
}

fn printed(cluster: &Cluster, args: &[&str]) -> String {
    String::from_utf8(cluster.run(args)).expect("it is text")
}

fn stages_in<'v>(view: &'v JobView, state: &str) -> Vec<&'v Value> {
    let stages = view.0["stages"].as_array().expect("a query has them");
    stages
        .iter()
        .filter(|stage| stage["state"] == state)
        .collect()
}

/// Checks the answer, and that no task has finished twice.
fn assert_ran_once(cluster: &Cluster, id: &str, kept_scans: usize) -> JobView {
    let view = cluster.await_success(id);
    assert_eq!(
        printed(cluster, &["job", "output", id]),
        format!("n\n{ROWS}\n")
    );
    assert_eq!(stages_in(&view, "kept").len(), kept_scans, "{}", view.0);
    assert_eq!(
        view.attempts("succeeded"),
        2 + 4 + 2 + 1,
        "plans, scans, join and sum: {}",
        view.0
    );
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_eq!(
        view.0["counters"]["map.input.records"],
        2 * ROWS,
        "{}",
        view.0
    );
    for command in ["show", "timeline"] {
        let shown = printed(cluster, &["job", command, id]);
        assert!(!shown.contains("discarded"), "{shown}");
    }
    view
}

#[test]
fn query_whose_last_join_does_not_fit_runs_each_scan_once() {
    let cluster = start();
    let id = submit_join(&cluster, 3_000);
    let view = assert_ran_once(&cluster, &id, 2);
    assert_eq!(view.0["replans"][0]["reason"], "memory", "{}", view.0);
    let page = Ui::start(&cluster).page("/jobs/job-1");
    assert_eq!(page.matches("<li class=\"kept\"").count(), 2, "{page}");
}

#[test]
fn retry_keeps_a_finished_scan_and_the_time_unless_a_table_has_changed() {
    let mut cluster = start();
    let orders = cluster.worker_orders(0);
    orders.give(&[format!("{POINT} error 2")]);
    let id = submit_join(&cluster, 1);
    let failed = cluster.await_job_end(&id);
    assert_eq!(failed.0["tasks_kept"], 2, "{}", failed.0);
    orders.withdraw();

    // A new plan for more slots would have other scans.
    cluster.add_absent_worker(4);
    let retried = describe(&cluster.vivat(&["job", "retry", &id, "--wait"]));
    assert!(
        retried.contains("went on with 2 finished tasks"),
        "{retried}"
    );
    assert_ran_once(&cluster, &id, 1);

    let cluster = start();
    let orders = cluster.worker_orders(0);
    orders.give(&[format!("{POINT} error 4")]);
    let id = submit_join(&cluster, 1);
    assert_eq!(cluster.await_job_end(&id).0["tasks_kept"], 4);
    orders.withdraw();
    write_ids(&cluster, "a.csv", 7);
    cluster.run(&["job", "retry", &id, "--wait"]);
    assert_eq!(printed(&cluster, &["job", "output", &id]), "n\n7\n");
}

#[test]
fn retry_keeps_the_scan_of_a_table_with_a_late_type() {
    let cluster = start();
    let ids: String = (0..ROWS).map(|id| format!("{id}\n")).collect();
    fs::write(cluster.path("a.csv"), format!("id\n{ids}0.5\n")).unwrap();
    // Only the last stage divides, so the scan has finished when the job fails.
    let query = format!("select max(id), 1 / (count(*) - {ROWS} - 1) from 'a.csv'");
    let id = cluster.submit_line(&[
        "sql",
        &query,
        "--detach",
        "--split-size=16KiB",
        "--reducers=2",
    ]);
    let failed = cluster.await_job_end(&id);
    assert_eq!(failed.0["replans"][0]["reason"], "types", "{}", failed.0);

    cluster.vivat(&["job", "retry", &id, "--wait"]);
    let retried = cluster.await_job_end(&id);
    assert_eq!(stages_in(&retried, "kept").len(), 1, "{}", retried.0);
    assert_eq!(retried.0["replans"].as_array().map(Vec::len), Some(1));
}
