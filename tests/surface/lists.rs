//! Compares today's names and defaults with those of the last release.
//!
//! `released.txt` has a line `KIND: NAME` for each thing that the last release offered. A line
//! must still hold, unless `breaks.txt` announces that it does not. `tests/tidy` checks that the
//! changelog tells of each break. New names need no entry.
//!
//! A release rewrites the list and empties the breaks:
//!
//! ```sh
//! VIVAT_RECORD_RELEASE=VERSION cargo test --features wasm --lib --test cluster surface
//! ```

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// A sorted list of lines.
pub type Lines = BTreeSet<String>;

/// Names the release whose list the tests write, instead of comparing with the last one.
const RECORD_VARIABLE: &str = "VIVAT_RECORD_RELEASE";
const RELEASED: &str = "released.txt";
const BREAKS: &str = "breaks.txt";

/// Fails if a released name of this kind is gone without an announcement, or if an announced break
/// has not happened.
pub fn check(kind: &str, names: &Lines) {
    let prefix = format!("{kind}: ");
    let now: Lines = names.iter().map(|name| format!("{prefix}{name}")).collect();
    if let Ok(version) = std::env::var(RECORD_VARIABLE) {
        return record(&version, &prefix, &now);
    }

    let released = read_lines(RELEASED, &prefix);
    assert!(!released.is_empty(), "{RELEASED} has no names of {kind}");
    let breaks = read_lines(BREAKS, &prefix);
    if let Err(problems) = compare(&now, &released, &breaks) {
        panic!("{problems}");
    }
}

/// Returns a message with the released lines that are gone and not announced, and with the
/// announced ones that still hold.
pub fn compare(now: &Lines, released: &Lines, breaks: &Lines) -> Result<(), String> {
    let unannounced: Vec<&str> = released
        .difference(now)
        .filter(|line| !breaks.iter().any(|broken| covers(broken, line)))
        .map(String::as_str)
        .collect();
    let stale: Vec<&str> = breaks.intersection(now).map(String::as_str).collect();

    let mut problems = Vec::new();
    if !unannounced.is_empty() {
        problems.push(format!(
            "these were in the last release. Keep them, or if users gain, announce the break in \
             CHANGELOG.md and tests/surface/{BREAKS}:\n{}",
            unannounced.join("\n")
        ));
    }
    if !stale.is_empty() {
        problems.push(format!(
            "these still hold, so remove them from tests/surface/{BREAKS}:\n{}",
            stale.join("\n")
        ));
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(problems.join("\n"))
    }
}

/// Returns true if the line is the broken one, or adds words to it. So the break of `run --seed`
/// covers `run --seed defaults to 1`, but not `run --seeds`.
fn covers(broken: &str, line: &str) -> bool {
    line.strip_prefix(broken)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// Replaces the released lines that have this prefix, and removes all breaks.
fn record(version: &str, prefix: &str, now: &Lines) {
    // The tests of other kinds rewrite the same files at the same time.
    let lock = File::open(path_of(RELEASED)).expect("it is in the checkout");
    lock.lock().expect("the file system has locks");

    let mut lines = read_lines(RELEASED, "");
    lines.retain(|line| !line.starts_with('#') && !line.starts_with(prefix));
    lines.extend(now.iter().cloned());
    let head = format!(
        "# The names of release {version}. Only a release rewrites this file: see lists.rs."
    );
    write_lines(
        RELEASED,
        [&head].into_iter().chain(&lines).map(String::as_str),
    );

    let breaks = read(BREAKS);
    let instructions = breaks.lines().take_while(|line| line.starts_with('#'));
    write_lines(BREAKS, instructions);
}

fn path_of(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .map(|folder| folder.join("tests/surface").join(file))
        .find(|path| path.is_file())
        .unwrap_or_else(|| panic!("the repository has no tests/surface/{file}"))
}

fn read(file: &str) -> String {
    fs::read_to_string(path_of(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

fn read_lines(file: &str, prefix: &str) -> Lines {
    read(file)
        .lines()
        .filter(|line| line.starts_with(prefix))
        .map(str::to_owned)
        .collect()
}

fn write_lines<'a>(file: &str, lines: impl Iterator<Item = &'a str>) {
    let text: String = lines.map(|line| format!("{line}\n")).collect();
    fs::write(path_of(file), text).unwrap_or_else(|error| panic!("{file}: {error}"));
}
