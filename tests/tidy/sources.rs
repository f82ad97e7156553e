//! Rules about names in source files, and about their style.

use crate::code::{has_word, strip, uses_of};
use crate::tree::{SourceFile, Tree};

const FILE_LINES_MAX: usize = 600;
const LINE_CHARS_MAX: usize = 100;
const PROSE_CHARS_MAX: usize = 140;
/// The folders whose ignored tests `.ci/run slow` runs.
const SLOW_TESTS: &[&str] = &["tests/cluster/", "tests/deploy/", "master/tests/power_cut/"];
/// The folders in which `.ci/run timed` finds the tests with [`TIMED`].
const TIMED_TESTS: &[&str] = &[
    "tests/cluster/",
    "tests/kit/tests/",
    "master/tests/raft/",
    "shared/client/tests/",
];
const TIMED: &str = "#[ignore = \"timed\"]";

/// A name, the folders whose files may use it, and the reason.
const BOUNDARIES: [(&str, &[&str], &str); 2] = [
    (
        "openraft",
        &["master/src/raft/", "master/tests/"],
        "the Raft library stays behind one module",
    ),
    (
        "sled",
        &["master/src/storage/", "master/tests/"],
        "the log's store can be replaced by replacing one module",
    ),
];

/// Folders and files that may convert errors to `tonic::Status`, because they send or
/// receive messages.
const STATUS_EDGES: [&str; 15] = [
    "proto/",
    "master/src/grpc/",
    "master/src/raft/",
    "master/tests/",
    "shared/client/",
    "shared/ground/src/guard.rs",
    "tests/chaos/clients.rs",
    "tests/cluster/roles.rs",
    "tests/cluster/tickets.rs",
    "tests/system/src/client.rs",
    "worker/src/attempt/downloads.rs",
    "worker/src/blocks/",
    "worker/src/session/",
    "worker/src/shuffle/",
    "worker/tests/",
];

/// Names that the core must not use, because `apply` must be deterministic and do no
/// I/O.
const IMPURE: [&str; 10] = [
    "HashMap",
    "HashSet",
    "SystemTime",
    "Instant",
    "RandomState",
    "std::fs",
    "std::net",
    "std::env",
    "std::thread",
    "std::process",
];

/// Returns names that are used outside their folders.
pub fn check_boundaries(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.with_suffix(".rs").filter(|file| !is_own(file)) {
        let code = strip(&file.text);
        for (name, folders, why) in BOUNDARIES {
            if !within(file, folders) && has_word(&code, name) {
                violations.push(format!("{}: names `{name}`: {why}", file.path));
            }
        }
        if !within(file, &STATUS_EDGES) && names_status(&code) {
            violations.push(format!(
                "{}: names `tonic::Status`: an error keeps its type until the edge",
                file.path
            ));
        }
        if may_detach_threads(file, &code) {
            violations.push(format!(
                "{}: may detach a thread, which can crash: use `vivat_shared::threads`",
                file.path
            ));
        }
        if file.path.starts_with("master/core/src/") {
            for name in IMPURE.iter().filter(|name| has_word(&code, name)) {
                violations.push(format!(
                    "{}: names `{name}`: every replica must come to the same state",
                    file.path
                ));
            }
        }
    }
    violations
}

/// Returns violations of the style sheet.
pub fn check_style(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.with_suffix(".rs") {
        check_shape(file, &mut violations);
        check_habits(file, &mut violations);
        check_skips(file, &mut violations);
    }
    for file in tree.with_suffix(".proto") {
        check_lengths(file, &mut violations);
    }
    for file in tree.with_suffix(".md") {
        check_prose(file, &mut violations);
    }
    violations
}

/// Returns true if code of the product starts threads whose handles it could drop.
fn may_detach_threads(file: &SourceFile, code: &str) -> bool {
    let is_exempt = ["tests", "benches/", "examples/", "shared/src/threads.rs"]
        .iter()
        .any(|part| file.path.contains(part));
    let product = code.split("mod tests {").next().unwrap_or(code);
    let calls = [
        "thread::spawn",
        "thread::Builder",
        "scope.spawn(",
        "shutdown_background",
    ];
    !is_exempt && calls.iter().any(|call| product.contains(call))
}

