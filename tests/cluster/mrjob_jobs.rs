//! mrjob scripts give the same result on a cluster as when mrjob runs them itself.
//!
//! The scripts are in `data/examples/mrjob`. If mrjob cannot be installed, the tests say so and
//! pass.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;

use vivat_testkit::python;

use crate::dataset_jobs::sorted;
use crate::exec_jobs::write_notes;
use crate::harness::{Cluster, Shape, command, describe, output_bytes};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const TEXTS: [&str; 1] = ["data/input/*.txt"];

/// A Python with mrjob. Returns `None`, and prints why, if mrjob cannot be installed.
fn python() -> Option<&'static Path> {
    static PYTHON: OnceLock<PathBuf> = OnceLock::new();
    if PYTHON.get().is_none() {
        let modules = "mrjob.job, mrjob.bin, mrjob.inline, mrjob.local";
        let python = python::with_modules("mrjob==0.7.4 setuptools<81", modules)?;
        PYTHON.get_or_init(|| python);
    }
    PYTHON.get().map(PathBuf::as_path)
}

/// A script with its inputs and arguments.
struct Script {
    name: &'static str,
    inputs: &'static [&'static str],
    arguments: &'static [&'static str],
    /// More arguments, only for runs by mrjob.
    more_arguments: Vec<String>,
}

impl Script {
    fn over(name: &'static str, inputs: &'static [&'static str]) -> Self {
        Self {
            name,
            inputs,
            arguments: &[],
            more_arguments: Vec::new(),
        }
    }

    fn with(mut self, arguments: &'static [&'static str]) -> Self {
        self.arguments = arguments;
        self
    }

    fn path(&self) -> String {
        format!("{ROOT}/data/examples/mrjob/{}.py", self.name)
    }

    /// The files that its inputs match, with absolute paths.
    fn files(&self) -> Vec<PathBuf> {
        let patterns = self.inputs.iter().map(|input| format!("{ROOT}/{input}"));
        let mut files: Vec<PathBuf> = patterns
            .flat_map(|pattern| glob::glob(&pattern).expect("it is a pattern"))
            .map(|file| file.expect("it can be listed"))
            .collect();
        files.sort();
        files
    }

    /// Runs the script with mrjob itself: `inline` uses one process, and `local` several,
    /// which scripts with commands need.
    fn by_mrjob(&self, python: &Path, runner: &str) -> Output {
        Command::new(python)
            .arg(self.path())
            .args(["--no-conf", "-r", runner])
            .args(self.arguments)
            .args(&self.more_arguments)
            .args(self.files())
            .current_dir(ROOT)
            .output()
            .expect("there is a Python")
    }

    /// Runs the script on a cluster.
    fn by_us(&self, cluster: &Cluster, python: &Path, flags: &[&str]) -> Output {
        self.typed(python, flags, |args| cluster.vivat(args))
    }

    /// Builds the arguments for `vivat`, and passes them to `run`.
    fn typed<T>(&self, python: &Path, flags: &[&str], run: impl FnOnce(&[&str]) -> T) -> T {
        let python = python.to_string_lossy().into_owned();
        let path = self.path();
        let inputs: Vec<String> = self
            .inputs
            .iter()
            .map(|it| format!("{ROOT}/{it}"))
            .collect();
        let mut args = vec!["mrjob", "--python", &python, &path];
        args.extend(inputs.iter().map(String::as_str));
        args.extend(flags);
        args.push("--");
        args.extend(self.arguments);
        run(&args)
    }
}

fn succeeded(name: &str, output: Output) -> Output {
    assert!(output.status.success(), "{name}: {}", describe(&output));
    output
}

/// Compares the lines without their order, because mrjob prints parts in the order in which
/// the directory lists them.
fn assert_same(cluster: &Cluster, script: &Script, runner: &str) {
    let Some(python) = python() else { return };
    let theirs = succeeded(script.name, script.by_mrjob(python, runner)).stdout;
    assert!(!theirs.is_empty(), "{}", script.name);
    let several = script.by_us(
        cluster,
        python,
        &["--reducers", "3", "--split-size", "1500"],
    );
    let several = succeeded(script.name, several).stdout;
    assert!(
        sorted(&several) == sorted(&theirs),
        "{}: {} is not {}",
        script.name,
        String::from_utf8_lossy(&several),
        String::from_utf8_lossy(&theirs)
    );
}

