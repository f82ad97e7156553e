//! Decides what a vacuum does with the lists and files of deleted keys.
//!
//! Those that no kept version needs go, as data files do. But the newest version must forget old
//! keys, too, and a vacuum adds no version. So it marks an old file as expired, and then deletes
//! it. The lists go on naming that file, and the marker tells their readers that it is not lost.

use std::collections::HashSet;
use std::io;

use vivat_engine::deleted_keys::NO_LIST;
use vivat_engine::delta_log::{DeltaLog, Entry, TableFolder};
use vivat_engine::delta_upkeep::Transaction;

use super::list::{self, Folder, list_name, marker_name};
use super::{APPLICATION, list_id};
use crate::output::delta::checkpoint::JOB_AGE_MS_MAX;
use crate::output::delta::{DeltaTable, PENDING_FOLDER};

const DAY_MS: i64 = 24 * 3_600_000;
/// A deleted key is remembered for this long, however short the retention is.
const KEY_AGE_MS_MIN: i64 = 30 * DAY_MS;
/// An expired file stays for this long if a merge may be reading it.
const READING_MS_MAX: i64 = DAY_MS;
/// How many lists are in memory at once.
const LISTS_AT_ONCE: usize = 64;

/// A table, as a vacuum has found it.
#[derive(Clone, Copy)]
pub(in crate::output::delta) struct VacuumedTable<'t> {
    pub store: &'t dyn TableFolder,
    pub log: &'t dyn DeltaLog,
    /// All its files at `now_ms`.
    pub listed: &'t [Entry],
    pub now_ms: i64,
    /// When the retention begins.
    pub start_ms: i64,
    pub oldest_kept: u64,
}

/// The ids of the lists that the commits of a log name.
#[derive(Default)]
pub(in crate::output::delta) struct NamedLists {
    kept: HashSet<i64>,
    earlier: HashSet<i64>,
}

impl NamedLists {
    /// Returns the list that a commit with these transaction ids names.
    pub(in crate::output::delta) fn id_in(transactions: &[Transaction]) -> Option<i64> {
        let own = transactions
            .iter()
            .find(|transaction| transaction.application == APPLICATION);
        own.map(|transaction| transaction.id)
    }

    /// Notes the list of a commit.
    pub(in crate::output::delta) fn add(&mut self, transactions: &[Transaction], is_kept: bool) {
        let ids = if is_kept {
            &mut self.kept
        } else {
            &mut self.earlier
        };
        ids.extend(Self::id_in(transactions));
    }

    /// Finds what expires, and what no kept version needs.
    pub(in crate::output::delta) fn find_garbage(
        &self,
        table: VacuumedTable<'_>,
    ) -> io::Result<KeyGarbage> {
        let VacuumedTable {
            store,
            log,
            listed,
            now_ms,
            start_ms,
            oldest_kept,
        } = table;
        let folder = Folder::from_entries(listed);
        let mut garbage = KeyGarbage::default();
        if folder.lists.is_empty() && folder.files.is_empty() {
            return Ok(garbage);
        }
        let newest = list_id(log)?;
        // Whoever restores the newest list needs its files, too.
        if newest != NO_LIST && list::read(store, newest)?.is_none() {
            return Ok(garbage);
        }
        let mut kept_lists = self.kept.clone();
        kept_lists.insert(newest);
        kept_lists.extend(log.transaction_at(oldest_kept, APPLICATION)?);
        let kept_files = files_of(store, &folder, &kept_lists)?;
        let earlier_files = files_of(store, &folder, &self.earlier)?;

        // What no version names may be the work of a running job.
        let abandoned_ms = start_ms.min(now_ms - JOB_AGE_MS_MAX);
        for (id, entry) in &folder.lists {
            let is_done = self.earlier.contains(id) || entry.modified_ms < abandoned_ms;
            if is_done && !kept_lists.contains(id) {
                garbage.names.push(entry.name.clone());
            }
        }
        for (id, entry) in &folder.markers {
            if !kept_files.contains(id) {
                garbage.names.push(entry.name.clone());
            }
        }

        let expired_ms = start_ms.min(now_ms - KEY_AGE_MS_MIN);
        let reading_ms = now_ms - READING_MS_MAX;
        let has_running_job = listed
            .iter()
            .any(|entry| entry.name.starts_with(PENDING_FOLDER) && entry.modified_ms > reading_ms);
        for (id, entry) in &folder.files {
            let marked_ms = folder.markers.get(id).map(|marker| marker.modified_ms);
            let goes = if !kept_files.contains(id) {
                earlier_files.contains(id) || entry.modified_ms < abandoned_ms
            } else if let Some(marked_ms) = marked_ms {
                !has_running_job || marked_ms < reading_ms
            } else if entry.modified_ms < expired_ms {
                garbage.markers.push(marker_name(*id));
                !has_running_job
            } else {
                false
            };
            if goes {
                garbage.names.push(entry.name.clone());
            }
        }
        Ok(garbage)
    }
}

/// Returns the files that these lists name.
fn files_of(
    store: &dyn TableFolder,
    folder: &Folder,
    lists: &HashSet<i64>,
) -> io::Result<HashSet<u64>> {
    let mut files = HashSet::new();
    if folder.files.is_empty() && folder.markers.is_empty() {
        return Ok(files);
    }
    for ids in Vec::from_iter(lists).chunks(LISTS_AT_ONCE) {
        let names: Vec<String> = ids.iter().map(|id| list_name(**id)).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        for (id, json) in ids.iter().zip(store.get_all(&names)?) {
            let list = list::decode(**id, &json.unwrap_or_default())?.unwrap_or_default();
            files.extend(list.files().map(|file| file.id));
        }
    }
    Ok(files)
}

/// What a vacuum does with deleted keys.
#[derive(Default)]
pub(in crate::output::delta) struct KeyGarbage {
    /// The markers to write before anything is deleted.
    markers: Vec<String>,
    /// It deletes these with the data files, so that a restore notices.
    pub names: Vec<String>,
}

impl KeyGarbage {
    /// Marks the old files as expired.
    pub(in crate::output::delta) fn write_markers(&self, table: &DeltaTable) -> io::Result<()> {
        for name in &self.markers {
            table.gate.pass()?;
            table.store.put(name, b"\n")?;
        }
        Ok(())
    }
}