/// Returns true for the files of this test, whose samples break the rules on purpose.
fn is_own(file: &SourceFile) -> bool {
    file.path.starts_with("tests/tidy/")
}

fn within(file: &SourceFile, folders: &[&str]) -> bool {
    folders.iter().any(|folder| file.path.starts_with(folder))
}

fn names_status(code: &str) -> bool {
    has_word(code, "tonic::Status")
        || uses_of(code, "tonic")
            .iter()
            .any(|statement| has_word(statement, "Status"))
}

fn check_shape(file: &SourceFile, violations: &mut Vec<String>) {
    if !file.text.starts_with("//!") {
        violations.push(format!(
            "{}:1: must begin with `//!` and the purpose of the file",
            file.path
        ));
    }
    check_lengths(file, violations);
}

fn check_lengths(file: &SourceFile, violations: &mut Vec<String>) {
    let lines = file.text.lines().count();
    if lines > FILE_LINES_MAX {
        violations.push(format!(
            "{}: {lines} lines of at most {FILE_LINES_MAX}: split it",
            file.path
        ));
    }
    for (number, line) in (1..).zip(file.text.lines()) {
        let length = line.chars().count();
        if length > LINE_CHARS_MAX {
            violations.push(format!(
                "{}:{number}: {length} characters of at most {LINE_CHARS_MAX}",
                file.path
            ));
        }
    }
}

/// Checks the lines of a document, apart from rows of tables and code, which cannot be broken.
fn check_prose(file: &SourceFile, violations: &mut Vec<String>) {
    let mut is_code = false;
    for (number, line) in (1..).zip(file.text.lines()) {
        is_code ^= line.trim_start().starts_with("```");
        let length = line.chars().count();
        if length > PROSE_CHARS_MAX && !is_code && !line.starts_with('|') {
            violations.push(format!(
                "{}:{number}: {length} characters of at most {PROSE_CHARS_MAX}",
                file.path
            ));
        }
    }
}

