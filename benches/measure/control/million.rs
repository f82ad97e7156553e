//! A job with a million tasks: measures the leader's memory, restarts of a master during the job,
//! and whether snapshots hold anything up.
//!
//! How much a task takes in the state and in a snapshot is checked by a test of the core.

use std::thread;
use std::time::{Duration, Instant};

use super::{cluster, submit_noops, verdict, write_lines};
use crate::harness::{Cluster, JobView};
use crate::memory::peak_kib;
use crate::options::Options;
use crate::pair::{Outcome, Pair};
use crate::scale::Scaled;

const TASKS: Scaled<usize> = Scaled::new(1_000_000, 2_000);
const PARTITIONS: &str = "8";
const MEMORY_GOAL_KIB: u64 = 256 * 1024;
const RESTART_GOAL: Duration = Duration::from_secs(1);
const SNAPSHOT_GOAL_US: u64 = 2_000_000;
/// The shortest time after which a follower would stand for election.
const ELECTION_MIN_US: u64 = 300_000;
/// Numbers of completed maps at which a master is restarted.
const RESTARTS_AT: Scaled<[u64; 2]> = Scaled::new([250_000, 750_000], [500, 1_500]);
/// How often the job is polled. Each poll is a process.
const LOOK: Duration = Duration::from_millis(250);
const JOB_DEADLINE: Duration = Duration::from_secs(900);

/// Runs the job, and prints what it cost each master.
pub fn run(_options: &Options) {
    let tasks = TASKS.get();
    println!("a job of {tasks} tasks and {PARTITIONS} partitions, 3 masters, 2 workers");
    let mut cluster = cluster();
    let (took, restarts) = run_maps(&mut cluster);
    for (count, took) in RESTARTS_AT.get().into_iter().zip(restarts) {
        println!(
            "  restart of a master at {count} maps: {:.2} s {}",
            took.as_secs_f64(),
            verdict(took <= RESTART_GOAL)
        );
    }
    let rate = tasks as f64 / took.as_secs_f64();
    println!("  all maps after {:.1} s, {rate:.0}/s", took.as_secs_f64());
    for seat in 0..3 {
        paces(&cluster, seat);
        let kib = peak_kib(cluster.master(seat).id().into());
        let met = verdict(kib <= MEMORY_GOAL_KIB);
        println!("  memory of seat {seat}, at most: {} MiB {met}", kib / 1024);
    }
}

/// Returns the times of the job's maps, each on a new cluster, and the highest peak of a master.
pub fn compare(pair: &Pair) -> [Outcome; 2] {
    let mut peaks_kib = [0; 2];
    let outcomes = pair.in_turn(|side, _| {
        let mut cluster = pair.cluster(side);
        let (took, _) = run_maps(&mut cluster);
        for seat in 0..3 {
            peaks_kib[side] = peaks_kib[side].max(peak_kib(cluster.master(seat).id().into()));
        }
        took
    });
    Outcome::with_peaks(outcomes, peaks_kib)
}

/// Submits the job, restarts a follower twice amid it, and waits for the maps. Returns the time of
/// all that, and of each restart.
fn run_maps(cluster: &mut Cluster) -> (Duration, [Duration; 2]) {
    write_lines(cluster, "lines.txt", TASKS.get());
    let began = Instant::now();
    let job = submit_noops(cluster, "out", PARTITIONS);
    let restarts = RESTARTS_AT.get().map(|count| {
        let reached = |job: &JobView| job.map("completed") >= count;
        await_maps(cluster, &job, began, &reached);
        restart_follower(cluster)
    });
    let done = |job: &JobView| job.map("completed") == job.map("total");
    await_maps(cluster, &job, began, &done);
    (began.elapsed(), restarts)
}

/// Prints a master's figures about its snapshots, and the longest time without a message from its
/// leader. For the leader itself, that is 0.
fn paces(cluster: &Cluster, seat: usize) {
    let longest = |name: &str| cluster.metric(seat, name).unwrap_or(0);
    let (written, silence) = (
        longest("snapshot_written_longest_us"),
        longest("leader_silence_longest_us"),
    );
    println!(
        "  seat {seat}: {} snapshots since its start, the slowest written in {} ms {}, its state \
         copied in {} ms; longest without a word of the leader {} ms {}",
        longest("snapshots_written"),
        written / 1000,
        verdict(written <= SNAPSHOT_GOAL_US),
        longest("snapshot_copied_longest_us") / 1000,
        silence / 1000,
        verdict(silence <= ELECTION_MIN_US),
    );
}

/// Waits until the maps of a job have come as far as wanted.
pub fn await_maps(
    cluster: &Cluster,
    job: &str,
    began: Instant,
    reached: &dyn Fn(&JobView) -> bool,
) {
    loop {
        let view = cluster.await_job(job, "an answer", |_| true);
        let is_planned = view.map("total") > 0;
        if is_planned && reached(&view) {
            return;
        }
        assert!(!view.is_final(), "{job} ended before: {}", view.0);
        assert!(
            began.elapsed() < JOB_DEADLINE,
            "{job} does not end: {}",
            view.0
        );
        thread::sleep(LOOK);
    }
}

/// Restarts a follower. Returns the time from its start until it answers and has caught up.
fn restart_follower(cluster: &mut Cluster) -> Duration {
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    let leader = status.leader().expect("awaited just now");
    let seat = (leader + 1) % 3;
    cluster.kill_master(seat);
    let began = Instant::now();
    cluster.restart_master(seat);
    cluster.await_status_of(seat, "the restarted master with the others", |status| {
        status.masters_reachable() == 3 && status.is_caught_up()
    });
    began.elapsed()
}
