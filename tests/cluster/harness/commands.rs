//! Runs the binary as users do.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::Cluster;
use super::costs::{self, Account};
use super::identities::CONFIG_HOME;

/// Limit for one client command. The client itself gives up after 10 s without a leader.
const COMMAND_DEADLINE: Duration = Duration::from_secs(300);

/// The binary that [`binary`] returns. A benchmark may set it before the first call.
pub static BINARY: OnceLock<PathBuf> = OnceLock::new();

/// Returns the binary that is tested or measured: by default, the one of this build.
pub fn binary() -> &'static Path {
    BINARY.get_or_init(|| env!("CARGO_BIN_EXE_vivat").into())
}

impl Cluster {
    /// Runs a client command against this cluster.
    pub fn vivat(&self, args: &[&str]) -> Output {
        let client = self.setup.extras.client.as_deref();
        let client = client.map_or_else(|| command(self.dir()), |it| command_of(it, self.dir()));
        output(client, Some(&self.addresses()), args)
    }

    /// Runs a client command that must succeed, and returns its stdout.
    pub fn run(&self, args: &[&str]) -> Vec<u8> {
        let output = self.vivat(args);
        assert!(output.status.success(), "{args:?}: {}", describe(&output));
        output.stdout
    }
}

/// Runs the binary once in a directory, as a user would, but without a terminal.
pub fn vivat(dir: &Path, cluster: Option<&str>, args: &[&str]) -> Output {
    output(command(dir), cluster, args)
}

fn output(mut command: Command, cluster: Option<&str>, args: &[&str]) -> Output {
    if let Some(addresses) = cluster {
        command.env("VIVAT_CLUSTER", addresses);
    }
    output_of(command.args(args))
}

/// Runs a command with an empty pipe as its stdin, and kills it after [`COMMAND_DEADLINE`].
pub fn output_of(command: &mut Command) -> Output {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    drop(child.stdin.take());
    let stdout = child.stdout.take().expect("it is piped");
    let stderr = child.stderr.take().expect("it is piped");
    let pid = Pid::from_child(&child);

    // The child is reaped only after these threads, so its pid cannot go to another process.
    let (stdout, stderr) = thread::scope(|scope| {
        let (running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            if ended.recv_timeout(COMMAND_DEADLINE) == Err(RecvTimeoutError::Timeout) {
                kill_process(pid, Signal::KILL).expect("an own child can be killed");
            }
        });
        let stderr = scope.spawn(|| read_all(stderr));
        let stdout = read_all(stdout);
        costs::await_end(&child);
        drop(running);
        (stdout, stderr.join().expect("a pipe can be read"))
    });
    Output {
        status: Account::current().wait(&mut child),
        stdout,
        stderr,
    }
}

fn read_all(mut pipe: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    pipe.read_to_end(&mut bytes).expect("a pipe can be read");
    bytes
}

/// A command that runs the binary, without the caller's environment variables that could affect it.
pub fn command(dir: &Path) -> Command {
    command_of(binary(), dir)
}

/// Like [`command`], for another program.
pub fn command_of(program: &Path, dir: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(dir);
    let foreign = std::env::vars_os().filter(|(name, _)| {
        let name = name.to_string_lossy();
        name.starts_with("VIVAT_") || name == "CLICOLOR_FORCE"
    });
    for (name, _) in foreign {
        command.env_remove(name);
    }
    command.env("XDG_CONFIG_HOME", dir.join(CONFIG_HOME));
    command
}

/// Parses stdout as JSON.
pub fn parse(output: &Output) -> serde_json::Value {
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("not JSON ({error}): {}", describe(output)))
}

/// A command's exit status and all its output, for messages.
pub fn describe(output: &Output) -> String {
    format!(
        "{}\nstdout: {}\nstderr: {}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}
