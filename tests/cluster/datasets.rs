//! Helpers for tests of datasets: puts that pause half-way, the copies on the workers' disks,
//! and whether the directory agrees with them.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Child, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use vivat_testkit::files::below;

use crate::faults::await_true;
use crate::harness::{Cluster, DEADLINE, Shape, command, describe, parse};

/// One master and three workers: when one is lost, two copies of every block are still possible.
pub fn three_workers() -> Shape {
    Shape {
        workers: 3,
        ..Shape::ONE_MASTER
    }
}

/// A client command with pipes for its input and output.
pub struct Piped {
    child: Option<Child>,
}

impl Drop for Piped {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            // This fails only if the process has already ended, which is fine.
            let _ended = child.kill();
            child.wait().expect("an own child can be waited for");
        }
    }
}

impl Piped {
    /// Starts the command.
    pub fn start(cluster: &Cluster, args: &[&str]) -> Self {
        let child = command(cluster.dir())
            .env("VIVAT_CLUSTER", cluster.addresses())
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        Self { child: Some(child) }
    }

    fn child(&mut self) -> &mut Child {
        self.child.as_mut().expect("only its end takes it away")
    }

    /// Writes to its standard input.
    pub fn write(&mut self, bytes: &[u8]) {
        let stdin = self.child().stdin.as_mut().expect("it is piped");
        stdin.write_all(bytes).expect("it reads on");
    }

    /// Reads exactly `count` bytes from its standard output.
    pub fn read(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        let stdout = self.child().stdout.as_mut().expect("it is piped");
        stdout.read_exact(&mut bytes).expect("it prints as much");
        bytes
    }

    /// Sends SIGINT.
    pub fn interrupt(&mut self) {
        let pid = rustix::process::Pid::from_child(self.child());
        let sent = rustix::process::kill_process(pid, rustix::process::Signal::INT);
        sent.expect("it runs");
    }

    /// Closes its input and waits until it ends.
    pub fn end(mut self) -> Output {
        let mut child = self.child.take().expect("it has not ended yet");
        drop(child.stdin.take());
        child.wait_with_output().expect("it can be waited for")
    }
}

/// Runs a command that must fail with this exit code, and returns its stderr.
pub fn refused(cluster: &Cluster, exit: i32, args: &[&str]) -> String {
    let output = cluster.vivat(args);
    let code = output.status.code();
    assert_eq!(code, Some(exit), "{args:?}: {}", describe(&output));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Stores a text through a pipe. Pauses after half of it, when the workers have some of its
/// blocks, and calls `amid`.
pub fn put_with_a_break(
    cluster: &mut Cluster,
    name: &str,
    text: &str,
    amid: impl FnOnce(&mut Cluster),
) {
    let block_size = (text.len() / 40).to_string();
    let before = blocks_on_disks(cluster);
    let args = ["data", "put", name, "-", "--block-size", &block_size];
    let mut put = Piped::start(cluster, &args);
    let (first, second) = text.as_bytes().split_at(text.len() / 2);
    put.write(first);
    await_true("blocks of the first half", || {
        blocks_on_disks(cluster) >= before + 10
    });
    amid(cluster);
    put.write(second);
    let output = put.end();
    assert!(output.status.success(), "{}", describe(&output));
}

/// The blocks of a dataset, as `data where` lists them.
pub fn places(cluster: &Cluster, name: &str) -> Vec<Value> {
    let output = cluster.vivat(&["data", "where", name, "-o", "json"]);
    assert!(output.status.success(), "{}", describe(&output));
    let list = parse(&output);
    list.as_array().expect("a list").clone()
}

/// How many live workers have each block.
pub fn copies(cluster: &Cluster, name: &str) -> Vec<usize> {
    let blocks = places(cluster, name);
    let count = |block: &Value| block["workers"].as_array().map_or(0, Vec::len);
    blocks.iter().map(count).collect()
}

/// Waits until the directory agrees with the disks and every block has all its copies.
pub fn await_agreement(cluster: &Cluster) {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let output = cluster.vivat(&["data", "check", "-o", "json"]);
        if output.status.success() {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "the directory and the disks still differ: {}",
            describe(&output)
        );
        // Each look reads every block.
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// The kinds of the differences that `data check` finds now.
pub fn differences(cluster: &Cluster) -> Vec<String> {
    let output = cluster.vivat(&["data", "check", "-o", "json"]);
    let found = parse(&output);
    let list = found["differences"].as_array().expect("a list").clone();
    let code = output.status.code();
    assert_eq!(code, Some(i32::from(!list.is_empty())), "{found}");
    let kind = |one: &Value| one["kind"].as_str().expect("a word").to_owned();
    list.iter().map(kind).collect()
}

/// The id that the masters gave a worker.
pub fn worker_id(cluster: &mut Cluster, index: usize) -> String {
    let pid = u64::from(cluster.worker(index).id());
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let nodes = nodes.as_array().expect("a list");
    let node = nodes.iter().find(|node| node["pid"] == pid);
    let node = node.expect("every worker is listed");
    node["worker_id"].as_str().expect("an id").to_owned()
}

/// The block files on a worker's disk.
pub fn block_files(cluster: &Cluster, worker: usize) -> Vec<PathBuf> {
    let root = cluster
        .path(&format!("worker-{worker}"))
        .join("store/blocks");
    below(&root)
}

fn blocks_on_disks(cluster: &Cluster) -> usize {
    (0..3)
        .map(|worker| block_files(cluster, worker).len())
        .sum()
}
