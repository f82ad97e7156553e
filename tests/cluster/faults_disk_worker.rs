//! Disks of workers, and the disk for the output, that are full, damaged or emptied (S2, S7, L1).

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::statvfs;
use vivat_testkit::failpoints::Orders;
use vivat_testkit::small_disk::SmallDisk;

use crate::faults::{assert_accounted, await_true};
use crate::harness::{
    Cluster, Job, Process, Shape, assert_same_as_oracle, describe, output_bytes, vivat,
};
use crate::own_workers::{Start, listing};

const MIB: usize = 1024 * 1024;

/// One master is enough, because these tests are about workers.
const NO_WORKERS: Shape = Shape {
    masters: 1,
    workers: 0,
    slots: 1,
};

/// Mounts a small disk. Returns `None`, and prints why, if this user may not do that.
fn small_disk(bytes: usize) -> Option<SmallDisk> {
    match SmallDisk::mount(u64::try_from(bytes).expect("small")) {
        Ok(disk) => Some(disk),
        Err(error) => {
            vivat_testkit::skip(format!("no small disk can be mounted here: {error}"));
            None
        }
    }
}

fn await_workers(cluster: &Cluster, count: u64) {
    cluster.await_status("all workers", |status| status.workers_live() == count);
}

/// Prints every line, so the output is as large as the input.
const GREP: [&str; 3] = ["grep", "-p", "pattern=.*"];

fn submit_grep(cluster: &Cluster, output: &Path) -> String {
    let output = output.to_string_lossy();
    let more = ["words.txt", "--reducers", "2", "--split-size", "1MiB"];
    let args = [&["submit"], &GREP[..], &more, &["--output", &output]].concat();
    cluster.submit_line(&args)
}

fn grep_oracle(cluster: &Cluster) -> Vec<u8> {
    let more = ["words.txt", "--reducers", "2"];
    let args = [&["run", "--sequential"], &GREP[..], &more].concat();
    let oracle = vivat(cluster.dir(), None, &args);
    assert!(oracle.status.success(), "{}", describe(&oracle));
    oracle.stdout
}

/// Checks that the job failed because of a full disk, and that the message contains `parts`.
fn assert_failed_for_a_full_disk(cluster: &Cluster, id: &str, parts: &[&str]) {
    let view = cluster.await_job_end(id);
    assert_eq!(view.state(), "failed", "{}", view.0);
    assert_eq!(view.0["failure"]["code"], "disk-full", "{}", view.0);
    let waited = cluster.vivat(&["job", "wait", id]);
    assert_eq!(waited.status.code(), Some(1), "{}", describe(&waited));
    let stderr = String::from_utf8_lossy(&waited.stderr);
    for part in parts {
        assert!(stderr.contains(part), "{part}: {stderr}");
    }
}

fn assert_alive(worker: &mut Process) {
    let ended = worker.exit_status();
    assert!(ended.is_none(), "{ended:?}\n{}", worker.log_tail());
}

#[test]
fn a_worker_whose_disk_is_full_says_so_and_another_does_its_work() {
    let Some(disk) = small_disk(8 * MIB) else {
        return;
    };
    let cluster = Cluster::start(NO_WORKERS);
    // A worker that has announced a full disk gets no task. So the disk fills while both hold one.
    let start = |name, dir| {
        let orders = Orders::at(&cluster.path(&format!("{name}.orders")));
        orders.give(&["segment-create wait"]);
        let start = Start {
            orders: Some(orders.clone()),
            ..Start::at(name, dir)
        };
        (start.spawn(&cluster), orders)
    };
    let (mut full, full_orders) = start("full", disk.path().join("worker"));
    let (mut roomy, roomy_orders) = start("roomy", cluster.path("roomy"));
    await_workers(&cluster, 2);

    cluster.write_words("words.txt", MIB, 61);
    let job = Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: 64 * 1024,
        reducers: 4,
        key: None,
    };
    let id = cluster.submit(&job);
    await_true("a map on the small disk", || {
        full_orders.is_struck("segment-create")
    });
    assert!(disk.fill().expect("it is empty") > 0);
    full_orders.clear();
    roomy_orders.clear();
    let view = cluster.await_success(&id);
    assert!(view.attempts("failed") > 0, "no attempt failed: {}", view.0);
    assert_accounted(&view);
    assert_same_as_oracle(&cluster, &job);
    let mount = disk.path().to_string_lossy().into_owned();
    let place = format!("{mount}/worker");
    let logged = full.log();
    for part in [
        "no space left for ",
        &place,
        &format!("on the disk at {mount}"),
    ] {
        assert!(logged.contains(part), "{part}: {}", full.log_tail());
    }
    assert_alive(&mut full);
    assert_alive(&mut roomy);
    let status = cluster.await_status("the same workers", |status| status.workers_live() == 2);
    assert_eq!(status.workers_lost(), 0, "{}", status.0);

    disk.free().expect("it was filled");
    roomy.kill();
    cluster.assert_serves_another_job();
}

