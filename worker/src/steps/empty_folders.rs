//! Describes the empty folders of a listing as one place, which a second worker can check.
//!
//! A tree may have any number of empty folders, and masters keep only a few places. So a plan tells
//! their hash, and how many files it has found beside them. Two workers with the same hash agree,
//! even if files have arrived in between. Otherwise the one with fewer files lacks a mount.

use std::fmt;

use vivat_shared::job::Visibility;

use crate::inputs::listing::Listed;

const HASH_MARK: &str = " (empty folders ";
const FILES_MARK: &str = ", files ";

/// What one worker has seen of the inputs that all workers should see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EmptyFolders {
    /// The first of them, as the user would write it.
    first: String,
    hash: u32,
    files: usize,
}

impl EmptyFolders {
    /// Returns `None` if the inputs that have files have no such folder.
    pub(super) fn from_inputs(inputs: &[Listed]) -> Option<Self> {
        let shared = inputs.iter().filter(|input| {
            let visibility = input.pattern.as_ref().map(|pattern| &pattern.visibility);
            visibility == Some(&Visibility::Everyone) && !input.files.is_empty()
        });
        let folders = shared
            .clone()
            .flat_map(|input| &input.left_out.empty_folders);
        Self::new(
            folders.map(String::as_str).collect(),
            shared.map(|input| input.files.len()).sum(),
        )
    }

    pub(super) fn new(mut folders: Vec<&str>, files: usize) -> Option<Self> {
        folders.sort_unstable();
        Some(Self {
            first: (*folders.first()?).to_owned(),
            hash: crc32c::crc32c(folders.join("\0").as_bytes()),
            files,
        })
    }

    /// Reads a place that a plan has told. Returns `None` for places of other kinds.
    pub(super) fn parse(place: &str) -> Option<Self> {
        let (first, rest) = place.rsplit_once(HASH_MARK)?;
        let (hash, files) = rest.strip_suffix(')')?.split_once(FILES_MARK)?;
        Some(Self {
            first: first.to_owned(),
            hash: u32::from_str_radix(hash, 16).ok()?,
            files: files.parse().ok()?,
        })
    }

    pub(super) fn has_folders_of(&self, other: &Self) -> bool {
        self.hash == other.hash
    }

    /// Returns true if neither worker has missed a file in its empty folders.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        self.has_folders_of(other) || self.files == other.files
    }

    /// Returns true if the other worker has found files where this one has not.
    pub(super) fn is_behind(&self, other: &Self) -> bool {
        !self.agrees_with(other) && self.files < other.files
    }
}

impl fmt::Display for EmptyFolders {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, hash, files } = self;
        write!(out, "{first}{HASH_MARK}{hash:08x}{FILES_MARK}{files})")
    }
}
