//! The fixed computation by which `.ci/costs` tells the speed of a machine is to compile this file.
//!
//! The toolchain is pinned, so that is the same work everywhere. Like the tests, the compiler runs
//! much code with many branches, which a tight loop would not. A change here or of the toolchain
//! changes the unit of `.ci/budget`.

use std::collections::{BTreeMap, HashMap};

pub fn count(text: &str) -> BTreeMap<String, usize> {
    let mut counts = HashMap::new();
    for word in text.split_whitespace() {
        *counts.entry(word.to_lowercase()).or_insert(0) += 1;
    }
    counts.into_iter().collect()
}
