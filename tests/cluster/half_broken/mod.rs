//! One worker is half broken: it sends heartbeats, but its process, mount, disk or links have
//! failed. That costs a job only time, and the worker is named.
//!
//! The bad worker registers first. Under `--policy round-robin` it then gets the plans and commits,
//! unless it is not asking for work at that moment. So a test repeats its job until the fault has
//! struck, and checks every result.

mod second_opinions;

use std::fs::{self, File};
use std::io::Write;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use vivat_shared::health::{SPEED_SET_BY_TESTS, STALLED_AFTER_MS};
use vivat_testkit::mounts::{BrokenMount, Change, LoopDisk, own_mounts};

use crate::each::{results, write};
use crate::each_cluster::run;
use crate::faults::{await_true, poll_until};
use crate::harness::{
    Cluster, Extras, Job, JobView, Setup, Shape, StoppedQueries, assert_same_as_oracle, parse,
};

/// An attempt then stalls in three seconds, and a worker returns in six.
const SPEED: u32 = 10;
const BAD: usize = 0;
/// The failpoint in a worker's check of its disk.
pub const DISK_POINT: &str = "disk-check";
const TO_BAD_WORKER: &str = "--policy=round-robin";
/// A fault must strike within so many jobs.
const JOBS_MAX: usize = 10;
/// The exit code of a probe that fails.
const EXIT_UNAVAILABLE: i32 = 5;
/// How long a command is silent at the real times, if this variable does not say it.
const SILENCE_VARIABLE: &str = "VIVAT_SILENT_SECONDS";
const SILENT_SECONDS: u64 = 75;

fn fast() -> Extras {
    Extras {
        settings: vec![(SPEED_SET_BY_TESTS, SPEED)],
        ..Extras::default()
    }
}

/// Starts the bad worker, and then a good one.
fn start(extras: &Extras) -> Cluster {
    let shape = Shape {
        workers: 1,
        ..Shape::ONE_MASTER
    };
    let mut cluster = Cluster::start_with(shape, extras);
    cluster.add_worker();
    cluster.await_status("both workers", |status| status.workers_live() == 2);
    cluster
}

/// Like [`start`], but the bad worker has its own mounts. Returns `None` if the test is skipped.
fn start_with_own_mounts() -> Option<Cluster> {
    let launcher = own_mounts().map_err(vivat_testkit::skip).ok()?;
    Some(start(&Extras {
        worker_launchers: vec![launcher],
        ..fast()
    }))
}

fn break_mount(cluster: &mut Cluster, folder: &str, how: BrokenMount) -> Change {
    let pid = cluster.worker(BAD).id();
    let change = how.put_over(&cluster.path(folder), pid);
    change.unwrap_or_else(|reason| panic!("{folder}: {reason}"))
}

/// Returns the URL of a path that all workers should see.
fn url(cluster: &Cluster, name: &str) -> String {
    format!("file://{}", cluster.path(name).display())
}

fn printed(cluster: &Cluster, line: &str) -> String {
    String::from_utf8(run(cluster, line, 0).stdout).expect("it prints text")
}

/// Submits a job, and waits for its success.
fn succeed(cluster: &Cluster, line: &str) -> JobView {
    cluster.await_success(printed(cluster, line).trim_end())
}

/// Calls `job` with the numbers from 0 on, until it returns true.
fn repeat_until(what: &str, job: impl FnMut(usize) -> bool) {
    assert!((0..JOBS_MAX).any(job), "{what}: not in {JOBS_MAX} jobs");
}

/// Returns the `health` of the workers, in the order of their names.
fn all_health(cluster: &Cluster) -> Vec<Value> {
    let nodes = parse(&run(cluster, "node list -o json", 0));
    let mut nodes = nodes.as_array().expect("a list").clone();
    nodes.sort_by_key(|node| node["name"].to_string());
    assert!(
        nodes.iter().all(|node| node["state"] == "live"),
        "{nodes:?}"
    );
    nodes.iter().map(|node| node["health"].clone()).collect()
}

