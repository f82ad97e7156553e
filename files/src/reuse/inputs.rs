//! The names and versions of the inputs of a program that takes whole files.

use std::collections::HashSet;
use std::path::Path;

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::dataset::is_contained;
use vivat_shared::job::InputPattern;
use xxhash_rust::xxh3::xxh3_64;

use super::stamp::{is_untouched, stamp_at};
use crate::datasets::PlannedFile;
use crate::results::{Recipe, Record};
use crate::source::above_glob;

/// Separates the version of a downloaded web file, which may hide a change, from its checksum.
const CHECKSUM_MARK: &str = " crc32c=";

/// An input, as the plan has found it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Input {
    /// The file itself.
    pub file: InputFile,
    /// Its path below the folder that the user named.
    pub name: String,
    /// Its time, its version on a server, or its checksum in a dataset. Empty if it is not known.
    pub version: String,
    /// The inode of a local file, and when that changed. Unlike the time, no tool can restore it.
    pub stamp: Option<String>,
}

impl Input {
    /// Returns an input whose results are never reused.
    pub fn new(file: InputFile, name: String) -> Self {
        Self {
            file,
            name,
            version: String::new(),
            stamp: None,
        }
    }

    /// Compares its version with that of a record. Checksums count only if both have one: the
    /// records of release 0.5.0 and the inputs of a preview do not.
    pub(super) fn has_version(&self, recorded: &str) -> bool {
        match (
            self.version.split_once(CHECKSUM_MARK),
            recorded.split_once(CHECKSUM_MARK),
        ) {
            (Some((_, own)), Some((_, recorded))) => own == recorded,
            (Some((own, _)), None) => own == recorded,
            (None, Some((recorded, _))) => self.version == recorded,
            (None, None) => self.version == recorded,
        }
    }

    /// Lets an input be known by its name, wherever and whenever it was written. Unless
    /// `bytes_count`, that name also stands for its bytes, and may end with `@` and a version.
    pub fn forget_place(&mut self, bytes_count: bool) {
        if self.stamp.is_some() || !bytes_count {
            "any".clone_into(&mut self.version);
        }
        if !bytes_count && let Some(at) = self.name.rfind('@') {
            self.version = self.name.split_off(at);
        }
        self.file.display.clone_from(&self.name);
        self.stamp = self.stamp.take().filter(|_| bytes_count);
    }

    /// Changes the parts of its name that readers of a folder would skip, so that they find its
    /// results: `_index.md` becomes `file_index.md`.
    pub fn unhide_name(&mut self) {
        let mut name = String::new();
        for part in self.name.split_inclusive('/') {
            // A folder like `_day=1` names a column.
            let is_partition = part.ends_with('/') && part.contains('=');
            if part.starts_with(['_', '.']) && !is_partition {
                name.push_str("file");
            }
            name.push_str(part);
        }
        self.name = name;
    }

    /// Returns a record of this input, without results.
    pub fn record(&self, number: u32, recipe: &Recipe) -> Record {
        Record {
            number,
            input: self.file.display.clone(),
            name: self.name.clone(),
            bytes: self.file.bytes,
            version: self.version.clone(),
            stamp: self.stamp.clone(),
            path_hash: self.path_hash(),
            made_with: recipe.clone(),
            ..Record::default()
        }
    }

    /// Returns [`Record::path_hash`]. A link to a file is an input of its own.
    pub(super) fn path_hash(&self) -> Option<String> {
        self.stamp.as_ref()?;
        let path = Path::new(&self.file.path);
        let real = path.parent()?.canonicalize().ok()?.join(path.file_name()?);
        Some(hash_path(&real))
    }

    /// Returns the hash of the bytes that a task has just read. Returns `None` if the file was
    /// touched since the plan, because the task may have read other bytes then.
    pub fn hash_as_read(&self) -> Option<String> {
        let planned = self.stamp.as_ref()?;
        Recipe::hash_of(&self.file.path).filter(|_| is_untouched(&self.file.path, planned))
    }

    /// Returns its folder with the slash, and the last part of its name.
    pub fn folder_and_name(&self) -> (&str, &str) {
        self.name
            .split_at(self.name.rfind('/').map_or(0, |at| at + 1))
    }
}

/// Returns the [`Record::path_hash`] of a path whose folder has no links.
pub(super) fn hash_path(real: &Path) -> String {
    format!("{:016x}", xxh3_64(real.as_os_str().as_encoded_bytes()))
}

/// Returns the path of a file below the folder that `typed` names, or in which its glob begins. A
/// file that was named itself has no folder.
#[must_use]
pub fn relative_name<'f>(typed: &str, file: &'f str) -> &'f str {
    let in_folder = file.strip_prefix(typed.trim_end_matches('/'));
    let in_folder = in_folder.and_then(|rest| rest.strip_prefix('/'));
    let below = in_folder.or_else(|| {
        file.strip_prefix(above_glob(typed))
            .filter(|_| file != typed)
    });
    let last = || {
        file.trim_end_matches('/')
            .rsplit('/')
            .next()
            .unwrap_or(file)
    };
    below.filter(|name| is_contained(name)).unwrap_or_else(last)
}

/// Names the files of each pattern. Leaves out repeated files.
pub fn named_inputs(
    listed: impl IntoIterator<Item = (InputPattern, Vec<PlannedFile>)>,
) -> Vec<Input> {
    let (mut inputs, mut seen) = (Vec::new(), HashSet::new());
    for (pattern, files) in listed {
        for PlannedFile {
            file,
            blocks,
            stamp,
            ..
        } in files
        {
            if !seen.insert(file.path.clone()) {
                continue;
            }
            let name = relative_name(&pattern.display, &file.display).to_owned();
            let (name, version, stamp) = match &file.origin {
                InputOrigin::FileSystem { modified_ns } => (
                    name,
                    modified_ns.to_string(),
                    stamp.or_else(|| Some(stamp_at(&file.path))),
                ),
                InputOrigin::Remote { version } => match file.sample {
                    Some(crc32c) if !version.is_empty() => {
                        (name, format!("{version}{CHECKSUM_MARK}{crc32c:08x}"), None)
                    }
                    Some(_) | None => (name, version.clone(), None),
                },
                InputOrigin::Dataset { .. } => {
                    (blocks.name, format!("{:08x}", blocks.crc32c), None)
                }
            };
            inputs.push(Input {
                file,
                name,
                version,
                stamp,
            });
        }
    }
    inputs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_begins_below_what_was_typed() {
        for (typed, file, name) in [
            ("../in/", "../in/a/b", "a/b"),
            ("in/*/b", "in/a/b", "a/b"),
            ("*.jpg", "a.jpg", "a.jpg"),
            ("in/a/b", "in/a/b", "b"),
            ("in [1]", "in [1]/b", "b"),
            ("in [1]/b", "in [1]/b", "b"),
            ("in/*/../b", "in/a/../b", "b"),
            ("s3://raw/*.jsonl", "s3://raw/a.jsonl", "a.jsonl"),
        ] {
            assert_eq!(relative_name(typed, file), name, "{typed}");
        }
    }
}
