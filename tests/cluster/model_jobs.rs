//! Models that are trained in rounds. Whichever process dies in whichever round, rounds only
//! go forward, and the model equals that of an undisturbed run bit for bit (S2).

use std::cell::Cell;
use std::fs;
use std::time::{Duration, Instant};

use serde_json::Value;
use vivat_testkit::failpoints::Orders;

use crate::harness::{Cluster, DEADLINE, JobView, Shape, describe, output_bytes, vivat};
use crate::own_workers::Pair;

const ROUNDS: u64 = 6;
const SHARDS: usize = 5;
/// Options of the training. Each of them keeps its own state between rounds.
const TRAINING: [&str; 12] = [
    "-p",
    "hidden=12",
    "-p",
    "epochs=3",
    "-p",
    "batch=32",
    "-p",
    "optimizer=adam",
    "-p",
    "scale=true",
    "-p",
    "eta=0.01",
];

/// Masters, and two workers that follow failpoint orders.
struct Bench {
    cluster: Cluster,
    orders: Orders,
    pair: Pair,
}

impl Bench {
    fn start(masters: usize) -> Self {
        let cluster = Cluster::start(Shape {
            masters,
            workers: 0,
            slots: 1,
        });
        let orders = Orders::at(&cluster.path("orders"));
        let pair = Pair::start(&cluster, &orders);
        for shard in 0..SHARDS {
            letters(
                &cluster,
                &format!("train-{shard}.txt"),
                12_000 + 900 * shard,
                shard,
            );
        }
        letters(&cluster, "validate.txt", 8_000, 99);
        Self {
            cluster,
            orders,
            pair,
        }
    }

    fn submit(&self) -> String {
        let rounds = format!("rounds={ROUNDS}");
        let front = ["submit", "mlp-train", "train-*.txt", "--output", "model"];
        let more = ["-p", &rounds, "-p", "validate=validate.txt"];
        self.cluster
            .submit_line(&[&front[..], &TRAINING, &more].concat())
    }

    /// Checks that the job succeeded, that each round is listed once, and that the model
    /// equals the oracle's bit for bit.
    fn assert_trained(&self, job: &str) -> JobView {
        let view = self.cluster.await_success(job);
        let rounds = view.0["rounds"].as_array().expect("rounds are a list");
        let trained = rounds.iter().filter(|round| round["step"] == 1);
        let trained: Vec<&Value> = trained.collect();
        let numbers: Vec<u64> = trained
            .iter()
            .filter_map(|it| it["round"].as_u64())
            .collect();
        assert_eq!(numbers, (0..ROUNDS).collect::<Vec<_>>(), "{}", view.0);
        for metric in [
            "train_error",
            "train_loss",
            "validation_error",
            "validation_loss",
        ] {
            let told = trained
                .iter()
                .filter_map(|it| it["metrics"][metric].as_f64());
            let told: Vec<f64> = told.collect();
            assert_eq!(told.len(), numbers.len(), "{metric}: {}", view.0);
            assert!(told[told.len() - 1] < told[0], "{metric}: {told:?}");
        }
        let rounds = format!("rounds={ROUNDS}");
        let front = ["run", "--sequential", "mlp-train", "train-*.txt"];
        let more = ["-p", &rounds, "-p", "validate=validate.txt"];
        let oracle = vivat(
            self.cluster.dir(),
            None,
            &[&front[..], &TRAINING, &more].concat(),
        );
        assert!(oracle.status.success(), "{}", describe(&oracle));
        assert!(output_bytes(&self.cluster.path("model")) == oracle.stdout);
        view
    }
}

fn letters(cluster: &Cluster, name: &str, bytes: usize, seed: usize) {
    let (bytes, seed) = (bytes.to_string(), seed.to_string());
    let args = ["gen", "letters", "--size", &bytes, "--seed", &seed, name];
    let made = vivat(cluster.dir(), None, &args);
    assert!(made.status.success(), "{}", describe(&made));
}

/// Checks at every poll that step and round only go forward.
struct Forward {
    last: Cell<(u64, u64)>,
}

impl Forward {
    fn new() -> Self {
        Self {
            last: Cell::new((0, 0)),
        }
    }

