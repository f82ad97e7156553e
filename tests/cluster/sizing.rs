//! Reducers follow the size of the input, and memory that of the machine.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use crate::each::write;
use crate::each_cluster::{run, start};
use crate::harness::{command, command_of, describe, output_bytes, parse};

#[test]
fn automatic_reducers_follow_the_size_of_a_file_a_dataset_a_pipe_or_a_hint() {
    let cluster = start(1, 1, &[]);
    let line = |number: u32| format!("{number:07}\n");
    let falling: String = (0..1_536).rev().map(line).collect();
    write(cluster.dir(), "in.txt", &falling);
    write(
        cluster.dir(),
        "job.toml",
        "reducers = \"auto\"\n[[step]]\nprogram = \"sort\"\n",
    );
    run(&cluster, "data put in in.txt", 0);

    // The input has 12 KiB.
    let flags = "--split-size 1KiB --output out --overwrite -o json";
    for (job, reducers) in [
        ("sort in.txt --reducers auto", 6),
        ("job.toml vivat://in", 6),
        ("job.toml in.txt --size-hint 17KiB", 9),
        ("job.toml in.txt --reducers 2", 2),
        ("sort in.txt", 4),
    ] {
        let plan = parse(&run(&cluster, &format!("job plan {job} {flags}"), 0));
        let ended = parse(&run(&cluster, &format!("run {job} {flags}"), 0));
        assert_eq!(plan["parts"], reducers, "{job}");
        assert_eq!(ended["reduce"]["total"], reducers, "{job}");
        let sorted: String = (0..1_536).map(line).collect();
        assert_eq!(
            output_bytes(&cluster.path("out")),
            sorted.as_bytes(),
            "{job}"
        );
    }

    let mut piped = command(cluster.dir())
        .args(format!("run job.toml - {flags}").split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    piped
        .stdin
        .take()
        .unwrap()
        .write_all(falling.as_bytes())
        .unwrap();
    assert_eq!(
        parse(&piped.wait_with_output().unwrap())["reduce"]["total"],
        6
    );
    assert_eq!(output_bytes(&cluster.path("out")).len(), falling.len());

    let refused = describe(&run(&cluster, "run job.toml missing.txt", 3));
    assert!(refused.contains("--size-hint"), "{refused}");
    run(&cluster, "sql 'select 1' --reducers auto", 0);
    write(
        cluster.dir(),
        "step.toml",
        "[[step]]\nprogram = \"sort\"\nreducers = \"auto\"\n",
    );
    let refused = describe(&run(&cluster, "run step.toml in.txt", 2));
    assert!(refused.contains("above the first [[step]]"), "{refused}");

    // A key keeps its job when the input grows.
    let keyed = format!("run job.toml in.txt --key nightly {flags}");
    let first = parse(&run(&cluster, &keyed, 0));
    write(cluster.dir(), "in.txt", falling.repeat(2));
    assert_eq!(parse(&run(&cluster, &keyed, 0))["job_id"], first["job_id"]);
}

#[test]
fn job_without_reducers_gets_them_by_its_size_above_one_gibibyte() {
    let dir = tempfile::tempdir().unwrap();
    let sparse = std::fs::File::create(dir.path().join("in.txt")).unwrap();
    for (bytes, reducers) in [(1 << 30, 4), (2 << 30, 32)] {
        sparse.set_len(bytes).unwrap();
        let plan = command(dir.path())
            .args("job plan word-count in.txt -o json".split(' '))
            .output()
            .unwrap();
        assert_eq!(parse(&plan)["parts"], reducers, "{}", describe(&plan));
    }
}

#[test]
fn worker_and_service_take_a_share_of_the_memory() {
    let cluster = start(1, 1, &["--memory=25%"]);
    let quarter = vivat_worker::usable_memory_bytes() / 4;
    let shown = describe(&run(&cluster, "node show worker-1 -o json", 0));
    assert!(
        shown.contains(&format!("\"memory_bytes\": {quarter}")),
        "{shown}"
    );

    let unit = describe(&run(
        &cluster,
        "service install --dry-run --user --memory 25%",
        0,
    ));
    assert!(unit.contains(&format!("--memory={quarter}")), "{unit}");
    for wrong in ["0%", "101%", "%"] {
        run(&cluster, &format!("worker --dir w --memory {wrong}"), 2);
    }
}

#[test]
fn query_without_a_cluster_stays_within_the_limit_of_its_control_group() {
    let dir = tempfile::tempdir().unwrap();
    // Only Vivat sees this limit. So a query that ignores it succeeds, and fails the test.
    let limit = "mount -t tmpfs none /sys/fs/cgroup && echo 419430400 >/sys/fs/cgroup/memory.max";
    let limited = |words: &[&str]| {
        let mut shell = command_of(Path::new("unshare"), dir.path());
        shell.args([
            "--mount",
            "sh",
            "-c",
            &format!("{limit} && exec \"$@\""),
            "sh",
        ]);
        shell.args(words).output()
    };
    if !limited(&["true"]).is_ok_and(|output| output.status.success()) {
        return vivat_testkit::skip("no mount namespace can be made here");
    }
    let window = |rows: u32| {
        let texts = format!("select repeat('x', 10000) || value s from range({rows})");
        let counted = format!("select s, count(*) over () n from ({texts})");
        let query = format!("select max(n) n, max(length(s)) bytes from ({counted})");
        limited(&[env!("CARGO_BIN_EXE_vivat"), "sql", "-q", &query]).unwrap()
    };

    let small = describe(&window(100));
    assert!(small.contains("100,10002"), "{small}");
    let large = describe(&window(50_000));
    assert!(large.contains("a larger machine or container"), "{large}");
}

#[test]
fn worker_warns_if_its_memory_exceeds_memory_high() {
    let dir = tempfile::tempdir().unwrap();
    // The worker ends after the warning, because its directory is a file.
    write(dir.path(), "file", "");
    let start = |flags: &str| {
        let script = format!(
            "mount -t tmpfs none /sys/fs/cgroup && echo 419430400 >/sys/fs/cgroup/memory.high && \
             echo mounted && $0 worker --dir file --cluster 127.0.0.1:1 --slots 2 {flags}"
        );
        let mut shell = command_of(Path::new("unshare"), dir.path());
        shell.args(["--mount", "sh", "-c", &script, env!("CARGO_BIN_EXE_vivat")]);
        let output = shell.output().ok()?;
        (output.stdout == b"mounted\n").then(|| describe(&output))
    };
    for (flags, warns) in [
        ("--memory 512MiB", true),
        ("--memory 256MiB --command-memory 128MiB", true),
        ("--memory 256MiB --command-memory 64MiB", false),
    ] {
        let Some(said) = start(flags) else {
            return vivat_testkit::skip("no mount namespace can be made here");
        };
        let advice = "lower --memory and --command-memory";
        assert_eq!(said.contains(advice), warns, "{flags}: {said}");
    }
}
