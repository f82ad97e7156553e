//! Reports a check that cannot run on this machine.

use std::fmt::Display;
use std::io::{self, Write};
use std::thread;

/// Prints that the running test is skipped, and why. `.ci/run` lists these lines at its end.
pub fn skip(reason: impl Display) {
    let line = match thread::current().name() {
        None | Some("main") => format!("SKIPPED: {reason}\n"),
        Some(test) => format!("SKIPPED: {reason} ({test})\n"),
    };
    // The harness captures `eprintln!`, and shows it only if the test fails.
    let written = io::stderr().write_all(line.as_bytes());
    written.expect("tests have a standard error");
}
