//! Rules about the features of dependencies, as cargo resolves them. `tests/features` says why.

use std::collections::BTreeSet;
use std::process::Command;

use crate::tree::{Tree, root};

/// What goes into the binary, and what is only needed to build it. Cargo resolves their features
/// separately.
const GRAPHS: [&str; 2] = ["normal,no-proc-macro", "normal,build"];

/// Crates that are built: name, version and features of each.
type Builds = BTreeSet<String>;

/// Asks cargo, which downloads the crates that are missing if only this test has been built.
fn builds(packages: &[&str], edges: &str) -> Builds {
    let output = Command::new(env!("CARGO"))
        .current_dir(root())
        .args(["tree", "--locked", "--color=never", "--prefix=none"])
        .args(["--format={p} {f}", "--edges", edges])
        .args(packages)
        .output()
        .expect("cargo has built this test");
    let problem = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo tree: {problem}");
    let text = String::from_utf8_lossy(&output.stdout);
    let lines = text.lines().map(|line| line.trim_end_matches("(*)").trim());
    lines.map(str::to_owned).collect()
}

/// Returns the crates that `cargo run` builds with other features than `cargo test --workspace`.
pub fn check_sharing() -> Vec<String> {
    let unshared = GRAPHS.iter().flat_map(|edges| {
        let tested = builds(&["--workspace"], &format!("{edges},dev"));
        &builds(&[], edges) - &tested
    });
    let remedy = "tests build it with more features: name them in tests/features/Cargo.toml";
    unshared.map(|build| format!("{build}: {remedy}")).collect()
}

/// Returns the foreign crates that `cargo test-crate` may build with other features than
/// `cargo test --workspace`.
pub fn check_single_crates() -> Vec<String> {
    unreached("--package=vivat-test-features")
}

/// Returns the foreign crates of the workspace that a package's tests lack, or have with other
/// features.
fn unreached(package: &str) -> Vec<String> {
    let edges = "normal,build,dev";
    builds(&["--workspace"], edges)
        .difference(&builds(&[package], edges))
        .filter(|build| !build.is_empty() && !build.starts_with("vivat"))
        .map(|build| format!("{build}: add it to the dev-dependencies of tests/features"))
        .collect()
}

/// Returns what the chosen packages have that only tests need.
fn for_tests(packages: &[&str]) -> Vec<String> {
    let is_for_tests = |build: &String| build.contains("test-util") || build.contains("vivat-test");
    let builds = builds(packages, "normal").into_iter();
    builds.filter(is_for_tests).collect()
}

/// Returns what the installed binary has that only tests need. The feature `wasm` is left out:
/// the tests do not need its crates, and cargo would download them.
pub fn check_shipped() -> Vec<String> {
    for_tests(&["--package=vivat"])
}

/// Returns the libraries for tables that `vivat-lite` depends on.
pub fn check_lite() -> Vec<String> {
    let of_tables = [
        "vivat-table",
        "datafusion",
        "arrow",
        "parquet",
        "delta_kernel",
    ];
    let builds = builds(&["--package=vivat-lite"], "normal,build").into_iter();
    builds
        .filter(|build| of_tables.iter().any(|name| build.starts_with(name)))
        .collect()
}

/// Returns the documented release builds that would have the features of tests.
pub fn check_commands(tree: &Tree) -> Vec<String> {
    let command = ["cargo build", "--release"].join(" ");
    let is_wrong = |line: &&str| {
        // The modules of users are built for WebAssembly.
        line.contains(&command) && !line.contains("--package vivat") && !line.contains("wasip1")
    };
    let lines = tree.files.iter().flat_map(|file| {
        let wrong = file.text.lines().filter(is_wrong);
        wrong.map(|line| format!("{}: `{line}` lacks `--package vivat`", file.path))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_features_of_tests_are_found_in_what_cargo_run_builds() {
        let found = for_tests(&[]);
        assert!(found.iter().any(|it| it.starts_with("tokio ")), "{found:?}");
    }

    #[test]
    fn a_crate_alone_lacks_features_of_the_workspace() {
        let found = unreached("--package=vivat-files");
        assert!(found.iter().any(|build| build.starts_with("tokio ")));
    }

    #[test]
    fn a_release_build_of_all_default_members_is_refused() {
        let line = ["cargo build", "--release"].join(" ");
        assert_eq!(check_commands(&Tree::of(&[("a.md", &line)])).len(), 1);
    }
}
