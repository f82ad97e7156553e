//! Checks that each pass over a query names a test that `cargo test` runs.
//!
//! The comment on a pass ends with the files that have its cases, like `order.slt` or `growth.rs`.

use crate::tree::Tree;

const PASSES: &str = "sql/src/dialect/passes.rs";
const TESTS: &str = "sql/src/tests";
/// The beginnings of the comments that describe no pass.
const OTHER_COMMENTS: [&str; 3] = [
    "Pins change the names",
    "The rewrites of single expressions",
    "The rules for whole operators",
];

/// Returns the passes that name no file of tests, or one that does not exist.
pub fn check(tree: &Tree) -> Vec<String> {
    let passes = tree.files.iter().find(|file| file.path == PASSES);
    let passes = passes.unwrap_or_else(|| panic!("{PASSES} is missing"));
    let tests = tree.root.join(TESTS);
    violations(&passes.text, &|name| {
        tests.join(name).exists() || tests.join("slt").join(name).exists()
    })
}

fn violations(source: &str, exists: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut violations = Vec::new();
    for (line, comment) in comments(source) {
        if OTHER_COMMENTS.iter().any(|text| comment.starts_with(text)) {
            continue;
        }
        let files: Vec<&str> = comment
            .split('`')
            .filter(|word| matches!(word.rsplit_once('.'), Some((_, "slt" | "rs"))))
            .collect();
        if files.is_empty() || !files.iter().all(|name| exists(name)) {
            violations.push(format!(
                "{PASSES}:{line}: name the files of {TESTS} that have the cases of this pass"
            ));
        }
    }
    violations
}

/// Returns the first line and the text of each comment that is no documentation.
fn comments(source: &str) -> Vec<(usize, String)> {
    let mut comments: Vec<(usize, String)> = Vec::new();
    let mut is_in_comment = false;
    for (index, line) in source.lines().enumerate() {
        let text = line.trim_start().strip_prefix("// ");
        match (text, comments.last_mut()) {
            (Some(text), Some((_, comment))) if is_in_comment => comment.extend([" ", text]),
            (Some(text), _) => comments.push((index + 1, text.to_owned())),
            (None, _) => {}
        }
        is_in_comment = text.is_some();
    }
    comments
}

#[cfg(test)]
mod tests {
    use super::violations;

    fn count(source: &str) -> usize {
        violations(source, &|name| name == "order.slt").len()
    }

    #[test]
    fn pass_without_a_file_of_cargos_tests_is_refused() {
        assert_eq!(count("// Sorts rows.\n// `order.slt`\nsort();"), 0);
        assert_eq!(count("// Sorts rows.\nsort();\n// `order.slt`\nsort();"), 1);
        assert_eq!(count("// Sorts rows. `test_order.py`\nsort();"), 1);
        assert_eq!(count("// Sorts rows. `order.slt`, `gone.rs`\nsort();"), 1);
    }
}
