//! Commands as mappers and reducers on a cluster. They give the same result as the built-in
//! program even if a leader dies, and their standard error can be read afterwards.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use crate::harness::{Cluster, JobView, Shape, command, describe, output_bytes, parse, vivat};
use crate::table_jobs::serve;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const COUNT: &str = r#"mapper=["awk", "{ for (i = 1; i <= NF; i++) print $i \"\\t1\" }"]"#;
/// Sums the values of each key.
const SUM: &str = r#"["awk", "-F\\t",
    "NR > 1 && $1 \"\" != w { print w FS n; n = 0 }{ w = $1; n += $2 }END{if (NR) print w FS n}"]"#;

fn stdout(output: Output) -> Vec<u8> {
    assert!(output.status.success(), "{}", describe(&output));
    output.stdout
}

fn checkout(args: &[&str]) -> Vec<u8> {
    vivat_in(Path::new(ROOT), args)
}

fn vivat_in(dir: &Path, args: &[&str]) -> Vec<u8> {
    stdout(command(dir).args(args).output().expect("it runs"))
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn words_counted_by_commands_are_those_of_word_count() {
    let by_commands = checkout(&["run", "data/jobs/exec-word-count.toml"]);
    let built_in = [
        "run",
        "word-count",
        "data/input/*.txt",
        "-p",
        "words=whitespace",
    ];
    assert!(!by_commands.is_empty());
    assert!(by_commands == checkout(&built_in));
}

#[test]
fn side_file_is_the_command_and_counters_are_those_of_the_job() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("in.txt"), "one\ntwo\n").expect("the test owns it");
    let script = "#!/bin/sh\nwhile read line; do echo \"$line!$(cat words)\"; done\n\
        echo reporter:counter:letters,seen,6 >&2\necho reporter:status:done >&2\n";
    fs::write(dir.path().join("script"), script).expect("the test owns it");
    fs::write(dir.path().join("w.txt"), "?").expect("the test owns it");
    let job = "input = 'in.txt'\n[side-files]\nmark = 'script'\nwords = 'w.txt'\n\
        [[step]]\nprogram = 'exec'\n[step.params]\nmapper = 'mark'\n";
    fs::write(dir.path().join("job.toml"), job).expect("the test owns it");
    let may_run = Permissions::from_mode(0o755);
    fs::set_permissions(dir.path().join("script"), may_run).expect("the test owns it");
    let output = vivat(dir.path(), None, &["run", "job.toml"]);
    assert_eq!(text(&output), "one!?\ntwo!?\n", "{}", describe(&output));
    let output = vivat(
        dir.path(),
        None,
        &["run", "job.toml", "--output", "out", "-o", "json"],
    );
    assert!(output.status.success(), "{}", describe(&output));
    assert_eq!(parse(&output)["counters"]["letters.seen"], 6);
}

/// Submits a job that counts the cluster's words with commands, and returns its id.
fn submit(cluster: &Cluster, mapper: &str, output: &str) -> String {
    let reducer = format!("reducer={SUM}");
    let args = [
        "submit",
        "exec",
        "words.txt",
        "--output",
        output,
        "--split-size",
        "32KiB",
        "-p",
        mapper,
        "-p",
        &reducer,
    ];
    cluster.submit_line(&args)
}

#[test]
#[ignore = "slow"]
fn leader_killed_while_commands_run_changes_no_byte_and_loses_no_log() {
    let mut cluster = Cluster::start(Shape::THREE_MASTERS);
    cluster.write_words("words.txt", 512 * 1024, 7);
    let mapper = r#"mapper=["sh", "-c", "echo said by $mapreduce_task_id >&2;
        exec awk '{ for (i = 1; i <= NF; i++) print $i \"\\t1\" }'"]"#;
    let mapper = &mapper.replace('\n', " ");
    let held = cluster.hold_maps();
    let id = submit(&cluster, mapper, "out");
    held.await_each(&cluster);
    cluster.await_job(&id, "some maps done, some not", JobView::is_amid_maps);
    let kill = cluster.kill_leader();
    held.release_worker(0);
    cluster.await_other_leader(kill);
    held.release();
    let view = cluster.await_success(&id);
    assert!(view.finished_at() > kill.at, "{}", view.0);
    for field in ["reruns_of_completed", "lost", "failed"] {
        assert_eq!(view.attempts(field), 0, "{field}: {}", view.0);
    }
    let reducer = format!("reducer={SUM}");
    let sequential = cluster.vivat(&[
        "run",
        "--sequential",
        "exec",
        "words.txt",
        "-p",
        COUNT,
        "-p",
        &reducer,
    ]);
    assert!(output_bytes(&cluster.path("out")) == stdout(sequential));
    assert_logs_outlive_a_worker(&mut cluster, &id);
}

