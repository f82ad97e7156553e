//! A user's own program: the crate in `data/examples/own-program` resolves outside of the
//! workspace, and the `vivat` binary that it builds can run a whole cluster with the program.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::harness::{DEADLINE, Process, describe, output_bytes};
use crate::process_life::await_export;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The binary of the template's `main`, which is built with the tests.
fn binary() -> PathBuf {
    let vivat = Path::new(env!("CARGO_BIN_EXE_vivat"));
    vivat.with_file_name("examples").join("own-program")
}

/// Copies the template elsewhere, with absolute paths to the sources and the workspace's lock
/// file, and lets cargo resolve it offline.
#[test]
fn the_template_is_a_crate_wherever_it_is_copied_to() {
    let template = Path::new(ROOT).join("data/examples/own-program");
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir(folder.path().join("src")).expect("the test owns it");
    let manifest = fs::read_to_string(template.join("Cargo.toml")).expect("it is in the checkout");
    let manifest = manifest.replace("../../..", ROOT);
    fs::write(folder.path().join("Cargo.toml"), manifest).expect("the test owns it");
    for (here, there) in [
        (template.join("src/main.rs"), "src/main.rs"),
        (Path::new(ROOT).join("Cargo.lock"), "Cargo.lock"),
    ] {
        fs::copy(&here, folder.path().join(there))
            .unwrap_or_else(|error| panic!("{}: {error}", here.display()));
    }
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command
        .args(["tree", "--offline", "--depth", "1"])
        .current_dir(folder.path());
    let output = command.output().expect("cargo runs this test");
    assert!(output.status.success(), "{}", describe(&output));
    let tree = String::from_utf8_lossy(&output.stdout);
    for needed in ["own-program v", "vivat v", "vivat-mapreduce v"] {
        assert!(tree.contains(needed), "{tree}");
    }
}

/// A command that runs the binary, without the caller's environment variables that could affect it.
fn own(binary: &Path, folder: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(binary);
    command.args(args).current_dir(folder);
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("VIVAT_") {
            command.env_remove(name);
        }
    }
    command.env("XDG_CONFIG_HOME", folder.join("no-config"));
    command
}

/// Counts the lines of each length. The result is sorted like the output's parts together.
fn counted(text: &str) -> Vec<String> {
    let mut counts: BTreeMap<usize, u64> = BTreeMap::new();
    for line in text.lines() {
        *counts.entry(line.len()).or_default() += 1;
    }
    let mut lines: Vec<String> = counts
        .into_iter()
        .map(|(length, count)| format!("{length}\t{count}"))
        .collect();
    lines.sort();
    lines
}

#[test]
fn the_templates_vivat_runs_its_program_on_a_cluster_of_its_own() {
    let main = fs::read_to_string(Path::new(ROOT).join("data/examples/own-program/src/main.rs"));
    let lines = main.expect("it is in the checkout").lines().count();
    assert!(lines <= 40, "{lines} lines");
    let binary = binary();
    let folder = tempfile::tempdir().expect("a temporary directory");
    let texts = ["harbour", "kitchen", "market", "parliament"];
    let text: String = texts
        .iter()
        .map(|name| fs::read_to_string(format!("{ROOT}/data/input/{name}.txt")))
        .collect::<Result<_, _>>()
        .expect("they are in the checkout");
    fs::write(folder.path().join("all.txt"), &text).expect("the test owns it");

    let mut dev = own(&binary, folder.path(), &["dev", "--port", "0"]);
    dev.env("TMPDIR", folder.path());
    let mut dev = Process::spawn("dev", dev, &folder.path().join("dev.log"));
    let dev_cluster = await_export(&mut dev);
    let args = ["submit", "line-lengths", "all.txt", "--split-size", "500"];
    let mut submit = own(&binary, folder.path(), &args);
    submit.args([
        "--output",
        "out",
        "--wait",
        "--cluster",
        &dev_cluster.cluster,
    ]);
    submit.args(["--identity", &dev_cluster.identity]);
    let output = submit.output().expect("it was built");
    assert!(
        output.status.success(),
        "{}{}",
        describe(&output),
        dev.log_tail()
    );
    let found = output_bytes(&folder.path().join("out"));
    let mut found: Vec<String> = String::from_utf8_lossy(&found)
        .lines()
        .map(str::to_owned)
        .collect();
    found.sort();
    assert_eq!(found, counted(&text));

    let mut list = own(&binary, folder.path(), &["program", "list", "-o", "name"]);
    let listed = list.output().expect("it was built");
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    let names: Vec<&str> = listed.lines().collect();
    assert!(names.contains(&"line-lengths") && names.contains(&"word-count"));
    assert!(names.is_sorted(), "{names:?}");
    dev.terminate();
    dev.await_end(DEADLINE);
}

/// Cargo builds the example of the first release, unchanged, against today's crates.
#[test]
fn the_released_example_program_still_builds_and_runs() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let input = format!("{ROOT}/data/input/harbour.txt");
    let released = binary().with_file_name("released-program");
    let mut run = own(&released, folder.path(), &["run", "line-lengths", &input]);
    let output = run.output().expect("it was built");
    assert!(output.status.success(), "{}", describe(&output));
    let printed = String::from_utf8_lossy(&output.stdout);
    let mut found: Vec<&str> = printed.lines().collect();
    found.sort_unstable();
    let text = fs::read_to_string(input).expect("it is in the checkout");
    assert_eq!(found, counted(&text));
}
