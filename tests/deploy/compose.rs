//! Runs the compose file as the README describes: starts a cluster, counts words with
//! one command, and stops the cluster.

use crate::project::Project;

#[test]
#[ignore = "slow"]
fn words_are_counted_by_the_lines_of_the_readme() {
    let project = match Project::start(2) {
        Ok(project) => project,
        Err(reason) => {
            vivat_testkit::skip(reason);
            return;
        }
    };
    let readme = crate::read("README.md");
    let line = "run --rm cli run word-count '/data/input/*.txt'";
    assert!(
        readme.contains(line),
        "the README does not contain `{line}`"
    );
    let words = [
        "run",
        "--rm",
        "cli",
        "run",
        "word-count",
        "/data/input/*.txt",
    ];
    let counted = project.must(&words);
    let mut counted: Vec<&str> = counted.lines().map(str::trim_end).collect();
    counted.sort_unstable();
    let expected = crate::read("data/expected/word-count.tsv");
    let mut expected: Vec<&str> = expected.lines().collect();
    expected.sort_unstable();
    assert!(
        counted == expected,
        "{} lines, not {}",
        counted.len(),
        expected.len()
    );
    keeps_datasets(&project);
}

/// `down` removes the containers. The workers after the next `up` must have the blocks of those
/// before.
fn keeps_datasets(project: &Project) {
    let data = |words: &[&str]| project.must(&[&["run", "--rm", "cli", "data"], words].concat());
    data(&["put", "kept", "/data/input/harbour.txt"]);
    let before = data(&["cat", "kept"]);
    assert!(!before.is_empty());
    // Commands may write to the directory where they run.
    data(&["get", "kept", "copy"]);
    project.down();
    project.up();
    assert!(
        data(&["cat", "kept"]) == before,
        "another dataset came back"
    );
}
