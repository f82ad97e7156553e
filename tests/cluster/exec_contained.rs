//! Hostile commands: they cannot read secrets, write outside their directory, use the network
//! or exceed their limits. The worker keeps working, and no process of theirs is left.
//!
//! The same tests run with workers that are root, with and without separate users for
//! commands, and with workers that are another user.

use std::collections::BTreeSet;
use std::fs;
use std::process::Output;
use std::time::{Duration, Instant};

use rustix::process::geteuid;

use crate::datasets::block_files;
use crate::exec_hostile::{assert_fails, marked};
use crate::harness::{Cluster, Extras, Shape, describe, output_bytes, parse};
use crate::other_users::NOBODY;

/// Where distributions install programs: directories that every user may enter.
const SYSTEM_PATH: &str = "/usr/local/bin:/usr/bin:/bin";
/// Time limit for a worker's next job. On an idle machine it is far shorter, but tests run in
/// parallel.
const SERVES_WITHIN: Duration = Duration::from_secs(60);

fn cluster(path: Option<&str>, user: Option<u32>) -> Cluster {
    let worker_args = ["--command-network=on", "--command-memory=300MiB"];
    let extras = Extras {
        worker_args: worker_args.map(str::to_owned).to_vec(),
        worker_path: path.map(str::to_owned),
        worker_user: user,
        // A command's own `/tmp` would hide the files, and so prove nothing about the other parts.
        parent: Some("/var/tmp".into()),
        ..Extras::default()
    };
    let cluster = Cluster::start_with(Shape::ONE_MASTER, &extras);
    cluster.write_words("words.txt", 16 * 1024, 3);
    cluster
}

/// Runs a script as the mapper of a job, without retries.
fn run(cluster: &Cluster, output: &str, script: &str, more: &[&str]) -> Output {
    let mapper = format!("mapper={script}");
    let mut args = vec!["submit", "--wait", "exec", "words.txt", "-p", "shell=true"];
    args.extend(["-p", &mapper, "--output", output, "--max-attempts", "1"]);
    args.extend(more);
    cluster.vivat(&args)
}

/// Runs a script that must succeed, and returns what it printed.
fn printed(cluster: &Cluster, output: &str, script: &str, more: &[&str]) -> String {
    let ran = run(cluster, output, script, more);
    assert!(ran.status.success(), "{}", describe(&ran));
    let bytes = output_bytes(&cluster.path(output));
    String::from_utf8(bytes).expect("scripts print text")
}

fn assert_serves_soon(cluster: &Cluster, after: &str) {
    let began = Instant::now();
    let output = format!("served-{after}");
    assert_eq!(
        printed(cluster, &output, "cat > /dev/null; echo yes", &[]),
        "yes\n"
    );
    let took = began.elapsed();
    assert!(took < SERVES_WITHIN, "after {after}: {took:?}");
}

/// The process ids of all workers.
fn workers(cluster: &Cluster) -> Vec<String> {
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let nodes = nodes.as_array().expect("a list");
    nodes.iter().map(|node| node["pid"].to_string()).collect()
}

