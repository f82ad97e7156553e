//! Vivat on Linux 4.18 and 5.14, as RHEL 8 and 9 have them. A filter answers the later system calls
//! with `ENOSYS`, for all processes of a test.

use std::ops::Range;
use std::path::Path;

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, apply_filter};

use crate::each::write;
use crate::each_cluster::{run, start};
use crate::harness::{command_of, describe, output_bytes, parse};
use crate::other_users::{GUEST, add_guest, join_party};

/// Since Linux 5.1, new calls have the same numbers on all processors, from 424.
const AFTER_4_18: Range<i64> = 424..512;
/// It begins with the calls of Landlock, which a kernel may be built without.
const AFTER_5_14: Range<i64> = 444..512;

fn without(calls: impl Iterator<Item = i64>, test: impl FnOnce() + Send + 'static) {
    let rules = calls.map(|call| (call, Vec::new())).collect();
    let answer = SeccompAction::Errno(libc::ENOSYS.unsigned_abs());
    let processor = std::env::consts::ARCH
        .try_into()
        .expect("seccompiler knows this processor");
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, answer, processor)
        .expect("the actions differ");
    let program = BpfProgram::try_from(filter).expect("the filter is short");
    // A thread cannot get rid of its filter.
    let filtered = std::thread::spawn(move || {
        apply_filter(&program).expect("the kernel has seccomp");
        test();
    });
    filtered.join().expect("the test passes");
}

fn jobs_run_and_the_sandbox_says_what_it_lacks() {
    let mut cluster = start(1, 1, &[]);
    write(cluster.dir(), "in.csv", "n\n1\n2\n");
    let shown = parse(&run(&cluster, "node show worker-1 -o json", 0));
    let missing = shown["sandbox"]["missing"].to_string();
    assert!(missing.contains("the kernel has no Landlock"), "{shown}");

    let query = ["sql", "-q", "select sum(n) as total from 'in.csv'"];
    assert_eq!(cluster.run(&query), b"total\n3\n");
    let exec = "run exec in.csv -p mapper=cat --max-attempts 1 --overwrite --output lines";
    run(&cluster, exec, 0);
    assert_eq!(output_bytes(&cluster.path("lines")), b"n\n1\n2\n");
    run(
        &cluster,
        "each in.csv --output counts --stdout n -- grep -c . {}",
        0,
    );
    let counted = std::fs::read(cluster.path("counts/n")).expect("the job has written it");
    assert_eq!(counted, b"3\n");

    cluster.kill_worker(0);
    cluster.restart_worker_with(0, &["--sandbox=require"]);
    let refused = describe(&run(&cluster, exec, 6));
    assert!(refused.contains("the kernel has no Landlock"), "{refused}");
}

#[test]
fn linux_4_18_runs_jobs() {
    without(AFTER_4_18, jobs_run_and_the_sandbox_says_what_it_lacks);
}

#[test]
fn linux_5_14_without_landlock_runs_jobs() {
    without(AFTER_5_14, jobs_run_and_the_sandbox_says_what_it_lacks);
}

#[test]
fn without_landlock_other_peoples_commands_run_only_if_the_owner_chose_that() {
    without(AFTER_5_14, || {
        let mut cluster = start(1, 1, &[]);
        add_guest(&cluster);
        write(cluster.dir(), "in.txt", "a\n");
        let each = "each -q in.txt -- cat";
        let of_guest = format!("{GUEST} {each}");
        assert_eq!(run(&cluster, each, 0).stdout, b"a\n");
        let refused = describe(&run(&cluster, &of_guest, 6));
        assert!(refused.contains("--sandbox best-effort"), "{refused}");
        run(&cluster, &format!("{GUEST} run word-count in.txt"), 0);

        // The leader prefers a worker that runs them. A party's default is no obstacle to that.
        let attic = join_party(&cluster, "attic", &["--sandbox=best-effort"]);
        assert_eq!(run(&cluster, &of_guest, 0).stdout, b"a\n");

        // For whoever lends a machine to a party, its admins are other people, too.
        drop(attic);
        cluster.kill_worker(0);
        let _cellar = join_party(&cluster, "cellar", &[]);
        cluster.await_status("one worker", |status| status.workers_live() == 1);
        let refused = describe(&run(&cluster, each, 6));
        assert!(refused.contains("--sandbox best-effort"), "{refused}");
    });
}

/// Before 5.8, `statx` does not tell a mount point. A filter can only take the whole call away.
#[test]
fn folder_that_is_mounted_into_a_result_keeps_its_files() {
    without(AFTER_4_18.chain([libc::SYS_statx]), || {
        let dir = tempfile::tempdir().unwrap();
        let shell = |script: &str| {
            let mut shell = command_of(Path::new("unshare"), dir.path());
            shell.args(["--mount", "sh", "-ec", script, env!("CARGO_BIN_EXE_vivat")]);
            shell.output()
        };
        if !shell("true").is_ok_and(|output| output.status.success()) {
            return vivat_testkit::skip("no mount namespace can be made here");
        }
        let script = "echo a >in.txt; mkdir kept; echo b >kept/b; $0 run sort in.txt --output out
            mkdir out/sub; mount --bind kept out/sub; $0 run sort in.txt --output out --overwrite";
        let said = describe(&shell(script).unwrap());
        assert!(said.contains("is a mount point"), "{said}");
        assert!(dir.path().join("kept/b").exists());
    });
}
