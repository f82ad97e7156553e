//! Finds types whose methods are spread over many files. Each of these files can use all fields of
//! the type, so none of them can be understood alone.
//!
//! Implementations of traits do not count, because they add no methods of the type's own. Nor do
//! indented blocks, which are in functions and in modules of tests.

use std::collections::{BTreeMap, BTreeSet};

use crate::code::{has_word, strip};
use crate::tree::Tree;

const IMPL_FILES_MAX: usize = 10;

/// Types that are older than this rule: the crate's folder, the name, and the number of files. That
/// number may only fall.
const EXCEPTIONS: [(&str, &str, usize); 2] = [
    ("master/", "Leader", 24),
    ("tests/simulation/", "World", 17),
];

/// Returns the types that have `impl` blocks in too many files of their crate.
pub fn check(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for ((folder, name), files) in count_files(tree) {
        let files_max = EXCEPTIONS
            .iter()
            .find(|exception| exception.0 == folder && exception.1 == name)
            .map_or(IMPL_FILES_MAX, |exception| exception.2);
        if files > files_max {
            violations.push(format!(
                "{folder}Cargo.toml: `{name}` has `impl` blocks in {files} files of at most \
                 {files_max}: give a part of it a type of its own"
            ));
        }
    }
    violations
}

/// Returns the number of files with `impl` blocks, for each crate's folder and name of a type.
fn count_files(tree: &Tree) -> BTreeMap<(&str, String), usize> {
    let crates: Vec<&str> = tree
        .files
        .iter()
        .filter_map(|file| file.path.strip_suffix("Cargo.toml"))
        .collect();
    let mut counts = BTreeMap::new();
    let mut declared = BTreeSet::new();
    for file in tree.with_suffix(".rs") {
        let folder = crates
            .iter()
            .copied()
            .filter(|folder| file.path.starts_with(folder))
            .max_by_key(|folder| folder.len())
            .unwrap_or_default();
        let code = strip(&file.text);
        let names: BTreeSet<&str> = code.split("\nimpl").skip(1).filter_map(self_type).collect();
        for name in names {
            let key = (folder, name.to_owned());
            // A second declaration is another type of the same name.
            if declares(&code, name) && !declared.insert(key.clone()) {
                continue;
            }
            *counts.entry(key).or_default() += 1;
        }
    }
    counts
}

fn declares(code: &str, name: &str) -> bool {
    has_word(code, &format!("struct {name}")) || has_word(code, &format!("enum {name}"))
}

/// Returns the name of the type in the text after `impl`, or `None` if it implements a trait.
fn self_type(block: &str) -> Option<&str> {
    let header = block.split('{').next()?;
    let target = without_generics(header).split("\nwhere").next()?;
    if has_word(target, "for") {
        return None;
    }
    let path = target.split('<').next()?;
    path.trim().rsplit("::").next()
}

/// Removes the parameters in angle brackets with which a text begins.
fn without_generics(header: &str) -> &str {
    let mut depth = 0;
    for (at, letter) in header.char_indices() {
        if letter == '<' {
            depth += 1;
        } else if depth == 0 {
            return &header[at..];
        } else if letter == '>' && !header[..at].ends_with('-') {
            depth -= 1;
        }
    }
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of violations if each folder has so many files with this text.
    fn violations(folders: &[&str], files: usize, text: &str) -> usize {
        let mut paths = Vec::new();
        for folder in folders {
            paths.push(format!("{folder}/Cargo.toml"));
            paths.extend((0..files).map(|number| format!("{folder}/src/{number}.rs")));
        }
        let text = format!("//! x\n{text}\n");
        let files: Vec<_> = paths.iter().map(|path| (&**path, &*text)).collect();
        check(&Tree::of(&files)).len()
    }

    #[test]
    fn a_type_with_methods_in_eleven_files_is_refused() {
        for text in [
            "impl Big {}\nimpl Big {}",
            "impl super::Big<'_> {}",
            "impl<F: Fn() -> Vec<u8>> Big<F>\nwhere\n    F: for<'a> Other<'a>,\n{}",
        ] {
            assert_eq!(violations(&["a"], 10, text), 0, "{text}");
            assert_eq!(violations(&["a"], 11, text), 1, "{text}");
        }
    }

    #[test]
    fn traits_and_other_types_of_the_same_name_do_not_count() {
        assert_eq!(violations(&["a"], 11, "impl<T> From<T> for Big {}"), 0);
        assert_eq!(violations(&["a"], 11, "struct Big;\nimpl Big {}"), 0);
        assert_eq!(violations(&["a", "a/b"], 6, "impl Big {}"), 0);
    }

    #[test]
    fn an_excepted_type_may_not_spread_further() {
        let (folder, name, files) = EXCEPTIONS[0];
        let folder = folder.trim_end_matches('/');
        let text = format!("impl {name} {{}}");
        assert_eq!(violations(&[folder], files, &text), 0);
        assert_eq!(violations(&[folder], files + 1, &text), 1);
    }
}
