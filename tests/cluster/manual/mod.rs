//! The examples of the README and of `docs/` run as they stand, and print what the pages show.
//!
//! Every block runs unless it gives a reason why it cannot. `docs/development/testing.md` lists the
//! marks.

mod blocks;
mod guard;
mod metrics;
mod shell;

use std::fs;
use std::path::Path;

use crate::programs::ROOT;

/// Chooses the pages whose paths contain its value.
const PAGE_VARIABLE: &str = "MANUAL_PAGE";

/// Returns the path in the checkout and the text of each page.
pub fn pages() -> Vec<(String, String)> {
    let root = Path::new(ROOT);
    let mut paths = vec!["README.md".to_owned()];
    for folder in ["docs", "docs/guide", "docs/development"] {
        for entry in fs::read_dir(root.join(folder)).expect("it is in the checkout") {
            let name = entry.expect("it can be listed").file_name();
            if Path::new(&name).extension() == Some("md".as_ref()) {
                paths.push(format!("{folder}/{}", name.to_string_lossy()));
            }
        }
    }
    paths.sort();
    let with_text = |path: String| {
        let text = fs::read_to_string(root.join(&path)).expect("it is text");
        (path, text)
    };
    paths.into_iter().map(with_text).collect()
}

/// Runs the examples of a page, and returns how many blocks it has run.
fn run_page(text: &str) -> Result<usize, String> {
    let blocks = blocks::parse(text)?;
    blocks.iter().try_for_each(guard::check)?;
    if !blocks.is_empty() {
        shell::run(&blocks)?;
    }
    Ok(blocks.len())
}

#[test]
fn examples_run_as_they_stand() {
    let chosen = std::env::var(PAGE_VARIABLE).unwrap_or_default();
    let mut blocks_run = 0;
    let mut failures = Vec::new();
    for (path, text) in pages().iter().filter(|(path, _)| path.contains(&chosen)) {
        match run_page(text) {
            Ok(count) => blocks_run += count,
            Err(problem) => failures.push(format!("{PAGE_VARIABLE}={path}, {problem}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert!(blocks_run > 0, "no page has an example");
}

#[test]
fn example_that_fails_or_prints_something_else_is_found() {
    let run = |block: &str| run_page(&format!("```{block}\n```\n"));
    assert_eq!(run("console\n$ n=3\n$ seq $n\n1\n...\n3"), Ok(1));
    assert_eq!(run("console\n$ echo error: no; false\nerror: no"), Ok(1));
    assert_eq!(run("sh not-run: it fails\nfalse"), Ok(0));
    for block in [
        "sh\nfalse\ntrue",
        "sh\nfalse | cat",
        "sh\nexit 0",
        "sh not-run:\ntrue",
        "bash\ntrue",
        "console\n$ seq 3\n1\n2",
        "console\n$ false",
        "console\n$ echo error: no\nerror: no",
        "toml\nno-such-key = 1",
    ] {
        assert!(run(block).is_err(), "{block}");
    }
}
