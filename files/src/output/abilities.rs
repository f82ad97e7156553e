//! What the place of an output can do, and which names fit where letter case does not count.

use std::collections::{HashMap, HashSet};

use vivat_shared::shown::shown;

use crate::results::{Journal, folders_of};

/// What a file system can do. An object store has [conditions](crate::remote) instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Abilities {
    /// Two names can be exchanged in one step.
    pub exchange: bool,
    /// A file can have a second name.
    pub links: bool,
    /// A process can lock a file until it ends.
    pub locks: bool,
    /// A new file is refused if its name is taken, at least through the same mount.
    pub exclusive_create: bool,
    /// `us` and `US` are two names.
    pub case_sensitive: bool,
}

impl Abilities {
    /// Those of a local disk on Linux.
    pub const ALL: Self = Self {
        exchange: true,
        links: true,
        locks: true,
        exclusive_create: true,
        case_sensitive: true,
    };

    /// Returns why files with these names cannot stand side by side there.
    pub fn name_clash<'n>(self, names: impl Iterator<Item = &'n str>) -> Option<String> {
        if self.case_sensitive {
            return None;
        }
        let (one, other) = case_clashes(names).into_iter().min()?;
        Some(format!(
            "its file system ignores letter case, so it cannot hold both `{}` and `{}`",
            shown(one),
            shown(other)
        ))
    }
}

impl Default for Abilities {
    fn default() -> Self {
        Self::ALL
    }
}

/// Returns the pairs of files or folders whose names differ only in letter case.
fn case_clashes<'n>(names: impl Iterator<Item = &'n str>) -> Vec<(&'n str, &'n str)> {
    let (mut spellings, mut clashes) = (HashMap::new(), Vec::new());
    for name in names.flat_map(|name| folders_of(name).chain([name])) {
        let first = *spellings.entry(name.to_lowercase()).or_insert(name);
        if first != name {
            clashes.push((first, name));
        }
    }
    clashes
}

/// Renames partitions that differ only in letter case. Beside `c=us`, the folder `c=US` becomes
/// `c=%55%53`, which readers decode to the same value.
pub(super) fn separate_partitions(journal: &mut Journal) {
    let clashing: HashSet<String> = case_clashes(journal.files().map(|file| file.name.as_str()))
        .into_iter()
        .map(|(folder, _)| folder.to_lowercase())
        .collect();
    for file in journal.files_mut() {
        let mut components: Vec<String> = file.name.split('/').map(str::to_owned).collect();
        for (folder, component) in folders_of(&file.name).zip(&mut components) {
            if clashing.contains(&folder.to_lowercase())
                && let Some((column, value)) = component.split_once('=')
            {
                *component = format!("{column}={}", escape_capitals(value));
            }
        }
        file.name = components.join("/");
    }
}

fn escape_capitals(value: &str) -> String {
    let (mut escaped, mut letters) = (String::new(), value.chars());
    while let Some(letter) = letters.next() {
        if letter.is_uppercase() {
            let text = letter.to_string();
            escaped.extend(text.bytes().map(|byte| format!("%{byte:02X}")));
        } else {
            escaped.push(letter);
        }
        if letter == '%' {
            // The digits of an escape stay as they are.
            escaped.extend(letters.by_ref().take(2));
        }
    }
    escaped
}
