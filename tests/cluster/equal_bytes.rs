//! Runs every program on a cluster whose workers, and then whose leaders, die in one job
//! after another. Each time the output equals the oracle's byte for byte (S2, S7).
//!
//! `engine/programs/tests/combinations.rs` tests all combinations of the settings that need
//! no cluster. Here the settings alternate from job to job: the number of reducers, the size
//! of splits, the compression of segments (which differs between workers and changes when one
//! restarts), the point at which a process dies, and whether its segments survive. Workers
//! get the smallest memory limit, so that everything that can spill does.
//!
//! `VIVAT_EQUAL_MIB=64` makes each input 64 MiB instead of 1.5 MiB, and prints a line for
//! each program; `tests/long` uses it.

use std::fs;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use vivat_programs::generate;
use vivat_testkit::failpoints::Orders;

use crate::faults::{assert_ended_after, assert_sound, await_true};
use crate::harness::{Cluster, JobView, Process, Shape, command, describe, output_bytes, parse};
use crate::own_workers::Start;

/// A program with its inputs and flags.
struct Workload {
    program: &'static str,
    inputs: &'static [&'static str],
    flags: &'static [&'static str],
}

const fn workload(
    program: &'static str,
    inputs: &'static [&'static str],
    flags: &'static [&'static str],
) -> Workload {
    Workload {
        program,
        inputs,
        flags,
    }
}

const WORKLOADS: &[Workload] = &[
    workload("word-count", &["words.txt"], &[]),
    workload(
        "grep",
        &["words.txt"],
        &["-p", "pattern=e", "-p", "line-numbers=true"],
    ),
    workload("url-count", &["access.log"], &["-p", "bytes=true"]),
    workload("inverted-index", &["words.txt", "keys.txt"], &[]),
    workload("reverse-links", &["links.tsv"], &[]),
    workload("term-vector", &["words.txt", "keys.txt"], &["-p", "top=50"]),
    workload("distinct", &["keys.txt"], &["-p", "count=true"]),
    workload("sample", &["keys.txt"], &["-p", "fraction=0.5"]),
    workload("sample", &["keys.txt"], &["-p", "count=300"]),
    workload(
        "join",
        &["links.tsv", "pages.tsv"],
        &["-p", "left=*links.tsv", "-p", "right=*pages.tsv"],
    ),
    workload(
        "group-by",
        &["games.csv"],
        &[
            "--format",
            "csv",
            "-p",
            "key=PLAYER_NAME,GAME_DATE",
            "-p",
            "aggregate=count,mean(PTS)",
        ],
    ),
    workload(
        "linear-regression",
        &["games.csv"],
        &[
            "--format",
            "csv",
            "-p",
            "target=PTS",
            "-p",
            "features=MIN,FGA,FTA",
            "-p",
            "categories=POSITION",
        ],
    ),
    workload("sort", &["keys.txt"], &[]),
    workload(
        "sort",
        &["tera.bin"],
        &["--format", "fixed:100", "-p", "key-bytes=10"],
    ),
    workload(
        "validate-sort",
        &["keys.txt"],
        &["-p", "must-be-sorted=false"],
    ),
    workload(
        "exec",
        &["words.txt"],
        &["-p", "mapper=awk '{ print $1 }'", "-p", "reducer=uniq -c"],
    ),
    #[cfg(feature = "wasm")]
    workload("wasm", &["words.txt"], &["-p", WORD_COUNTER]),
    workload(
        "k-means",
        &["letters.txt"],
        &["-p", "k=5", "-p", "rounds=3", "-p", "labelled=true"],
    ),
    workload(
        "mlp-train",
        &["letters.txt"],
        &["-p", "hidden=8", "-p", "epochs=1", "-p", "rounds=2"],
    ),
    workload("mlp-predict", &["letters.txt"], &["-p", MLP_MODEL]),
    workload(
        "linear-predict",
        &["games.csv"],
        &["--format", "csv", "-p", LINEAR_MODEL, "-p", "keep=PTS"],
    ),
];

