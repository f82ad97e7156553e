//! An error, a panic, a kill and a pause at every step in which a worker handles files or
//! reports (S2, S4, S7, L1, L7).
//!
//! Most failpoints are hit four times in one job, because its tasks have four attempts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use vivat_testkit::failpoints::{Orders, once, points_in};
use vivat_testkit::seeds::runs_all_cases;

use crate::faults::{assert_accounted, await_true};
use crate::harness::{Cluster, JobView, Shape, describe, output_bytes, vivat};
use crate::own_workers::{Pair, Start, listing};

const MAP_POINTS: [&str; 10] = [
    "plan-send",
    "plan-done",
    "spill-create",
    "spill-written",
    "spill-read",
    "run-write",
    "run-rename",
    "segment-create",
    "segment-renamed",
    "map-done",
];
const REDUCE_POINTS: [&str; 10] = [
    "memo-write",
    "staging-create",
    "segment-serve",
    "source-open",
    "part-create",
    "part-write",
    "part-sync",
    "staging-sync",
    "part-done",
    "report-send",
];
const COMMIT_POINTS: [&str; 11] = [
    "report-answered",
    "commit-begin",
    "file-link",
    "files-linked",
    "manifest-write",
    "success-write",
    "output-show",
    "tree-move",
    "tree-exchange",
    "output-sync",
    "old-delete",
];
/// Only jobs with `close` attempts reach these; `sort_jobs` tests them.
pub const ROUND_POINTS: [&str; 2] = ["broadcast-write", "close-done"];
const BLOCK_POINT: &str = "block-serve";
/// They happen in this order, each once.
pub const ACTIONS: [&str; 4] = ["error", "panic", "kill", "sleep=300"];
/// How many of them precede the pause.
const HARMFUL_ACTIONS: usize = 3;

const JOBS_MAX: usize = 5;
const MIB: usize = 1024 * 1024;

const REDUCERS: &str = "3";
const GREP: [&str; 3] = ["grep", "-p", "pattern=.*"];

/// A cluster whose workers follow failpoint orders.
struct Bench {
    cluster: Cluster,
    orders: Orders,
    pair: Pair,
    split_size: &'static str,
    oracle: Vec<u8>,
}

impl Bench {
    /// Starts the cluster. Maps spill if their splits are larger than 1 MiB.
    fn start(input_bytes: usize, split_size: &'static str) -> Self {
        let cluster = Cluster::start(Shape {
            masters: 1,
            workers: 0,
            slots: 1,
        });
        let orders = Orders::at(&cluster.path("orders"));
        let pair = Pair::start_as(&cluster, |name| Start {
            // Little memory, so that maps spill.
            args: &["--memory", "1MiB"],
            orders: Some(orders.clone()),
            ..Start::at(name, cluster.path(name))
        });
        cluster.write_words("words.txt", input_bytes, 71);
        let more = ["words.txt", "--reducers", REDUCERS];
        let args = [&["run", "--sequential"], &GREP[..], &more].concat();
        let oracle = vivat(cluster.dir(), None, &args);
        assert!(oracle.status.success(), "{}", describe(&oracle));
        Self {
            cluster,
            orders,
            pair,
            split_size,
            oracle: oracle.stdout,
        }
    }

    fn submit(&self) -> String {
        let more = [
            "words.txt",
            "--reducers",
            REDUCERS,
            "--split-size",
            self.split_size,
            "--output",
            "out",
            "--overwrite",
        ];
        let args = [&["submit"], &GREP[..], &more].concat();
        self.cluster.submit_line(&args)
    }

    /// Restarts workers that ended, until the job ends. Returns how many restarts that took.
    fn await_end(&mut self, id: &str) -> (JobView, usize) {
        let mut deaths = 0;
        let view = self.cluster.await_job_end_while(id, || {
            deaths += self.pair.restart_the_dead(&self.cluster);
        });
        (view, deaths)
    }

    /// Makes these actions happen at one failpoint, in as many jobs as that takes. After a
    /// crash, a job may not reach the failpoint again, or not at all if one worker does all
    /// the work.
    fn strike(&mut self, point: &str, actions: &[&str]) {
        let orders: Vec<String> = actions.iter().map(|action| once(point, action)).collect();
        self.orders.give(&orders);
        let mut all_deaths = 0;
        for _ in 0..JOBS_MAX {
            let id = self.submit();
            let (view, deaths) = self.await_end(&id);
            all_deaths += deaths;
            assert_eq!(view.state(), "succeeded", "{point}: {}", view.0);
            assert_accounted(&view);
            self.assert_output(&id, point);
            if self.orders.struck() == orders {
                break;
            }
        }
        assert_eq!(self.orders.struck(), orders, "{point} was not hit");
        self.orders.clear();
        let kills = actions.contains(&"kill");
        assert!(all_deaths > 0 || !kills, "{point}: no worker died");
    }

