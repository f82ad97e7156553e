//! Finds modules of one crate that import each other in a ring. Whoever reads one of them must
//! read all of them.
//!
//! Only the top-level modules count. A module and its own parts may know each other.

use std::collections::{BTreeMap, BTreeSet};

use crate::code::strip;
use crate::tree::{SourceFile, Tree};

/// Crates whose public modules were released in a ring, and tests.
const EXCEPTIONS: [&str; 3] = ["shared/src/", "shared/mapreduce/src/", "tests/"];
const ROOTS: [&str; 2] = ["lib.rs", "main.rs"];
const TESTS: &str = "#[cfg(test)]\nmod tests {";

/// The modules that each module imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Returns one ring for each module that is in one.
pub fn check(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for folder in crates(tree) {
        let imports = imports(tree, &folder);
        for module in imports.keys() {
            if let Some(ring) = ring(&imports, module) {
                let ring = ring.join(" -> ");
                violations.push(format!("{folder}: {ring}: move what both need"));
            }
        }
    }
    violations
}

/// Returns the folders that hold the root file of a crate.
fn crates(tree: &Tree) -> BTreeSet<String> {
    let roots = tree.with_suffix(".rs").filter_map(|file| {
        let (folder, name) = file.path.rsplit_once('/')?;
        ROOTS.contains(&name).then(|| format!("{folder}/"))
    });
    roots
        .filter(|folder| !EXCEPTIONS.iter().any(|except| folder.contains(except)))
        .collect()
}

fn imports(tree: &Tree, folder: &str) -> Imports {
    let mut imports = Imports::new();
    for file in tree.with_suffix(".rs") {
        let Some(path) = file.path.strip_prefix(folder) else {
            continue;
        };
        if ROOTS.contains(&path) || path.ends_with("tests.rs") || path.contains("/tests/") {
            continue;
        }
        let module = path.split('/').next().unwrap_or(path);
        let module = module.trim_end_matches(".rs").to_owned();
        let imported = imports.entry(module).or_default();
        imported.extend(named(file, path));
    }
    let modules: BTreeSet<String> = imports.keys().cloned().collect();
    for (module, imported) in &mut imports {
        imported.retain(|other| other != module && modules.contains(other));
    }
    imports
}

/// Returns the names that a file takes from the root of its crate.
fn named(file: &SourceFile, path: &str) -> Vec<String> {
    let product = file.text.split(TESTS).next().unwrap_or_default();
    let code = strip(product);
    let depth = path.trim_end_matches("/mod.rs").split('/').count();
    let above = "super::".repeat(depth);
    let mut names = Vec::new();
    for root in ["crate::", above.as_str()] {
        for (at, _) in code.match_indices(root) {
            let is_whole = !code[..at].ends_with(|c: char| c == ':' || c.is_alphanumeric());
            if is_whole {
                first_names(&code[at + root.len()..], &mut names);
            }
        }
    }
    names
}

/// Adds the first name of a path, or the first name of each path in a group.
fn first_names(rest: &str, names: &mut Vec<String>) {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let first =
        |text: &str| -> String { text.trim().chars().take_while(|&c| is_name(c)).collect() };
    let Some(group) = rest.strip_prefix('{') else {
        names.push(first(rest));
        return;
    };
    let mut depth = 0_u32;
    let mut from = 0;
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            ',' | '}' if depth == 0 => {
                names.push(first(&group[from..at]));
                from = at + 1;
                if c == '}' {
                    return;
                }
            }
            _ => {}
        }
    }
}

/// Returns the shortest way from a module back to itself.
fn ring(imports: &Imports, module: &str) -> Option<Vec<String>> {
    let mut ways = vec![vec![module.to_owned()]];
    let mut seen = BTreeSet::new();
    while !ways.is_empty() {
        let mut longer = Vec::new();
        for way in ways {
            for next in way
                .last()
                .and_then(|last| imports.get(last))
                .into_iter()
                .flatten()
            {
                let mut way = way.clone();
                way.push(next.clone());
                if next == module {
                    return Some(way);
                }
                if seen.insert(next.clone()) {
                    longer.push(way);
                }
            }
        }
        ways = longer;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rings(files: &[(&str, &str)]) -> usize {
        let mut all = vec![("a/src/lib.rs", "mod x;\nmod y;\nmod z;")];
        all.extend(files);
        check(&Tree::of(&all)).len()
    }

    #[test]
    fn modules_that_import_each_other_are_refused() {
        let back = ("a/src/y.rs", "use crate::{w::V, x::{self, X}};");
        assert_eq!(rings(&[("a/src/x.rs", "use crate::y::Y;"), back]), 2);
        assert_eq!(rings(&[("a/src/x.rs", "use super::y::Y;"), back]), 2);
        assert_eq!(
            rings(&[("a/src/x/part.rs", "fn f(y: super::super::y::Y) {}"), back]),
            2
        );
        let around = ("a/src/z.rs", "use crate::y;");
        assert_eq!(rings(&[("a/src/x.rs", "use crate::z;"), around, back]), 3);
    }

    #[test]
    fn parts_of_a_module_and_tests_may_import_what_they_need() {
        let back = ("a/src/y.rs", "use crate::x::X;");
        let part = ("a/src/x/part.rs", "use super::X;\nuse crate::x::other;");
        assert_eq!(
            rings(&[("a/src/x/mod.rs", "use self::part::P;"), part, back]),
            0
        );
        let test = "//! x\n#[cfg(test)]\nmod tests {\n use crate::y::Y;\n}";
        assert_eq!(rings(&[("a/src/x.rs", test), back]), 0);
    }
}
