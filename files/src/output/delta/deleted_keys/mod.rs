//! Keeps the lists of a table's [deleted keys](vivat_engine::deleted_keys) in step with its log.
//!
//! ```text
//! _vivat/deleted/ID.json      a list; the table's transaction id says which one counts
//! _vivat/deleted/ID.keys      a file of a run
//! _vivat/deleted/ID.expired   says that a vacuum has let the keys of that file expire
//! ```
//!
//! No file ever changes, and only a vacuum deletes one. The commit of a merge sets the transaction
//! id, so its rows and its deletes become visible together. A restore sets the id of the earlier
//! version again, and an overwrite sets [`NO_LIST`].
//!
//! A load of only deletes shows no types, so it creates no table. Its list is an *early* one, which
//! the merge that creates the table takes over. Early lists are numbered from 1. The last counts.

mod commit;
mod expiry;
mod list;

use std::io;

use vivat_engine::deleted_keys::{FOLDER, NO_LIST, SeenList, file_name};
use vivat_engine::delta_log::{self, BreakKind, DeltaLog};
use vivat_engine::delta_restore::Rollback;
use vivat_shared::cause::FailureCause;

pub(super) use self::commit::KeyCommit;
pub(super) use self::expiry::{KeyGarbage, NamedLists, VacuumedTable};
use self::list::Folder;
pub(super) use self::list::list_name;
use super::DeltaTable;

/// The application whose transaction id names the list.
pub(super) const APPLICATION: &str = "vivat-deleted-keys";

/// Returns the id of the list of the version that `log` has read.
fn list_id(log: &dyn DeltaLog) -> io::Result<i64> {
    Ok(log.transaction(APPLICATION)?.unwrap_or(NO_LIST))
}

/// Reads the newest list, for the plan of a merge.
///
/// # Errors
///
/// The list or one of its files is lost, and the user has not agreed to do without it.
pub(super) fn read_newest(table: &DeltaTable) -> Result<SeenList, FailureCause> {
    let (seen, lost) = read_what_is_left(table).map_err(|error| table.cause(&error))?;
    match lost {
        Some(name) if !table.output.is_confirmed => Err(table.protected(&format!(
            "{name} is missing or damaged, and late changes could bring its deleted keys back: \
             restore the folder {FOLDER}, or merge once with --yes to forget these keys"
        ))),
        Some(_) | None => Ok(seen),
    }
}

/// Also returns the name of something that is lost.
fn read_what_is_left(table: &DeltaTable) -> io::Result<(SeenList, Option<String>)> {
    let store = table.store.as_ref();
    let mut log = delta_log::open(table.store.clone())?;
    let newest = log.refresh()?;
    let stated = match newest {
        Some(_) => log.transaction(APPLICATION)?,
        None => Some(Folder::list(store)?.last_early_list()),
    };
    let id = stated.unwrap_or(NO_LIST);
    let valid_id = match newest.zip(stated) {
        Some((newest, id)) => follow_restores(log.as_ref(), newest, id)?,
        None => id,
    };

    let (list, lost) = list::read_present(store, valid_id)?;
    let seen = SeenList {
        id,
        list,
        is_amended: lost.is_some() || valid_id != id,
    };
    Ok((seen, lost))
}

/// Returns the list that fits a version's rows. `id` is the one that the version names. Another
/// tool's restore leaves that id as it is, although it undoes the deletes.
fn follow_restores(log: &dyn DeltaLog, mut version: u64, mut id: i64) -> io::Result<i64> {
    while let Some(found) = log.ledger_break(APPLICATION, version)?
        && let BreakKind::Restore(Some(earlier)) = found.kind
        && earlier < found.version
    {
        version = earlier;
        id = log.transaction_at(version, APPLICATION)?.unwrap_or(NO_LIST);
    }
    Ok(id)
}

/// Lets a restore bring the deleted keys of its version back. Returns false if they are lost. The
/// table then keeps its newest ones.
pub(super) fn restore(
    table: &DeltaTable,
    log: &dyn DeltaLog,
    rollback: &mut Rollback,
) -> io::Result<bool> {
    let earlier = log.transaction_at(rollback.report.restored_version, APPLICATION)?;
    let earlier = earlier.unwrap_or(NO_LIST);
    if earlier == list_id(log)? {
        return Ok(true);
    }
    let (list, lost) = list::read_present(table.store.as_ref(), earlier)?;
    if lost.is_some() {
        return Ok(false);
    }

    // As with the data files, the restore checks that no vacuum is about to delete these.
    if earlier != NO_LIST {
        rollback.needed_uris.push(list_name(earlier));
    }
    let files = list.files().map(|file| file_name(file.id));
    rollback.needed_uris.extend(files);
    rollback.deleted_keys = Some(earlier);
    rollback.report.changes_table = true;
    Ok(true)
}
