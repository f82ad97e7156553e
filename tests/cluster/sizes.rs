//! Tasks that need more memory than some workers have (L12).

use std::fs;

use crate::harness::{Cluster, Shape, describe};

fn without_workers() -> Cluster {
    Cluster::start(Shape {
        workers: 0,
        slots: 1,
        ..Shape::ONE_MASTER
    })
}

#[test]
fn query_that_has_failed_on_a_small_worker_names_it_and_succeeds_beside_a_large_one() {
    let mut cluster = without_workers();
    cluster.add_worker_with(&["--memory", "8MiB"]);
    let ids: String = (1_000_000..1_010_000).map(|id| format!("{id}\n")).collect();
    fs::write(cluster.path("t.csv"), format!("id\n{ids}")).expect("it is ours");
    let query = "select sum(length(s)) as n from \
                 (select string_agg(repeat(id::text, 1200), '') as s from 't.csv' group by id % 4)";
    let line = ["sql", "--split-size", "32KiB", "--reducers", "4", query];

    let failed = describe(&cluster.vivat(&line));
    assert!(failed.contains("needs more memory than a slot"), "{failed}");
    assert!(failed.contains("(job-1 on worker-"), "{failed}");

    cluster.add_worker_with(&["--memory", "1GiB"]);
    cluster.await_status("both workers", |status| status.workers_live() == 2);
    assert_eq!(cluster.run(&line), b"n\n84000000\n");
}

#[test]
fn keep_going_leaves_out_no_input_that_a_larger_worker_can_run() {
    let mut cluster = without_workers();
    for memory in ["20MiB", "20MiB", "500MiB"] {
        cluster.add_worker_with(&["--command-memory", memory]);
    }
    cluster.await_status("all workers", |status| status.workers_live() == 3);
    fs::create_dir(cluster.path("in")).expect("it is ours");
    for name in ["a", "b", "c"] {
        fs::write(cluster.path("in").join(name), name).expect("it is ours");
    }

    // `tail` keeps the whole line, and the reader leaves the worker time to see that.
    let command = "head -c 80000000 /dev/zero | tail -n 1 | (sleep 2; wc -c)";
    cluster.run(&[
        "each",
        "in/*",
        "--keep-going",
        "--stdout",
        "{name}",
        "--output",
        "out",
        "--",
        "sh",
        "-c",
        command,
    ]);

    for name in ["a", "b", "c"] {
        let result = fs::read_to_string(cluster.path("out").join(name));
        assert_eq!(result.expect("it has a result").trim(), "80000000");
    }
}
