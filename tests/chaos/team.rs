//! Jobs as a team types them: over files that no worker can see, so that the inputs are uploaded
//! and the results fetched. Each command runs once, and must end with 0 and the right answer.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::LazyLock;

use crate::harness::{command, command_of, describe};
use crate::home::Home;

const FOLDER: &str = "shops";
const FILES: u64 = 4;
const ROWS_PER_FILE: u64 = 3_000;
const SHOPS: u64 = 7;
/// Clients and workers both have this Python.
const PYTHON: &str = "/usr/bin/python3";
const FLOW: &str = "import sys, vivat
cluster = vivat.connect()
print(sum(cluster.items(range(int(sys.argv[1]))).map(lambda n: n * n).collect()))";

/// The folder that has cloudpickle, unless Python jobs are skipped.
static PACKAGES: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    if !Path::new(PYTHON).exists() {
        vivat_testkit::skip(format!("chaos with Python jobs: there is no {PYTHON}"));
        return None;
    }
    let python = vivat_testkit::python::with_modules("cloudpickle==3.*", "cloudpickle")?;
    let script = "import cloudpickle; print(cloudpickle.__path__[0], end='')";
    let printed = Command::new(python)
        .args(["-c", script])
        .output()
        .expect("it has just run");
    let package = String::from_utf8(printed.stdout).expect("test paths are text");
    Path::new(&package).parent().map(Path::to_owned)
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Typed {
    Program,
    Query,
    Each,
    Python,
}

impl Typed {
    /// Returns the kinds that can run. `has_tools` says whether the workers have this machine's
    /// `/usr`.
    pub fn all(has_tools: bool) -> Vec<Self> {
        let mut kinds = vec![Self::Query, Self::Program];
        if has_tools {
            kinds.push(Self::Each);
            kinds.extend(PACKAGES.as_ref().map(|_| Self::Python));
        }
        kinds
    }

    /// Runs the job, and checks its answer.
    pub fn run(self, home: &Home) {
        // A command that has begun is never repeated, so it may have to wait until a fault ends.
        let is_repeatable = matches!(self, Self::Program | Self::Query);
        let _running = is_repeatable.then(|| home.tally.begin_job());
        let vivat = |line: &str, last: &str| {
            let mut command = command(&home.path(""));
            command.args(line.split(' ')).arg(last);
            printed(self, &home.run_once(command))
        };
        match self {
            Self::Program => {
                let line = "run group-by --format csv --split-size 16KiB --reducers 1 -p key=shop \
                            -p aggregate=sum(id)";
                assert_eq!(vivat(line, FOLDER), sums());
            }
            Self::Query => {
                let query =
                    format!("select shop, sum(id) sum_id from '{FOLDER}' group by 1 order by 1");
                assert_eq!(vivat("sql --split-size 16KiB", &query), sums());
            }
            Self::Each => {
                let copies = format!("copies-{}", home.lane);
                vivat(
                    &format!("each {FOLDER} --output {copies} --stdout {{name}} -- cat"),
                    "{}",
                );
                for file in 0..FILES {
                    let copy = fs::read_to_string(home.path(&format!("{copies}/{file}.csv")));
                    assert!(
                        copy.is_ok_and(|copy| copy == rows(file)),
                        "copy {file} is wrong"
                    );
                }
                fs::remove_dir_all(home.path(&copies)).expect("the test owns it");
            }
            Self::Python => {
                let squares: u64 = (0..home.sizes.python_items)
                    .map(|number| number * number)
                    .sum();
                assert_eq!(
                    printed(self, &home.run_once(python(home))),
                    format!("{squares}\n")
                );
            }
        }
    }
}

/// Writes the team's files.
pub fn write_files(home: &Home) {
    fs::create_dir(home.path(FOLDER)).expect("the test owns it");
    for file in 0..FILES {
        fs::write(home.path(&format!("{FOLDER}/{file}.csv")), rows(file))
            .expect("the test owns it");
    }
}

fn rows(file: u64) -> String {
    let ids = file * ROWS_PER_FILE..(file + 1) * ROWS_PER_FILE;
    let rows: String = ids.map(|id| format!("{id},{}\n", id % SHOPS)).collect();
    format!("id,shop\n{rows}")
}

fn sums() -> String {
    let mut table = "shop,sum_id\n".to_owned();
    for shop in 0..SHOPS {
        let sum: u64 = (0..FILES * ROWS_PER_FILE)
            .filter(|id| id % SHOPS == shop)
            .sum();
        table += &format!("{shop},{sum}\n");
    }
    table
}

fn python(home: &Home) -> Command {
    let packages = PACKAGES.as_ref().expect("otherwise this kind is left out");
    let path = format!(
        "{}/python:{}",
        env!("CARGO_MANIFEST_DIR"),
        packages.display()
    );
    let mut command = command_of(Path::new(PYTHON), &home.path(""));
    command
        .args(["-c", FLOW, &home.sizes.python_items.to_string()])
        .env("PYTHONPATH", path)
        .env("PYTHONPYCACHEPREFIX", home.path("compiled"))
        .env("VIVAT_BINARY", env!("CARGO_BIN_EXE_vivat"));
    command
}

fn printed(kind: Typed, output: &Output) -> String {
    assert!(output.status.success(), "{kind:?}: {}", describe(output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