#[test]
fn a_job_too_large_for_the_only_workers_disk_fails_and_the_next_one_runs() {
    let Some(disk) = small_disk(4 * MIB) else {
        return;
    };
    let cluster = Cluster::start(NO_WORKERS);
    let dir = disk.path().join("worker");
    let mut worker = Start::at("small", dir.clone()).spawn(&cluster);
    await_workers(&cluster, 1);
    cluster.write_words("words.txt", 12 * MIB, 62);
    let id = submit_grep(&cluster, &cluster.path("out"));
    // Checked during the whole job: free space never falls below the reserve of 1 %, except
    // for a few small files.
    let mut least_free = u64::MAX;
    cluster.await_job_end_while(&id, || {
        let free = statvfs(disk.path()).expect("it is mounted");
        least_free = least_free.min(free.f_bavail * free.f_frsize);
    });
    assert!(least_free >= 32 * 1024, "{least_free} bytes were left");
    let place = dir.to_string_lossy();
    assert_failed_for_a_full_disk(&cluster, &id, &["no space left for a", &place, "MiB free"]);
    assert!(
        !cluster.path("out").exists(),
        "the failed job left an output"
    );
    await_true("the failed job's files are gone", || {
        listing(&dir.join("segments")).is_empty()
    });
    assert_alive(&mut worker);
    cluster.assert_serves_another_job();
}

#[test]
fn an_output_that_finds_no_room_fails_the_job_and_leaves_nothing() {
    let Some(disk) = small_disk(2 * MIB) else {
        return;
    };
    let cluster = Cluster::start(NO_WORKERS);
    let mut worker = Start::at("worker", cluster.path("worker")).spawn(&cluster);
    await_workers(&cluster, 1);
    cluster.write_words("words.txt", 4 * MIB, 63);
    let out = disk.path().join("out");
    let id = submit_grep(&cluster, &out);
    let mount = disk.path().to_string_lossy().into_owned();
    assert_failed_for_a_full_disk(&cluster, &id, &["output", &mount, "MiB free"]);
    await_true("no file is left on the disk", || {
        listing(disk.path()).is_empty()
    });
    assert_alive(&mut worker);

    cluster.write_words("words.txt", MIB / 2, 64);
    let id = submit_grep(&cluster, &out);
    cluster.await_success(&id);
    assert!(
        output_bytes(&out) == grep_oracle(&cluster),
        "the output differs from the oracle's"
    );
    assert_eq!(listing(disk.path()), ["out"]);
}

/// The segment files of finished maps on a worker's disk.
fn segments_of(worker_dir: &Path, job: &str) -> Vec<PathBuf> {
    let dir = worker_dir.join("segments").join(job);
    let names = listing(&dir).into_iter();
    names
        .filter(|name| name.ends_with(".seg"))
        .map(|name| dir.join(name))
        .collect()
}

/// Has so many reduces that some have fetched nothing when segments are damaged.
fn job_of_many_reduces() -> Job {
    Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: 16 * 1024,
        reducers: 24,
        key: None,
    }
}

