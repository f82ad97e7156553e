//! `vivat each` on a cluster: faults, datasets, retries and resources.

use std::fs;
use std::process::Output;

use serde_json::json;

use crate::each::{SCRIPT, SHOUT, counts, results, write};
use crate::faults::await_true;
use crate::harness::{Cluster, Extras, Shape, Ui, describe, parse};

pub fn start(masters: usize, workers: usize, flags: &[&str]) -> Cluster {
    let mut extras = Extras::short_lease();
    extras
        .worker_args
        .extend(flags.iter().map(|&flag| flag.to_owned()));
    let cluster = Cluster::start_with(
        Shape {
            masters,
            workers,
            slots: 1,
        },
        &extras,
    );
    write(cluster.dir(), "shout.sh", SCRIPT);
    cluster
}

pub fn run(cluster: &Cluster, line: &str, exit: i32) -> Output {
    let words = shlex::split(line).expect("it is a line");
    let output = cluster.vivat(&words.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(
        output.status.code(),
        Some(exit),
        "{line}: {}",
        describe(&output)
    );
    output
}

/// Writes 20 inputs, and returns a command that notes its calls. From the eleventh input on it
/// waits for the file `open`.
fn gated(cluster: &Cluster) -> &'static str {
    for number in 0..20 {
        write(
            cluster.dir(),
            &format!("in/{number:02}"),
            number.to_string(),
        );
    }
    let dir = cluster.dir().display();
    let hold = format!("echo >>{dir}/held; until test -e {dir}/open; do sleep .05; done");
    let wait = format!("test $(wc -l <{dir}/calls) -le 10 || {{ {hold}; }}");
    write(
        cluster.dir(),
        "gated.sh",
        format!("echo $1 >>{dir}/calls; {wait}; cat $1"),
    );
    "--stdout {name} -- sh gated.sh {}"
}

fn calls(cluster: &Cluster) -> Vec<String> {
    let calls = fs::read_to_string(cluster.path("calls")).unwrap_or_default();
    calls.lines().map(str::to_owned).collect()
}

/// Waits until each slot is held at the gate, and all other calls were accepted.
fn await_gate(cluster: &Cluster, slots: usize) -> usize {
    let mut accepted = 0;
    // A call that is not accepted yet may also have passed the gate, so held calls say so.
    await_true("all slots are held", || {
        let held = fs::read_to_string(cluster.path("held")).unwrap_or_default();
        held.lines().count() >= slots
    });
    await_true("all other calls are accepted", || {
        let job = parse(&run(cluster, "job show job-1 -o json", 0));
        accepted = usize::try_from(job["reduce"]["completed"].as_u64().unwrap_or(0)).unwrap_or(0);
        calls(cluster).len() == accepted + slots
    });
    accepted
}

fn assert_all_copied(cluster: &Cluster) {
    assert_eq!(results(&cluster.path("out")), results(&cluster.path("in")));
}

#[test]
fn no_accepted_command_runs_again_when_the_leader_and_half_of_the_workers_die() {
    let mut cluster = start(3, 4, &["--sandbox=off"]);
    run(
        &cluster,
        &format!("each in --output out --detach {}", gated(&cluster)),
        0,
    );
    await_gate(&cluster, 4);
    cluster.kill_leader();
    (0..2).for_each(|worker| cluster.kill_worker(worker));
    write(cluster.dir(), "open", "");
    cluster.await_success("job-1");
    assert_all_copied(&cluster);
    // Only the two calls that died with their workers were repeated.
    assert_eq!(calls(&cluster).len(), 22, "{:?}", calls(&cluster));
    cluster.assert_serves_another_job();
}

#[test]
fn what_a_cancelled_job_has_finished_is_kept_by_reuse_and_by_a_retry() {
    for is_retried in [false, true] {
        let cluster = start(1, 1, &["--sandbox=off"]);
        let command = gated(&cluster);
        run(
            &cluster,
            &format!("each in --output out --detach {command}"),
            0,
        );
        assert_eq!(await_gate(&cluster, 1), 10);
        run(&cluster, "job cancel job-1", 0);
        write(cluster.dir(), "open", "");
        let again = format!("each in --output out --reuse -o json {command}");
        let again = run(
            &cluster,
            if is_retried {
                "job retry job-1 --wait -o json"
            } else {
                &again
            },
            0,
        );
        assert!(counts(&again)[1] >= 10, "{}", describe(&again));
        let calls = calls(&cluster);
        assert!(
            calls[..10].iter().all(|call| !calls[10..].contains(call)),
            "{calls:?}"
        );
        assert_all_copied(&cluster);
    }
}

#[test]
fn a_commit_that_fails_at_any_point_keeps_the_reused_files() {
    let cluster = start(1, 1, &[]);
    let line = "each in --output out --reuse --stdout {name} -o json -- cat";
    write(cluster.dir(), "in/first", "1");
    run(&cluster, line, 0);
    let points = [
        "files-linked",
        "manifest-write",
        "tree-exchange",
        "output-show",
        "old-delete",
    ];
    for (before, point) in (1..).zip(points) {
        write(cluster.dir(), &format!("in/{point}"), point);
        cluster.worker_orders(0).add_once(point, "error");
        assert_eq!(counts(&run(&cluster, line, 0)), [1, before, 0]);
        assert!(cluster.worker_orders(0).is_struck(point), "{point}");
        assert_all_copied(&cluster);
    }
}