/// Waits until `node list` names the bad worker, and checks that it blames no other one alike.
fn await_verdict(cluster: &Cluster, status: &str, cause: &str) {
    let all = cluster.poll(
        &format!("a worker that is {status}: {cause}"),
        || Some(all_health(cluster)),
        |all| all[BAD]["status"] == status && all[BAD]["cause"] == cause,
    );
    assert_eq!(all[BAD]["is_healthy"], false, "{all:?}");
    assert!(all[BAD]["since"].is_string(), "{all:?}");
    assert!(all[BAD]["reason"].is_string(), "{all:?}");
    let blamed = all.iter().filter(|health| health["cause"] == cause);
    assert_eq!(blamed.count(), 1, "{all:?}");
}

/// Repeats a job until the bad worker is blamed for a stall. On a busy machine the second attempt
/// may stall too, and then the first proves nothing.
///
/// The checks of a worker that has stalled are good, so a slow test may find it on trial already.
fn repeat_until_blamed(cluster: &Cluster, job: impl Fn()) {
    let all = || {
        job();
        Some(all_health(cluster))
    };
    cluster.poll("a verdict", all, |all| all[BAD]["cause"] == "stalled");
}

/// Waits for the bad worker's trial, and gives it tasks until it is healthy.
fn await_return(cluster: &Cluster) {
    let status = || all_health(cluster)[BAD]["status"].clone();
    poll_until(cluster, "the worker's trial", || status() != "unhealthy");
    repeat_until("the worker's return", |number| {
        count_words(cluster, &format!("trial-{number}"));
        status() == "healthy"
    });
}

/// Checks that no job has put a worker under suspicion. The disk is left aside: with short times,
/// other tests can make it too slow.
fn assert_nobody_blamed(cluster: &Cluster) {
    let all = all_health(cluster);
    let is_fine = |health: &Value| health["cause"].is_null() || health["cause"] == "disk";
    assert!(all.iter().all(is_fine), "{all:?}");
}

fn word_count(input: &str, output: &str) -> Job {
    Job {
        input: input.to_owned(),
        output: output.to_owned(),
        split_bytes: 4 * 1024,
        reducers: 3,
        key: None,
    }
}

/// Runs a job that has tasks for every worker, and checks its result.
fn count_words(cluster: &Cluster, output: &str) {
    cluster.write_words("words.txt", 12 * 1024, 1);
    // Plain paths would reach only the workers that share the client's mounts.
    let job = word_count(&url(cluster, "words.txt"), &url(cluster, output));
    cluster.await_success(&cluster.submit_with(&job, &[TO_BAD_WORKER]));
    assert_same_as_oracle(cluster, &word_count("words.txt", output));
}

#[test]
fn query_whose_process_is_stopped_runs_on_another_worker() {
    let mut cluster = start(&fast());
    write(cluster.dir(), "t.csv", "a\n1\n3\n");
    let stopped = StoppedQueries::start(cluster.worker(BAD).id());
    let query = "select sum(a) s from 't.csv'";
    let line = format!("sql --detach --parts-format csv {TO_BAD_WORKER} \"{query}\"");
    repeat_until_blamed(&cluster, || {
        let job = succeed(&cluster, &line);
        let id = job.0["job_id"].as_str().expect("ids are text");
        assert_eq!(printed(&cluster, &format!("job output {id}")), "s\n4\n");
        assert_eq!(job.attempts("failed"), 0, "{}", job.0);
    });
    assert!(stopped.has_struck());
    cluster.assert_serves_another_job();
}

#[test]
fn worker_that_reaches_no_other_worker_is_named_and_returns_after_the_cut() {
    let mut cluster = Cluster::start_as(&Setup {
        shape: Shape {
            workers: 3,
            ..Shape::ONE_MASTER
        },
        extras: fast(),
        proxied: true,
        ..Setup::default()
    });
    let pids = [0, 1, 2].map(|worker| cluster.worker(worker).id());
    let cut = cluster.network().cut_off(BAD, &pids);
    // This job begins before the verdict, so some of its segments are on the wrong side.
    count_words(&cluster, "out");
    await_verdict(&cluster, "unhealthy", "unreachable");
    assert!(cut.has_struck());
    // A probe must not restart a worker for what others say.
    run(&cluster, "health --dir worker-0", 0);

    drop(cut);
    await_return(&cluster);
}