/// A WebAssembly module and two models from the checkout.
#[cfg(feature = "wasm")]
const WORD_COUNTER: &str = concat!(
    "module=",
    env!("CARGO_MANIFEST_DIR"),
    "/data/examples/count-words.wat"
);
const MLP_MODEL: &str = concat!(
    "model=",
    env!("CARGO_MANIFEST_DIR"),
    "/data/input/letters/model.safetensors"
);
const LINEAR_MODEL: &str = concat!(
    "model=",
    env!("CARGO_MANIFEST_DIR"),
    "/data/expected/linear-regression.csv"
);

const KIB: u64 = 1024;
/// The size of each input file: more than a worker has memory for.
const FILE_BYTES: u64 = 1536 * KIB;
const REDUCERS: [&str; 3] = ["1", "2", "7"];
/// Numbers of splits that a file is cut into.
const LARGE_SPLITS: u64 = 2;
const SMALL_SPLITS: u64 = 48;
/// Time limit for a job or an oracle per MiB of input, far above what they need.
const TIMEOUT_PER_MIB: Duration = Duration::from_secs(30);
/// Arguments for workers. Each start of a worker uses the next entry.
const KINDS: [&[&str]; 3] = [
    &["--memory", "1MiB", "--segment-compression", "lz4"],
    &["--memory", "1MiB", "--segment-compression", "zstd"],
    &["--memory", "1MiB", "--segment-compression", "none"],
];
/// Where in a job a worker dies, and whether its segments are deleted.
const DEATHS: [(&str, bool); 4] = [
    ("map-done", false),
    ("part-done", true),
    ("segment-renamed", true),
    ("part-done", false),
];
/// How many tasks of a job are slowed down, so that its leader can die while it runs.
const PAUSES: usize = 9;

/// The size of each input file.
fn file_bytes() -> u64 {
    asked_mib().map_or(FILE_BYTES, |mib| mib * KIB * KIB)
}

/// The size that `VIVAT_EQUAL_MIB` asks for, if it is set.
fn asked_mib() -> Option<u64> {
    let asked = std::env::var("VIVAT_EQUAL_MIB").ok()?;
    Some(asked.parse().expect("VIVAT_EQUAL_MIB is a number of MiB"))
}

/// Masters, and two workers with different settings that follow failpoint orders.
struct Bench {
    cluster: Cluster,
    orders: Orders,
    starts: Vec<Start>,
    workers: Vec<Process>,
    /// How many workers were started so far.
    started: usize,
    spills: u64,
}

impl Bench {
    fn start(masters: usize) -> Self {
        let cluster = Cluster::start(Shape {
            masters,
            workers: 0,
            slots: 1,
        });
        let orders = Orders::at(&cluster.path("orders"));
        write_inputs(&cluster);
        let mut bench = Self {
            cluster,
            orders,
            starts: Vec::new(),
            workers: Vec::new(),
            started: 0,
            spills: 0,
        };
        for name in ["worker-a", "worker-b"] {
            let start = Start {
                args: bench.next_kind(),
                orders: Some(bench.orders.clone()),
                ..Start::at(name, bench.cluster.path(name))
            };
            bench.workers.push(start.spawn(&bench.cluster));
            bench.starts.push(start);
        }
        let two = bench
            .cluster
            .await_status("both workers", |status| status.workers_live() == 2);
        drop(two);
        bench
    }

