//! The leader dies in the plan and in the commit of a query, and of a step that runs per input.
//!
//! `docs/development/testing.md` lists the tests for the other kinds of steps and their phases.

use serde_json::json;

use crate::each::{results, write};
use crate::each_cluster::{run, start};
use crate::faults::{assert_ended_after, await_true};
use crate::harness::Cluster;

/// The failpoints at which the worker waits while a leader dies.
const POINTS: [&str; 2] = ["plan-done", "commit-begin"];

/// Submits a job to a cluster with one worker, and kills a leader in its plan and in its commit.
/// Checks that the job succeeds and that no attempt was repeated.
fn run_with_two_failovers(cluster: &mut Cluster, line: &str) {
    let orders = cluster.worker_orders(0);
    let waits = POINTS.map(|point| format!("{point} wait"));
    orders.give(&waits);
    run(cluster, line, 0);

    let mut killed_at = jiff::Timestamp::now();
    for (index, point) in POINTS.into_iter().enumerate() {
        await_true(point, || orders.is_struck(point));
        let kill = cluster.kill_leader();
        killed_at = kill.at;
        cluster.await_other_leader(kill);
        cluster.restart_master(kill.seat);
        cluster.await_status("all masters, caught up", |status| status.is_caught_up());
        orders.give(&waits[index + 1..]);
    }

    let view = cluster.await_success("job-1");
    assert_ended_after(&view, killed_at);
    assert_eq!(orders.struck(), waits, "a plan or a commit ran again");
    let started = view.attempts("started");
    assert_eq!(view.attempts("succeeded"), started, "{}", view.0);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
}

#[test]
fn leader_killed_amid_the_plan_or_the_commit_of_a_query_costs_no_task() {
    let mut cluster = start(3, 1, &[]);
    write(cluster.dir(), "t.csv", "n\n1\n2\n");
    let query = "select sum(n) s from 't.csv'";
    let line = format!("sql \"{query}\" --output out --parts-format csv --detach");
    run_with_two_failovers(&mut cluster, &line);

    let expected = json!({"part-00000.csv": "s\n3\n"});
    assert_eq!(results(&cluster.path("out")), expected);
    cluster.assert_serves_another_job();
}

#[test]
fn leader_killed_amid_the_plan_or_the_commit_of_each_costs_no_task() {
    let mut cluster = start(3, 1, &[]);
    write(cluster.dir(), "in/a", "ant");
    write(cluster.dir(), "in/b", "bee");
    let line = "each in --output out --stdout {name} --detach -- cat";
    run_with_two_failovers(&mut cluster, line);

    let expected = json!({"a": "ant", "b": "bee"});
    assert_eq!(results(&cluster.path("out")), expected);
    cluster.assert_serves_another_job();
}