    /// Checks that the output is this job's, equals the oracle's, and that no other files are
    /// left in or beside it (S2).
    fn assert_output(&self, id: &str, point: &str) {
        let out = self.cluster.path("out");
        assert!(
            output_bytes(&out) == self.oracle,
            "{point}: the output differs from the oracle's"
        );
        let whole = [
            "_SUCCESS",
            "_manifest.json",
            "part-00000",
            "part-00001",
            "part-00002",
        ];
        assert_eq!(listing(&out), whole, "{point}");
        let manifest = fs::read_to_string(out.join("_manifest.json")).expect("it was listed");
        let manifest: serde_json::Value = serde_json::from_str(&manifest).expect("it is JSON");
        assert_eq!(
            manifest["job_id"], id,
            "{point}: the output is another job's"
        );
        let names = listing(self.cluster.dir());
        let hidden: Vec<_> = names.iter().filter(|name| name.starts_with('.')).collect();
        assert!(
            hidden.is_empty(),
            "{point}: left beside the output: {hidden:?}"
        );
    }

    /// Checks that no files of any job are left on the workers.
    fn assert_nothing_left(&self) {
        await_true("no files of jobs are left", || {
            self.pair.starts.iter().all(|Start { dir, .. }| {
                let kept = ["segments", "staging"].map(|kind| listing(&dir.join(kind)));
                // Each slot keeps its own directory, which must be empty.
                let scratch = dir.join("scratch");
                let mut slots = listing(&scratch).into_iter();
                kept.iter().all(Vec::is_empty)
                    && slots.all(|slot| listing(&scratch.join(slot)).is_empty())
            })
        });
    }
}

fn strike_all(mut bench: Bench, points: &[&str]) {
    let id = bench.submit();
    bench.cluster.await_success(&id);
    bench.assert_output(&id, "no point");
    for (turn, point) in points.iter().enumerate() {
        // In the gate, the points take turns with the actions that do harm.
        let harmful = &ACTIONS[turn % HARMFUL_ACTIONS..][..1];
        bench.strike(point, if runs_all_cases() { &ACTIONS } else { harmful });
    }
    bench.assert_nothing_left();
    bench.cluster.assert_serves_another_job();
}

#[test]
fn every_step_of_plan_and_map_may_fail_panic_or_kill_and_the_job_is_whole() {
    strike_all(Bench::start(2 * MIB, "1MiB"), &MAP_POINTS);
}

#[test]
fn every_step_of_shuffle_and_reduce_may_fail_panic_or_kill_and_the_job_is_whole() {
    strike_all(Bench::start(MIB / 2, "32KiB"), &REDUCE_POINTS);
}

#[test]
fn every_step_of_commit_may_fail_panic_or_kill_and_the_output_is_shown_once() {
    strike_all(Bench::start(MIB / 8, "32KiB"), &COMMIT_POINTS);
}

#[test]
fn serving_a_block_may_fail_panic_or_kill_and_its_reader_gets_the_bytes() {
    let mut bench = Bench::start(MIB, "1MiB");
    let put = [
        "data",
        "put",
        "words",
        "words.txt",
        "--block-size",
        "200KiB",
    ];
    bench.cluster.run(&put);
    let words = fs::read(bench.cluster.path("words.txt")).expect("the test wrote it");
    for action in ACTIONS {
        bench.orders.add_once(BLOCK_POINT, action);
        let output = bench.cluster.vivat(&["data", "cat", "words"]);
        assert!(output.status.success(), "{action}: {}", describe(&output));
        assert!(output.stdout == words, "{action}: the data differs");
        assert_eq!(bench.orders.struck(), [once(BLOCK_POINT, action)]);
        bench.orders.clear();
        if action == "kill" {
            bench.pair.restart_the_dead(&bench.cluster);
        }
    }
    bench.cluster.assert_serves_another_job();
}

#[test]
fn no_place_in_the_sources_is_left_out() {
    let mut found = BTreeSet::new();
    for dir in ["worker/src", "engine/src", "files/src"] {
        found.extend(points_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join(dir)));
    }
    let tried = [
        &MAP_POINTS[..],
        &REDUCE_POINTS,
        &COMMIT_POINTS,
        &ROUND_POINTS,
        &crate::delta_loads::POINTS,
        &[
            BLOCK_POINT,
            crate::leaving::COPY_POINT,
            crate::leaving::ANSWER_POINT,
        ],
        &[crate::sql_stages::POINT, crate::half_broken::DISK_POINT],
    ]
    .concat();
    let tried: BTreeSet<String> = tried.into_iter().map(str::to_owned).collect();
    assert_eq!(found, tried);
}