/// With one reducer the keys are in order, and so are those of mrjob's parts when they are
/// read one after another.
#[test]
fn one_reducer_prints_what_the_parts_of_mrjob_have_in_their_order() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    for name in ["word_freq", "shares"] {
        assert_same_in_order(&cluster, python, Script::over(name, &TEXTS));
    }
}

fn assert_same_in_order(cluster: &Cluster, python: &Path, mut script: Script) {
    let name = script.name;
    let ours = script.by_us(cluster, python, &["--reducers", "1"]);
    let ours = succeeded(name, ours).stdout;
    let directory = cluster.path(name);
    let arguments = ["--output-dir", &directory.to_string_lossy()].map(str::to_owned);
    script.more_arguments = arguments.into();
    succeeded(name, script.by_mrjob(python, "inline"));
    assert!(ours == parts(&directory), "{name}");
}

fn parts(directory: &Path) -> Vec<u8> {
    let entries = fs::read_dir(directory).expect("mrjob wrote it");
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.expect("it can be listed").path())
        .collect();
    paths.sort();
    let read = |path: PathBuf| fs::read(path).expect("mrjob wrote it");
    paths.into_iter().flat_map(read).collect()
}

#[test]
#[ignore = "slow"]
fn scripts_of_one_step_and_of_several_give_what_mrjob_makes_of_them() {
    if python().is_none() {
        return;
    }
    let cluster = Cluster::start(Shape::ONE_MASTER);
    for script in [
        Script::over("word_freq", &TEXTS),
        Script::over("top_words", &TEXTS).with(&["--top", "7"]),
        Script::over("protocols", &["data/examples/mrjob/orders.jsonl"]),
    ] {
        assert_same(&cluster, &script, "inline");
    }
}

#[test]
#[ignore = "slow"]
fn commands_filters_and_whole_files_are_read_as_mrjob_reads_them() {
    if python().is_none() {
        return;
    }
    let cluster = Cluster::start(Shape::ONE_MASTER);
    assert_same(&cluster, &Script::over("commands", &TEXTS), "local");
    assert_same(&cluster, &Script::over("filtered", &TEXTS), "local");
}

/// mrjob's own runners pass the path itself to the mapper. Vivat passes the name of a copy.
#[test]
fn mapper_of_whole_files_gets_each_file_once() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let script = Script::over("file_sizes", &TEXTS);
    assert_same_in_order(&cluster, python, script);
}

#[test]
fn files_and_folders_go_with_the_script_and_its_arguments_name_them_where_tasks_run() {
    if python().is_none() {
        return;
    }
    let cluster = Cluster::start(Shape::ONE_MASTER);
    const MORE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/data/examples/mrjob/lib/more.txt"
    );
    const ARGUMENTS: [&str; 3] = ["--more", MORE, "--min-length=3"];
    for script in [
        Script::over("stop_words", &TEXTS).with(&ARGUMENTS),
        Script::over("unpacked", &TEXTS),
    ] {
        assert_same(&cluster, &script, "inline");
    }
}

#[test]
fn values_are_sorted_and_keys_go_where_the_partitioner_says() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    assert_same(&cluster, &Script::over("shares", &TEXTS), "inline");

    let script = Script::over("by_length", &TEXTS);
    let flags = ["--output", "by-length", "--reducers", "5"];
    let ours = succeeded("by_length", script.by_us(&cluster, python, &flags));
    let message = describe(&ours);
    assert!(!message.contains("not in order"), "{message}");
    let theirs = succeeded("by_length", script.by_mrjob(python, "inline")).stdout;
    let directory = cluster.path("by-length");
    assert!(sorted(&output_bytes(&directory)) == sorted(&theirs));
    for part in 0..4 {
        let part = directory.join(format!("part-{part:05}"));
        let Ok(text) = fs::read_to_string(&part) else {
            // The script sets its own number of reducers, which takes precedence over the flag.
            assert!(part.ends_with("part-00003"), "{}", part.display());
            continue;
        };
        assert!(text.lines().is_sorted(), "{text}");
    }
}

