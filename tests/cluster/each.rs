//! `vivat each`, `--keep-going`, `--reuse` and `--reducers 0`, without a cluster.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Output;

use serde_json::{Value, json};
use tempfile::TempDir;
use vivat_testkit::moto::{Moto, create_bucket};

use crate::harness::{command, describe};

/// Writes its input in capitals, and fails on one that is bad, after it has written something.
pub const SCRIPT: &str = r#"tr a-z A-Z <"$1" >"$2"; ! grep bad "$1" >&2"#;
pub const SHOUT: &str = "-- sh shout.sh {} {out}/{stem}.up";

pub fn write(folder: &Path, name: &str, text: impl AsRef<[u8]>) {
    let path = folder.join(name);
    fs::create_dir_all(path.parent().expect("it has a folder")).expect("the test owns it");
    fs::write(path, text).expect("the test owns it");
}

/// Returns the texts of a result by their names.
pub fn results(folder: &Path) -> Value {
    let found = glob::glob(&format!("{}/**/[!_]*", folder.display())).expect("it is a pattern");
    let found = found.flatten().filter_map(|path| {
        let name = path.strip_prefix(folder).ok()?.display().to_string();
        Some((name, fs::read_to_string(path).ok()?))
    });
    json!(found.collect::<BTreeMap<_, _>>())
}

/// Returns how many inputs of a job have succeeded, were reused and have failed.
pub fn counts(output: &Output) -> [u64; 3] {
    let job: Value = serde_json::from_slice(&output.stdout).expect("it prints the job");
    let count = |name| {
        job["counters"][format!("task.inputs.{name}")]
            .as_u64()
            .unwrap_or(0)
    };
    ["succeeded", "reused", "failed"].map(count)
}

pub struct Folder {
    pub dir: TempDir,
    pub environment: Vec<(&'static str, String)>,
}

impl Folder {
    pub fn new(files: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        write(dir.path(), "shout.sh", SCRIPT);
        files
            .iter()
            .for_each(|(name, text)| write(dir.path(), name, text));
        Self {
            dir,
            environment: Vec::new(),
        }
    }

    pub fn run(&self, line: &str, exit: i32) -> Output {
        let mut command = command(self.dir.path());
        command
            .envs(self.environment.clone())
            .args(shlex::split(line).expect("it is a line"));
        let output = command.output().expect("it starts");
        assert_eq!(
            output.status.code(),
            Some(exit),
            "{line}: {}",
            describe(&output)
        );
        output
    }

    pub fn refuses(&self, line: &str, exit: i32, words: &str) {
        let said = describe(&self.run(line, exit));
        assert!(said.contains(words), "{line}: {said}");
    }

