//! Rules about Markdown documents: their length, and their links.

use std::path::Path;

use crate::tree::Tree;

const PAGE_LINES_MAX: usize = 250;
/// The list of all pages.
const INDEX: &str = "docs/README.md";

/// Returns pages of the manual that are too long, or to which its index does not link.
pub fn check_pages(tree: &Tree) -> Vec<String> {
    let index = tree.files.iter().find(|file| file.path == INDEX);
    let listed = index.map_or_else(Vec::new, |index| links(&index.text));
    let mut violations = Vec::new();
    for page in tree.with_suffix(".md") {
        let name = page.path.strip_prefix("docs/");
        let lines = page.text.lines().count();
        if (name.is_some() || page.path == "README.md") && lines > PAGE_LINES_MAX {
            violations.push(format!(
                "{}: {lines} lines of at most {PAGE_LINES_MAX}: give each topic a page",
                page.path
            ));
        }
        if let Some(name) = name
            && page.path != INDEX
            && !listed.iter().any(|(path, _)| *path == name)
        {
            violations.push(format!("{}: {INDEX} does not link to it", page.path));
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
        let violations = |index, lines| {
            let page = "line\n".repeat(lines);
            check_pages(&Tree::of(&[(INDEX, index), ("docs/x.md", &page)])).len()
        };
        assert_eq!(violations("[x](x.md)", 250), 0);
        assert_eq!(violations("[x](x.md)", 251), 1);
        assert_eq!(violations("", 250), 1);
    }

    #[test]
    fn a_link_to_nothing_is_refused() {
        let text = "## Here, `now`\n[a](no.md) [b](https://example.org) [c](#here-now) [d](#gone)";
        assert_eq!(check_links(&Tree::of(&[("README.md", text)])).len(), 2);
    }
}
