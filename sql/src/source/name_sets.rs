//! Keeps the names of the columns file by file, so that a load can find a file that does not belong
//! to its source, like an error page.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Beyond this number, a set is kept only if it has nothing in common with the first.
const SETS_MAX: usize = 64;

/// Names of columns, in lower case.
pub(super) type Names = BTreeSet<String>;

/// Sets of names, each with a file that has just these. A file that has all names of an earlier
/// one is left out: it belongs to the source if that one does.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct NameSets(Vec<(Names, String)>);

impl NameSets {
    pub(super) fn new(names: Names, file: &str) -> Self {
        Self(Vec::from_iter(
            (!names.is_empty()).then(|| (names, file.to_owned())),
        ))
    }

    pub(super) fn merge(&mut self, later: Self) {
        for (names, file) in later.0 {
            let sets = &mut self.0;
            let has_room =
                sets.len() < SETS_MAX || sets.len() < 2 * SETS_MAX && sets[0].0.is_disjoint(&names);
            if has_room && !sets.iter().any(|(earlier, _)| earlier.is_subset(&names)) {
                sets.push((names, file));
            }
        }
    }

    /// Returns the first set that has one of these names, or else the very first.
    pub(super) fn first_like(&self, names: &Names) -> Option<&(Names, String)> {
        let alike = self.0.iter().find(|(own, _)| !own.is_disjoint(names));
        alike.or(self.0.first())
    }

    /// Returns the first file that lacks a name.
    pub(super) fn without(&self, name: &str) -> Option<&str> {
        let (_, file) = self.0.iter().find(|(names, _)| !names.contains(name))?;
        Some(file)
    }

    /// Returns the first file that has none of these names, nor one of the files before it.
    pub(super) fn foreign(&self, mut known: Names) -> Option<&str> {
        for (names, file) in &self.0 {
            if names.is_disjoint(&known) {
                return Some(file);
            }
            known.extend(names.iter().cloned());
        }
        None
    }
}
