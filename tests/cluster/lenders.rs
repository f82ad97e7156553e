//! What the owner of a machine controls: when a worker takes work, how much bandwidth it
//! uses, and which files it opens. The owner can also ask a process for its health and make a
//! leader step down.

use std::fs;
use std::time::{Duration, Instant};

use jiff::{ToSpan, ZonedDateTime};

use crate::harness::{Cluster, Extras, Job, Shape, describe, parse, words};

const ONE_WORKER: Shape = Shape {
    masters: 1,
    workers: 1,
    slots: 1,
};

fn with_worker_args(args: &[&str]) -> Cluster {
    let extras = Extras {
        worker_args: args.iter().map(|&arg| arg.to_owned()).collect(),
        ..Extras::default()
    };
    Cluster::start_with(ONE_WORKER, &extras)
}

/// The limit that keeps the first worker from taking more work, if any.
fn held_by(cluster: &Cluster) -> Option<String> {
    let output = cluster.vivat(&["node", "list", "-o", "json"]);
    let held_by = output
        .status
        .success()
        .then(|| parse(&output)[0]["held_by"].clone())?;
    held_by.as_str().map(str::to_owned)
}

#[test]
fn worker_takes_nothing_outside_its_hours_and_says_so() {
    let now = ZonedDateTime::now();
    let at = |hours: i64| (&now + hours.hours()).strftime("%H:%M").to_string();
    let hours = format!("{}-{}", at(2), at(4));
    let cluster = with_worker_args(&["--hours", &hours]);
    cluster.poll(
        "the hours hold the worker back",
        || held_by(&cluster),
        |it| it == "hours",
    );
    cluster.write_words("words.txt", 4096, 1);
    let job = cluster.submit(&Job {
        input: "words.txt".to_owned(),
        output: "out".to_owned(),
        split_bytes: 4096,
        reducers: 1,
        key: None,
    });
    let heard = cluster.vivat(&["job", "wait", &job, "--timeout", "2s"]);
    assert_eq!(heard.status.code(), Some(124), "{}", describe(&heard));
    let seen = cluster.show(&job).expect("the master answers");
    assert_eq!(seen.attempts("started"), 0, "{}", seen.0);
    let why = describe(&cluster.vivat(&["job", "why", &job]));
    for words in ["WAITING_FOR_WORKING_HOURS", &hours] {
        assert!(why.contains(words), "{why}");
    }
}

#[test]
fn settings_of_a_worker_are_shown_to_others() {
    let args = ["--hours", "00:00-24:00", "--command-network", "on"];
    let cluster = with_worker_args(&args);
    let shown = cluster.vivat(&["node", "show", "worker-1"]);
    let text = describe(&shown);
    for line in [
        "hours    00:00-00:00, by its own clock",
        "commands a network if",
    ] {
        assert!(text.contains(line), "`{line}` is not in {text}");
    }
    let settings = parse(&cluster.vivat(&["node", "show", "worker-1", "-o", "json"]));
    assert_eq!(settings["settings"]["command_network"], true, "{settings}");
}

#[test]
fn worker_carries_no_more_than_its_bandwidth() {
    const BYTES: usize = 1024 * 1024;
    let cluster = with_worker_args(&["--bandwidth", "256KiB"]);
    fs::write(cluster.path("words"), words::generate(BYTES, 3)).unwrap();
    let began = Instant::now();
    std::thread::scope(|scope| {
        let put = scope.spawn(|| cluster.vivat(&["data", "put", "words", "words"]));
        cluster.poll(
            "the bandwidth limit holds the worker back",
            || held_by(&cluster),
            |it| it == "bandwidth",
        );
        let put = put.join().unwrap();
        assert!(put.status.success(), "{}", describe(&put));
    });
    // This takes four seconds at that rate, less what fits into buffers.
    let took = began.elapsed();
    assert!(took > Duration::from_secs(2), "{BYTES} bytes in {took:?}");
    let read = cluster.vivat(&["data", "cat", "words"]);
    assert!(read.stdout == fs::read(cluster.path("words")).unwrap());
}

#[test]
fn process_tells_whoever_has_its_directory_how_it_is() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    let health = |cluster: &Cluster, dir: &str| {
        let output = cluster.vivat(&["health", "--dir", dir]);
        (output.status.code(), describe(&output))
    };
    for dir in ["master-0", "master-1", "worker-0"] {
        let (code, message) = health(&cluster, dir);
        assert_eq!(code, Some(0), "{dir}: {message}");
    }
    cluster.kill_worker(0);
    assert_eq!(health(&cluster, "worker-0").0, Some(3));
    // Without a majority, a master is alive but not ready, whether it was the leader or a follower.
    for leader in ["0", "1"] {
        cluster.run(&["cluster", "transfer-leader", "--to", leader]);
        cluster.kill_master(1);
        cluster.kill_master(2);
        cluster.poll(
            "the master is not ready",
            || Some(health(&cluster, "master-0").0),
            |it| *it == Some(5),
        );
        let live = cluster.vivat(&["health", "--dir", "master-0", "--live"]);
        assert_eq!(live.status.code(), Some(0), "{}", describe(&live));
        cluster.restart_master(1);
        cluster.restart_master(2);
        cluster.await_status("all masters, caught up", |status| status.is_caught_up());
    }
}