#[test]
fn logs_of_commands_can_be_read_after_their_worker_is_gone() {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.write_words("words.txt", 10 * 32 * 1024, 7);
    let mapper = r#"mapper=["sh", "-c", "cat > /dev/null; echo said by $mapreduce_task_id >&2"]"#;
    let id = submit(&cluster, mapper, "out");
    cluster.await_success(&id);
    assert_logs_outlive_a_worker(&mut cluster, &id);
}

/// Kills the worker that wrote the first log of a job with ten maps or more, and reads that log.
fn assert_logs_outlive_a_worker(cluster: &mut Cluster, id: &str) {
    let entries = parse(&cluster.vivat(&["job", "logs", id, "-o", "json"]));
    let entries = entries.as_array().expect("a list").clone();
    assert!(entries.len() >= 10, "{entries:?}");
    let gone = entries[0]["worker_id"].clone();
    let index = (0..2).find(|index| {
        let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
        let pid = u64::from(cluster.worker(*index).id());
        let nodes = nodes.as_array().expect("a list");
        nodes
            .iter()
            .any(|node| node["worker_id"] == gone && node["pid"] == pid)
    });
    cluster.kill_worker(index.expect("one of the two ran it"));
    let task = entries[0]["task"].as_str().expect("a task");
    let shown = cluster.vivat(&["job", "logs", id, "--task", task]);
    assert!(
        text(&shown).contains(&format!("said by {task}\n")),
        "{}",
        describe(&shown)
    );
    let none = cluster.vivat(&["job", "logs", id, "--task", "map-99999"]);
    assert_eq!(none.status.code(), Some(3), "{}", describe(&none));
}

#[test]
fn what_a_command_says_that_it_is_doing_is_shown_while_it_runs() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("in.txt"), "one\n").expect("the test owns it");
    let mapper = "mapper=cat; echo reporter:status:half way >&2; sleep 1000";
    let args = ["submit", "exec", "in.txt", "--output", "out"];
    let id = cluster.submit_line(&[&args[..], &["-p", "shell=true", "-p", mapper]].concat());
    let says = |view: &JobView| view.0["statuses"][0]["status"] == "half way";
    let view = cluster.await_job(&id, "what the command says", says);
    // It may be the second attempt: a worker hands back one that it has not started.
    let attempt = view.0["statuses"][0]["attempt"].as_str();
    let attempt = attempt.expect("a status names its attempt");
    assert!(attempt.contains(".map-0."), "{}", view.0);
    let shown = cluster.vivat(&["job", "show", &id]);
    assert!(
        text(&shown).contains(": half way\n"),
        "{}",
        describe(&shown)
    );
    let logs = cluster.vivat(&["job", "logs", &id, "--task", "map-0"]);
    let heading = format!("{attempt} on worker-");
    for words in [heading.as_str(), ", running <==\nit says: half way\n"] {
        assert!(text(&logs).contains(words), "{}", describe(&logs));
    }
    cluster.run(&["job", "cancel", &id]);
    cluster.await_job(&id, "nothing runs", |view| {
        view.state() == "cancelled" && view.0["statuses"] == serde_json::json!([])
    });
    let entries = parse(&cluster.vivat(&["job", "logs", &id, "-o", "json"]));
    let listed = entries.as_array().expect("the logs are a list");
    let entry = listed.iter().find(|entry| entry["attempt"] == attempt);
    let entry = entry.expect("the logs list the attempt");
    assert_eq!(entry["state"], "killed", "{entries}");
}

#[test]
fn side_files_lie_beside_the_commands_wherever_they_come_from() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("in.txt"), "one\n").expect("the test owns it");
    fs::write(cluster.path("here.txt"), "from a file\n").expect("the test owns it");
    fs::write(cluster.path("put.txt"), "from a dataset\n").expect("the test owns it");
    stdout(cluster.vivat(&["data", "put", "beside", "put.txt"]));
    let url = format!("at-url={}", serve(b"from a web server\n".to_vec()));
    let mapper = "mapper=cat here.txt put at-url -";
    let run = ["run", "exec", "in.txt", "-p", mapper];
    let files = ["--side-file", "here.txt", "--side-file"];
    let far = ["put=vivat://beside", "--side-file", &url];
    let printed = stdout(cluster.vivat(&[&run[..], &files, &far].concat()));
    let expected = "from a file\nfrom a dataset\nfrom a web server\none\n";
    assert_eq!(String::from_utf8_lossy(&printed), expected);

    // Side files are also beside the command in a run without a cluster.
    let near = ["put=put.txt", "--side-file", "at-url=here.txt"];
    let alone = [&run[..], &files, &near].concat();
    let printed = stdout(cluster.vivat(&alone));
    assert!(printed.ends_with(b"one\n"));
    assert!(
        printed
            == stdout(vivat(
                cluster.dir(),
                None,
                &[&alone[..], &["--sequential"]].concat()
            ))
    );

    let missing = cluster.vivat(&[&run[..], &["--side-file", "nowhere.txt"]].concat());
    assert_eq!(missing.status.code(), Some(3), "{}", describe(&missing));
    assert!(
        describe(&missing).contains("nowhere.txt"),
        "{}",
        describe(&missing)
    );
}

