//! Compares the times that Vivat shows with those seen from outside: by the clock, and by the
//! kernel's count of processor time.

use std::fs;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;

use crate::each::write;
use crate::harness::{Cluster, Extras, JobView, Shape, Ui, parse};
use crate::timeline::timeline;

pub const ONE_SLOT: Shape = Shape {
    masters: 1,
    workers: 1,
    slots: 1,
};
const MAPS: usize = 24;
const OUTAGE: Duration = Duration::from_secs(20);
/// How far the timeline may be from the clock.
const ERROR_MS: i64 = 1_000;
/// On a busy machine, an attempt may really take this much longer than its command.
const OVERHEAD_MS_MAX: i64 = 8_000;
/// Each map prints its attempt, and when it began and ended. To store its log it needs a leader.
const STAMPS: &str = "-pmapper=began=$(date +%s%3N); sleep 0.7; echo done >&2; \
    echo $mapreduce_task_attempt_id $began $(date +%s%3N)";

fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

fn number(value: &Value) -> i64 {
    value
        .as_i64()
        .unwrap_or_else(|| panic!("{value} is no number"))
}

/// Freezes two masters amid a job. They are counted from the leader's seat.
fn assert_timeline_follows_the_clock(frozen: [usize; 2]) {
    let mut cluster = Cluster::start(Shape {
        masters: 3,
        workers: 2,
        slots: 1,
    });
    write(cluster.dir(), "lines", "a\n".repeat(MAPS));
    let leader = cluster
        .await_status("a leader", |status| status.is_serving())
        .leader()
        .expect("it serves");
    let held = cluster.hold_maps();
    let job = cluster.submit_line(&[
        "submit",
        "exec",
        "lines",
        "-pshell=true",
        STAMPS,
        "--split-size=2",
        "--speculation=off",
    ]);
    held.await_each(&cluster);
    held.release();

    let seats = frozen.map(|offset| (leader + offset) % 3);
    for seat in seats {
        cluster.master(seat).pause();
    }
    let frozen_ms = now_ms();
    std::thread::sleep(OUTAGE);
    let thawed_ms = now_ms();
    for seat in seats {
        cluster.master(seat).resume();
    }
    let ended = cluster.await_success(&job);

    let ui = Ui::start(&cluster);
    let shown = ui.json(&format!("/jobs/{job}?format=json"));
    let submitted: Timestamp = shown["submitted_at"]
        .as_str()
        .and_then(|time| time.parse().ok())
        .expect("a time");
    let clock_ms = |since: &Value| submitted.as_millisecond() + number(since);
    assert!(
        (clock_ms(&shown["end_ms"]) - ended.finished_at().as_millisecond()).abs() < ERROR_MS,
        "{shown}"
    );

    let changes = shown["leaders"].as_array().expect("a list");
    let outage = changes
        .iter()
        .max_by_key(|change| number(&change["outage_ms"]))
        .expect("an outage");
    let until_ms = clock_ms(&outage["at_ms"]);
    let from_ms = until_ms - number(&outage["outage_ms"]);
    assert!(
        (from_ms - frozen_ms).abs() < ERROR_MS && until_ms > thawed_ms - ERROR_MS,
        "{from_ms}..{until_ms}, not {frozen_ms}..{thawed_ms}"
    );
    assert!(ui.page(&format!("/jobs/{job}")).contains("class='outage'"));

    assert_maps_are_in_place(&cluster, &job, submitted);
}