/// Holds a commit at a failpoint until another worker has committed, and a later job has replaced
/// the result.
fn assert_late_commit_changes_nothing(point: &str) {
    let cluster = start(&fast());
    cluster.write_words("old.txt", 4 * 1024, 1);
    cluster.write_words("new.txt", 4 * 1024, 2);
    let hang = cluster.worker_orders(BAD).hang_at(point);
    let flags = [TO_BAD_WORKER, "--overwrite"];
    let (old, new) = (word_count("old.txt", "out"), word_count("new.txt", "out"));
    repeat_until_blamed(&cluster, || {
        let job = cluster.await_success(&cluster.submit_with(&old, &flags));
        assert_eq!(job.attempts("failed"), 0, "{}", job.0);
        assert_same_as_oracle(&cluster, &old);
    });
    assert!(hang.has_struck());
    cluster.await_success(&cluster.submit_with(&new, &flags));

    drop(hang);
    // The late commit needs a few calls of the file system, and this job needs far longer.
    cluster.assert_serves_another_job();
    assert_same_as_oracle(&cluster, &new);
}

#[test]
fn commit_that_stalls_before_it_publishes_runs_elsewhere_and_changes_no_later_result() {
    assert_late_commit_changes_nothing("output-show");
}

#[test]
#[ignore = "slow"]
fn commit_that_stalls_at_an_earlier_step_changes_no_later_result() {
    for point in ["commit-begin", "file-link", "manifest-write"] {
        assert_late_commit_changes_nothing(point);
    }
}

/// A job of `each` whose only command notes its call, and then waits without using the processor.
struct SilentCommand {
    job: String,
    /// The command reads a line from this pipe. So it also ends if the test fails.
    gate: File,
}

impl SilentCommand {
    /// Returns when the command runs. The workers need `--sandbox=off`.
    fn start(cluster: &Cluster) -> Self {
        let pipe = cluster.path("gate");
        let made = Command::new("mkfifo").arg(&pipe).status();
        assert!(made.is_ok_and(|status| status.success()), "mkfifo");
        let gate = File::options().read(true).write(true).open(&pipe);
        let gate = gate.expect("the test owns it");

        let dir = cluster.dir().display();
        let script = format!("echo $1 >>{dir}/calls; read _ <{dir}/gate; cat $1");
        write(cluster.dir(), "silent.sh", script);
        write(cluster.dir(), "in/a", "ant");
        let line = "each in --output copies --stdout {name} --detach -- sh silent.sh {}";
        let job = printed(cluster, line).trim_end().to_owned();
        await_true("the command runs", || cluster.path("calls").exists());
        Self { job, gate }
    }

    /// Waits until `job why` tells of the silence, and where it is.
    fn await_explanation(&self, cluster: &Cluster) {
        let why = || Some(printed(cluster, &format!("job why {}", self.job)));
        cluster.poll("`job why` tells of the silence", why, |why| {
            let mut lines = why.lines();
            lines.any(|line| line.contains("has been silent for") && line.contains("worker-"))
        });
    }

    /// Lets the command end, and checks that it has run once.
    fn finish(mut self, cluster: &Cluster) {
        // A second call gets its line, too, so that the check below finds it.
        self.gate.write_all(b"\n\n").expect("the pipe has room");
        let job = cluster.await_success(&self.job);
        assert_eq!(results(&cluster.path("copies")), json!({"a": "ant"}));
        let calls = fs::read_to_string(cluster.path("calls")).expect("the command wrote it");
        assert_eq!(calls.lines().count(), 1, "{}", job.0);
    }
}

#[test]
fn silent_command_of_each_runs_once_and_marks_nobody_and_job_why_tells_of_it() {
    let cluster = start(&Extras {
        worker_args: vec!["--sandbox=off".to_owned()],
        ..fast()
    });
    let command = SilentCommand::start(&cluster);
    let began = Instant::now();
    command.await_explanation(&cluster);
    // Nothing may happen, so there is no event to wait for.
    let stall = Duration::from_millis(STALLED_AFTER_MS) / SPEED;
    thread::sleep((stall * 5 / 3).saturating_sub(began.elapsed()));
    assert_nobody_blamed(&cluster);
    command.finish(&cluster);
    assert_nobody_blamed(&cluster);
}