/// The list of counters on stderr.
fn counters(output: &Output) -> String {
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    let from = message.find("Counters: ");
    let from = from.unwrap_or_else(|| panic!("no counters: {message}"));
    let lines = message[from..].lines().enumerate();
    let lines = lines.take_while(|(at, line)| *at == 0 || line.starts_with('\t'));
    lines.map(|(_, line)| format!("{line}\n")).collect()
}

#[test]
fn counters_are_shown_as_mrjob_shows_them() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let script = Script::over("counted", &TEXTS);
    let theirs = succeeded("counted", script.by_mrjob(python, "inline"));
    let ours = succeeded("counted", script.by_us(&cluster, python, &[]));
    assert_eq!(counters(&ours), counters(&theirs));
    assert!(sorted(&ours.stdout) == sorted(&theirs.stdout));
}

/// This script yields a total at the end, has a negative counter, asks for its input by an
/// old name, and imports a module from its own folder.
const BALANCE: &str = "\
from mrjob.compat import jobconf_from_env
from mrjob.job import MRJob

from signs import sign


class Balance(MRJob):
    def mapper(self, _, line):
        self.increment_counter('boats', 'balance', sign(line))
        yield jobconf_from_env('map.input.file'), sign(line)

    def reducer_init(self):
        self.keys = 0

    def reducer(self, name, signs):
        self.keys += 1
        yield name, sum(signs)

    def reducer_final(self):
        yield 'keys', self.keys


if __name__ == '__main__':
    Balance.run()
";

#[test]
#[ignore = "slow"]
fn empty_parts_counters_below_zero_and_names_of_inputs_are_as_with_mrjob() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let sign = "def sign(line):\n    return 1 if line == 'in' else -1\n";
    let texts = [
        ("balance.py", BALANCE),
        ("signs.py", sign),
        ("boats.txt", "in\nout\nout\nout\n"),
    ];
    for (name, text) in texts {
        fs::write(cluster.path(name), text).expect("the test writes its files");
    }
    let theirs = Command::new(python)
        .args(["balance.py", "--no-conf", "boats.txt"])
        .current_dir(cluster.path("."))
        .output()
        .expect("there is a Python");
    let theirs = succeeded("balance", theirs);
    let expected = b"\"file://boats.txt\"\t-2\n\"keys\"\t1\n";
    assert_eq!(sorted(&theirs.stdout), sorted(expected));
    let python = python.to_string_lossy();
    let args = ["mrjob", "--python", &python, "balance.py", "boats.txt"];
    let ours = cluster.vivat(&[&args[..], &["--reducers", "5"]].concat());
    let ours = succeeded("balance", ours);
    assert_eq!(sorted(&ours.stdout), sorted(expected));
    assert_eq!(counters(&ours), counters(&theirs));
    assert!(counters(&ours).contains("balance=-2\n"));

    // The module is copied to workers that cannot see it.
    if let Some(far) = cluster.vivat_elsewhere(&args) {
        assert_eq!(sorted(&succeeded("balance", far).stdout), sorted(expected));
    }

    // mrjob's own flags decide where the output is printed.
    let silent = succeeded(
        "balance",
        cluster.vivat(&[&args[..], &["--no-output"]].concat()),
    );
    assert!(silent.stdout.is_empty(), "{}", describe(&silent));
    let both = ["--output-dir", "balance", "--cat-output"];
    let both = succeeded("balance", cluster.vivat(&[&args[..], &both].concat()));
    assert_eq!(both.stdout, output_bytes(&cluster.path("balance")));
    assert_eq!(sorted(&both.stdout), sorted(expected));

    let mapped = cluster.vivat(&[&args[..], &["-D", "mapreduce.job.reduces=0"]].concat());
    let mapped = succeeded("balance", mapped).stdout;
    let first = b"\"file://boats.txt\"\t1\n\"file://boats.txt\"\t-1\n";
    assert!(
        mapped.starts_with(first),
        "{}",
        String::from_utf8_lossy(&mapped)
    );
}

