//! Lists of everything that users and their programs rely on, such as names and
//! defaults. Lines are only added.
//!
//! `released/VERSION/KIND.txt` lists what a released version had. Nobody edits these
//! files, and the test fails if one of their lines is no longer true.
//! `unreleased/KIND.txt` lists what was added since. [`COMMAND`] writes it. At a
//! release, the folder `unreleased` becomes the folder of the new version.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// A sorted list of lines.
pub type Lines = BTreeSet<String>;

/// If this variable is set, new lines are recorded instead of refused.
const VARIABLE: &str = "VIVAT_RECORD";
/// The command that updates the lists for the next version.
const COMMAND: &str =
    "VIVAT_RECORD=1 cargo test --workspace --lib --test cluster --test tidy surface";
const RELEASED: &str = "released";
const UNRELEASED: &str = "unreleased";

/// Returns the folder of each released version.
pub fn released() -> Vec<PathBuf> {
    let folder = folder().join(RELEASED);
    let entries = fs::read_dir(&folder).expect("there are released versions");
    let mut versions: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    versions.sort();
    versions
}

/// Returns the lines of this kind that any version has released.
pub fn released_lines(kind: &str) -> Lines {
    let file = format!("{kind}.txt");
    let versions = released();
    let lists = versions.iter().map(|version| read(&version.join(&file)));
    lists.flatten().collect()
}

/// Fails if a released line is gone, or if a new line is in no list. `remedy` tells the
/// developer how to keep a released line.
pub fn check(kind: &str, now: &Lines, remedy: &str) {
    let file = format!("{kind}.txt");
    let released = released_lines(kind);
    assert!(!released.is_empty(), "no released version has a {file}");
    let unreleased = folder().join(UNRELEASED).join(&file);
    if std::env::var_os(VARIABLE).is_some() {
        write(&unreleased, &now.difference(&released).cloned().collect());
    }
    let problems = compare(now, &released, &read(&unreleased), remedy);
    assert!(problems.is_empty(), "{file}:\n{}\n", problems.join("\n"));
}

/// Returns the problems, one per line.
pub fn compare(now: &Lines, released: &Lines, unreleased: &Lines, remedy: &str) -> Vec<String> {
    let gone = released.difference(now);
    let gone = gone.map(|line| format!("was released and is gone: {line}\n    {remedy}"));
    let listed: Lines = released.union(unreleased).cloned().collect();
    let new = now.difference(&listed);
    let new = new.map(|line| format!("is new and in no list: {line}\n    {COMMAND}"));
    let dropped = unreleased
        .difference(now)
        .filter(|line| !released.contains(*line));
    let dropped = dropped.map(|line| {
        format!("is listed for the next version but does not exist: {line}\n    {COMMAND}")
    });
    gone.chain(new).chain(dropped).collect()
}

fn folder() -> PathBuf {
    let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut folders = above.map(|folder| folder.join("tests/surface"));
    let found = folders.find(|folder| folder.is_dir());
    found.expect("the crate is in the repository")
}

/// Reads a list. A missing file counts as empty, because older versions lack newer
/// kinds.
fn read(path: &Path) -> Lines {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

fn write(path: &Path, lines: &Lines) {
    if lines.is_empty() {
        // The file may not exist.
        let _gone = fs::remove_file(path);
        return;
    }
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    let folder = path.parent().expect("the path has a parent");
    let written = fs::create_dir_all(folder).and_then(|()| fs::write(path, text));
    written.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}