/// Compares each map's bar with the times that its command has printed.
fn assert_maps_are_in_place(cluster: &Cluster, job: &str, submitted: Timestamp) {
    let rows = timeline(cluster, job);
    let stamps = String::from_utf8(cluster.run(&["job", "output", job])).expect("text");
    assert_eq!(stamps.lines().count(), MAPS);
    for line in stamps.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (task, attempt) = words[0].rsplit_once('.').expect("an id");
        let row = rows
            .iter()
            .find(|row| row["task"] == task && row["attempt"].as_u64() == attempt.parse().ok())
            .expect("its row");
        let [began_ms, ended_ms] = [1, 2].map(|at| words[at].parse::<i64>().expect("a time"));
        let from_ms = submitted.as_millisecond() + number(&row["ran_from_ms"]);
        let until_ms = from_ms + number(&row["ran_ms"]);
        assert!(
            from_ms - ERROR_MS < began_ms && ended_ms < until_ms + ERROR_MS,
            "{line}: {from_ms}..{until_ms}"
        );
        assert!(
            until_ms - from_ms < ended_ms - began_ms + OVERHEAD_MS_MAX,
            "it did not work through the outage: {row}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn timeline_follows_the_clock_when_both_followers_freeze() {
    assert_timeline_follows_the_clock([1, 2]);
}

#[test]
fn timeline_follows_the_clock_when_the_leader_and_a_follower_freeze() {
    assert_timeline_follows_the_clock([0, 1]);
}

#[test]
fn worker_gets_no_more_credit_than_its_life_and_is_not_busy_after_it() {
    let mut cluster = Cluster::start_with(
        Shape {
            workers: 0,
            ..ONE_SLOT
        },
        &Extras::short_lease(),
    );
    write(cluster.dir(), "lines", "a\n".repeat(2_000));
    let born_ms = now_ms();
    let worker = cluster.add_worker();
    let start = |cluster: &Cluster| {
        let job = cluster.submit_line(&[
            "submit",
            "exec",
            "lines",
            "-pmapper=sleep 0.1",
            "--split-size=2",
        ]);
        cluster.await_job(&job, "maps queue on the worker", |view| {
            view.map("completed") >= 20 && view.map("running") > 1
        });
        job
    };
    cluster.run(&["job", "cancel", &start(&cluster)]);
    start(&cluster);
    let ui = Ui::start(&cluster);
    let page = || Some(ui.page("/workers/worker-1"));
    cluster.poll("a busy slot", page, |page| page.contains(">1 of 1<"));
    cluster.kill_worker(worker);
    let lived_ms = now_ms() - born_ms;

    let page = cluster.poll("its loss", page, |page| page.contains("It was lost"));
    assert!(page.contains(">0 of 1<") && !page.contains(" %<"), "{page}");
    let members = parse(&cluster.vivat(&["cluster", "credit", "-o=json"]));
    let given_ms: i64 = members
        .as_array()
        .unwrap()
        .iter()
        .map(|member| number(&member["given_ms"]))
        .sum();
    assert!(
        (4_000..=lived_ms).contains(&given_ms),
        "{members} in {lived_ms} ms"
    );
}

/// Returns the kernel's processor time of a process and of all its descendants, dead or alive.
fn kernel_ms(pid: &str) -> i64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_whitespace();
    let ticks: i64 = fields.skip(11).take(4).flat_map(str::parse::<i64>).sum();
    let lists = glob::glob(&format!("/proc/{pid}/task/*/children")).expect("a pattern");
    let children: String = lists.flatten().flat_map(fs::read_to_string).collect();
    ticks * 10 + children.split_whitespace().map(kernel_ms).sum::<i64>()
}

/// The kernel also counts heartbeats, transfers and the start of processes.
fn assert_close_to_the_kernel(job: &JobView, kernel_ms: i64) {
    let counters = ["map.cpu.us", "reduce.cpu.us"].map(|name| job.0["counters"][name].as_i64());
    let shown_ms = counters.into_iter().flatten().sum::<i64>() / 1_000;
    assert!(
        (kernel_ms * 6 / 10..kernel_ms * 11 / 10).contains(&shown_ms),
        "{shown_ms} ms, but the kernel has {kernel_ms}: {}",
        job.0
    );
}

#[test]
#[ignore = "slow"]
fn processor_time_of_queries_and_commands_is_that_of_the_kernel() {
    const QUERY: &str = "select a, sum(b) from 'rows.csv' group by a";
    const BURN: &str = "i=0; while [ $i -lt 500000 ]; do i=$((i+1)); done";
    let mut cluster = Cluster::start(ONE_SLOT);
    write(
        cluster.dir(),
        "rows.csv",
        format!("a,b\n{}", "x,1\ny,2\n".repeat(1_500_000)),
    );
    write(cluster.dir(), "in/a", "a\n");
    write(cluster.dir(), "in/b", "b\n");
    let (pid, mapper) = (
        cluster.worker(0).id().to_string(),
        format!("-pmapper={BURN}"),
    );
    for line in [
        &["sql", QUERY, "--detach"][..],
        &["each", "in", "--detach", "--", "sh", "-c", BURN],
        &[
            "submit",
            "exec",
            "in",
            "--split-size=2",
            "-pshell=true",
            &mapper,
        ],
    ] {
        let before_ms = kernel_ms(&pid);
        let job = cluster.await_success(&cluster.submit_line(line));
        assert_close_to_the_kernel(&job, kernel_ms(&pid) - before_ms);
    }
}