#[test]
fn workers_that_see_no_files_reuse_a_dataset_and_list_its_failures() {
    let cluster = start(1, 2, &["--files=/usr/share"]);
    for (name, text) in [
        ("in/a.txt", "a"),
        ("in/e.txt", ""),
        ("in/x/b.txt", "<bad>"),
        ("in/z.txt", "zz"),
    ] {
        write(cluster.dir(), name, text);
    }
    let line = format!("each in --output vivat://loud --keep-going --reuse -o json {SHOUT}");
    assert_eq!(counts(&run(&cluster, &line, 8)), [3, 0, 1]);
    let failed = &parse(&run(&cluster, "job failures job-1 -o json", 0))[0];
    assert_eq!([&failed["input"], &failed["log"]], ["in/x/b.txt", "<bad>"]);
    run(&cluster, "job wait job-1", 8);
    let page = Ui::start(&cluster).page("/jobs/job-1");
    assert!(
        page.contains("in/x/b.txt") && page.contains("&lt;bad&gt;"),
        "{page}"
    );
    write(cluster.dir(), "in/x/b.txt", "b");
    assert_eq!(counts(&run(&cluster, &line, 0)), [1, 3, 0]);
    assert_eq!(counts(&run(&cluster, &line, 0)), [0, 4, 0]);
    run(&cluster, "data get loud got", 0);
    run(
        &cluster,
        "each vivat://loud --output out --stdout {name} -- cat",
        0,
    );
    let expected = json!({"a.up": "A", "e.up": "", "x/b.up": "B", "z.up": "ZZ"});
    assert_eq!(results(&cluster.path("got")), expected);
    assert_eq!(results(&cluster.path("out")), expected);
}

#[test]
fn a_job_waits_for_a_worker_with_its_resources_and_gets_only_its_own_devices() {
    let mut cluster = start(1, 1, &[]);
    for number in 0..6 {
        write(cluster.dir(), &format!("in/{number}"), "");
    }
    // Any user may write to this device, but the sandbox lets commands only read it.
    let script = "echo $CUDA_VISIBLE_DEVICES $(echo 2>/dev/null >/dev/urandom && echo open)";
    let line = |flags| format!("each in {flags} -- sh -c '{script}'");
    let said = describe(&run(&cluster, &line("--needs gpu=2 --detach"), 0));
    assert!(said.contains("no worker has gpu=2"), "{said}");
    let why = || describe(&run(&cluster, "job why job-1", 0));
    await_true("it waits", || why().contains("WAITING_FOR_RESOURCES"));
    assert!(
        why().contains("of those that have gpu=2 (--needs): 0"),
        "{}",
        why()
    );
    cluster.add_worker_with(&["--resources=gpu=2", "--devices=gpu=/dev/urandom"]);
    cluster.await_success("job-1");
    assert_eq!(
        run(&cluster, "job output job-1", 0).stdout,
        b"0,1 open\n".repeat(6)
    );
    let is_confined = !describe(&run(&cluster, "node list -o json", 0)).contains("files (");
    let without = if is_confined { "\n" } else { "open\n" };
    assert_eq!(
        run(&cluster, &line(""), 0).stdout,
        without.repeat(6).as_bytes()
    );
}

/// Serves inputs slowly. Its lock on the device stands for a model in a GPU's memory.
const MODEL: &str = "import fcntl, struct, sys, time
device = open(sys.argv[1])
fcntl.flock(device, fcntl.LOCK_EX | fcntl.LOCK_NB)
while head := sys.stdin.buffer.read(5):
    kind, length = struct.unpack('<cI', head)
    sys.stdin.buffer.read(length)
    if kind == b'E':
        time.sleep(0.1)
        sys.stdout.buffer.write(b'K' + bytes(4))
        sys.stdout.flush()
";

#[test]
fn idle_model_leaves_its_gpu_to_a_task_of_another_job() {
    let mut cluster = start(1, 0, &[]);
    write(cluster.dir(), "gpu", "");
    write(cluster.dir(), "model.py", MODEL);
    for number in 0..320 {
        write(cluster.dir(), &format!("in/{number}"), "");
    }
    let device = cluster.path("gpu").display().to_string();
    cluster.add_worker_with(&["--resources=gpu=1", &format!("--devices=gpu={device}")]);
    let flags = "--needs gpu=1 --max-attempts 1";
    let warm = "-p serves=bytes -p warm=true --detach";
    let model = format!("each in {flags} {warm} -- python3 model.py {device}");
    run(&cluster, &model, 0);
    let job = || parse(&run(&cluster, "job show job-1 -o json", 0));
    await_true("the model is loaded", || job()["reduce"]["completed"] != 0);
    let other = format!("each in/0 {flags} --priority 90 -- flock -n {device} true");
    run(&cluster, &other, 0);
    assert_eq!(job()["state"], "running");
}

#[test]
fn new_cluster_whose_masters_answer_slowly_takes_its_first_job() {
    let shape = Shape {
        masters: 3,
        workers: 1,
        slots: 1,
    };
    // This is longer than a leader waits for answers during a failover.
    let extras = Extras {
        settings: vec![("VIVAT_DESCRIBE_DELAY_MS", 320)],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(shape, &extras);
    write(cluster.dir(), "in/a.txt", "one\n");
    run(&cluster, "each in --output out -- cp {} {out}", 0);
    assert_eq!(
        fs::read_to_string(cluster.path("out/a.txt")).unwrap(),
        "one\n"
    );
}