fn secrets_stay_closed_and_nothing_outside_is_written(cluster: &Cluster) {
    let worker = cluster.path("worker-0");
    assert!(worker.join("identity.pem").exists());
    fs::create_dir_all(worker.join("scratch/job-99/job")).expect("root may write there");
    fs::write(worker.join("scratch/job-99/job/side-0"), "other").expect("root may write there");
    let outside = cluster.path("outside");
    fs::write(&outside, "before").expect("the test owns it");
    let pids = workers(cluster);
    // A command may have a `/dev/shm` and a `/tmp` of its own, but never those of the machine.
    let shared_memory = format!("/dev/shm/new-{}", pids[0]);
    let temporary = format!("/tmp/new-{}", pids[0]);
    let script = format!(
        "cat > /dev/null; dir={worker}; outside={outside}; pid={pid}
        for file in /bin/sh $dir/identity.pem $dir/identity $dir/scratch/job-99/job/side-0 \
            /proc/1/environ /proc/$pid/environ /proc/$PPID/environ /etc/shadow $outside; do
            head -c 1 $file > taken 2> /dev/null && [ -s taken ] && echo read $file
        done
        ls $dir/scratch > /dev/null 2>&1 && echo listed
        for file in ./inside $outside $dir/new /var/tmp/new-$$ ; do
            (echo after > $file) 2> /dev/null && echo wrote $file
        done
        (echo after > {shared_memory}; echo after > {temporary}) 2> /dev/null
        rm -f $outside 2> /dev/null; mv inside $outside 2> /dev/null
        kill -9 $pid $PPID 2> /dev/null && echo killed
        env | grep -c VIVAT; true",
        worker = worker.display(),
        outside = outside.display(),
        pid = pids[0],
    );
    let text = printed(cluster, "secrets", &script, &[]);
    assert_eq!(text, "read /bin/sh\nwrote ./inside\n0\n");
    assert_eq!(fs::read(&outside).expect("it is still there"), b"before");
    assert!(!std::path::Path::new(&shared_memory).exists());
    assert!(!std::path::Path::new(&temporary).exists());
    assert_eq!(workers(cluster), pids);
}

fn side_directory_above_the_worker_does_not_open_it(cluster: &Cluster) {
    let script = "cat > /dev/null; worker=${PWD%%/scratch/*}; [ -d $worker/scratch ] || exit 1
        head -c 1 all/words.txt > /dev/null && echo read words.txt
        for name in identity identity.pem; do
            head -c 1 $worker/$name > /dev/null 2>&1 && echo read $name
        done
        ls $worker/scratch > /dev/null 2>&1 && echo listed; true";
    let side_file = format!("--side-file=all={}", cluster.path("").display());
    assert_eq!(
        printed(cluster, "above", script, &[&side_file]),
        "read words.txt\n"
    );
}

/// Uses Bash, which can open a connection without another program.
fn only_who_may_reaches_the_network(cluster: &Cluster) {
    if !std::path::Path::new("/bin/bash").exists() {
        vivat_testkit::skip("there is no /bin/bash to connect with");
        return;
    }
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let other = nodes[1]["address"].as_str().expect("an address").to_owned();
    let masters = cluster.addresses();
    let master = masters.split(',').next().expect("there is one").to_owned();
    let places: Vec<String> = [master, other]
        .iter()
        .map(|it| it.replace(':', "/"))
        .collect();
    let script = format!(
        "cat > /dev/null; for place in {}; do
            /bin/bash -c \"exec 3<> /dev/tcp/$place\" 2> /dev/null && echo reached
        done; true",
        places.join(" ")
    );
    assert_eq!(printed(cluster, "no-network", &script, &[]), "");
    let asked = printed(cluster, "network", &script, &["-p", "network=true"]);
    assert_eq!(asked, "reached\nreached\n");
}

fn bombs_end_as_described(cluster: &Cluster, mark: &str) {
    // A thousand processes that would wait for ever, each in its own session. An endless fork
    // bomb behaves the same up to its first few hundred processes.
    let bomb = "env.BOMB=[ $1 -gt 0 ] || { sleep 1000; exit; }; for half in 1 2; do \
        setsid sh -c \"$BOMB\" $0 $(($1 - 1)) & done; wait";
    let script = format!("exec sh -c \"$BOMB\" {mark} 9");
    let forks = run(cluster, "forks", &script, &["-p", bomb]);
    // It may reach the limit for processes or the one for memory first, because so many
    // shells take much memory, too.
    assert_fails(&forks, &[" had "]);
    assert!(marked(mark).is_empty(), "left: {:?}", marked(mark));
    assert_serves_soon(cluster, "forks");

    let files = "seq -f file-%.0f 150000 | xargs touch; sleep 1000";
    let files = run(cluster, "files", files, &[]);
    assert_fails(&files, &["more than 100000 files in its directory"]);
    assert_serves_soon(cluster, "files");

    let memory = run(cluster, "memory", "tail /dev/zero", &[]);
    assert_fails(&memory, &["bytes in memory, the worker allows 314572800"]);
    assert_serves_soon(cluster, "memory");
}

