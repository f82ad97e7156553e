//! Commits the ledger of a load that has no new files, but has found loaded ones under new names.
//!
//! Without this version, a renamed file that is edited later would count as new. And each idle load
//! would read all files of a copied project again.

use std::io;

use vivat_engine::delta_log::{self, Commit, Removes};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Details, LoadStart};

use super::key::own_transactions;
use super::{CommitEnd, DeltaTable, ledger};

/// Adds a version that only names the ledger. It gives way to any rival, because the next load
/// will find the same files.
pub(super) fn commit_ledger(
    table: &DeltaTable,
    planned: LoadStart,
) -> Result<CommitEnd, FailureCause> {
    let failed = |error: io::Error| table.cause(&error);
    let mut log = delta_log::open(table.store.clone()).map_err(failed)?;
    let version = log.refresh().map_err(failed)?;
    // This comes after the log, because a checkpoint forgets a job that has no notes.
    let first_plan = table.first_plan().map_err(failed)?;

    if first_plan.is_some_and(|plan| plan.version == version)
        && let Some(definition) = log.definition()
    {
        let commit = Commit {
            planned: version,
            reads_table: false,
            spellings: Vec::new(),
            removes: Removes::Nothing,
            files: Vec::new(),
            new_rows: 0,
            deleted_keys: None,
            definition,
        };
        let mut transactions = own_transactions(table, planned.commits);
        transactions.push((ledger::APPLICATION.to_owned(), planned.ledger_id));
        let writer = table.claim(version)?;
        let has_won = table
            .write_version(log.as_mut(), &writer, planned.commits, Vec::new(), |log| {
                log.commit(&commit, &transactions)
            })
            .map_err(failed)?;
        if has_won {
            return Ok(CommitEnd::Done(Details::default()));
        }
    }
    // The ledger stays for a vacuum, because another attempt may have committed it.
    table.abandon(Vec::new());
    Ok(CommitEnd::Done(Details::default()))
}