    fn next_kind(&mut self) -> &'static [&'static str] {
        self.started += 1;
        KINDS[self.started % KINDS.len()]
    }

    fn submit(&self, round: &Round) -> String {
        let args = [
            &["submit"],
            &round.args()[..],
            &["--output", "out", "--overwrite"],
        ]
        .concat();
        let split_bytes = file_bytes().div_ceil(round.splits).to_string();
        let more = ["--split-size", &split_bytes];
        self.cluster.submit_line(&[&args[..], &more].concat())
    }

    /// Waits for the job's success, with a time limit that grows with its input.
    fn await_success(&self, id: &str) -> JobView {
        let mib = u32::try_from(file_bytes() / (KIB * KIB)).expect("few") + 4;
        let deadline = Instant::now() + TIMEOUT_PER_MIB * mib;
        loop {
            let view = self.cluster.await_job(id, "an answer", |_| true);
            if view.is_final() {
                return self.cluster.await_success(id);
            }
            assert!(Instant::now() < deadline, "{id} does not end: {}", view.0);
            // Each poll starts a process, and more of them would slow the job.
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits for the job's success and compares its output with the oracle's.
    fn assert_equal(&mut self, id: &str, round: &Round) -> JobView {
        let view = self.await_success(id);
        let args = [&["run", "--sequential"], &round.args()[..]].concat();
        let oracle = command(self.cluster.dir()).args(&args).output();
        let oracle = oracle.expect("our binary runs");
        assert!(oracle.status.success(), "{args:?}: {}", describe(&oracle));
        let found = output_bytes(&self.cluster.path("out"));
        assert!(
            found == oracle.stdout,
            "{args:?} {} splits: {} bytes, the oracle has {}",
            round.splits,
            found.len(),
            oracle.stdout.len()
        );
        assert!(
            !found.is_empty(),
            "{args:?}: the output is empty, so this would prove nothing"
        );
        let counters = self.cluster.vivat(&["job", "counters", id, "-o", "json"]);
        let counters = parse(&counters);
        for name in ["map.spills", "shuffle.spilled.bytes"] {
            self.spills += counters[name].as_u64().unwrap_or(0);
        }
        if let Some(mib) = asked_mib() {
            let (program, maps) = (round.workload.program, view.map("total"));
            eprintln!(
                "{program}: {mib} MiB a file, {maps} maps, {} reduces, {} attempts lost: \
                 {} bytes equal the oracle's",
                view.reduce("total"),
                view.attempts("lost"),
                found.len()
            );
        }
        view
    }

    /// Restarts the worker that died, with the next settings. Returns `None` while both run.
    fn bring_back_the_dead(&mut self, without_segments: bool) -> Option<usize> {
        let mut all = self.workers.iter_mut();
        let dead = all.position(|worker| worker.exit_status().is_some())?;
        if without_segments {
            let segments = self.starts[dead].dir.join("segments");
            fs::remove_dir_all(&segments).expect("its process is gone");
        }
        self.starts[dead].args = self.next_kind();
        self.workers[dead] = self.starts[dead].spawn(&self.cluster);
        Some(dead)
    }
}

/// One job: a workload and how it is divided.
struct Round {
    workload: &'static Workload,
    reducers: &'static str,
    /// Splits of each file.
    splits: u64,
}

impl Round {
    /// Neighbours differ in every setting, and over the whole list every pair occurs.
    fn of(number: usize) -> Self {
        Self {
            workload: &WORKLOADS[number],
            reducers: REDUCERS[number % REDUCERS.len()],
            splits: [LARGE_SPLITS, SMALL_SPLITS][number / 2 % 2],
        }
    }

    /// Returns the failpoint at which a process dies. A step with a `close` attempt writes
    /// blocks and never reaches `part-done`, so it gets another one.
    fn point(&self, point: &'static str) -> &'static str {
        match self.workload.program {
            "linear-regression" | "k-means" | "mlp-train" => "map-done",
            _ => point,
        }
    }

    fn args(&self) -> Vec<&'static str> {
        let Workload {
            program,
            inputs,
            flags,
        } = self.workload;
        let reducers = ["--reducers", self.reducers];
        [&[*program], *inputs, *flags, &reducers].concat()
    }
}

#[test]
#[ignore = "slow"]
fn every_program_gives_the_oracles_bytes_while_workers_die_and_return() {
    let mut bench = Bench::start(1);
    let mut reruns = 0;
    for number in 0..WORKLOADS.len() {
        let round = Round::of(number);
        let (point, without_segments) = DEATHS[number % DEATHS.len()];
        let point = round.point(point);
        bench.orders.add_once(point, "kill");
        let id = bench.submit(&round);
        await_true("a worker's death", || {
            bench.bring_back_the_dead(without_segments).is_some()
        });
        assert!(bench.orders.is_struck(point), "no worker died at {point}");
        let view = bench.assert_equal(&id, &round);
        assert!(view.attempts("lost") > 0, "{point}: {}", view.0);
        assert_eq!(view.attempts("failed"), 0, "{point}: {}", view.0);
        reruns += view.attempts("reruns_of_completed");
        bench.orders.clear();
    }
    assert!(reruns > 0, "no map ran again for a lost segment");
    assert!(bench.spills > 0, "nothing spilled");
    bench.cluster.assert_serves_another_job();
}

#[test]
#[ignore = "slow"]
fn every_program_gives_the_oracles_bytes_while_leaders_die() {
    let mut bench = Bench::start(3);
    for number in 0..WORKLOADS.len() {
        // Many tasks, so that the job runs longer than its leader.
        let round = Round {
            splits: SMALL_SPLITS,
            ..Round::of(number)
        };
        let point = round.point(match round.reducers {
            "7" => "part-done",
            _ => "map-done",
        });
        for _ in 0..PAUSES {
            bench.orders.add_once(point, "sleep=300");
        }
        let id = bench.submit(&round);
        await_true("tasks that take a while", || bench.orders.is_struck(point));
        let kill = bench.cluster.kill_leader();
        bench.cluster.await_other_leader(kill);
        let view = bench.assert_equal(&id, &round);
        assert_ended_after(&view, kill.at);
        for field in ["reruns_of_completed", "lost", "failed"] {
            assert_eq!(view.attempts(field), 0, "{field}: {}", view.0);
        }
        bench.orders.clear();
        bench.cluster.restart_master(kill.seat);
        let back = |status: &crate::harness::Status| status.is_caught_up();
        bench
            .cluster
            .await_status("the killed master is back", back);
    }
    assert!(bench.spills > 0, "nothing spilled");
    assert_sound(&bench.cluster);
}

#[test]
fn no_program_of_the_catalogue_is_left_out() {
    for entry in vivat_programs::catalogue() {
        let is_there = WORKLOADS.iter().any(|it| it.program == entry.name);
        assert!(is_there, "{} is in no workload", entry.name);
    }
}

type Generator = fn(u64, u64, &mut dyn Write) -> io::Result<()>;

/// Writes texts with few and with many different words, a log, links and pages, a table, and
/// records of a fixed length.
fn write_inputs(cluster: &Cluster) {
    let generated: [(&str, Generator); 5] = [
        ("words.txt", generate::words),
        ("access.log", generate::access_log),
        ("games.csv", generate::game_logs),
        ("tera.bin", generate::tera),
        ("letters.txt", generate::letters),
    ];
    let file_bytes = file_bytes();
    for (name, generator) in generated {
        let mut content = Vec::new();
        generator(file_bytes, 11, &mut content).expect("memory takes all");
        fs::write(cluster.path(name), content).expect("the test owns it");
    }
    let lines = |count: u64, line: fn(u64) -> String| (0..count).map(line).collect::<String>();
    let scattered = |number: u64| number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    let keys: String = (0..file_bytes / 24)
        .map(|number| format!("{:07} key {}\n", scattered(number), letters(number)))
        .collect();
    let texts = [
        ("keys.txt", keys),
        (
            "links.tsv",
            lines(file_bytes / 40, |line| {
                format!("page-{line}\tpage-{}\tpage-{}\n", line % 997, line % 101)
            }),
        ),
        (
            "pages.tsv",
            lines(500, |line| format!("page-{line}\ttitle of {line}\n")),
        ),
    ];
    for (name, text) in texts {
        fs::write(cluster.path(name), text).expect("the test owns it");
    }
}

/// Returns a word made from a number.
fn letters(mut number: u64) -> String {
    let mut word = String::new();
    while number > 0 || word.is_empty() {
        let letter = u8::try_from(number % 26).expect("below 26");
        word.push(char::from(b'a' + letter));
        number /= 26;
    }
    word
}