    pub fn manifest(&self) -> Value {
        let json = fs::read(self.dir.path().join("out/_manifest.json")).expect("it was written");
        serde_json::from_slice(&json).expect("it is JSON")
    }
}

#[test]
fn result_has_the_mode_that_its_command_gave_it() {
    let folder = Folder::new(&[("in/600", "key"), ("in/755", "program")]);
    folder.run("each in --output out -- install -m {name} {} {out}", 0);
    for name in ["600", "755"] {
        let result = fs::metadata(folder.dir.path().join("out").join(name)).unwrap();
        assert_eq!(format!("{:o}", result.mode() & 0o777), name);
    }
}

#[test]
fn the_same_line_runs_only_what_is_new_changed_or_failed() {
    let folder = Folder::new(&[("in/a.txt", "a"), ("in/x/a.txt", "bad"), ("in/c.txt", "c")]);
    let dir = folder.dir.path();
    let line = format!("each in --output out --keep-going --reuse -o json {SHOUT}");
    let again = |reason: &str, expected: [u64; 3]| {
        let plan = folder.run(&format!("job plan {line}"), 0);
        let plan: Value = serde_json::from_slice(&plan.stdout).expect("it is JSON");
        assert_ne!(
            plan["reuse"][reason].as_u64().expect("it is a reason"),
            0,
            "{plan}"
        );
        assert_eq!(plan["reuse"]["to_run"], expected[0] + expected[2], "{plan}");
        let exit = if expected[2] > 0 { 8 } else { 0 };
        assert_eq!(counts(&folder.run(&line, exit)), expected, "{reason}");
    };
    again("new", [2, 0, 1]);
    assert_eq!(results(&dir.join("out")), json!({"a.up": "A", "c.up": "C"}));
    let failed = &folder.manifest()["failed"][0];
    assert_eq!([&failed["input"], &failed["log"]], ["in/x/a.txt", "bad"]);
    again("failed", [0, 2, 1]);
    write(dir, "in/x/a.txt", "b");
    again("failed", [1, 2, 0]);
    fs::hard_link(dir.join("in/a.txt"), dir.join("link")).unwrap();
    again("up_to_date", [0, 3, 0]);
    let time = dir.join("in/a.txt").metadata().unwrap().modified().unwrap();
    write(dir, "in/a.txt", "z");
    File::open(dir.join("in/a.txt"))
        .unwrap()
        .set_modified(time)
        .unwrap();
    again("changed", [1, 2, 0]);
    write(dir, "out/a.up", "edited");
    again("result_changed", [1, 2, 0]);
    fs::remove_file(dir.join("in/c.txt")).unwrap();
    again("gone", [0, 2, 0]);
    assert_eq!(
        results(&dir.join("out")),
        json!({"a.up": "Z", "x/a.up": "B"})
    );
    write(dir, "shout.sh", format!("{SCRIPT}\n"));
    again("side_files_changed", [2, 0, 0]);
    assert_eq!(counts(&folder.run(&format!("{line} more"), 0)), [2, 0, 0]);
    assert!(!dir.join(".out.pending").exists());
}

#[test]
fn results_have_exact_bytes_and_names_reach_no_shell() {
    let folder = Folder::new(&[]);
    let bytes: Vec<u8> = [0x1f, 0x8b, 8, 0]
        .into_iter()
        .chain((0..=255).cycle().take(3 << 20))
        .collect();
    let names = ["-n", "$(echo) '{out}' a\n.gz", "shout.sh", "vivat-out"];
    names
        .iter()
        .for_each(|name| write(folder.dir.path(), name, &bytes));
    folder.run(
        "each '*' --side-file shout.sh --output out --stdout '{name}.1' -- cat {}",
        0,
    );
    for name in names {
        assert!(
            fs::read(folder.dir.path().join(format!("out/{name}.1"))).unwrap() == bytes,
            "{name}"
        );
    }
    assert!(folder.run("each '*' -- cat", 0).stdout == bytes.repeat(names.len()));
    folder.refuses(
        "each '$*' -- sh -c 'cat {}'",
        1,
        "a shell would read its name",
    );
    // The output is not an input of its own job.
    let again = folder.run(
        "each . --output out --overwrite -o json --stdout {name} -- true",
        0,
    );
    assert_eq!(counts(&again), [4, 0, 0]);
}

#[test]
fn mistakes_are_named_and_leave_no_result() {
    let folder = Folder::new(&[("in/a.csv", "a"), ("in/a.txt", "b")]);
    let both = "in/a.txt: it and in/a.csv both give the result `a.up`";
    for (line, exit, words) in [
        (SHOUT, 1, both),
        ("--stdout {stem}.up -- false", 1, both),
        ("--stdout ../{name} -- cat", 2, "leads out"),
        ("-- cp {} {out}/../x", 2, "leads out"),
        ("-- ln -s ../{} {out}/{name}", 1, "is a link"),
        ("-- cp {} {out}/_SUCCESS", 1, "no result may be called"),
        ("--keep-going -- no-such-command", 3, "command not found"),
        ("-p timeout=200ms --max-attempts 1 -- sleep 60", 1, "200 ms"),
        ("-- cp {} {out}/{.}.x", 2, "write {stem}"),
        ("--stdout {/} -- cat", 2, "write {name}"),
        ("--stdout {name} -- sed -i s/a/b/ {}", 2, "works on a copy"),
        ("-- gzip {}", 2, "works on a copy"),
        ("-- cp {} beside", 2, "`beside` is lost"),
        ("--needs gpu=1 -- cat", 2, "a task needs gpu=1"),
    ] {
        folder.refuses(&format!("each in --output out {line}"), exit, words);
        assert!(!folder.dir.path().join("out").exists(), "{line}");
    }
    folder.refuses(&format!("each in {SHOUT}"), 2, "add --output");
    let literal = folder.run("each in -p literal-braces=true -- tr a {/}", 0);
    assert_eq!(literal.stdout, b"{b");
    folder.refuses("run word-count in --keep-going", 2, "--skip-bad-records");
    folder.refuses("run word-count in --output out --reuse", 2, "vivat each");
    folder.refuses("run sort in --reducers 0", 2, "needs one");
}

#[test]
fn no_command_finds_the_files_or_processes_of_an_earlier_one() {
    let folder = Folder::new(&[]);
    (0..200).for_each(|it| write(folder.dir.path(), &format!("in/{it:03}"), format!("{it}\n")));
    let script = "test ! -e left && touch left && cat && case $0 in *0) sleep 600 & esac";
    let printed = folder.run(
        &format!("each in --max-attempts 1 -- sh -c '{script}' {{name}}"),
        0,
    );
    let expected: String = (0..200).map(|number| format!("{number}\n")).collect();
    assert_eq!(printed.stdout, expected.as_bytes());
}

#[test]
fn a_hundred_first_failures_stop_a_job_but_not_the_next() {
    let folder = Folder::new(&[("in/z", "z")]);
    (0..100).for_each(|it| write(folder.dir.path(), &format!("in/{it}"), "bad"));
    let line = format!("each in --output out --keep-going --reuse --max-attempts 1 {SHOUT}");
    folder.refuses(&line, 1, "first 100 inputs all failed");
    folder.refuses(&line, 8, "100 of 101 inputs failed");
    assert_eq!(folder.manifest()["failed"].as_array().unwrap().len(), 100);
}

#[test]
fn a_failed_input_of_a_mapper_is_left_out_whole() {
    let bad = "a\n".repeat(50) + "bad\n";
    let folder = Folder::new(&[("in/1", "b\na\n"), ("in/2", &bad), ("in/3", "a\n")]);
    write(folder.dir.path(), "in/4.gz", [0x1f, 0x8b, 8, 0, 0, 0]);
    let line = "run exec in --keep-going --split-size 64 -p 'mapper=sed /bad/q1'";
    assert_eq!(folder.run(line, 8).stdout, b"b\na\na\n");
    folder.refuses(
        &format!("{line} -p reducer=cat --reducers 1 --output out"),
        8,
        "in/4.gz",
    );
    assert_eq!(
        results(&folder.dir.path().join("out")),
        json!({"part-00000": "a\t\na\t\nb\t\n"})
    );
    assert_eq!(folder.manifest()["failed"][0]["input"], "in/2");
}

#[test]
fn without_reducers_each_split_has_a_part() {
    let folder = Folder::new(&[("in", "d\nc\nb\na\n")]);
    folder.run(
        "run exec in -p mapper=cat --reducers 0 --split-size 5 --output out",
        0,
    );
    let parts = results(&folder.dir.path().join("out"));
    assert_eq!(
        parts,
        json!({"part-00000": "d\nc\nb\n", "part-00001": "a\n"})
    );
    let grep = "run grep in -p pattern=[ac] --split-size 3 --reducers 0";
    assert_eq!(folder.run(grep, 0).stdout, b"in:c\nin:a\n");
    folder.refuses(&format!("{grep} -p count=true"), 2, "needs one");
}

#[test]
fn results_in_an_object_store_are_reused_and_replaced() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "loud");
    let mut folder = Folder::new(&[
        ("in/a.txt", "a\n"),
        ("in/x/é #%.txt", "b\n"),
        ("in/z.txt", "bad"),
    ]);
    folder.environment = Moto::environment(moto.port(), "a secret of the test").to_vec();
    let line = format!("each in --output s3://loud --keep-going --reuse -o json {SHOUT}");
    assert_eq!(counts(&folder.run(&line, 8)), [2, 0, 1]);
    fs::remove_file(folder.dir.path().join("in/a.txt")).unwrap();
    write(folder.dir.path(), "in/z.txt", "z\n");
    folder.refuses(&format!("job plan {line}"), 0, "\"to_run\": 1");
    assert_eq!(counts(&folder.run(&line, 0)), [1, 1, 0]);
    folder.run("each s3://loud --output out --stdout {name} -- cat {}", 0);
    assert_eq!(
        results(&folder.dir.path().join("out")),
        json!({"x/é #%.up": "B\n", "z.up": "Z\n"})
    );
    folder.refuses(
        &format!("each in --output s3://loud/x --reuse {SHOUT}"),
        4,
        "output exists",
    );
}

#[test]
fn user_hears_what_commands_say_and_leave() {
    let script = "cat; echo careful >&2; touch .cache plot.svg";
    let folder = Folder::new(&[("in/a.txt", "ant\n"), ("tools/say.sh", script)]);
    let pipe = "-- sh -c 'sh tools/say.sh|sort'";
    let said = describe(&folder.run(&format!("each in --output out --stdout {{name}} {pipe}"), 0));
    for words in ["in/a.txt: careful", "files like plot.svg"] {
        assert_eq!(said.matches(words).count(), 1, "{words}: {said}");
    }
    assert!(!said.contains("job logs"), "{said}");
    assert_eq!(
        results(&folder.dir.path().join("out")),
        json!({"a.txt": "ant\n"})
    );
    assert_eq!(folder.run(&format!("each -q in {pipe}"), 0).stderr, b"");

    let exec = "run exec in/a.txt -p reducer=tools/say.sh --reducers 1";
    let said = describe(&folder.run(exec, 0));
    assert!(
        said.contains("partition 0: careful") && said.contains("plot.svg"),
        "{said}"
    );
    let said = describe(&folder.run(&format!("{exec} --sequential"), 0));
    assert!(said.contains("partition 0: careful"), "{said}");
}