    fn look(&self, view: &JobView) -> (u64, u64) {
        let number = |field: &str| view.0[field].as_u64().expect("it is a number");
        let now = (number("step"), number("round"));
        assert!(now >= self.last.get(), "{:?}: {}", self.last.get(), view.0);
        self.last.set(now);
        now
    }
}

/// Kills the leader in the given round, and follows the job to its end. Attempts pause at
/// `point`, so that there is time for that.
fn leader_dies(round: u64, point: &str, pauses: usize) {
    let mut bench = Bench::start(3);
    for _ in 0..pauses {
        bench.orders.add_once(point, "sleep=300");
    }
    let forward = Forward::new();
    let id = bench.submit();
    bench.cluster.await_job(&id, "the round", |view| {
        assert!(
            !view.is_final(),
            "the job ended before its leader could be killed"
        );
        forward.look(view) >= (1, round)
    });
    let kill = bench.cluster.kill_leader();
    bench.cluster.await_other_leader(kill);
    let after = Cell::new(0);
    bench.cluster.await_job(&id, "the end", |view| {
        forward.look(view);
        after.set(after.get() + 1);
        view.is_final()
    });
    let view = bench.assert_trained(&id);
    assert!(view.finished_at() > kill.at, "{}", view.0);
    for field in ["reruns_of_completed", "lost", "failed"] {
        assert_eq!(view.attempts(field), 0, "{field}: {}", view.0);
    }
    bench.cluster.assert_serves_another_job();
}

#[test]
#[ignore = "slow"]
fn leader_killed_while_shards_of_a_round_learn_changes_no_bit_of_the_model() {
    // The first maps are slow.
    leader_dies(1, "map-done", 9);
}

#[test]
#[ignore = "slow"]
fn leader_killed_while_a_round_is_closed_changes_no_bit_of_the_model() {
    leader_dies(2, "close-done", 8);
}

#[test]
#[ignore = "slow"]
fn workers_killed_in_several_rounds_change_no_bit_of_the_model() {
    let mut bench = Bench::start(1);
    for point in ["map-done", "part-done", "close-done"] {
        bench.orders.add_once(point, "kill");
    }
    let forward = Forward::new();
    let id = bench.submit();
    let deadline = Instant::now() + DEADLINE;
    loop {
        let view = bench.cluster.show(&id);
        if let Some(view) = &view {
            forward.look(view);
        }
        if view.is_some_and(|view| view.is_final()) {
            break;
        }
        bench.pair.restart_the_dead(&bench.cluster);
        assert!(Instant::now() < deadline, "{id} did not end");
        // Only a pause between two polls, because each starts a process.
        std::thread::sleep(Duration::from_millis(50));
    }
    let struck = bench.orders.struck();
    assert!(struck.len() >= 2, "{struck:?}");
    let view = bench.assert_trained(&id);
    assert_eq!(view.attempts("failed"), 0, "{}", view.0);
    bench.cluster.assert_serves_another_job();
}

#[test]
fn rounds_are_listed_and_drawn_and_the_model_predicts() {
    let bench = Bench::start(1);
    let id = bench.submit();
    bench.assert_trained(&id);
    let table = bench.cluster.run(&["job", "curve", &id]);
    let text = String::from_utf8(table).expect("it is text");
    assert!(text.contains("VALIDATION_ERROR"), "{text}");
    let drawn = bench
        .cluster
        .vivat(&["job", "curve", &id, "--svg", "loss.svg"]);
    assert!(drawn.status.success(), "{}", describe(&drawn));
    let drawing = fs::read_to_string(bench.cluster.path("loss.svg")).expect("it was written");
    assert!(
        drawing.starts_with("<svg") && drawing.contains("validation_error"),
        "{drawing}"
    );
    // A result with a single part can also be named by its directory.
    let args = ["run", "mlp-predict", "validate.txt", "-p", "model=model"];
    let predicted = bench.cluster.run(&args);
    let oracle = vivat(
        bench.cluster.dir(),
        None,
        &[&args[..], &["--sequential"]].concat(),
    );
    assert!(oracle.status.success(), "{}", describe(&oracle));
    assert_eq!(predicted, oracle.stdout);
    let missing = [
        "run",
        "mlp-train",
        "train-0.txt",
        "-p",
        "validate=nowhere.txt",
    ];
    let refused = bench.cluster.vivat(&missing);
    assert_eq!(refused.status.code(), Some(3), "{}", describe(&refused));
}
