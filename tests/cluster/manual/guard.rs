//! Refuses examples that would reach beyond the test's own directory and cluster.
//!
//! This catches an author who forgot to mark a block. It reads text, and is not a sandbox.

use std::sync::LazyLock;

use regex::Regex;

use super::blocks::{Block, Language};

/// Harmless texts that a rule would match.
const ALLOWED: [&str; 3] = ["vivat://", "vivat dev --port 0", "vivat.connect()"];

/// Patterns, and what a block does if it matches one.
const RULES: [(&str, &str); 8] = [
    ("://", "names a URL or a bucket"),
    (
        r"[0-9]+(\.[0-9]+){3}|localhost|[a-z\]]:[0-9]{4}",
        "names a host",
    ),
    (
        r"--(cluster|context|join|peers|notify)|(?i:cluster)=|cluster (join|add|replace)|connect\(",
        "names another machine",
    ),
    (
        r"curl|wget|ssh |network *= *true|urllib|socket|/dev/(tcp|udp)",
        "uses the network",
    ),
    (r"install|requirements|models *=", "installs something"),
    (
        r"(?-u:\b)(sudo|cargo|pip3?|apt|apt-get|docker|kubectl|helm) ",
        "changes the machine",
    ),
    (
        r"vivat (dev|master|worker|relay|ui|service)|--ui|--listen",
        "may open a fixed port",
    ),
    (
        r#"(?m)(^|[ ='"<>])(/(bin|etc|home|opt|root|srv|tmp|usr|var)|\.\./)"#,
        "names a directory outside the test's",
    ),
];

static COMPILED: LazyLock<[(Regex, &str); 8]> =
    LazyLock::new(|| RULES.map(|(rule, why)| (Regex::new(rule).expect("it is valid"), why)));

/// Returns an error if the block must not run.
pub fn check(block: &Block) -> Result<(), String> {
    let code = if block.language == Language::Console {
        let exchanges = block.exchanges().into_iter();
        exchanges.map(|exchange| exchange.command).collect()
    } else {
        block.text.clone()
    };
    if matches!(block.language, Language::Shell | Language::Console) && code.contains("&&") {
        return Err(format!(
            "line {}: `set -e` ignores a failure before `&&`; write two lines",
            block.line
        ));
    }
    match objection(&code) {
        None => Ok(()),
        Some(why) => Err(format!(
            "line {}: {why}; mark the block `not-run: REASON`",
            block.line
        )),
    }
}

/// Comments count too: only a parser for each language could tell them from quoted text.
fn objection(code: &str) -> Option<String> {
    let code = ALLOWED
        .iter()
        .fold(code.to_owned(), |code, allowed| code.replace(allowed, ""));
    COMPILED.iter().find_map(|(rule, why)| {
        let found = rule.find(&code)?;
        Some(format!("`{}` {why}", found.as_str()))
    })
}

/// These lines are only matched, never run.
#[test]
fn line_that_reaches_outside_or_installs_is_refused() {
    for line in [
        "vivat sql \"from 's3://bucket/a'\" --output vivat://a",
        "vivat job list --cluster one",
        "export VIVAT_CLUSTER=one",
        "cluster = \"one:7070\"",
        "vivat.connect(address)",
        "vivat.files(books, requirements=['pillow'])",
        "vivat service install",
        "cargo build",
        "vivat dev",
        "mkdir /var/lib/vivat",
    ] {
        assert!(objection(line).is_some(), "{line}");
    }
    for line in [
        "vivat dev --port 0",
        "vivat run sort vivat://a --format fixed:100",
    ] {
        assert_eq!(objection(line), None);
    }
}