#[test]
fn leader_steps_down_for_whoever_has_its_directory() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    let before = cluster.await_status("a leader", |status| status.leader().is_some());
    let leader = before.leader().unwrap();
    let dir = format!("master-{leader}");
    // On a busy machine, the next leader may be late.
    let stepped = cluster.poll(
        "it steps down",
        || Some(cluster.vivat(&["cluster", "step-down", "--dir", &dir])),
        |output| output.status.success(),
    );
    cluster.await_status("another leader", |status| {
        status.leader().is_some_and(|seat| seat != leader) && status.term() > before.term()
    });
    let log = cluster.master(leader).log();
    let has_handed_over = describe(&stepped).contains("leads now");
    assert_eq!(
        log.contains(r#"method="StepDown""#),
        has_handed_over,
        "{log}"
    );
    // A master that doesn't lead has nothing to hand over. The command still succeeds, so
    // that hooks don't fail.
    cluster.run(&["cluster", "step-down", "--dir", &dir]);
}

#[test]
fn worker_opens_the_files_that_its_owner_names_and_is_given_copies_of_others() {
    let cluster = with_worker_args(&["--files", "/etc/passwd"]);
    let grep = |input: &str| cluster.vivat(&["run", "grep", input, "-p", "pattern=^root"]);
    let open = grep("file:///etc/passwd");
    assert!(open.status.success(), "{}", describe(&open));
    assert!(open.stdout.ends_with(b"\n"), "{}", describe(&open));
    for closed in ["file:///etc/group", "file:///etc/gr*", "file:///no/such"] {
        let refused = grep(closed);
        let message = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert_eq!(refused.status.code(), Some(6), "{closed}: {message}");
        for told in [
            "only these paths to jobs: /etc/passwd",
            "one worker that permits it is enough",
        ] {
            assert!(message.contains(told), "{closed}: {message}");
        }
    }
    let output = format!("file://{}", cluster.path("out").display());
    let job = ["run", "word-count", "file:///etc/passwd", "--output"];
    let refused = cluster.vivat(&[&job[..], &[&output]].concat());
    assert!(!refused.status.success() && !cluster.path("out").exists());
    // The submitter's own file is copied to the worker, and the result is copied back.
    cluster.write_words("words.txt", 16 * 1024, 3);
    let count = ["run", "word-count", "words.txt"];
    let counted = cluster.run(&count);
    let alone = cluster.vivat(&[&count[..], &["--sequential"]].concat());
    assert!(!alone.stdout.is_empty() && counted == alone.stdout);
}

/// A worker refuses what its settings forbid. That must not cost the jobs of others anything, as
/// long as another worker may run them. The first worker may not: a leader that looks for any free
/// worker finds that one.
#[test]
fn workers_that_allow_little_disturb_no_job_that_others_may_run() {
    let mut cluster = Cluster::start(Shape {
        workers: 0,
        ..ONE_WORKER
    });
    cluster.write_words("words.txt", 64 * 1024, 5);
    cluster.add_worker_with(&["--files", "/etc/passwd"]);
    cluster.await_status("the first worker", |status| status.workers_live() == 1);
    let others: [&[&str]; 3] = [
        &["--programs", "grep"],
        &["--programs", "wasm,exec", "--files", "/etc/passwd"],
        &[],
    ];
    for settings in others {
        cluster.add_worker_with(settings);
    }
    cluster.await_status("all workers", |status| status.workers_live() == 4);
    for number in 0..5 {
        let job = cluster.submit(&Job {
            input: "words.txt".to_owned(),
            output: format!("out-{number}"),
            split_bytes: 8 * 1024,
            reducers: 2,
            key: None,
        });
        cluster.run(&["job", "wait", &job]);
        let seen = cluster.show(&job).expect("the master answers");
        assert_eq!(seen.attempts("failed"), 0, "{}", seen.0);
    }
    let masters = cluster.addresses();
    let typo = [
        "worker",
        "--dir",
        "other",
        "--cluster",
        &masters,
        "--programs",
        "wrod-count",
    ];
    let refused = cluster.vivat(&typo);
    assert_eq!(refused.status.code(), Some(2), "{}", describe(&refused));
    assert!(
        describe(&refused).contains("did you mean `word-count`?"),
        "{}",
        describe(&refused)
    );
}
