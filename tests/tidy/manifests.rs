//! Rules about the dependencies between crates.
//!
//! A dependency that is missing from the manifest keeps a crate pure more reliably than
//! any review.

use toml::Table;

use crate::tree::{SourceFile, Tree};

/// The only dependencies of `vivat-core`: data types, encodings and checksums. None
/// of them can do I/O, sleep, log or produce random numbers.
const CORE_MAY_USE: [&str; 7] = [
    "vivat-shared",
    "serde",
    "serde_json",
    "postcard",
    "xxhash-rust",
    "thiserror",
    "crc32c",
];

/// Dependencies that a crate without network access must not have.
const NETWORK: &[&str] = &[
    "tokio*",
    "tonic*",
    "prost*",
    "hyper*",
    "vivat-proto",
    "vivat-client",
];

/// A crate, the dependencies that it must not have, and the reason. A trailing `*`
/// matches every name that starts this way.
const MUST_NOT_USE: [(&str, &[&str], &str); 10] = [
    ("engine/exec", NETWORK, "commands are run without a runtime"),
    (
        "shared",
        &["vivat-*", "tokio*", "tonic*", "openraft", "sled"],
        "this crate holds only data",
    ),
    (
        "shared/identity",
        NETWORK,
        "identities are checked without a network",
    ),
    (
        "shared/mapreduce",
        &[
            "tokio*",
            "tonic*",
            "prost*",
            "vivat-proto",
            "vivat-client",
            "vivat-core",
        ],
        "programs know no network",
    ),
    (
        "engine",
        NETWORK,
        "the engine is synchronous and knows no network",
    ),
    ("engine/programs", NETWORK, "programs are plain functions"),
    ("worker/store", NETWORK, "the store is files and checksums"),
    (
        "master",
        &[
            "vivat-worker",
            "vivat-engine",
            "vivat-programs",
            "vivat-mapreduce",
        ],
        "masters never open user data or run user code",
    ),
    (
        "worker",
        &["vivat-master", "vivat-core", "openraft", "sled"],
        "a worker knows the masters by the wire only",
    ),
    (
        "shared/client",
        &[
            "vivat-master",
            "vivat-core",
            "vivat-worker",
            "openraft",
            "sled",
        ],
        "a client knows the masters by the wire only",
    ),
];

/// Dependencies that only one crate may have.
const OWNED: [(&str, &str); 7] = [
    ("maud", "cli/pages"),
    ("openraft", "master"),
    ("sled", "master"),
    ("protox", "proto"),
    ("clap", ""),
    ("landlock", "engine/exec"),
    ("seccompiler", "engine/exec"),
];

/// Crates that take long to build or to link, and the only folders whose code or tests may need
/// them. All but the last bring DataFusion.
const LEAVES: [(&str, &[&str]); 5] = [
    ("vivat-table", &[""]),
    ("vivat", &["tests/decoders", "data/examples/own-program"]),
    ("vivat-decoders", &["tests/features", "fuzz"]),
    ("datafusion", &["sql"]),
    (
        "vivat-master",
        &["", "cli/lite", "tests/decoders", "tests/system"],
    ),
];

/// The sections of a manifest with the dependencies of a crate's code.
const FOR_CODE: &[&str] = &["dependencies", "build-dependencies"];
/// The same, with those of its tests.
const FOR_TESTS: &[&str] = &["dependencies", "build-dependencies", "dev-dependencies"];

/// Returns the dependencies that break the rule of [`LEAVES`], or make this test wait for the
/// product.
pub fn check_leaves(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in manifests(tree) {
        let folder = folder_of(file);
        for name in dependencies(file, FOR_TESTS) {
            let is_heavy = LEAVES
                .iter()
                .any(|(leaf, users)| *leaf == name && !users.contains(&folder));
            if is_heavy || folder == "tests/tidy" && name.starts_with("vivat") {
                let why = "the tests of this crate would wait for its build";
                violations.push(format!("{}: `{name}`: {why}", file.path));
            }
        }
    }
    violations
}