/// Checks that jobs go on without a worker whose disk has failed, and that its probe fails.
fn assert_disk_is_named(cluster: &Cluster) {
    count_words(cluster, "out");
    await_verdict(cluster, "unhealthy", "disk");
    run(cluster, "health --dir worker-0", EXIT_UNAVAILABLE);
    run(cluster, "health --dir worker-1", 0);
    cluster.assert_serves_another_job();
}

#[test]
fn worker_whose_check_of_the_disk_hangs_is_left_out_and_fails_its_probe() {
    let cluster = start(&fast());
    let hang = cluster.worker_orders(BAD).hang_at(DISK_POINT);
    assert_disk_is_named(&cluster);
    assert!(hang.has_struck());
}

#[test]
#[ignore = "slow"]
fn worker_whose_disk_is_frozen_is_left_out_and_returns_after_the_thaw() {
    let Ok(disk) = LoopDisk::mount().map_err(vivat_testkit::skip) else {
        return;
    };
    let cluster = start(&Extras {
        worker_disks: vec![disk.path()],
        ..fast()
    });
    // This is dropped before the cluster, whose worker could not be killed otherwise.
    let frozen = disk.freeze().expect("root may freeze a disk");
    assert_disk_is_named(&cluster);
    drop(frozen);
    await_return(&cluster);
}

#[test]
#[ignore = "slow"]
fn worker_whose_disk_is_read_only_is_left_out_and_returns_after_the_repair() {
    let Some(mut cluster) = start_with_own_mounts() else {
        return;
    };
    let read_only = break_mount(&mut cluster, "worker-0", BrokenMount::ReadOnly);
    assert_disk_is_named(&cluster);
    drop(read_only);
    await_return(&cluster);
}

/// Ends the threads of a scope when it is dropped, so also after a panic.
struct EndOnDrop<'a>(&'a AtomicBool);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Lets each write to a disk wait for up to two seconds.
fn slow_down(disk: &LoopDisk, has_ended: &AtomicBool) {
    while !has_ended.load(Ordering::Relaxed) {
        let frozen = disk.freeze().expect("root may freeze a disk");
        thread::sleep(Duration::from_secs(2));
        drop(frozen);
        thread::sleep(Duration::from_millis(500));
    }
}

/// Runs at the real times. Beside other slow tests, those fill the cores. With the variable, the
/// test runs alone and fills them itself.
#[test]
#[ignore = "slow"]
fn full_cores_a_slow_disk_and_a_silent_command_mark_nobody() {
    let seconds = vivat_testkit::seeds::number_from_environment(SILENCE_VARIABLE);
    let cores = thread::available_parallelism().map_or(2, usize::from);
    let busy_threads = if seconds.is_some() { 2 * cores } else { 0 };
    let silence = Duration::from_secs(seconds.unwrap_or(SILENT_SECONDS));
    let disk = LoopDisk::mount().map_err(vivat_testkit::skip).ok();
    let cluster = Cluster::start_with(
        Shape {
            masters: 1,
            workers: 3,
            slots: 2,
        },
        &Extras {
            worker_args: vec!["--sandbox=off".to_owned()],
            worker_disks: disk.iter().map(LoopDisk::path).collect(),
            ..Extras::default()
        },
    );

    let has_ended = AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = EndOnDrop(&has_ended);
        for _ in 0..busy_threads {
            scope.spawn(|| {
                while !has_ended.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        if let Some(disk) = &disk {
            scope.spawn(|| slow_down(disk, &has_ended));
        }
        let command = SilentCommand::start(&cluster);
        let began = Instant::now();
        for number in (0..).take_while(|_| began.elapsed() < silence) {
            count_words(&cluster, &format!("out-{number}"));
            let all = all_health(&cluster);
            assert!(all.iter().all(|it| it["status"] == "healthy"), "{all:?}");
        }
        command.await_explanation(&cluster);
        command.finish(&cluster);
    });
    for worker in 0..3 {
        run(&cluster, &format!("health --dir worker-{worker}"), 0);
    }
}
