//! A cluster whose workers have no room for further datasets.

use std::fs;

use crate::harness::{Cluster, Extras, Shape, Status, Ui, describe};

const GROUPS: [&str; 3] = [
    "sql",
    "--split-size=32KiB",
    "select count(*) n from 'vivat://t' group by id % 2",
];
const TO_DATASET: [&str; 4] = ["run", "word-count", "few.txt", "--output=vivat://counts"];

/// Starts two workers, and gives each all the 1,792 KiB that it has beside its headroom.
fn start_full() -> Cluster {
    let shape = Shape {
        masters: 1,
        workers: 2,
        slots: 1,
    };
    let extras = Extras {
        worker_args: vec!["--disk=2MiB".to_owned()],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(shape, &extras);
    let ids: Vec<_> = (1..=20_000).map(|id: u32| id.to_string()).collect();
    for (name, content) in [
        ("t.csv", format!("id\n{}\n", ids.join("\n"))),
        ("filler.txt", "abc\n".repeat(1_683 * 256)),
        ("few.txt", "a a\n".to_owned()),
    ] {
        fs::write(cluster.path(name), content).expect("it is written");
    }
    cluster.run(&["data", "put", "t", "t.csv"]);
    cluster.run(&["data", "put", "filler", "filler.txt"]);
    cluster
}

fn full_workers(status: &Status) -> Option<usize> {
    status.0["full_workers"].as_array().map(Vec::len)
}

#[test]
fn full_workers_are_named_and_stop_only_what_needs_their_room() {
    let cluster = start_full();
    cluster.await_status("two full workers and an owner", |status| {
        full_workers(status) == Some(2) && status.0["largest_owners"][0].is_object()
    });
    assert_eq!(cluster.metric(0, "workers_full"), Some(2));
    let names_them = |text: &String| text.contains("no room for datasets on ");
    for line in [&["cluster", "status"][..], &["top"]] {
        let printed = || Some(describe(&cluster.vivat(line)));
        cluster.poll("a line about the disks", printed, names_them);
    }
    let ui = Ui::start(&cluster);
    cluster.poll("a warning", || Some(ui.page("/")), names_them);

    cluster.run(&["each", "few.txt", "--", "sh", "-c", "echo log >&2"]);
    let logs = describe(&cluster.vivat(&["job", "logs", "job-1"]));
    assert!(logs.contains("the workers were full"), "{logs}");

    assert_eq!(cluster.run(&GROUPS), b"n\n10000\n10000\n");
    // From another machine, both the input and the result are blocks.
    if let Some(output) = cluster.vivat_elsewhere(&["run", "word-count", "few.txt"]) {
        assert_eq!(output.stdout, b"a\t2\n", "{}", describe(&output));
    }
    let refused = describe(&cluster.vivat(&TO_DATASET));
    for part in ["no space left for a block", "--disk", "vivat data rm"] {
        assert!(refused.contains(part), "{part}: {refused}");
    }

    cluster.run(&["data", "rm", "filler", "--yes"]);
    cluster.await_status("room", |status| full_workers(status) == Some(0));
    cluster.run(&TO_DATASET);
    assert_eq!(cluster.run(&["data", "cat", "counts"]), b"a\t2\n");
}