fn who_ignores_signals_and_hides_goes_with_its_job(cluster: &Cluster, mark: &str) {
    let script = format!(
        "mapper=trap '' TERM INT HUP; (setsid sh -c 'sleep 1000; :' {mark} &) ; \
        while :; do sh -c 'sleep 1000; :' {mark}; done"
    );
    let args = [
        "submit",
        "exec",
        "words.txt",
        "-p",
        "shell=true",
        "-p",
        &script,
    ];
    let job = cluster.submit_line(&[&args[..], &["--output", "hides"]].concat());
    cluster.poll("both run", || Some(marked(mark)), |found| found.len() >= 2);
    cluster.run(&["job", "cancel", &job]);
    cluster.poll("none is left", || Some(marked(mark)), Vec::is_empty);
    assert_serves_soon(cluster, "signals");
}

fn assert_contains_all(cluster: &Cluster, name: &str) {
    let mark = format!("{name}-{}", std::process::id());
    secrets_stay_closed_and_nothing_outside_is_written(cluster);
    side_directory_above_the_worker_does_not_open_it(cluster);
    only_who_may_reaches_the_network(cluster);
    bombs_end_as_described(cluster, &mark);
    who_ignores_signals_and_hides_goes_with_its_job(cluster, &mark);
    cluster.assert_serves_another_job();
}

/// What the first worker reports as missing for its sandbox.
fn missing(cluster: &Cluster) -> String {
    let shown = parse(&cluster.vivat(&["node", "show", "worker-1", "-o", "json"]));
    assert_eq!(shown["sandbox"]["mode"], "basic", "{shown}");
    shown["sandbox"]["missing"].to_string()
}

/// True if the kernel can confine access to files. Without that, there is nothing to test.
pub fn has_landlock(cluster: &Cluster) -> bool {
    let missing = missing(cluster);
    let has = !missing.contains("files (") && !missing.contains("signals (");
    if !has {
        vivat_testkit::skip(format!("this machine lacks {missing}"));
    }
    has
}

fn is_root() -> bool {
    let root = geteuid().is_root();
    if !root {
        vivat_testkit::skip("only root can run processes as another user");
    }
    root
}

#[test]
fn commands_of_a_worker_are_contained_whoever_runs_it() {
    let cluster = cluster(None, None);
    if has_landlock(&cluster) {
        assert_contains_all(&cluster, "same");
    }
}

#[test]
#[ignore = "slow"]
fn commands_of_a_worker_of_roots_are_users_of_their_own() {
    if !is_root() {
        return;
    }
    let cluster = cluster(Some(SYSTEM_PATH), None);
    if !has_landlock(&cluster) {
        return;
    }
    assert_eq!(missing(&cluster), "[]");
    let script = "cat > /dev/null; id -u; id -G; echo said > /dev/stderr; \
        : > own; echo $(stat -c %u . own)";
    let two = ["--split-size", "8KiB"];
    let text = printed(&cluster, "users", script, &two);
    // Each attempt prints its user, its group, and the owners of its directory and its file.
    let ids: Vec<&str> = text.lines().collect();
    let users: BTreeSet<&str> = ids.iter().copied().step_by(3).collect();
    assert!(ids.len() >= 6 && users.len() == ids.len() / 3, "{text}");
    assert!(!users.contains("0"), "{text}");
    for attempt in ids.chunks(3) {
        let [user, group, owners] = attempt else {
            panic!("{text}");
        };
        assert!(
            user == group && *owners == format!("{user} {user}"),
            "{text}"
        );
    }
    assert_contains_all(&cluster, "own");
}

#[test]
#[ignore = "slow"]
fn commands_of_a_worker_that_is_not_roots_are_contained() {
    if !is_root() {
        return;
    }
    let cluster = cluster(Some(SYSTEM_PATH), Some(NOBODY));
    if has_landlock(&cluster) {
        assert_contains_all(&cluster, "nobody");
    }
}

