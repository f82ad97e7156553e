//! Puts the commit into the version that `vivat --version` prints, for releases.
//!
//! Other builds have the version alone: every commit would build the package again. They are
//! linked so that they start sooner.
//!
//! `vivat-lite` has this script, too, and gets `cfg(lite)` from it.

use std::env;
use std::fs;
use std::process::Command;

/// Digits of a commit that are shown.
const SHOWN: usize = 9;

fn main() {
    println!("cargo::rerun-if-env-changed=VIVAT_COMMIT");
    println!("cargo::rustc-check-cfg=cfg(lite)");
    if env::var("CARGO_PKG_NAME").is_ok_and(|name| name == "vivat-lite") {
        println!("cargo::rustc-cfg=lite");
    }
    let version = env::var("CARGO_PKG_VERSION").unwrap_or_default();
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if !is_release && env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu")) {
        // Tests start the binary thousands of times. With a fixed address, the loader need not
        // relocate a quarter of a million pointers each time. Releases keep a random address.
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    let commit = env::var("VIVAT_COMMIT")
        .ok()
        .or_else(|| is_release.then(commit).flatten());
    let text = match commit.as_deref().map(str::trim) {
        None | Some("") => version,
        Some(commit) => format!("{version} ({})", commit.get(..SHOWN).unwrap_or(commit)),
    };
    println!("cargo::rustc-env=BUILD_VERSION={text}");
}

/// Returns the commit of a packaged crate, or else of the checkout.
fn commit() -> Option<String> {
    packaged().or_else(checked_out)
}

/// Reads the file in which `cargo package` notes the commit.
fn packaged() -> Option<String> {
    let about = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, rest) = about.split_once("\"sha1\"")?;
    rest.split('"').nth(1).map(str::to_owned)
}

fn checked_out() -> Option<String> {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").args(arguments).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| text.trim().to_owned())
    };
    for file in ["HEAD", "logs/HEAD"] {
        if let Some(path) = git(&["rev-parse", "--git-path", file]) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}