/// Returns the files with a doc test that their crate's `doctest = false` would hide.
pub fn check_doc_tests(tree: &Tree) -> Vec<String> {
    let folders: Vec<String> = manifests(tree)
        .filter(|manifest| manifest.text.contains("doctest = false"))
        .map(|manifest| format!("{}/src/", folder_of(manifest)))
        .collect();
    tree.with_suffix(".rs")
        .filter(|file| {
            folders.iter().any(|folder| file.path.starts_with(folder)) && has_doc_test(file)
        })
        .map(|file| format!("{}: its crate runs no doc tests", file.path))
        .collect()
}

fn has_doc_test(file: &SourceFile) -> bool {
    let comments = file
        .text
        .lines()
        .filter(|line| line.trim_start().starts_with("//"));
    let fences = comments.filter_map(|line| Some(line.split_once("```")?.1));
    fences
        .step_by(2)
        .any(|language| ["", "rust", "no_run", "compile_fail", "should_panic"].contains(&language))
}

/// Returns the dependencies that a crate must not know. Those of tests are not restricted: a test
/// of the core may use random numbers.
pub fn check(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in manifests(tree) {
        let folder = folder_of(file);
        let names = dependencies(file, FOR_CODE);
        if folder == "master/core" {
            for name in names
                .iter()
                .filter(|name| !CORE_MAY_USE.contains(&name.as_str()))
            {
                violations.push(format!(
                    "{}: `{name}`: only {CORE_MAY_USE:?}, so that it cannot do I/O",
                    file.path
                ));
            }
        }
        for (_, forbidden, why) in MUST_NOT_USE.iter().filter(|rule| rule.0 == folder) {
            for name in names.iter().filter(|name| matches_any(name, forbidden)) {
                violations.push(format!("{}: `{name}`: {why}", file.path));
            }
        }
        for (name, owner) in OWNED {
            // `cli/lite` builds the sources of the root.
            if folder.trim_start_matches("cli/lite") != owner
                && names.iter().any(|found| found == name)
            {
                violations.push(format!("{}: `{name}` belongs to `{owner}/`", file.path));
            }
        }
    }
    violations
}

/// Returns the workspace members whose manifest lacks `[lints] workspace = true`.
pub fn check_lints(tree: &Tree) -> Vec<String> {
    manifests(tree)
        // Users copy the examples to places outside this workspace.
        .filter(|file| !file.path.starts_with("data/examples/"))
        // It is no member, and has no code.
        .filter(|file| !file.path.starts_with("master/no-histograms/"))
        .filter(|file| {
            let workspace = parse(file)
                .get("lints")
                .and_then(|lints| lints.get("workspace"))
                .and_then(toml::Value::as_bool);
            workspace != Some(true)
        })
        .map(|file| format!("{}: lacks `[lints] workspace = true`", file.path))
        .collect()
}

/// Returns the crates of the product that a configuration of the quick build leaves out.
pub fn check_quick_build(tree: &Tree, config: &str) -> Vec<String> {
    let mut violations = Vec::new();
    for file in manifests(tree).filter(|file| !file.path.starts_with("tests/")) {
        let manifest = parse(file);
        let Some(package) = manifest.get("package") else {
            continue;
        };
        // The crates of the product take `publish` from the workspace.
        let is_published = package.get("publish").is_some_and(toml::Value::is_table);
        if is_published
            && let Some(name) = package.get("name").and_then(toml::Value::as_str)
            && !config.contains(&format!("\n{name} = "))
        {
            let why = "each edit would optimize the whole crate again";
            violations.push(format!(".cargo/quick.toml: lacks `{name}`: {why}"));
        }
    }
    violations
}

fn manifests(tree: &Tree) -> impl Iterator<Item = &SourceFile> {
    tree.with_suffix("Cargo.toml")
}

fn folder_of(file: &SourceFile) -> &str {
    file.path
        .strip_suffix("Cargo.toml")
        .unwrap_or(&file.path)
        .trim_end_matches('/')
}

