//! Tells the files of a result in partitions from the user's copies of them.
//!
//! Such a result may have only empty side files. So the names of markers list its files, each by a
//! hash of its path: `_job.paths.TAG.HASHES`.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use std::{fs, io};

use xxhash_rust::xxh3::xxh3_64;

use super::entries;
use crate::output::Manifest;
use crate::output::tag::{is_table_file, split_tag};

const PATHS_MARKER: &str = "_job.paths.";
const HASH_DIGITS: usize = 10;
/// So many fit into a name of 143 bytes, which is the limit in encrypted folders.
const HASHES_PER_MARKER: usize = 10;

/// Returns the markers that list the files of a new result.
pub(super) fn path_markers(manifest: &Manifest) -> Vec<String> {
    let hashes: BTreeSet<String> = manifest.names().map(path_hash).collect();
    Vec::from_iter(hashes)
        .chunks(HASHES_PER_MARKER)
        .map(|hashes| format!("{PATHS_MARKER}{}.{}", manifest.tag(), hashes.concat()))
        .collect()
}

/// Returns the tag and the hashes in the name of such a marker.
pub(super) fn parse_path_marker(name: &str) -> Option<(&str, &str)> {
    split_tag(name.strip_prefix(PATHS_MARKER)?)
}

fn path_hash(name: &str) -> String {
    let mut hash = format!("{:016x}", xxh3_64(name.as_bytes()));
    hash.truncate(HASH_DIGITS);
    hash
}

/// Returns the names of the files that are still where the manifest's job has put them.
pub(super) fn partition_files(directory: &Path, manifest: &Manifest) -> io::Result<Vec<String>> {
    let tag = manifest.tag();
    let listed: HashSet<&[u8]> = manifest
        .path_markers
        .iter()
        .filter_map(|marker| parse_path_marker(marker))
        .filter(|(marker_tag, _)| *marker_tag == tag)
        .flat_map(|(_, hashes)| hashes.as_bytes().chunks(HASH_DIGITS))
        .collect();

    let mut names = Vec::new();
    for (file, folders) in tagged_files(directory, manifest)? {
        if listed.is_empty() {
            names.extend(guess_original(directory, &file, &folders));
        } else {
            let found = folders.into_iter().map(|folder| folder + &file);
            names.extend(found.filter(|name| listed.contains(path_hash(name).as_bytes())));
        }
    }
    Ok(names)
}

/// Finds the files with the job's tag in their names, each with the folders that have one.
fn tagged_files(
    directory: &Path,
    manifest: &Manifest,
) -> io::Result<BTreeMap<String, Vec<String>>> {
    let tag = manifest.tag();
    let mut files: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in entries(&directory.join(&folder))? {
            let (Ok(name), Ok(kind)) = (entry.file_name().into_string(), entry.file_type()) else {
                continue;
            };
            if kind.is_dir() && name.contains('=') {
                folders.push(format!("{folder}{name}/"));
            } else if kind.is_file() && is_table_file(&name, &tag, &manifest.suffix) {
                files.entry(name).or_default().push(folder.clone());
            }
        }
    }
    Ok(files)
}

/// Release 0.4.0 wrote no list, but gave each file a name of its own. So all others of that name
/// are copies: those in a folder like `d=mon.bak` beside `d=mon`, and then the younger ones.
fn guess_original(directory: &Path, file: &str, folders: &[String]) -> Option<String> {
    folders
        .iter()
        .filter(|folder| !folder.is_empty())
        .filter(|folder| !folders.iter().any(|other| is_named_after(folder, other)))
        .map(|folder| format!("{folder}{file}"))
        .min_by_key(|name| {
            let found = fs::metadata(directory.join(name));
            let made = found.and_then(|file| file.created().or_else(|_| file.modified()));
            (made.ok(), name.clone())
        })
}

fn is_named_after(copy: &str, original: &str) -> bool {
    let mut components = copy.split('/').zip(original.split('/'));
    !original.is_empty()
        && copy.len() > original.len()
        && components.all(|(copy, original)| copy.starts_with(original))
}