#[test]
fn segments_damaged_while_they_are_fetched_are_made_again_and_no_others() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.write_words("words.txt", MIB / 4, 65);
    let job = job_of_many_reduces();
    let (id, held) = cluster.submit_amid_reduces(&job);
    let damaged_at = jiff::Timestamp::now();
    let (one, other) = (cluster.path("worker-0"), cluster.path("worker-1"));
    let (ones, others) = (segments_of(&one, &id), segments_of(&other, &id));
    assert!(!ones.is_empty() && !others.is_empty());
    // Damages the whole file, so that the next fetch of any partition notices it.
    let mut bytes = fs::read(&ones[0]).expect("it is there");
    for byte in bytes.iter_mut().skip(64).step_by(16) {
        *byte ^= 1;
    }
    fs::write(&ones[0], &bytes).expect("it can be written");
    let file = fs::File::options().write(true).open(&others[0]);
    file.and_then(|file| file.set_len(100))
        .expect("it can be cut");
    held.release();

    let view = cluster.await_success(&id);
    assert!(view.finished_at() > damaged_at, "too late: {}", view.0);
    assert_accounted(&view);
    let again = view.attempts("reruns_of_completed");
    assert_eq!(again, 2, "two segments were damaged: {}", view.0);
    let status = cluster.await_status("no worker is blamed", |status| status.workers_live() == 2);
    assert_eq!(status.workers_lost(), 0, "{}", status.0);
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

/// Kills a worker during the reduces, lets `treat` change its disk, and starts it again. The
/// number of maps that run again must equal what `treat` returns.
fn reruns_after(treat: impl FnOnce(&Path, &str) -> u64) {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.write_words("words.txt", MIB / 4, 66);
    let job = job_of_many_reduces();
    let (id, held) = cluster.submit_amid_reduces(&job);
    let killed_at = jiff::Timestamp::now();
    cluster.kill_worker(0);
    let lost = treat(&cluster.path("worker-0"), &id);
    cluster.restart_worker(0);
    held.release();

    let view = cluster.await_success(&id);
    assert!(view.finished_at() > killed_at, "too late: {}", view.0);
    assert_accounted(&view);
    let again = view.attempts("reruns_of_completed");
    assert_eq!(
        again, lost,
        "as many maps must run again as outputs were lost: {}",
        view.0
    );
    assert_same_as_oracle(&cluster, &job);
    cluster.assert_serves_another_job();
}

#[test]
fn a_worker_that_returns_with_an_empty_disk_costs_what_it_held_and_no_more() {
    reruns_after(|dir, job| {
        let lost = segments_of(dir, job).len();
        assert!(lost > 0, "the worker had no segments");
        fs::remove_dir_all(dir).expect("its process is gone");
        u64::try_from(lost).expect("few")
    });
}

#[test]
fn a_worker_that_returns_without_some_segments_costs_those_alone() {
    reruns_after(|dir, job| {
        let segments = segments_of(dir, job);
        assert!(
            segments.len() > 1,
            "the worker had only {} segment",
            segments.len()
        );
        fs::remove_file(&segments[0]).expect("its process is gone");
        1
    });
}

#[test]
fn a_map_without_a_record_is_not_made_again_when_its_worker_returns() {
    let mut cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    // One word, followed by many splits without any.
    let mut text = b"word ".to_vec();
    text.resize(MIB, b'\n');
    fs::write(cluster.path("words.txt"), text).expect("the test owns it");
    let job = Job {
        split_bytes: 64 * 1024,
        ..job_of_many_reduces()
    };
    let (id, held) = cluster.submit_amid_reduces(&job);
    let killed_at = jiff::Timestamp::now();
    cluster.kill_worker(0);
    cluster.restart_worker(0);
    held.release();
    let view = cluster.await_success(&id);
    assert!(view.finished_at() > killed_at, "too late: {}", view.0);
    assert_eq!(view.map("total"), 16, "{}", view.0);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_same_as_oracle(&cluster, &job);
}