fn parse(file: &SourceFile) -> Table {
    file.text
        .parse()
        .unwrap_or_else(|error| panic!("{}: {error}", file.path))
}

/// Returns the dependencies in these sections, for every platform.
fn dependencies(file: &SourceFile, sections: &[&str]) -> Vec<String> {
    let manifest = parse(file);
    let mut names = tables_of(&manifest, sections);
    if let Some(targets) = manifest.get("target").and_then(toml::Value::as_table) {
        for target in targets.values().filter_map(toml::Value::as_table) {
            names.extend(tables_of(target, sections));
        }
    }
    names
}

fn tables_of(table: &Table, sections: &[&str]) -> Vec<String> {
    sections
        .iter()
        .filter_map(|section| table.get(*section).and_then(toml::Value::as_table))
        .flat_map(|section| section.keys().cloned())
        .collect()
}

fn matches_any(name: &str, patterns: &[&str]) -> bool {
    patterns
        .iter()
        .any(|pattern| match pattern.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == *pattern,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(path: &str, text: &str) -> Vec<String> {
        check(&Tree::of(&[(path, text)]))
    }

    #[test]
    fn a_crate_that_the_quick_build_lacks_is_named() {
        let manifest = "[package]\nname = \"vivat-new\"\npublish.workspace = true\n";
        let tree = Tree::of(&[("new/Cargo.toml", manifest)]);
        assert_eq!(check_quick_build(&tree, "\nvivat = {}").len(), 1);
        assert!(check_quick_build(&tree, "\nvivat-new = {}").is_empty());
    }

    #[test]
    fn a_core_that_could_sleep_is_refused() {
        for name in ["tokio", "rand", "tracing", "vivat-proto"] {
            let text = format!("[dependencies]\n{name} = \"1\"\n");
            assert_eq!(
                violations("master/core/Cargo.toml", &text).len(),
                1,
                "{name}"
            );
        }
        let fine = "[dependencies]\nserde.workspace = true\n[dev-dependencies]\nproptest = \"1\"\n";
        assert!(violations("master/core/Cargo.toml", fine).is_empty());
    }

    #[test]
    fn an_engine_that_knows_the_network_is_refused() {
        let text = "[target.'cfg(unix)'.dependencies]\ntonic-prost = \"1\"\n";
        assert_eq!(violations("engine/Cargo.toml", text).len(), 1);
    }

    #[test]
    fn master_and_worker_that_meet_are_refused() {
        let text = "[dependencies]\nvivat-worker.workspace = true\n";
        assert_eq!(violations("master/Cargo.toml", text).len(), 1);
        let text = "[build-dependencies]\nvivat-core.workspace = true\n";
        assert_eq!(violations("worker/Cargo.toml", text).len(), 1);
    }

    #[test]
    fn a_crate_whose_tests_would_wait_for_a_heavy_one_is_refused() {
        for (path, text) in [
            ("cli/view/Cargo.toml", "[dependencies]\nvivat-table = {}"),
            ("cli/pages/Cargo.toml", "[dependencies]\nvivat-master = {}"),
            ("worker/Cargo.toml", "[dev-dependencies]\nvivat = {}"),
            (
                "tests/tidy/Cargo.toml",
                "[dev-dependencies]\nvivat-shared = {}",
            ),
        ] {
            assert_eq!(check_leaves(&Tree::of(&[(path, text)])).len(), 1, "{path}");
        }
    }

    #[test]
    fn a_second_owner_is_refused() {
        assert_eq!(
            violations("cli/x/Cargo.toml", "[dependencies]\nsled = \"1\"\n").len(),
            1
        );
    }

    #[test]
    fn a_member_without_our_lints_is_refused() {
        let tree = Tree::of(&[("proto/Cargo.toml", "[package]\nname = \"x\"\n")]);
        assert_eq!(check_lints(&tree).len(), 1);
    }
}
