//! Measures how many tasks that do nothing run per second, with three durable masters and real
//! workers.

use std::time::{Duration, Instant};

use tokio::runtime::Builder;
use vivat_shared::ids::JobId;

use super::{cluster, median, submit_noops, verdict, write_lines};
use crate::harness::{Cluster, DEADLINE};
use crate::memory::peak_kib;
use crate::options::Options;
use crate::pair::{Outcome, Pair};
use crate::scale::Scaled;

const TASKS: Scaled<usize> = Scaled::new(100_000, 1_000);
const GOAL_PER_S: f64 = 25_000.0;

/// Runs the job, and counts its maps from the first that is done to the last.
pub fn run(options: &Options) {
    let tasks = TASKS.get();
    println!("{tasks} tasks that do nothing, 3 masters, 2 workers of 1 slot");
    let mut cluster = cluster();
    write_lines(&cluster, "lines.txt", tasks);
    let mut rates = Vec::new();
    for turn in 0..options.runs() {
        let job = submit_noops(&cluster, &format!("out-{turn}"), "1");
        let seen = watch(&cluster, &job, Instant::now());
        println!(
            "  {:.0}/s; planned after {:.2} s, maps {:.2} s, job {:.2} s",
            seen.rate,
            seen.planned.as_secs_f64(),
            seen.maps.as_secs_f64(),
            seen.job.as_secs_f64()
        );
        rates.push(seen.rate);
    }
    let rate = median(rates);
    println!(
        "  goal: >= {GOAL_PER_S}/s: {rate:.0} {}",
        verdict(rate >= GOAL_PER_S)
    );
    metrics(&mut cluster);
}

/// Returns the times of all maps, at the rate that was seen.
pub fn compare(pair: &Pair) -> [Outcome; 2] {
    let clusters = pair.clusters();
    for cluster in &clusters {
        write_lines(cluster, "lines.txt", TASKS.get());
    }
    pair.in_turn(|side, run| {
        let job = submit_noops(&clusters[side], &format!("out-{run}"), "1");
        let seen = watch(&clusters[side], &job, Instant::now());
        Duration::from_secs_f64(TASKS.get() as f64 / seen.rate)
    })
}

struct Seen {
    rate: f64,
    planned: Duration,
    maps: Duration,
    job: Duration,
}

/// Follows the job by the leader's stream of its changes.
fn watch(cluster: &Cluster, job: &str, submitted: Instant) -> Seen {
    let job: JobId = job.parse().expect("it is an id");
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime can be made").block_on(async {
        let client = cluster.client();
        let mut changes = client.watch_job(job);
        let (mut first, mut last) = (None, None);
        loop {
            let next = tokio::time::timeout(DEADLINE, changes.next()).await;
            let change = next.expect("the job moves").expect("there is a leader");
            let Some(change) = change else { break };
            let maps = change.job.map;
            let now = (Instant::now(), maps.completed);
            if (1..maps.total).contains(&maps.completed) && first.is_none() {
                first = Some(now);
            }
            if maps.completed == maps.total && maps.total > 0 && last.is_none() {
                last = Some(now);
            }
        }
        // All maps of a short job may end between two changes.
        let (from, before) = first.unwrap_or((submitted, 0));
        let (to, after) = last.expect("the job's maps are done before it ends");
        let maps = to - from;
        Seen {
            rate: f64::from(after - before) / maps.as_secs_f64(),
            planned: from - submitted,
            maps,
            job: submitted.elapsed(),
        }
    })
}

/// Prints the leader's counters, which show what a task costs.
fn metrics(cluster: &mut Cluster) {
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    let leader = status.leader().expect("awaited just now");
    let count = |name: &str| cluster.metric(leader, name).unwrap_or(0);
    println!(
        "  the leader: {} entries, {} commands, {} grants, {} grants refused",
        count("applied_index"),
        count("commands_total"),
        count("attempts_granted_total"),
        count("grants_refused_total")
    );
    let pid = cluster.master(leader).id();
    println!("  the leader's memory: {} MiB", peak_kib(pid.into()) / 1024);
}