#[test]
fn reducer_that_stops_reading_early_has_done_its_work() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    // More than fits into a pipe.
    let lines: String = (0..200_000)
        .map(|number| format!("{number:07}\n"))
        .collect();
    fs::write(cluster.path("many.txt"), lines).expect("the test writes its input");
    let script = Script::over("first_lines", &[]).path();
    let python = python.to_string_lossy();
    let output = cluster.vivat(&["mrjob", "--python", &python, &script, "many.txt"]);
    let expected: String = (0..3)
        .map(|number| format!("\"{number:07}\"\tnull\n"))
        .collect();
    let printed = succeeded("first_lines", output).stdout;
    assert_eq!(String::from_utf8_lossy(&printed), expected);
}

#[test]
fn exception_in_a_task_is_shown_with_its_traceback_and_what_was_read() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("numbers.txt"), "1\n2\nthree\n").expect("the test writes its input");
    let script = Script::over("fails", &[]).path();
    let python = python.to_string_lossy();
    let args = ["mrjob", "--python", &python, &script, "numbers.txt"];
    let output = cluster.vivat(&[&args[..], &["--max-attempts", "1"]].concat());
    assert_eq!(output.status.code(), Some(1), "{}", describe(&output));
    assert!(output.stdout.is_empty(), "{}", describe(&output));
    let message = String::from_utf8_lossy(&output.stderr);
    for part in [
        "robable cause of failure:",
        "Traceback (most recent call last):",
        "yield \"sum\", int(line)",
        "ValueError: invalid literal for int() with base 10: 'three'",
        "while reading input from numbers.txt",
        "Step 1 of 1 failed: ",
    ] {
        assert!(message.contains(part), "no `{part}` in: {message}");
    }
    assert!(!message.contains("reporter:"), "{message}");
    fs::write(cluster.path("numbers.txt"), "1\n2\n3\n").expect("the test writes its input");
    let output = succeeded("fails", cluster.vivat(&args));
    assert_eq!(String::from_utf8_lossy(&output.stdout), "\"sum\"\t6\n");
}

/// Yields the name of each line's file, and how many lines its process and directory have seen.
const SEEN: &str = "\
import os

from mrjob.compat import jobconf_from_env
from mrjob.job import MRJob

LINES = []


class Seen(MRJob):
    def mapper(self, _, line):
        LINES.append(line if line == 'all' else int(line))
        with open('seen', 'a') as seen:
            seen.write('.')
        yield jobconf_from_env('map.input.file'), max(len(LINES), os.path.getsize('seen'))


if __name__ == '__main__':
    Seen.run()
";

#[test]
fn small_files_share_tasks_and_the_script_sees_each_as_if_it_were_alone() {
    let Some(python) = python() else { return };
    let cluster = Cluster::start(Shape::ONE_MASTER);
    write_notes(&cluster, 40);
    fs::write(cluster.path("seen.py"), SEEN).expect("the test writes its script");
    let python = python.to_string_lossy();
    let args = ["mrjob", "--python", &python, "seen.py", "notes"];
    let printed = succeeded("seen", cluster.vivat(&args)).stdout;
    let expected: String = (0..40)
        .map(|number| format!("\"file://notes/{number:03}.txt\""))
        .map(|name| format!("{name}\t1\n{name}\t2\n"))
        .collect();
    assert_eq!(String::from_utf8_lossy(&printed), expected);
    let jobs = cluster.jobs();
    let view = cluster.await_success(jobs.first().expect("there was a job"));
    assert_eq!(view.map("total"), 4, "two for each slot: {}", view.0);

    fs::write(cluster.path("notes/007.txt"), "all\nseven").expect("the test owns it");
    let failed = cluster.vivat(&[&args[..], &["--max-attempts", "1"]].concat());
    let message = describe(&failed);
    assert_eq!(failed.status.code(), Some(1), "{message}");
    for part in ["while reading file://notes/007.txt:", "ValueError: "] {
        assert!(message.contains(part), "no `{part}` in: {message}");
    }
}

