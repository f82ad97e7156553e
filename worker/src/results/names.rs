//! The names of inputs and of their results.

use std::collections::{HashMap, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;
use vivat_shared::job::{InputPattern, OutputLocation};
use vivat_shared::shown::shown;

use super::PENDING;
use crate::datasets::PlannedFile;
use crate::sink::is_marker;
use crate::source::above_glob;

/// An input, as the plan has found it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Input {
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

    /// Returns its folder with the slash, and the last part of its name.
    pub fn folder_and_name(&self) -> (&str, &str) {
        self.name
            .split_at(self.name.rfind('/').map_or(0, |at| at + 1))
    }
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

/// Names the files of each pattern. Leaves out repeated files, and those of the output itself.
pub(crate) fn named_inputs(
    listed: impl IntoIterator<Item = (InputPattern, Vec<PlannedFile>)>,
    output: &OutputLocation,
) -> Vec<Input> {
    let output = match output {
        OutputLocation::Directory { path, .. } | OutputLocation::Objects { url: path } => {
            Some(PathBuf::from(path))
        }
        OutputLocation::Dataset { .. } => None,
    };
    let (mut inputs, mut seen) = (Vec::new(), HashSet::new());
    for (pattern, files) in listed {
        // Whoever names the result itself as an input means it.
        let output = output
            .as_ref()
            .filter(|it| !Path::new(&pattern.path).starts_with(it));
        for PlannedFile { file, blocks, .. } in files {
            let is_result = output.is_some_and(|it| Path::new(&file.path).starts_with(it));
            if is_result || !seen.insert(file.path.clone()) {
                continue;
            }
            let name = relative_name(&pattern.display, &file.display).to_owned();
            let (name, version, stamp) = match &file.origin {
                InputOrigin::FileSystem { modified_ns } => {
                    (name, modified_ns.to_string(), Some(stamp(&file.path)))
                }
                InputOrigin::Remote { version } => (name, version.clone(), None),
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

fn stamp(path: &str) -> String {
    let found = std::fs::metadata(path);
    found.map_or(String::new(), |it| {
        format!("{}:{}.{}", it.ino(), it.ctime(), it.ctime_nsec())
    })
}

/// Returns true if a result may have this name.
pub(crate) fn is_allowed(name: &str) -> bool {
    let first = name.split('/').next().unwrap_or_default();
    is_contained(name) && !is_marker(first) && first != PENDING.trim_end_matches('/')
}

/// Checks that results can stand side by side. Each comes with its input.
pub(crate) fn check_distinct<'t>(
    results: impl Iterator<Item = (&'t str, &'t str)> + Clone,
) -> Result<(), FailureCause> {
    let refusal = |input: &str, detail| {
        Err(FailureCause::InvalidInput {
            path: input.to_owned(),
            detail,
        })
    };
    let clash = |name, input, other| {
        refusal(
            input,
            format!(
                "it and {} both give the result `{}`",
                shown(other),
                shown(name)
            ),
        )
    };
    let mut makers = HashMap::new();
    for (name, input) in results.clone() {
        if !is_allowed(name) {
            return refusal(input, format!("no result may be called `{}`", shown(name)));
        }
        if let Some(other) = makers.insert(name, input) {
            return clash(name, input, other);
        }
    }
    for (name, input) in results {
        let mut folders = name.match_indices('/').map(|(at, _)| &name[..at]);
        if let Some((folder, other)) = folders.find_map(|it| makers.get_key_value(it)) {
            return clash(folder, input, other);
        }
    }
    Ok(())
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

    #[test]
    fn file_cannot_be_the_folder_of_another_or_a_marker() {
        let fits = |one, other| check_distinct([(one, "1"), (other, "2")].into_iter()).is_ok();
        assert!(fits("a/b", "a/_SUCCESS"));
        for other in ["a/b", "a", "a/b/c", "_SUCCESS", "_pending/x", "../b"] {
            assert!(!fits("a/b", other), "{other}");
        }
    }
}
