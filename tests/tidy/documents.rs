//! Rules about Markdown documents: their length, and their links.

use std::path::Path;

use crate::tree::{SourceFile, Tree};

const PAGE_LINES_MAX: usize = 250;

/// Returns pages of the manual that are too long, or to which the README does not link.
pub fn check_pages(tree: &Tree) -> Vec<String> {
    let is_readme = |file: &SourceFile| file.path == "README.md";
    let readme = tree.files.iter().find(|file| is_readme(file));
    let listed = readme.map_or_else(Vec::new, |readme| links(&readme.text));
    let mut violations = Vec::new();
    for page in tree.with_suffix(".md") {
        let is_in_docs = page.path.starts_with("docs/");
        let lines = page.text.lines().count();
        if (is_in_docs || is_readme(page)) && lines > PAGE_LINES_MAX {
            violations.push(format!(
                "{}: {lines} lines of at most {PAGE_LINES_MAX}: give each topic a page",
                page.path
            ));
        }
        if is_in_docs && !listed.iter().any(|(path, _)| *path == page.path) {
            violations.push(format!("{}: the README does not link to it", page.path));
        }
    }
    violations
}

/// Returns relative links in documents that lead to missing files or headings.
pub fn check_links(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for file in tree.with_suffix(".md") {
        let folder = Path::new(&file.path).parent().unwrap_or(Path::new(""));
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
    text.lines()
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
    fn a_long_or_unlisted_page_is_refused() {
        let violations = |readme, lines| {
            let page = "line\n".repeat(lines);
            check_pages(&Tree::of(&[("README.md", readme), ("docs/x.md", &page)])).len()
        };
        assert_eq!(violations("[x](docs/x.md)", 250), 0);
        assert_eq!(violations("[x](docs/x.md)", 251), 1);
        assert_eq!(violations("", 250), 1);
    }

    #[test]
    fn a_link_to_nothing_is_refused() {
        let text = "## Here, `now`\n[a](no.md) [b](https://example.org) [c](#here-now) [d](#gone)";
        assert_eq!(check_links(&Tree::of(&[("README.md", text)])).len(), 2);
    }
}