fn check_habits(file: &SourceFile, violations: &mut Vec<String>) {
    let code = if within(file, TIMED_TESTS) {
        strip(&file.text.replace(&format!("\n{TIMED}"), "\n"))
    } else {
        strip(&file.text)
    };
    let product = !within(file, &["tests/", "benches/"]) && !file.path.contains("/tests/");
    let build_script = file.path.ends_with("build.rs");
    let habits = [
        (
            !within(file, SLOW_TESTS),
            "#[ignore",
            "a test that does not run is not a test; `.ci/run slow` knows only some test programs",
        ),
        (true, "#[allow(", "use `#[expect(lint, reason = ...)]`"),
        (
            product,
            "macro_rules!",
            "the product has no macros of its own",
        ),
        (
            product && !build_script,
            "println!(",
            "stdout is for data, written by cli's output",
        ),
        (
            product && !build_script,
            "print!(",
            "stdout is for data, written by cli's output",
        ),
        (
            product && !build_script,
            "dbg!(",
            "left over from debugging",
        ),
    ];
    for (number, line) in (1..).zip(code.lines()) {
        for (applies, text, why) in habits {
            let found = line
                .match_indices(text)
                .any(|(at, _)| !line[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_'));
            if applies && found {
                violations.push(format!("{}:{number}: `{text}`: {why}", file.path));
            }
        }
    }
}

fn check_skips(file: &SourceFile, violations: &mut Vec<String>) {
    for (number, line) in (1..).zip(file.text.lines()) {
        if !is_own(file) && line.to_lowercase().contains("println!(\"skip") {
            let why = "nobody sees what a test prints: call `vivat_testkit::skip`";
            violations.push(format!("{}:{number}: {why}", file.path));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boundary(path: &str, text: &str) -> usize {
        check_boundaries(&Tree::of(&[(path, text)])).len()
    }

    fn style(path: &str, text: &str) -> usize {
        check_style(&Tree::of(&[(path, text)])).len()
    }

    #[test]
    fn a_store_or_a_raft_type_outside_its_module_is_refused() {
        assert_eq!(
            boundary("master/src/leader/mod.rs", "use openraft::Raft;"),
            1
        );
        assert_eq!(boundary("master/src/raft/mod.rs", "use openraft::Raft;"), 0);
        assert_eq!(
            boundary("master/src/raft/mod.rs", "fn f(db: sled::Db) {}"),
            1
        );
        assert_eq!(
            boundary("master/src/leader/mod.rs", "//! Not sled's business."),
            0
        );
    }

    #[test]
    fn a_long_line_of_a_document_is_refused_unless_it_is_code_or_a_row() {
        let long = "word ".repeat(30);
        assert_eq!(style("docs/x.md", &long), 1);
        assert_eq!(
            style("docs/x.md", &format!("```sh\n{long}\n```\n{long}")),
            1
        );
        assert_eq!(style("docs/x.md", &format!("| {long}")), 0);
    }

    #[test]
    fn a_status_away_from_the_edge_is_refused() {
        assert_eq!(
            boundary("master/src/leader/x.rs", "fn f() -> tonic::Status {}"),
            1
        );
        assert_eq!(
            boundary("worker/src/runner.rs", "use tonic::{Code, Status};"),
            1
        );
        assert_eq!(boundary("worker/src/runner.rs", "use crate::Status;"), 0);
        assert_eq!(boundary("master/src/grpc/x.rs", "use tonic::Status;"), 0);
    }

    #[test]
    fn a_clock_or_a_hash_map_in_the_core_is_refused() {
        assert_eq!(
            boundary("master/core/src/x.rs", "use std::time::Instant;"),
            1
        );
        assert_eq!(
            boundary("master/core/src/x.rs", "let m: HashMap<u8, u8>;"),
            1
        );
        assert_eq!(boundary("master/src/x.rs", "let m: HashMap<u8, u8>;"), 0);
    }

    #[test]
    fn a_file_without_its_purpose_is_refused() {
        assert_eq!(style("cli/x.rs", "use std::fmt;\n"), 1);
        assert_eq!(style("cli/x.rs", "//! Says why.\n"), 0);
    }

    #[test]
    fn long_files_and_lines_are_refused() {
        assert_eq!(
            style("cli/x.rs", &format!("//! x\n{}", "\n".repeat(600))),
            1
        );
        assert_eq!(style("cli/x.rs", &format!("//! {}\n", "ä".repeat(97))), 1);
        assert_eq!(style("cli/x.rs", &format!("//! {}\n", "ä".repeat(96))), 0);
        assert_eq!(style("proto/x.proto", &"x".repeat(101)), 1);
    }

    #[test]
    fn ignored_tests_and_prints_are_refused() {
        assert_eq!(style("worker/src/x.rs", "//! x\n#[ignore]\n"), 1);
        assert_eq!(style("tests/cluster/x.rs", "//! x\n#[ignore]\n"), 0);
        let timed = format!("//! x\n{TIMED}\n");
        assert_eq!(style("master/tests/raft/x.rs", &timed), 0);
        assert_eq!(style("master/tests/raft/x.rs", "//! x\n#[ignore]\n"), 1);
        assert_eq!(style("worker/tests/x.rs", &timed), 1);
        assert_eq!(
            style("worker/src/x.rs", "//! x\nfn f() { println!(\"\") }\n"),
            1
        );
        assert_eq!(
            style("worker/src/x.rs", "//! x\nfn f() { eprintln!(\"\") }\n"),
            0
        );
        assert_eq!(style("tests/x.rs", "//! x\nfn f() { println!(\"\") }\n"), 0);
        assert_eq!(
            style("worker/src/x.rs", "//! x\nmacro_rules! f { () => {} }\n"),
            1
        );
    }

    #[test]
    fn a_skip_that_is_only_printed_is_refused() {
        assert_eq!(style("tests/x.rs", "//! x\neprintln!(\"SKIPPED\");\n"), 1);
    }
}
