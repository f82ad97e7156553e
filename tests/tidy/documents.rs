//! Rules about Markdown documents: their links, and the index.

use std::path::Path;

use crate::tree::{SourceFile, Tree};

/// The list of all pages.
const INDEX: &str = "docs/README.md";
/// Released binaries, alarms and manifests print the paths of these pages.
const RELEASED_PAGES: &str = "alarms delta kubernetes limits python-packages sandbox secrets setup \
    slurm store-settings";

/// Returns the pages of the manual to which its index does not link.
pub fn check_index(tree: &Tree) -> Vec<String> {
    let index = tree.files.iter().find(|file| file.path == INDEX);
    let listed = index.map_or_else(Vec::new, |index| links(&index.text));
    let mut violations = Vec::new();
    for page in tree.with_suffix(".md") {
        if let Some(name) = page.path.strip_prefix("docs/")
            && page.path != INDEX
            && !listed.iter().any(|(path, _)| *path == name)
        {
            violations.push(format!("{}: {INDEX} does not link to it", page.path));
        }
    }
    violations
}

/// Returns the missing pages that a release or one of today's files names, as in a message.
pub fn check_named_pages(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    let mut check = |origin: &str, page: &str| {
        let path = format!("docs/{page}.md");
        if !tree.files.iter().any(|file| file.path == path) {
            violations.push(format!("{origin} names {path}, which is missing"));
        }
    };
    for page in RELEASED_PAGES.split_whitespace() {
        check("a release", page);
    }
    // The samples of these rules name pages that do not exist.
    let is_checked = |file: &&SourceFile| !file.path.starts_with("tests/tidy/");
    for file in tree.files.iter().filter(is_checked) {
        for page in named_pages(&file.text) {
            check(&file.path, page);
        }
    }
    violations
}

/// Returns `guide/python` for each `docs/guide/python.md` in a text.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let is_in_name = |letter: char| letter.is_ascii_lowercase() || "-/".contains(letter);
    text.split("docs/")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once(".md")?.0))
        .filter(move |page| page.chars().all(is_in_name))
}

fn folder_of(path: &str) -> &Path {
    Path::new(path).parent().unwrap_or(Path::new(""))
}

/// Returns relative links in documents that lead to missing files or headings.
pub fn check_links(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.with_suffix(".md") {
        let folder = folder_of(&file.path);
        for (path, anchor) in links(&file.text) {
            let target = tree.root.join(folder).join(path);
            let is_found = if path.is_empty() {
                has_heading(&file.text, anchor)
            } else if anchor.is_empty() {
                target.exists()
            } else {
                std::fs::read_to_string(target).is_ok_and(|text| has_heading(&text, anchor))
            };
            if !is_found {
                violations.push(format!("{}: link to missing `{path}#{anchor}`", file.path));
            }
        }
    }
    violations
}

/// Returns the path and the anchor of each link `[text](path#anchor)` that is not a URL.
fn links(text: &str) -> Vec<(&str, &str)> {
    text.split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')'))
        .filter(|(target, _)| !target.contains(':'))
        .map(|(target, _)| target.split_once('#').unwrap_or((target, "")))
        .collect()
}

/// Returns true if GitHub gives one of the headings this anchor.
fn has_heading(text: &str, anchor: &str) -> bool {
    // Every second piece is a block of code, whose comments look like headings.
    text.split("```")
        .step_by(2)
        .flat_map(str::lines)
        .filter(|line| line.starts_with('#'))
        .any(|line| {
            let mut name = line.trim_start_matches(['#', ' ']).to_lowercase();
            name.retain(|letter| letter.is_alphanumeric() || " -_".contains(letter));
            name.replace(' ', "-") == anchor
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unlisted_page_is_refused() {
        let violations = |index| check_index(&Tree::of(&[(INDEX, index), ("docs/x.md", "")])).len();
        assert_eq!(violations("[x](x.md)"), 0);
        assert_eq!(violations(""), 1);
    }

    #[test]
    fn a_missing_page_of_a_message_or_a_release_is_refused() {
        let files = [("a.rs", "docs/delta.md, docs/x.md"), ("docs/delta.md", "")];
        let violations = check_named_pages(&Tree::of(&files)).join("\n");
        assert!(violations.contains("a.rs names docs/x.md"));
        assert!(violations.contains("a release names docs/sandbox.md"));
        assert!(!violations.contains("delta"));
    }

    #[test]
    fn a_link_to_nothing_is_refused() {
        let text = "## Here, `now`\n[a](no.md) [b](https://example.org) [c](#here-now) [d](#gone)";
        assert_eq!(check_links(&Tree::of(&[("README.md", text)])).len(), 2);
    }
}
