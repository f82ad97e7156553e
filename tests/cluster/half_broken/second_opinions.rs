//! One worker lacks a mount or a command. Another one is asked before that ends or spoils a job.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::symlink;

use serde_json::json;
use vivat_testkit::mounts::{BrokenMount, as_seen_by};

use super::{
    BAD, TO_BAD_WORKER, all_health, assert_nobody_blamed, await_verdict, break_mount, fast,
    printed, repeat_until, start, start_with_own_mounts, succeed, url,
};
use crate::each::{results, write};
use crate::each_cluster::run;
use crate::harness::{Cluster, Extras, JobView, describe, output_bytes};

const EXIT_NOT_FOUND: i32 = 3;
const EXIT_INPUTS_FAILED: i32 = 8;

/// Returns the remark that says which worker a job has not believed.
fn overruling(job: &JobView) -> Option<&str> {
    let remarks = job.0["remarks"].as_array().expect("a list");
    let remark = remarks
        .iter()
        .find(|remark| remark["kind"] == "overruled-worker")?;
    remark["text"].as_str()
}

#[test]
fn worker_that_does_not_see_the_input_is_overruled_and_a_remark_says_so() {
    let Some(mut cluster) = start_with_own_mounts() else {
        return;
    };
    write(cluster.dir(), "nas/in/1.txt", "a b a\n");
    let _missing = break_mount(&mut cluster, "nas", BrokenMount::Missing);
    let input = url(&cluster, "nas/in");
    repeat_until("a remark", |number| {
        let flags = format!("--reducers 1 {TO_BAD_WORKER} --output vivat://words-{number}");
        let job = succeed(&cluster, &format!("submit word-count {input} {flags}"));
        let counts = printed(&cluster, &format!("data cat words-{number}"));
        assert_eq!(counts, "a\t2\nb\t1\n");
        let Some(remark) = overruling(&job) else {
            return false;
        };
        assert!(remark.contains("nas/in"), "{remark}");
        assert!(remark.matches("worker-").count() >= 2, "{remark}");
        true
    });
    await_verdict(&cluster, "impaired", "overruled");
}

#[test]
fn mistyped_input_fails_with_its_usual_message_and_marks_nobody() {
    let cluster = start(&fast());
    let input = url(&cluster, "typo");
    let line = format!("submit word-count {input} --output vivat://words --wait");
    let said = describe(&run(&cluster, &line, EXIT_NOT_FOUND));
    assert!(
        said.contains(&format!("input not found: {input}")),
        "{said}"
    );
    assert!(said.contains("hint: check the path"), "{said}");

    let job = cluster.await_job_end("job-1");
    assert_eq!(job.attempts("started"), 2, "each is asked once: {}", job.0);
    assert_eq!(overruling(&job), None);
    assert_nobody_blamed(&cluster);
}

#[test]
fn load_whose_planner_sees_an_empty_folder_loads_the_new_files() {
    let Some(mut cluster) = start_with_own_mounts() else {
        return;
    };
    fs::create_dir(cluster.path("lake")).expect("the test owns it");
    let logs = url(&cluster, "logs/*.csv");
    let table = url(&cluster, "lake/t");
    let line = format!(
        "sql 'from raw' --table 'raw={logs}' --only-new raw --output {table} \
         --parts-format delta --append --detach {TO_BAD_WORKER}"
    );
    // Writes one more file of one row, and loads it.
    let load = |cluster: &Cluster, files: usize| {
        write(cluster.dir(), &format!("logs/{files}.csv"), "a\n1\n");
        let job = succeed(cluster, &line);
        let count = "sql --cluster embedded \"select count(*) n from 'lake/t'\"";
        assert_eq!(
            printed(cluster, count),
            format!("n\n{files}\n"),
            "{}",
            job.0
        );
        job
    };
    load(&cluster, 1);

    let _empty = break_mount(&mut cluster, "logs", BrokenMount::Empty);
    let files = Cell::new(1);
    let load_next = || {
        files.set(files.get() + 1);
        load(&cluster, files.get())
    };
    repeat_until("a remark", |_| overruling(&load_next()).is_some());
    // Only the same absence some seconds later marks the worker.
    let health = || {
        load_next();
        Some(all_health(&cluster))
    };
    cluster.poll("a verdict", health, |all| all[BAD]["cause"] == "overruled");
    await_verdict(&cluster, "impaired", "overruled");
}

#[test]
fn mount_below_an_input_is_read_although_one_worker_sees_an_empty_folder() {
    let Some(mut cluster) = start_with_own_mounts() else {
        return;
    };
    write(cluster.dir(), "in/local/1.txt", "a\n");
    write(cluster.dir(), "in/nas/2.txt", "a\n");
    // These are more than masters keep, and the good worker sees more of them than the bad one.
    for number in 0..10 {
        for folder in ["local", "nas"] {
            let empty = cluster.path(&format!("in/{folder}/empty-{number}"));
            fs::create_dir(empty).expect("the test owns it");
        }
    }
    let _empty = break_mount(&mut cluster, "in/nas", BrokenMount::Empty);
    let input = url(&cluster, "in");
    repeat_until("a remark", |number| {
        let name = format!("words-{number}");
        let flags = format!("--reducers 1 {TO_BAD_WORKER} --output vivat://{name}");
        let job = succeed(&cluster, &format!("submit word-count {input} {flags}"));
        assert_eq!(printed(&cluster, &format!("data cat {name}")), "a\t2\n");
        overruling(&job).is_some()
    });
}

