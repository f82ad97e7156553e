//! The sides that a workload compares: our cluster, the hand-written program (the limit), tools of
//! the system, and peers.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use serde_json::Value;

use super::inputs::Inputs;
use super::rows::{DISTRIBUTED, Form, PEERS, Row, Tool};
use crate::harness::{Cluster, binary, command, describe, parse};
use crate::memory;

/// What a peer's script prints before the seconds that it took.
const SECONDS: &str = "seconds ";
/// Where the scripts are.
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/peers");
/// The subcommand of this binary that runs the hand-written program.
pub const LIMIT: &str = "limit";
/// The name of our side. A row with a script of this name measures our Python module.
const OURS: &str = "vivat";
/// The name of our side without a running cluster.
const EMBEDDED: &str = "vivat-run";
/// The name of our side in SQL, also without one.
const SQL: &str = "vivat-sql";
/// Our Python module, as it is in this checkout.
pub const MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python");

/// The niceness of the threads that run our attempts.
const NICENESS: &str = "10";

/// A peer that can be used here.
#[derive(Debug, Clone)]
pub struct Peer {
    name: &'static str,
    version: String,
    python: PathBuf,
}

/// What a side runs.
#[derive(Debug, Clone)]
enum Kind {
    Ours,
    /// `vivat run`, which starts a cluster of its own.
    Embedded,
    /// The program `sql` with this query, which does so too.
    Sql(&'static str),
    Limit,
    Tool(Tool),
    Peer(PathBuf, PathBuf),
    /// It cannot run here, for this reason.
    Absent(String),
}

/// A side of a workload.
#[derive(Debug, Clone)]
pub struct Side {
    /// Its name in the table.
    pub name: String,
    kind: Kind,
}

/// The result of one run.
pub struct Ran {
    /// The time that is compared, or `None` if the side cannot run here.
    pub took: Option<Duration>,
    /// Peak memory of all its processes together. It is 0 if our cluster ran it, whose workers are
    /// measured later.
    pub peak_kib: u64,
    /// The job, if it was our cluster.
    pub job: Option<Job>,
}

/// A job of ours.
pub struct Job {
    /// The output of `job show`.
    pub view: Value,
    /// When the command was started.
    pub started_at: Timestamp,
    /// When it had ended.
    pub ended_at: Timestamp,
}

/// Returns the peers that this Python has, and prints which they are.
pub fn peers(python: Option<&Path>) -> Vec<Peer> {
    let Some(python) = python else {
        println!("peers: no Python given (--python, see benches/peers/setup): not installed\n");
        return Vec::new();
    };
    let version = |name: &&'static str| {
        let line = format!("import {name}; print({name}.__version__)");
        let asked = Command::new(python).args(["-c", &line]).output();
        let asked = asked.unwrap_or_else(|error| panic!("{}: {error}", python.display()));
        let version = String::from_utf8_lossy(&asked.stdout).trim().to_owned();
        let has_java = *name != "pyspark" || has("java");
        (asked.status.success() && has_java).then(|| Peer {
            name,
            version,
            python: python.to_owned(),
        })
    };
    let found: Vec<Peer> = PEERS.iter().filter_map(version).collect();
    for peer in &found {
        println!("peer: {} {}", peer.name, peer.version);
    }
    println!(
        "java, which pyspark needs: {}",
        if has("java") { "yes" } else { "no" }
    );
    println!();
    found
}

/// Returns all sides of a row. The hand-written program is the first.
pub fn of(row: &Row, peers: &[Peer]) -> Vec<Side> {
    let side = |name: &str, kind| Side {
        name: name.to_owned(),
        kind,
    };
    let absent = || Kind::Absent("not installed".to_owned());
    let ours = match (needs_python(row), peers.first()) {
        (true, Some(peer)) => Kind::Peer(peer.python.clone(), script(OURS, row)),
        (true, None) => absent(),
        (false, _) => Kind::Ours,
    };
    let mut sides = vec![side(LIMIT, Kind::Limit), side(OURS, ours)];
    if matches!(row.input.form, Form::Table(_)) {
        sides.push(side(EMBEDDED, Kind::Embedded));
    }
    sides.extend(row.query().map(|query| side(SQL, Kind::Sql(query))));
    for tool in row.tools {
        let kind = match has(tool.name) {
            true => Kind::Tool(*tool),
            false => absent(),
        };
        sides.push(side(tool.name, kind));
    }
    for name in PEERS {
        let script = script(name, row);
        if !script.exists() {
            continue;
        }
        let kind = match peers.iter().find(|peer| peer.name == name) {
            Some(peer) => Kind::Peer(peer.python.clone(), script),
            None => absent(),
        };
        sides.push(side(name, kind));
    }
    for side in &sides {
        if let Some(reason) = side.absence() {
            vivat_testkit::skip(format!("{} is {reason}", side.name));
        }
    }
    sides
}

/// Returns true if our side of the row is a script, too.
pub fn needs_python(row: &Row) -> bool {
    script(OURS, row).exists()
}

/// Returns the place of a side's script, whether it exists or not.
fn script(side: &str, row: &Row) -> PathBuf {
    let name = format!("{side}_{}.py", row.name.replace('-', "_"));
    Path::new(SCRIPTS).join(name)
}

