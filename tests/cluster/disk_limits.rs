//! An owner's limit on stored bytes, as users meet it.

use std::fs;
use std::process::Output;

use crate::harness::{Cluster, Shape, command, describe};
use crate::owners::write_identity;

const MIB: usize = 1024 * 1024;

fn cluster() -> Cluster {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    cluster.await_status("the newest level", |status| {
        status.level() == crate::upgrade::LEVEL
    });
    write_identity(&cluster, "alice", "client/submit/alice");
    fs::write(cluster.path("small"), "one two\n").expect("the test owns it");
    cluster.run(&["cluster", "limit", "alice", "--disk", "1MiB"]);
    cluster
}

fn as_alice(line: &str) -> Vec<&str> {
    line.split(' ').chain(["--identity", "alice"]).collect()
}

#[track_caller]
fn assert_refused(output: &Output, expected: &str) {
    let text = describe(output);
    assert_eq!(output.status.code(), Some(6), "{text}");
    for part in [
        expected,
        "vivat cluster limit alice --disk",
        "nothing of it is kept",
    ] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn owner_at_the_disk_limit_stores_nothing_more_but_still_gets_small_results() {
    let cluster = cluster();
    let large = "one two\n".repeat(2 * MIB / 8);
    fs::write(cluster.path("large"), &large).unwrap();

    // Amid the stream, the leader would know only the first blocks.
    let put = cluster.vivat(&as_alice("data put words large --block-size 64KiB"));
    assert_refused(&put, "0B of 1MiB, and it needs at least 4MiB");
    let piped = assert_cmd::Command::from_std(command(cluster.dir()))
        .env("VIVAT_CLUSTER", cluster.addresses())
        .args(as_alice("data put words - --block-size 256KiB"))
        .write_stdin(large)
        .output();
    assert_refused(&piped.unwrap(), "`words`");
    cluster.run(&["data", "put", "others", "large"]);

    // This fits only if the refused datasets have left nothing.
    cluster.run(&["cluster", "limit", "alice", "--disk", "17"]);
    cluster.run(&as_alice("data put words small"));
    let job = as_alice("submit word-count vivat://words --output vivat://counts --wait");
    assert_refused(&cluster.vivat(&job), "16B of 17B");
    cluster.run(&["cluster", "limit", "alice", "--disk", "20"]);
    assert_refused(&cluster.vivat(&job), "(job-1)");

    cluster.run(&["cluster", "limit", "alice", "--disk", "0"]);
    assert!(
        !cluster
            .run(&as_alice("run word-count vivat://words"))
            .is_empty()
    );
    if let Some(uploaded) = cluster.vivat_elsewhere(&as_alice("run word-count small")) {
        assert!(uploaded.status.success(), "{}", describe(&uploaded));
    }
    if let Some(uploaded) = cluster.vivat_elsewhere(&as_alice("run word-count large")) {
        assert_refused(&uploaded, "the upload");
    }

    cluster.run(&["cluster", "limit", "alice", "--disk", "none"]);
    cluster.run(&as_alice("job retry job-1"));
    cluster.await_success("job-1");
}

#[test]
#[ignore = "slow"]
fn task_beyond_the_disk_limit_is_stopped_after_one_block() {
    let cluster = cluster();
    let query = "select repeat('x', 1000) as text from range(400000)";
    let mut line = as_alice("sql --output vivat://large --parts-format csv");
    line.push(query);
    assert_refused(&cluster.vivat(&line), "`large`");
    let job = cluster.await_job_end("job-1");
    assert_eq!(job.reduce("completed"), 0, "{job:?}");
    assert_eq!(job.attempts("failed"), 0, "{job:?}");
    cluster.assert_serves_another_job();
}