#[test]
fn worker_without_the_mount_of_the_output_writes_nothing_below_the_mount_point() {
    let Some(mut cluster) = start_with_own_mounts() else {
        return;
    };
    write(cluster.dir(), "in.txt", "a b a\n");
    write(cluster.dir(), "nas/results/README", "of the team\n");
    let _empty = break_mount(&mut cluster, "nas", BrokenMount::Empty);
    let mount_point = as_seen_by(cluster.worker(BAD).id(), &cluster.path("nas"));
    let input = url(&cluster, "in.txt");

    // Under the second policy the bad worker mostly gets tasks of a plan that it has not made.
    for policy in ["round-robin", "random"] {
        repeat_until("a remark", |number| {
            let output = format!("nas/results/{policy}-{number}");
            let flags = format!("--reducers 6 --policy {policy} --output");
            let line = format!(
                "submit word-count {input} {flags} {}",
                url(&cluster, &output)
            );
            let job = succeed(&cluster, &line);

            let counts = String::from_utf8(output_bytes(&cluster.path(&output)));
            let counts = counts.expect("words are text");
            assert!(
                counts == "a\t2\nb\t1\n" || counts == "b\t1\na\t2\n",
                "{counts}"
            );
            let below = fs::read_dir(&mount_point).expect("the test may look there");
            let below: Vec<_> = below.flatten().collect();
            assert!(below.is_empty(), "{below:?} after {}", job.0);
            overruling(&job).is_some()
        });
    }
}

#[test]
fn keep_going_leaves_out_an_input_that_no_worker_can_read_and_marks_nobody() {
    let cluster = start(&fast());
    write(cluster.dir(), "in/a", "ant");
    symlink("gone", cluster.path("in/b")).expect("the test owns it");
    let inputs = [url(&cluster, "in/a"), url(&cluster, "in/b")].join(" ");
    let line = format!("each {inputs} --output copies --keep-going --stdout {{name}} -- cat {{}}");
    let said = describe(&run(&cluster, &line, EXIT_INPUTS_FAILED));
    assert!(said.contains("in/b"), "{said}");
    assert_eq!(results(&cluster.path("copies")), json!({"a": "ant"}));
    assert_eq!(overruling(&cluster.await_job_end("job-1")), None);
    assert_nobody_blamed(&cluster);
}

#[test]
fn keep_going_leaves_out_no_input_that_only_one_worker_misses() {
    let Some(mut cluster) = start_with_own_mounts() else {
        return;
    };
    write(cluster.dir(), "nas/b", "bee");
    write(cluster.dir(), "in/c", "cat");
    // The first link leads nowhere for all workers, and the second only for the bad one.
    for (target, link) in [("gone", "in/a"), ("../nas/b", "in/b")] {
        symlink(target, cluster.path(link)).expect("the test owns it");
    }
    let _missing = break_mount(&mut cluster, "nas", BrokenMount::Missing);
    let input = url(&cluster, "in");
    for attempts in [4, 1] {
        let output = format!("copies-{attempts}");
        let flags = format!(
            "--output {} --max-attempts {attempts}",
            url(&cluster, &output)
        );
        let line = format!("each {input} {flags} --keep-going --stdout {{name}} -- cat {{}}");
        run(&cluster, &line, EXIT_INPUTS_FAILED);
        let copies = results(&cluster.path(&output));
        assert_eq!(copies, json!({"b": "bee", "c": "cat"}));
    }
}

#[test]
fn worker_that_was_wrong_about_a_table_does_not_create_it_when_nobody_else_can_look() {
    let Some(mut cluster) = start_with_own_mounts() else {
        return;
    };
    write(cluster.dir(), "nas/README", "of the team\n");
    let append = |cluster: &Cluster, table: &str| {
        let table = url(cluster, table);
        format!("sql 'select 1 a' --output {table} --parts-format delta --append {TO_BAD_WORKER}")
    };
    let line = append(&cluster, "nas/t");
    run(&cluster, &line, 0);
    let _empty = break_mount(&mut cluster, "nas", BrokenMount::Empty);
    let detached = format!("{line} --detach");
    repeat_until("a remark", |_| {
        overruling(&succeed(&cluster, &detached)).is_some()
    });

    run(&cluster, "node drain worker-2", 0);
    let words = shlex::split(&line).expect("it is a line");
    let refused = cluster.vivat(&words.iter().map(String::as_str).collect::<Vec<_>>());
    let said = describe(&refused);
    assert!(!refused.status.success(), "{said}");
    assert!(said.contains("no other one can look now"), "{said}");
    let mount_point = as_seen_by(cluster.worker(BAD).id(), &cluster.path("nas"));
    let below = fs::read_dir(mount_point).expect("the test may look there");
    assert_eq!(below.count(), 0);

    // A place that nobody has seen may be new.
    let said = describe(&run(&cluster, &append(&cluster, "new"), 0));
    assert!(said.contains("the others could not look"), "{said}");
}

#[test]
fn command_that_one_worker_lacks_runs_on_another_one_even_with_one_attempt() {
    let cluster = start(&Extras {
        worker_launchers: vec![vec!["env".to_owned(), "PATH=/nowhere".to_owned()]],
        ..fast()
    });
    write(cluster.dir(), "in/a", "ant");
    repeat_until("a remark", |number| {
        let flags = format!("--max-attempts 1 {TO_BAD_WORKER} --detach --stdout {{name}}");
        let job = succeed(
            &cluster,
            &format!("each in --output out-{number} {flags} -- cat {{}}"),
        );
        assert_eq!(
            results(&cluster.path(&format!("out-{number}"))),
            json!({"a": "ant"})
        );
        overruling(&job).is_some()
    });
}
