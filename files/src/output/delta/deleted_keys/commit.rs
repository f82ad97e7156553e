//! Decides which list of deleted keys the next version has.
//!
//! A merge has compared its changes with the list that its plan has read. If rivals have added to
//! that list since, the merge puts its own run on top of theirs, unless they have deleted one of
//! its keys. Keys with rows need no such check, because a rival would have rewritten their files.

use std::collections::HashSet;
use std::io;

use vivat_engine::deleted_keys::{
    KeyChange, KeyFile, KeyList, NO_LIST, PackedKeys, file_name, short_hash,
};
use vivat_engine::delta_log::{Commit, DeltaLog, Removes, TableFolder};

use super::list::{self, Folder};
use super::{APPLICATION, list_id};
use crate::output::delta::DeltaTable;

/// A merge that this many lists have overtaken is planned again.
const ANCESTORS_MAX: usize = 64;
/// So is one whose rivals have written more than this. Reading it would lose the next race, too.
const RIVAL_BYTES_MAX: u64 = 32 << 20;

/// The part of a commit that concerns deleted keys.
pub(in crate::output::delta) struct KeyCommit<'c> {
    table: &'c DeltaTable,
    commit: &'c Commit,
}

impl<'c> KeyCommit<'c> {
    pub(in crate::output::delta) fn new(table: &'c DeltaTable, commit: &'c Commit) -> Self {
        Self { table, commit }
    }

    fn store(&self) -> &dyn TableFolder {
        self.table.store.as_ref()
    }

    /// Returns true if the merge may have decided otherwise with the newest list.
    pub(in crate::output::delta) fn has_conflict(&self, log: &dyn DeltaLog) -> io::Result<bool> {
        if !self.table.has_newest_by() {
            return Ok(false);
        }
        let has_table = log.definition().is_some();
        let newest = if has_table {
            list_id(log)?
        } else {
            Folder::list(self.store())?.last_early_list()
        };
        // Without deletes of its own and without a list, a merge has noted none of its keys.
        let Some(change) = &self.commit.deleted_keys else {
            return Ok(newest != NO_LIST);
        };
        if newest == change.seen.id {
            return Ok(false);
        }
        Ok(!has_table || !self.may_follow(change, newest)?)
    }

    /// Returns true if a rival's list has only more keys, and none of this merge.
    fn may_follow(&self, change: &KeyChange, rival_id: i64) -> io::Result<bool> {
        let (Some(unmatched), Some(rival)) =
            (&change.unmatched, list::read(self.store(), rival_id)?)
        else {
            return Ok(false);
        };
        // Otherwise a restore or an overwrite has taken keys back.
        if !rival.ancestors.contains(&change.seen.id) || change.seen.is_amended {
            return Ok(false);
        }

        let seen: HashSet<u64> = change.seen.list.files().map(|file| file.id).collect();
        let new: Vec<&KeyFile> = rival
            .files()
            .filter(|file| !seen.contains(&file.id))
            .collect();
        if new.iter().map(|file| file.bytes).sum::<u64>() > RIVAL_BYTES_MAX {
            return Ok(false);
        }
        let unmatched: HashSet<u64> = unmatched.iter().copied().collect();
        for file in new {
            let bytes = self.store().get(&file_name(file.id))?.unwrap_or_default();
            let Some(keys) = PackedKeys::new(&bytes) else {
                return Ok(false);
            };
            let mut hashes = keys.hashes().map(short_hash);
            if hashes.any(|hash| unmatched.contains(&hash)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes the next version's list if that is a new one, and returns its transaction id. The
    /// commit must have no conflict with the version that `log` has read.
    pub(in crate::output::delta) fn transaction(
        &self,
        log: &dyn DeltaLog,
    ) -> io::Result<Option<(String, i64)>> {
        let overwrites = matches!(self.commit.removes, Removes::All) && !self.commit.reads_table;
        if overwrites && list_id(log)? != NO_LIST {
            return Ok(Some((APPLICATION.to_owned(), NO_LIST)));
        }
        let Some(change) = &self.commit.deleted_keys else {
            return Ok(None);
        };

        let mut id = match log.definition() {
            Some(_) => list_id(log)?,
            None => change.seen.id,
        };
        if change.changes_list() {
            id = list::write(self.store(), &self.next_list(change, id)?)?;
        }
        // An id that stays is set again, because a table may drop those that have grown old.
        Ok((id != NO_LIST).then(|| (APPLICATION.to_owned(), id)))
    }

    /// Remembers the deletes of a load that creates no table. Returns false if a rival has written
    /// a list or created the table meanwhile.
    pub(in crate::output::delta) fn write_early_list(
        &self,
        log: &mut dyn DeltaLog,
    ) -> io::Result<bool> {
        let change = self.commit.deleted_keys.as_ref();
        let Some(change) = change.filter(|change| change.changes_list()) else {
            return Ok(true);
        };
        self.table.gate.pass()?;
        let next = self.next_list(change, change.seen.id)?;
        Ok(list::write_as(self.store(), change.seen.id + 1, &next)? && log.refresh()?.is_none())
    }

    fn next_list(&self, change: &KeyChange, parent: i64) -> io::Result<KeyList> {
        let mut list = if parent == change.seen.id {
            change.seen.list.clone()
        } else {
            list::read(self.store(), parent)?
                .ok_or_else(|| io::Error::other("another merge's list of deleted keys is gone"))?
        };
        list.generation += 1;
        list.ancestors.truncate(ANCESTORS_MAX - 1);
        list.ancestors.insert(0, parent);

        let absorbed: HashSet<u64> = change.absorbed.iter().copied().collect();
        list.retain_files(|file| !absorbed.contains(&file.id));
        list.runs.extend(change.run.clone());
        Ok(list)
    }
}