#[test]
fn script_that_cannot_be_run_says_why_before_anything_is_submitted() {
    let Some(python) = python() else { return };
    let directory = tempfile::tempdir().expect("there is a temporary directory");
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().expect("it has one")).expect("it can be made");
        fs::write(path, text).expect("the test writes its scripts");
    };
    const JOB: &str = "from mrjob.job import MRJob\nclass Job(MRJob):\n    \
        def mapper(self, _, x):\n        yield x, 1\n";
    const RUN: &str = "if __name__ == '__main__':\n    Job.run()\n";
    const JAR: &str = "    def steps(self):\n        from mrjob.step import JarStep\n        \
        return [JarStep(jar='x.jar')]\n";
    write("good.py", &format!("{JOB}{RUN}"));
    write("jar.py", &format!("{JOB}{JAR}{RUN}"));
    write("silent.py", JOB);
    write("broken.py", "import no_such_module\n");
    write("without/mrjob.py", "raise ImportError('no mrjob here')\n");
    write("without/good.py", &format!("{JOB}{RUN}"));
    write("in.txt", "a\n");
    let python = python.to_string_lossy();
    for (words, exit, says) in [
        (&["nowhere.py", "in.txt"][..], 3, "nowhere.py"),
        (&["good.py"], 2, "no input"),
        (
            &["good.py", "in.txt", "--", "--top", "3"],
            2,
            "unrecognized arguments: --top",
        ),
        (&["jar.py", "in.txt"], 2, "type 'jar'"),
        (&["silent.py", "in.txt"], 2, "starts no job"),
        (
            &["broken.py", "in.txt"],
            2,
            "No module named 'no_such_module'",
        ),
        (&["without/good.py", "in.txt"], 3, "pip install mrjob"),
        (
            &["good.py", "in.txt", "--python", "no-such-python"],
            3,
            "no-such-python",
        ),
        (&["good.py", "nothing.txt"], 3, "nothing.txt"),
        (
            &[
                "good.py",
                "in.txt",
                "--",
                "-D",
                "stream.map.output.field.separator=.",
            ],
            2,
            "separated by tabs",
        ),
    ] {
        let output = command(directory.path())
            .arg("mrjob")
            .args(words)
            .env("VIVAT_PYTHON", &*python)
            .output()
            .expect("our binary runs");
        let message = describe(&output);
        assert_eq!(output.status.code(), Some(exit), "{words:?}: {message}");
        assert!(message.contains(says), "{words:?}: {message}");
    }
}

/// Its folder is sent as an archive, and its setup command makes another folder. Neither the
/// script nor its files exist on the workers' machine.
#[test]
#[ignore = "slow"]
fn script_with_files_archives_and_setup_runs_on_workers_of_another_machine() {
    let Some(python) = python() else { return };
    const MORE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/data/examples/mrjob/lib/more.txt"
    );
    const SETUP: &str = "mkdir -p made && cp words/more.txt made/";
    let cluster = Cluster::start(Shape::ONE_MASTER);
    for script in [
        Script::over("stop_words", &TEXTS).with(&["--more", MORE]),
        Script::over("unpacked", &TEXTS),
        Script::over("unpacked", &TEXTS).with(&["--setup", SETUP, "--folder", "made"]),
    ] {
        let theirs = succeeded(script.name, script.by_mrjob(python, "local")).stdout;
        assert!(!theirs.is_empty(), "{}", script.name);
        let near = succeeded(script.name, script.by_us(&cluster, python, &[])).stdout;
        assert!(sorted(&near) == sorted(&theirs), "{}", script.name);
        let far = script.typed(python, &[], |args| cluster.vivat_elsewhere(args));
        let Some(far) = far else { return };
        let far = succeeded(script.name, far).stdout;
        assert!(
            sorted(&far) == sorted(&theirs),
            "{} on another machine",
            script.name
        );
    }
    // No temporary dataset is left behind.
    let left = cluster.vivat(&["data", "ls", "-o", "name"]);
    assert!(left.stdout.is_empty(), "{}", describe(&left));
}
