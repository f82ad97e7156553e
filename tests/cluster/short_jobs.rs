//! Short jobs pass long ones, tasks that wait hold no slot, and `job why` says who is in the way.

use std::fs;

use crate::each::write;
use crate::each_cluster::{run, start};
use crate::faults::await_true;
use crate::harness::{Cluster, Terminal, describe};
use crate::owners::write_identity;

const SUM: &str = r#"sql "select sum(n) s from 't.csv'" --detach --parts-format csv"#;

fn submit(cluster: &Cluster, line: &str) -> String {
    let words = shlex::split(line).expect("it is a line");
    cluster.submit_line(&words.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Runs a job to its end, and returns its result.
fn result(cluster: &Cluster, line: &str) -> String {
    let job = submit(cluster, line);
    cluster.await_success(&job);
    String::from_utf8(cluster.run(&["job", "output", &job])).expect("it is text")
}

/// Returns a command that notes its call in the file `name`, and waits for the file `open`.
fn gated(cluster: &Cluster, name: &str) -> String {
    let dir = cluster.dir().display();
    format!("sh -c \"echo >>{dir}/{name}; until test -e {dir}/open; do sleep .1; done\"")
}

fn calls(cluster: &Cluster, name: &str) -> usize {
    let calls = fs::read_to_string(cluster.path(name)).unwrap_or_default();
    calls.lines().count()
}

/// Starts a worker whose only slot runs `job-1`, with this many maps and reduces.
fn busy(tasks: usize, flags: &[&str]) -> Cluster {
    let cluster = start(1, 1, &[&["--sandbox=off"], flags].concat());
    write(cluster.dir(), "t.csv", "n\n1\n2\n");
    write(cluster.dir(), "in", "example\n".repeat(128 * tasks));
    let mapper = gated(&cluster, "long");
    let flags = format!("--split-size 1KiB --reducers {tasks} --speculation off");
    submit(
        &cluster,
        &format!("submit exec in -p 'mapper={mapper}' -p reducer=cat {flags}"),
    );
    await_true("the slot is busy", || calls(&cluster, "long") == 1);
    cluster
}

#[test]
fn short_jobs_of_every_kind_end_while_a_long_one_has_every_slot() {
    let cluster = busy(4, &[]);
    assert_eq!(result(&cluster, SUM), "s\n3\n");
    assert_eq!(
        result(&cluster, "submit word-count in --reducers 3"),
        "example\t512\n"
    );
    assert_eq!(
        result(&cluster, "each t.csv --detach -- cat {}"),
        "n\n1\n2\n"
    );
    assert_eq!(calls(&cluster, "long"), 1, "it gets no second slot");

    write(cluster.dir(), "open", "");
    cluster.await_success("job-1");
    assert_eq!(calls(&cluster, "long"), 4);
}

#[test]
fn look_at_a_large_table_ends_while_a_long_job_has_every_slot() {
    let cluster = busy(4, &[]);
    // The large file has so few records that its sample covers it. So each task is tiny, and fits
    // the time of the spare slot also on a busy machine.
    let rows = format!("3,{}\n", "x".repeat(18 << 10)).repeat(1_000);
    write(cluster.dir(), "t/wide.csv", format!("n,text\n{rows}"));
    let rows = "3,x\n".repeat(1_500);
    write(
        cluster.dir(),
        "t/late.csv",
        format!("n,text\n{rows}0.5,y\n"),
    );

    let query = "describe select late.n from 't/late.csv' late, 't/wide.csv' wide";
    let flags = "--detach --parts-format csv --split-size 32KiB";
    let described = result(&cluster, &format!("sql \"{query}\" {flags}"));
    assert!(described.contains("Decimal128"), "{described}");
    let job = cluster.await_success("job-2");
    let survey = &job.0["stages"][0];
    assert_eq!(survey["survey"], true);
    let work = survey["operators"][0].as_str().unwrap_or_default();
    assert!(work.starts_with("find the types of "), "{survey}");

    let terminal = Terminal::start(&cluster, &["sql", "select n from 't' limit 1"]);
    let shown = terminal.await_text(0, |text| text.lines().any(|line| line.trim() == "3"));
    assert!(shown.contains("from the first records"), "{shown}");
    assert_eq!(calls(&cluster, "long"), 1);
}

#[test]
fn slow_plan_keeps_no_job_waiting() {
    let cluster = start(1, 1, &[]);
    write(cluster.dir(), "t.csv", "n\n1\n2\n");
    let constant = "levenshtein(repeat('a', 900000), repeat('b', 900000))";
    let slow = submit(&cluster, &format!("sql --detach \"select {constant}\""));
    assert_eq!(result(&cluster, SUM), "s\n3\n");
    run(&cluster, &format!("job cancel {slow}"), 0);
}

#[test]
fn job_that_only_looks_short_leaves_the_spare_slot_and_ends_later() {
    let cluster = busy(4, &[]);
    let mapper = gated(&cluster, "slow");
    let slow = submit(&cluster, &format!("submit exec t.csv -p 'mapper={mapper}'"));
    cluster.await_job(&slow, "it is stopped", |view| view.attempts("killed") == 1);
    assert_eq!(result(&cluster, SUM), "s\n3\n");

    write(cluster.dir(), "open", "");
    let view = cluster.await_success(&slow);
    assert_eq!((view.attempts("killed"), view.attempts("failed")), (1, 0));
}

#[test]
fn slow_command_of_each_runs_once_and_keeps_no_query_waiting() {
    let cluster = busy(4, &[]);
    write(cluster.dir(), "slow.sh", gated(&cluster, "slow"));
    let slow = [(); 2].map(|()| submit(&cluster, "each t.csv --detach -- sh slow.sh {}"));
    await_true("a command runs", || calls(&cluster, "slow") > 0);
    assert_eq!(result(&cluster, SUM), "s\n3\n");
    assert_eq!(calls(&cluster, "slow"), 1, "only one runs beside the slot");

    write(cluster.dir(), "open", "");
    for job in slow {
        cluster.await_success(&job);
    }
    assert_eq!(calls(&cluster, "slow"), 2);
}

#[test]
fn granted_attempt_says_what_it_waits_behind_as_far_as_the_asker_may_know() {
    let cluster = busy(1, &["--spare-slot=off"]);
    write_identity(&cluster, "bob", "client/submit/bob");
    let job = submit(&cluster, &format!("{SUM} --identity bob"));
    cluster.await_job(&job, "it is granted", |view| view.reduce("running") == 1);

    let why = |flags: &str| describe(&run(&cluster, &format!("job why {job} {flags}"), 0));
    let (to_admin, to_bob) = (why(""), why("--identity bob"));
    assert!(to_admin.contains("1, behind job-1"), "{to_admin}");
    assert!(to_bob.contains("is waiting: WAITING_FOR_SLOTS"), "{to_bob}");
    assert!(to_bob.contains("behind work of other owners"), "{to_bob}");
    assert!(!to_bob.contains("job-1"), "{to_bob}");

    write(cluster.dir(), "open", "");
    cluster.await_success(&job);
}

#[test]
fn jobs_whose_dataset_is_away_wait_without_a_slot() {
    let mut cluster = start(1, 1, &["--spare-slot=off"]);
    write(cluster.dir(), "t.csv", "n\n1\n2\n");
    run(&cluster, "data put numbers t.csv --replicas 1", 0);
    cluster.kill_worker(0);
    cluster.await_status("it is lost", |status| status.workers_lost() == 1);
    cluster.add_worker();

    // The plan of the query needs the dataset, and the task of `each` does.
    let jobs = [
        r#"sql "select sum(n) from 'vivat://numbers'" --detach"#,
        "each vivat://numbers --detach -- cat {}",
    ]
    .map(|line| submit(&cluster, line));
    for job in &jobs {
        cluster.await_job(job, "it waits", |view| {
            view.0["reason"] == "WAITING_FOR_INPUT"
        });
    }
    assert_eq!(result(&cluster, SUM), "s\n3\n");

    cluster.restart_worker(0);
    for job in &jobs {
        assert_eq!(cluster.await_success(job).attempts("failed"), 0);
    }
}