/// The cluster inside the command has one worker, which runs the second attempt itself.
#[test]
fn command_that_hangs_once_does_not_hold_up_a_run_without_a_cluster() {
    if std::thread::available_parallelism().map_or(1, usize::from) == 1 {
        vivat_testkit::skip("with one core there is no free slot for a second attempt");
        return;
    }
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("in.txt"), "1\n2\n3\n4\n").expect("the test owns it");
    let hangs = "mapper=case $mapreduce_task_attempt_id in *.map-3.1) sleep 1000;; esac; cat";
    let input = ["run", "exec", "in.txt", "--split-size", "2"];
    let options = ["-p", "shell=true", "-p", hangs];
    let printed = stdout(vivat(dir.path(), None, &[&input[..], &options].concat()));
    assert_eq!(String::from_utf8_lossy(&printed), "1\n2\n3\n4\n");
}

#[test]
fn maps_that_wait_on_workers_do_not_count_as_running() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.write_words("words.txt", 512 * 1024, 7);
    let id = submit(&cluster, r#"mapper=["sleep", "1000"]"#, "out");
    // Each of the two workers has one slot, and holds another map in advance.
    let is_full = |view: &JobView| {
        let waiting = view.map("waiting_on_workers");
        waiting > 0 && view.map("running") - waiting == 2
    };
    cluster.await_job(&id, "two maps run, others wait on workers", is_full);
    let shown = cluster.vivat(&["job", "show", &id]);
    assert!(
        text(&shown).contains(" done, 2 running, "),
        "{}",
        describe(&shown)
    );
    let listed = cluster.vivat(&["job", "list"]);
    assert!(
        text(&listed).contains(" waiting on workers"),
        "{}",
        describe(&listed)
    );
    stdout(cluster.vivat(&["job", "cancel", &id]));
}

/// Writes small files without a line end and waits until tasks may have several.
pub fn write_notes(cluster: &Cluster, files: usize) {
    fs::create_dir(cluster.path("notes")).expect("the test owns it");
    for number in 0..files {
        let name = cluster.path(&format!("notes/{number:03}.txt"));
        fs::write(name, format!("all\n{}", number % 3)).expect("the test owns it");
    }
    cluster.await_status("a level at which tasks read several files", |status| {
        status.level() > 0
    });
}

#[test]
fn command_reads_many_small_files_if_the_job_says_that_it_may() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    write_notes(&cluster, 300);
    let mapper = r#"mapper=["awk", "{ print $1 \"\\t1\" } END { print \"commands\\t1\" }"]"#;
    let reducer = format!("reducer={SUM}");
    let id = cluster.submit_line(&[
        "submit",
        "exec",
        "notes",
        "--output",
        "out",
        "--reducers",
        "1",
        "-p",
        mapper,
        "-p",
        &reducer,
        "-p",
        "combine-files=true",
    ]);
    let view = cluster.await_success(&id);
    assert_eq!(view.map("total"), 4, "two for each slot: {}", view.0);
    let found = output_bytes(&cluster.path("out"));
    let expected = "0\t100\n1\t100\n2\t100\nall\t300\ncommands\t4\n";
    assert_eq!(String::from_utf8_lossy(&found), expected);
}

/// Logs are blocks on the workers' disks that belong to no dataset.
#[test]
fn logs_of_commands_are_no_difference_between_the_directory_and_the_disks() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 2,
        slots: 1,
    });
    cluster.write_words("words.txt", 16 * 1024, 3);
    let mapper = r#"mapper=["sh", "-c", "cat > /dev/null; echo said >&2"]"#;
    let id = submit(&cluster, mapper, "out");
    cluster.await_success(&id);
    let logs = cluster.vivat(&["job", "logs", &id]);
    assert!(text(&logs).contains("said"), "{}", describe(&logs));
    crate::datasets::await_agreement(&cluster);
}
