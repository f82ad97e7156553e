//! Runs commands of Docker, and commands in the network namespaces of containers.

use std::path::PathBuf;
use std::process::{Command, Output};

/// Runs a command and waits until it ends.
pub fn run(program: &str, args: &[&str]) -> Output {
    let output = Command::new(program).args(args).output();
    output.unwrap_or_else(|error| panic!("{program} {args:?}: {error}"))
}

/// Runs a command that must succeed, and returns what it prints.
pub fn printed_by(program: &str, args: &[&str]) -> String {
    let output = run(program, args);
    let (out, err) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    assert!(output.status.success(), "{program} {args:?}: {out}{err}");
    out.trim().to_owned()
}

/// Runs a `docker` command and returns what it prints.
pub fn docker(args: &[&str]) -> String {
    printed_by("docker", args)
}

/// Returns why containers cannot be used here, or `None` if they can.
pub fn missing() -> Option<String> {
    let answers = |program: &str, args: &[&str]| {
        let output = Command::new(program).args(args).output();
        output.is_ok_and(|output| output.status.success())
    };
    if !answers("docker", &["info"]) {
        return Some("no Docker engine answers".to_owned());
    }
    if !rustix::process::geteuid().is_root() {
        return Some("breaking the network of containers needs root".to_owned());
    }
    for (program, package) in [
        ("nsenter", "util-linux"),
        ("iptables", "iptables"),
        ("tc", "iproute2"),
    ] {
        if !answers(program, &["-V"]) {
            return Some(format!("`{program}` is missing (package {package})"));
        }
    }
    None
}

/// Runs a command of this machine in a container's network namespace.
pub fn inside(container: &str, args: &[&str]) -> String {
    let pid = docker(&["inspect", "-f", "{{.State.Pid}}", container]);
    let all = [&["-t", &pid, "-n"][..], args].concat();
    printed_by("nsenter", &all)
}

/// Returns the path of libfaketime, which changes the wall clock of a process, if
/// Debian's package is installed.
pub fn clock_library() -> Option<PathBuf> {
    let arch = std::env::consts::ARCH;
    let path = format!("/usr/lib/{arch}-linux-gnu/faketime/libfaketimeMT.so.1");
    Some(PathBuf::from(path)).filter(|path| path.exists())
}

/// Stops containers, all at once, and checks that they end cleanly.
pub fn stop(containers: &[&str]) {
    let grace = super::STOPS_WITHIN.as_secs().to_string();
    docker(&[&["stop", "-t", &grace], containers].concat());
    for container in containers {
        // If a container takes too long, Docker kills it, and the exit code is not 0.
        let code = docker(&["inspect", "-f", "{{.State.ExitCode}}", container]);
        assert_eq!(code, "0", "{container} did not shut down cleanly");
    }
}

/// Returns the id that a container's first process has on this machine.
pub fn pid(container: &str) -> u32 {
    let pid = docker(&["inspect", "-f", "{{.State.Pid}}", container]);
    pid.parse().expect("Docker prints a number")
}
