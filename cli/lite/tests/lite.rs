//! The binary without tables runs the other jobs, and says how to get the rest.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use vivat_shared::features::LACKS_TABLES;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const PARQUET: &str = "engine/tests/samples/types.parquet";
const SIDES: &str = "-p left=*.csv -p right=*.parquet -p left-columns=WL";
const DELTA: &str = "tests/released/delta-0.4.0/table";

fn lite(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_vivat-lite"));
    command
        .current_dir(ROOT)
        .env_clear()
        .env("XDG_CONFIG_HOME", ROOT)
        .args(line.split(' '));
    command
}

fn printed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn assert_refused(command: &mut Command) {
    let output = command.output().unwrap();
    let names_the_line = String::from_utf8_lossy(&output.stderr).contains(LACKS_TABLES);
    assert!(
        !output.status.success() && names_the_line,
        "{command:?}: {output:?}"
    );
}

#[test]
fn sql_parquet_and_delta_are_refused_with_the_line_that_builds_them() {
    for line in [
        "sql select(1)".to_owned(),
        "run sql data/input/game-logs.csv -p query=select(1)".to_owned(),
        "run group-by data/input/game-logs.csv -p key=WL --output-format parquet".to_owned(),
        format!("run sort --format parquet {PARQUET}"),
        format!("run join data/input/game-logs.csv {PARQUET} {SIDES}"),
        format!("run group-by {DELTA} -p key=shop"),
        format!("describe {PARQUET}"),
        format!("describe {DELTA}"),
    ] {
        assert_refused(&mut lite(&line));
    }
}

#[test]
fn json_is_not_read_as_text_where_the_whole_binary_has_types() {
    let dir = tempfile::tempdir().unwrap();
    let input = dir.path().join("shops.jsonl");
    fs::write(
        &input,
        "{\"shop\":\"a\"}\n{\"shop\":\"b\"}\n{\"shop\":\"a\"}\n",
    )
    .unwrap();
    assert_refused(lite("run group-by -p key=shop --reducers 1").arg(&input));
    let counted = printed(lite("run group-by -p key=shop --reducers 1 --sequential").arg(input));
    assert_eq!(counted, "shop,count\na,2\nb,1\n");
}

/// `vivat dev`, which ends with its children when this is dropped.
struct Dev(Child);

impl Drop for Dev {
    fn drop(&mut self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).ok();
        self.0.wait().ok();
    }
}

#[test]
fn it_is_a_whole_cluster_whose_workers_refuse_parquet() {
    let mut dev = Dev(lite("dev --port 0 --masters 1")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap());
    let mut lines = BufReader::new(dev.0.stdout.as_mut().unwrap())
        .lines()
        .map(Result::unwrap);
    let exports = shlex::split(&lines.find(|line| line.starts_with("export ")).unwrap()).unwrap();
    let variables = || exports.iter().filter_map(|word| word.split_once('='));

    let counted = printed(lite("run word-count data/input/*.txt").envs(variables()));
    let expected = fs::read_to_string(format!("{ROOT}/data/expected/word-count.tsv")).unwrap();
    assert_eq!(
        BTreeSet::from_iter(counted.lines()),
        expected.lines().collect()
    );
    assert!(printed(lite("node list").envs(variables())).contains("-lite"));
    assert_refused(
        lite("run sort --format parquet -p unique=true")
            .arg(PARQUET)
            .envs(variables()),
    );
}
