//! The rule that users are told of each break of the last release.
//!
//! The tests that use `tests/surface/lists.rs` find what is gone, and need the product for that.
//! This rule needs only texts: each break names lines of the release, and quotes the changelog.

const FILE: &str = "tests/surface/breaks.txt";

/// The files that the rule compares.
pub struct Texts<'a> {
    pub breaks: &'a str,
    pub released: &'a str,
    pub changelog: &'a str,
}

/// Returns the breaks that the changelog's newest section lacks, or that name nothing released.
pub fn check(texts: &Texts<'_>) -> Vec<String> {
    let newest_section = texts.changelog.split("\n## ").nth(1).unwrap_or_default();
    let newest_section = unwrap_lines(newest_section);
    let mut lines = texts
        .breaks
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .peekable();

    let mut violations = Vec::new();
    let mut has_quote = false;
    while let Some(line) = lines.next() {
        let problem = if let Some(quote) = line.strip_prefix('>') {
            has_quote = true;
            let quote = unwrap_lines(quote);
            if quote.is_empty() || !newest_section.contains(&quote) {
                "the newest section of CHANGELOG.md lacks these words: users need the upgrade step"
            } else if lines.peek().is_none_or(|next| next.starts_with('>')) {
                "no line of released.txt follows"
            } else {
                continue;
            }
        } else if !texts.released.lines().any(|released| released == line) {
            "released.txt has no such line"
        } else if !has_quote {
            "no line above it quotes the changelog"
        } else {
            continue;
        };
        violations.push(format!("{FILE}: {line}: {problem}"));
    }
    violations
}

/// Separates the words by single blanks, so that a quote may span a line break of the changelog.
fn unwrap_lines(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(breaks: &str) -> Vec<String> {
        check(&Texts {
            breaks,
            released: "flag: --a\nflag: --b\n",
            changelog: "# Log\n\n## [Unreleased]\n\n### Breaks\n\n- `--a` is\n  gone.\n\n\
                        ## [0.1.0]\n\n- `--b` is gone.\n",
        })
    }

    #[test]
    fn a_break_that_quotes_the_newest_section_is_accepted() {
        let found = violations("# How to.\n\n> `--a` is gone\nflag: --a\nflag: --b\n");
        assert_eq!(found, Vec::<String>::new());
    }

    #[test]
    fn a_break_without_its_entry_or_its_released_line_is_refused() {
        for (breaks, problem) in [
            ("> `--b` is gone\nflag: --b", "lacks these words"),
            (">\nflag: --a", "lacks these words"),
            ("flag: --a", "quotes the changelog"),
            ("> `--a` is gone\nflag: --c", "no such line"),
            ("> `--a` is gone", "follows"),
        ] {
            let found = violations(breaks);
            assert!(
                found.len() == 1 && found[0].contains(problem),
                "{breaks}: {found:?}"
            );
        }
    }
}