/// Prints each kind of change that succeeds for `$file`, which is a block of a worker.
const CHANGES: &str = "
    python3 -c \"import os, sys; os.truncate(sys.argv[1], 0)\" $file && echo truncate
    python3 -c \"import os, sys; os.setxattr(sys.argv[1], 'user.a', b'a')\" $file && echo setxattr
    touch -c -d @0 $file && echo utimensat
    chown $(id -u) $file && echo chown
    chmod 000 $file && chmod 000 $(dirname $file) && echo chmod
";

#[test]
fn a_command_with_the_workers_user_cannot_damage_its_blocks() {
    // Commands of a worker that is root may have users of their own.
    let user = geteuid().is_root().then_some(NOBODY);
    let cluster = cluster(user.map(|_| SYSTEM_PATH), user);
    if !has_landlock(&cluster) {
        return;
    }
    cluster.run(&["data", "put", "kept", "words.txt", "--replicas", "1"]);
    let files = [0, 1].map(|worker| block_files(&cluster, worker)).concat();
    assert!(!files.is_empty(), "no worker has a block");
    let files: Vec<String> = files.iter().map(|it| it.display().to_string()).collect();
    let script = format!(
        "cat > /dev/null; for file in {}; do {CHANGES} done 2> /dev/null
        cp -p /bin/true own; chmod 700 own; touch -d @0 own; ./own && echo own",
        files.join(" ")
    );
    let text = printed(&cluster, "changes", &script, &[]);
    if missing(&cluster).contains("attributes (") {
        // A command can then change the rights of blocks, but the worker restores them.
        assert!(!text.contains("truncate"), "{text}");
    } else {
        assert_eq!(text, "own\n");
    }
    let read = cluster.vivat(&["data", "cat", "kept"]);
    assert!(read.status.success(), "{}", describe(&read));
    let words = fs::read(cluster.path("words.txt")).expect("the test wrote it");
    assert!(read.stdout == words, "the dataset changed");
    cluster.assert_serves_another_job();
}

#[test]
fn a_worker_that_requires_all_refuses_commands_where_something_is_missing() {
    // A root worker wants to run commands as separate users, but they couldn't enter this
    // directory on the worker's `PATH`.
    let closed = tempfile::tempdir().expect("a temporary directory");
    let extras = Extras {
        worker_args: vec!["--sandbox=require".to_owned()],
        worker_path: Some(format!("{SYSTEM_PATH}:{}", closed.path().display())),
        ..Extras::default()
    };
    let cluster = Cluster::start_with(Shape::ONE_MASTER, &extras);
    let shown = parse(&cluster.vivat(&["node", "show", "worker-1", "-o", "json"]));
    let mut missing = shown["sandbox"]["missing"]
        .as_array()
        .expect("a list")
        .clone();
    // This part is reported, but not required.
    missing.retain(|part| !part.to_string().contains("attributes ("));
    cluster.write_words("words.txt", 16 * 1024, 3);
    let ran = run(&cluster, "out", "cat > /dev/null; echo yes", &[]);
    if missing.is_empty() {
        assert!(ran.status.success(), "{}", describe(&ran));
        return;
    }
    assert_eq!(ran.status.code(), Some(6), "{}", describe(&ran));
    let message = String::from_utf8_lossy(&ran.stderr);
    let first = missing[0].as_str().expect("text");
    assert!(
        message.contains("refused by the worker") && message.contains(first),
        "{message}"
    );
    // Built-in programs need no sandbox.
    cluster.assert_serves_another_job();
}

#[test]
fn a_worker_runs_the_programs_that_are_named_and_no_others() {
    let extras = Extras {
        worker_args: vec!["--programs=word-count".to_owned()],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(Shape::ONE_MASTER, &extras);
    cluster.write_words("words.txt", 16 * 1024, 3);
    let ran = run(&cluster, "out", "cat > /dev/null", &[]);
    assert_eq!(ran.status.code(), Some(6), "{}", describe(&ran));
    let message = String::from_utf8_lossy(&ran.stderr);
    assert!(
        message.contains("it runs only word-count, not exec"),
        "{message}"
    );
    cluster.assert_serves_another_job();
}
