//! Reads and writes the lists of deleted keys, and knows the names in their folder.

use std::collections::HashMap;
use std::io;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use vivat_engine::deleted_keys::{FILE_SUFFIX, FOLDER, KeyList, NO_LIST, file_name};
use vivat_engine::delta_log::{Entry, TableFolder};

const FORMAT_VERSION: u32 = 1;
const LIST_SUFFIX: &str = ".json";
const MARKER_SUFFIX: &str = ".expired";
/// Smaller ids are those of early lists.
const RANDOM_ID_MIN: i64 = 1 << 32;

pub(in crate::output::delta) fn list_name(id: i64) -> String {
    format!("{FOLDER}{id}{LIST_SUFFIX}")
}

/// Returns the name of the marker which says that a file has expired.
pub(super) fn marker_name(id: u64) -> String {
    format!("{FOLDER}{id}{MARKER_SUFFIX}")
}

/// The entries of the folder, by their ids.
#[derive(Default)]
pub(super) struct Folder {
    pub lists: HashMap<i64, Entry>,
    pub files: HashMap<u64, Entry>,
    pub markers: HashMap<u64, Entry>,
}

impl Folder {
    pub(super) fn list(store: &dyn TableFolder) -> io::Result<Self> {
        Ok(Self::from_entries(&store.list(FOLDER, "")?))
    }

    /// Takes the entries that are in the folder.
    pub(super) fn from_entries(entries: &[Entry]) -> Self {
        let mut folder = Self::default();
        for entry in entries {
            if let Some(id) = parse_id(&entry.name, LIST_SUFFIX) {
                folder.lists.insert(id, entry.clone());
            } else if let Some(id) = parse_id(&entry.name, FILE_SUFFIX) {
                folder.files.insert(id, entry.clone());
            } else if let Some(id) = parse_id(&entry.name, MARKER_SUFFIX) {
                folder.markers.insert(id, entry.clone());
            }
        }
        folder
    }

    pub(super) fn last_early_list(&self) -> i64 {
        let early = self.lists.keys().filter(|id| **id < RANDOM_ID_MIN);
        early.max().copied().unwrap_or(NO_LIST)
    }
}

fn parse_id<T: std::str::FromStr>(name: &str, suffix: &str) -> Option<T> {
    name.strip_prefix(FOLDER)?
        .strip_suffix(suffix)?
        .parse()
        .ok()
}

#[derive(Serialize, Deserialize)]
struct Stored<'j> {
    format_version: u32,
    #[serde(borrow)]
    list: &'j RawValue,
    crc32c: u32,
}

/// Writes a list unless its id is taken, and then returns false.
pub(super) fn write_as(store: &dyn TableFolder, id: i64, list: &KeyList) -> io::Result<bool> {
    let list = serde_json::value::to_raw_value(list)?;
    let json = serde_json::to_vec(&Stored {
        format_version: FORMAT_VERSION,
        crc32c: crc32c::crc32c(list.get().as_bytes()),
        list: &list,
    })?;
    store.put_new(&list_name(id), &json)
}

/// Writes a list under a new id, and returns that.
pub(super) fn write(store: &dyn TableFolder, list: &KeyList) -> io::Result<i64> {
    let id = rand::random_range(RANDOM_ID_MIN..i64::MAX);
    // Only an earlier try of this request can have taken a random name.
    write_as(store, id, list).map(|_| id)
}

/// Returns `None` if the list is missing or damaged.
pub(super) fn read(store: &dyn TableFolder, id: i64) -> io::Result<Option<KeyList>> {
    decode(id, &store.get(&list_name(id))?.unwrap_or_default())
}

/// Returns `None` if the bytes are damaged.
pub(super) fn decode(id: i64, json: &[u8]) -> io::Result<Option<KeyList>> {
    let Ok(stored) = serde_json::from_slice::<Stored<'_>>(json) else {
        return Ok(None);
    };
    if stored.format_version > FORMAT_VERSION {
        let problem = format!("{} has a newer format: use a newer vivat", list_name(id));
        return Err(io::Error::other(problem));
    }
    if stored.crc32c != crc32c::crc32c(stored.list.get().as_bytes()) {
        return Ok(None);
    }
    Ok(serde_json::from_str(stored.list.get()).ok())
}

/// Returns a list with the files that are there and have not expired. Also returns the name of the
/// list or of one of its files, if that is lost.
pub(super) fn read_present(
    store: &dyn TableFolder,
    id: i64,
) -> io::Result<(KeyList, Option<String>)> {
    if id == NO_LIST {
        return Ok((KeyList::default(), None));
    }
    let Some(mut list) = read(store, id)? else {
        return Ok((KeyList::default(), Some(list_name(id))));
    };
    let folder = Folder::list(store)?;
    list.retain_files(|file| !folder.markers.contains_key(&file.id));

    let is_whole = |id: u64, bytes| folder.files.get(&id).map(|entry| entry.bytes) == Some(bytes);
    let lost = list.files().find(|file| !is_whole(file.id, file.bytes));
    let lost = lost.map(|file| file_name(file.id));
    list.retain_files(|file| is_whole(file.id, file.bytes));
    Ok((list, lost))
}