/// Returns true if the system has this command.
pub fn has(binary: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(binary).is_file())
}

impl Side {
    /// Returns true for the hand-written program, with which the others are compared.
    pub fn is_limit(&self) -> bool {
        matches!(self.kind, Kind::Limit)
    }

    /// Returns true for our cluster, or our Python module.
    pub fn is_ours(&self) -> bool {
        self.name == OURS
    }

    /// Returns true for `vivat run` and `vivat sql`.
    pub fn is_embedded(&self) -> bool {
        matches!(self.kind, Kind::Embedded | Kind::Sql(_))
    }

    /// Returns why the side cannot run here.
    pub fn absence(&self) -> Option<&str> {
        match &self.kind {
            Kind::Absent(reason) => Some(reason),
            _ => None,
        }
    }

    /// Returns true if it runs on more than one machine.
    pub fn is_distributed(&self) -> bool {
        DISTRIBUTED.contains(&self.name.as_str())
    }

    /// Returns true for a peer that runs as one process.
    pub fn is_single(&self) -> bool {
        PEERS.contains(&self.name.as_str()) && !self.is_distributed()
    }

    /// Runs it once.
    pub fn run(&self, row: &Row, cluster: &Cluster, inputs: &Inputs, output: &Path) -> Ran {
        match &self.kind {
            Kind::Ours => ours(row, cluster, &inputs.formed, output),
            Kind::Embedded => {
                let mut command = command(cluster.dir());
                command.args(["run", row.program, "--quiet"]);
                command.args(&inputs.formed).args(row.args);
                command.stdout(File::create(output).expect("a file can be made"));
                ran(memory::run(&mut command))
            }
            Kind::Sql(query) => {
                let mut command = command(cluster.dir());
                command.args(["run", "sql", "--quiet", "-p", &format!("query={query}")]);
                command.args(&inputs.formed);
                command.stdout(File::create(output).expect("a file can be made"));
                ran(memory::run(&mut command))
            }
            Kind::Limit => {
                let this = std::env::current_exe().expect("this binary has a path");
                let mut command = nice(&this);
                command.args([LIMIT, row.name]).arg(output);
                command.args(&inputs.generated);
                ran(memory::run(command.current_dir(cluster.dir())))
            }
            Kind::Tool(tool) => {
                let mut command = nice(Path::new("bash"));
                command.args(tool.bash_args(&inputs.formed, output));
                ran(memory::run(command.current_dir(cluster.dir())))
            }
            Kind::Peer(python, script) => peer(python, script, cluster, &inputs.formed, output),
            Kind::Absent(_) => Ran {
                took: None,
                peak_kib: 0,
                job: None,
            },
        }
    }
}

/// Returns a command with the niceness of our slots, so that a busy machine treats all sides alike.
fn nice(program: &Path) -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", NICENESS]).arg(program);
    command
}

fn ran(ended: memory::Ended) -> Ran {
    Ran {
        took: Some(ended.took),
        peak_kib: ended.peak_kib,
        job: None,
    }
}

/// Runs a workload on our cluster, as a user does.
pub fn ours(row: &Row, cluster: &Cluster, inputs: &[PathBuf], output: &Path) -> Ran {
    let inputs = inputs.iter().map(|input| text(input));
    let mut args = vec!["submit", row.program];
    args.extend(inputs);
    args.extend(row.args);
    args.extend(["--output", text(output), "--wait", "-o", "json"]);
    let started_at = Timestamp::now();
    let started = Instant::now();
    let result = cluster.vivat(&args);
    let took = started.elapsed();
    assert!(result.status.success(), "{}", describe(&result));
    Ran {
        took: Some(took),
        peak_kib: 0,
        job: Some(Job {
            view: parse(&result),
            started_at,
            ended_at: Timestamp::now(),
        }),
    }
}

fn peer(python: &Path, script: &Path, cluster: &Cluster, inputs: &[PathBuf], output: &Path) -> Ran {
    let printed = cluster.path("said.txt");
    let mut command = nice(python);
    command.arg(script).arg(output).args(inputs);
    command.current_dir(cluster.dir()).stdin(Stdio::null());
    // Only our own script uses these. It must find no other cluster.
    command.env("PYTHONPATH", MODULE);
    command.env("VIVAT_BINARY", binary());
    command.env("XDG_CONFIG_HOME", cluster.dir());
    for name in ["VIVAT_CLUSTER", "VIVAT_CONTEXT"] {
        command.env_remove(name);
    }
    command.stdout(File::create(&printed).expect("a file can be made"));
    let errors = File::create(cluster.path("errors.txt")).expect("a file can be made");
    let ended = memory::run(command.stderr(errors));
    let printed = std::fs::read_to_string(printed).expect("it was written");
    let seconds = printed.lines().find_map(|line| line.strip_prefix(SECONDS));
    let seconds = seconds.and_then(|seconds| seconds.parse().ok());
    let seconds = seconds.unwrap_or_else(|| panic!("{}: {printed}", script.display()));
    Ran {
        took: Some(Duration::from_secs_f64(seconds)),
        ..ran(ended)
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("paths of benchmarks are text")
}
