//! The names of columns.

use std::collections::HashSet;

/// The column with the name of a row's file. A table has it only if the query names it.
pub(crate) const FILENAME: &str = "filename";

/// Makes names distinct in any letter case, by adding numbers. An empty name gets its position.
pub(crate) fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut taken = HashSet::new();
    names
        .enumerate()
        .map(|(position, name)| {
            let name = if name.is_empty() {
                format!("column{}", position + 1)
            } else {
                name
            };
            unused(name, &mut taken)
        })
        .collect()
}

/// Adds a number to a name if it is taken, and takes it. `taken` is in lower case.
pub(crate) fn unused(name: String, taken: &mut HashSet<String>) -> String {
    let (mut candidate, mut number) = (name.clone(), 1);
    while !taken.insert(candidate.to_lowercase()) {
        number += 1;
        candidate = format!("{name}_{number}");
    }
    candidate
}
