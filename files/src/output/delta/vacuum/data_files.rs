//! Decides which files in the folder of a table a vacuum deletes. It does no I/O.
//!
//! In doubt a file stays. A log may spell a path in ways that cannot be resolved here: as an
//! absolute URL, through a link, or in another letter case. Such a path keeps every file that has
//! its last part as its name.

use std::collections::HashSet;

use percent_encoding::percent_decode_str;
use vivat_engine::delta_log::Entry;

use crate::results::{JOB_MARKER, MANIFEST, SUCCESS, folders_of};

/// A folder that has one of these is another table, or the result of a job.
const FOREIGN_MARKS: [&str; 4] = ["_delta_log", "_vivat", "_pending", MANIFEST];
const CHANGE_FEED_FOLDER: &str = "_change_data";
/// Spark puts the files of some tables into folders with random names of this length.
const RANDOM_PREFIX_BYTES: usize = 2;

/// The URIs in a log.
#[derive(Debug, Default)]
pub(super) struct NamedFiles {
    /// Those that a kept version needs.
    pub kept: HashSet<String>,
    /// Those of earlier versions. Some of them are kept, too.
    pub earlier: HashSet<String>,
}

/// The data files and deletion vectors that no kept version needs.
#[derive(Debug, Default)]
pub(super) struct UnneededFiles<'l> {
    /// An earlier version has named them.
    pub expired: Vec<&'l Entry>,
    /// The log does not know them. A running job may yet commit them.
    pub unnamed: Vec<&'l Entry>,
}

impl NamedFiles {
    /// `listed` has all files below the table.
    pub(super) fn unneeded<'l>(&self, listed: &'l [Entry]) -> UnneededFiles<'l> {
        let present: HashSet<&str> = listed.iter().map(|entry| entry.name.as_str()).collect();
        let kept: HashSet<String> = self.kept.iter().map(|uri| resolve(uri)).collect();
        let earlier: HashSet<String> = self.earlier.iter().map(|uri| resolve(uri)).collect();
        let unresolved: HashSet<String> = kept
            .iter()
            .filter(|path| !present.contains(path.as_str()))
            .map(|path| file_name(path).to_lowercase())
            .collect();
        let foreign: HashSet<&str> = listed
            .iter()
            .filter_map(|entry| foreign_folder(&entry.name))
            .collect();

        // Spark leaves this marker in partitions, too. So it protects no file that the log names.
        let results: HashSet<&str> = listed
            .iter()
            .filter_map(|entry| entry.name.rsplit_once('/'))
            .filter(|(_, name)| *name == SUCCESS || name.starts_with(JOB_MARKER))
            .map(|(folder, _)| folder)
            .collect();

        let mut unneeded = UnneededFiles::default();
        for entry in listed {
            let path = entry.name.as_str();
            // Some writers have not escaped their paths.
            let is_kept = kept.contains(path)
                || self.kept.contains(path)
                || unresolved.contains(&file_name(path).to_lowercase());
            if is_kept || is_hidden(path) || folders_of(path).any(|folder| foreign.contains(folder))
            {
                continue;
            }
            if earlier.contains(path) {
                unneeded.expired.push(entry);
            } else if looks_like_data(path)
                && !folders_of(path).any(|folder| results.contains(folder))
            {
                unneeded.unnamed.push(entry);
            }
        }
        unneeded
    }
}

/// Returns the path below the table that a plain relative URI names. Any other matches no file.
pub(super) fn resolve(uri: &str) -> String {
    percent_decode_str(uri.trim_start_matches("./"))
        .decode_utf8_lossy()
        .into_owned()
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Returns the folder that this file shows to be another table or a result.
fn foreign_folder(path: &str) -> Option<&str> {
    folders_of(path).find(|folder| {
        let inside = path[folder.len() + 1..].split('/').next();
        inside.is_some_and(|name| FOREIGN_MARKS.contains(&name))
    })
}

fn is_hidden(path: &str) -> bool {
    file_name(path).starts_with(['.', '_'])
        || folders_of(path)
            .map(file_name)
            .any(|folder| folder.starts_with(['.', '_']) && !is_data_folder(folder))
}

fn is_data_folder(name: &str) -> bool {
    let is_random =
        name.len() == RANDOM_PREFIX_BYTES && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    is_random || name == CHANGE_FEED_FOLDER || (name.contains('=') && !name.starts_with('.'))
}

/// Returns true if a vacuum would take a file at this path below a table for a writer's leftover.
pub fn is_taken_for_leftover(path: &str) -> bool {
    looks_like_data(path) && !is_hidden(path)
}

/// Returns true if a writer of the table could have left this file, by its name and its place.
fn looks_like_data(path: &str) -> bool {
    let has_data_name = match file_name(path).rsplit_once('.') {
        Some((_, "parquet")) => true,
        Some((stem, "bin")) => stem.starts_with("deletion_vector_"),
        _ => false,
    };
    has_data_name && folders_of(path).map(file_name).all(is_data_folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the expired files, and the unnamed ones.
    fn unneeded(kept: &[&str], earlier: &[&str], listed: &[&str]) -> [Vec<String>; 2] {
        let named = NamedFiles {
            kept: kept.iter().map(ToString::to_string).collect(),
            earlier: earlier.iter().map(ToString::to_string).collect(),
        };
        let listed: Vec<Entry> = listed
            .iter()
            .map(|name| Entry {
                name: (*name).to_owned(),
                bytes: 1,
                modified_ms: 0,
            })
            .collect();
        let found = named.unneeded(&listed);
        [found.expired, found.unnamed]
            .map(|files| files.iter().map(|file| file.name.clone()).collect())
    }

    #[test]
    fn file_stays_however_the_log_spells_it() {
        for uri in [
            "c=a%2520b/x.parquet",
            "c=a%20b/x.parquet",
            "./c=a%2520b/x.parquet",
            "../table/c=a%2520b//x.parquet",
            "C=A%2520B/X.parquet",
            "file:///lake/table/c=a%2520b/x.parquet",
            "s3a://lake/table/c%3Da%2520b/%78.parquet",
        ] {
            let found = unneeded(&[uri], &["c=a%2520b/x.parquet"], &["c=a%20b/x.parquet"]);
            assert!(found.concat().is_empty(), "{uri}");
        }
    }

    #[test]
    fn file_goes_although_another_partition_has_one_of_its_name() {
        let files = ["_c=1/x.parquet", "_c=2/x.parquet", "_c=3/x.parquet"];
        assert_eq!(
            unneeded(&files[..1], &files[..2], &files),
            [[files[1]], [files[2]]]
        );
    }

    #[test]
    fn files_of_users_and_of_other_tables_stay() {
        let protected = [
            "_delta_log/00000000000000000010.checkpoint.parquet",
            "_mine/x.parquet",
            "c=1/_delta_log/00000000000000000000.json",
            "c=1/d=1/x.parquet",
            "c=2/_manifest.json",
            "c=2/x.parquet",
        ];
        assert!(unneeded(&[], &protected, &protected).concat().is_empty());
        let unknown = ["NOTES.txt", "model.bin", "backup/x.parquet", ".x.parquet"];
        assert!(
            unneeded(&[], &["../NOTES.txt", "/model.bin"], &unknown)
                .concat()
                .is_empty()
        );
    }
}
