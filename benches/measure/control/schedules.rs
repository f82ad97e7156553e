//! What idle schedules cost the leader, how late a run starts beside them, and what keys take.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use rustix::thread::disable_transparent_huge_pages;
use tokio::runtime::Builder;
use vivat_client::LeaderClient;
use vivat_core::limits::{KEPT_KEYS_MAX, SCHEDULES_MAX};
use vivat_core::state::{KeptKeys, KeyHash};
use vivat_shared::caller::Caller;
use vivat_shared::details::{Details, ScheduledRun};
use vivat_shared::ids::JobId;
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};
use vivat_shared::schedule::{Missed, ScheduleSpec, Trigger};
use vivat_shared::submission::Submission;

use super::{processor_time, verdict, write_lines};
use crate::figures::Times;
use crate::harness::{Cluster, Setup};
use crate::memory::resident_kib;
use crate::options::Options;
use crate::scale::Scaled;

const KEYS: Scaled<usize> = Scaled::new(KEPT_KEYS_MAX, 1_000);
const KEY_OWNERS: u64 = 5;
const KEYS_GOAL_MIB: u64 = 100;
const SCHEDULES: Scaled<usize> = Scaled::new(SCHEDULES_MAX, 10);
const PUTS_AT_ONCE: usize = 64;
const IDLE_SECONDS: Scaled<u64> = Scaled::new(30, 1);
const IDLE_GOAL_PERCENT: f64 = 1.0;
const RUNS: Scaled<usize> = Scaled::new(30, 1);
const RUNS_DEADLINE: Duration = Duration::from_secs(180);
const DELAY_GOAL: Duration = Duration::from_secs(1);

/// Measures all three.
pub fn run(_options: &Options) {
    keys();
    println!(
        "{} schedules, 3 masters, 2 workers of 1 slot",
        SCHEDULES.get()
    );
    // Without certificates there are no owners, and so only the quota of the cluster.
    let mut cluster = Cluster::start_as(&Setup {
        plain: true,
        ..Setup::default()
    });
    write_lines(&cluster, "lines.txt", 1);
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime can be made");

    let without = idle_percent(&mut cluster);
    runtime.block_on(async {
        let client = cluster.client();
        stream::iter(0..SCHEDULES.get())
            .for_each_concurrent(PUTS_AT_ONCE, |number| {
                put(&cluster, &client, number, "0 0 29 2 *")
            })
            .await;
    });
    let with = idle_percent(&mut cluster);
    println!("  the idle leader uses {without:.2} % of a core without them, {with:.2} % with them");
    let met = verdict(with - without < IDLE_GOAL_PERCENT);
    println!("  goal: they add under {IDLE_GOAL_PERCENT} %: {met}");

    let delays = runtime.block_on(delays(&cluster));
    delays.print(
        "from the due time to the submission",
        Duration::from_millis(1),
    );
    delays.goal(100, DELAY_GOAL);
}

/// Fills the masters' table of keys in this process, which has their allocator. A million real jobs
/// would take hours.
fn keys() {
    // Masters have no huge pages, which would add their unused parts to the figure.
    let _unknown = disable_transparent_huge_pages(true);
    let pid = u64::from(std::process::id());
    let before_kib = resident_kib(pid);
    let mut keys = KeptKeys::default();
    for number in 0..KEYS.get() as u64 {
        let owner = format!("owner-{}", number % KEY_OWNERS).parse().ok();
        let hash = KeyHash::new(&number.to_string(), b"request");
        keys.insert(owner, hash, number, JobId(number), number);
    }
    let mib = resident_kib(pid).saturating_sub(before_kib) / 1024;
    // The plain programs and the peers of later benchmarks inherit this setting.
    let _unknown = disable_transparent_huge_pages(false);
    let kept: u64 = keys
        .usage(&Caller::Local, 0)
        .iter()
        .map(|usage| usage.keys)
        .sum();
    println!("{kept} keys take {mib} MiB");
    println!(
        "  goal: under {KEYS_GOAL_MIB} MiB: {}",
        verdict(mib < KEYS_GOAL_MIB)
    );
}

fn idle_percent(cluster: &mut Cluster) -> f64 {
    let status = cluster.await_status("a leader", |status| status.leader().is_some());
    let pid = cluster
        .master(status.leader().expect("awaited just now"))
        .id();
    let idle = Duration::from_secs(IDLE_SECONDS.get());
    let before = processor_time(pid);
    std::thread::sleep(idle);
    (processor_time(pid) - before).div_duration_f64(idle) * 100.0
}

/// Makes one of the schedules due every two seconds.
async fn delays(cluster: &Cluster) -> Times {
    let client = cluster.client();
    put(cluster, &client, 0, "*/2 * * * * *").await;
    let began = Instant::now();
    let mut delays = BTreeMap::new();
    while delays.len() < RUNS.get() {
        assert!(began.elapsed() < RUNS_DEADLINE, "too few runs: {delays:?}");
        tokio::time::sleep(Duration::from_secs(1)).await;
        for job in client.list_jobs(0).await.expect("a leader answers") {
            let run = job.details.get::<ScheduledRun>().expect("it is a run");
            delays.insert(
                run.due_ms,
                Duration::from_millis(job.submitted_at_ms - run.due_ms),
            );
        }
    }
    Times::new(delays.into_values().collect())
}

async fn put(cluster: &Cluster, client: &LeaderClient, number: usize, cron: &str) {
    let inputs = vec![InputPattern {
        path: cluster.path("lines.txt").display().to_string(),
        display: "lines.txt".to_owned(),
        visibility: Visibility::Everyone,
    }];
    let steps = vec![StepSpec::once("word-count", 1)];
    let job = JobSpec::new(inputs, steps, OutputLocation::Dataset { name: None });
    let spec = ScheduleSpec {
        name: format!("schedule-{number}"),
        trigger: Trigger::Cron(cron.to_owned()),
        zone: Some("Europe/Berlin".to_owned()),
        missed: Missed::Last,
        submission: Submission::of_spec(&job),
        job,
        details: Details::default(),
        line: String::new(),
    };
    client.schedules().put(&spec).await.expect("it is valid");
}
