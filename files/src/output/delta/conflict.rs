//! Decides whether a commit may follow the versions that other writers have added since its plan.
//!
//! | The commit                  | Loses to a rival that has                           |
//! |-----------------------------|-----------------------------------------------------|
//! | any                         | deleted the table, or changed its columns           |
//! | has read the table          | changed rows or the protocol                        |
//! | overwrites                  | changed rows or the protocol                        |
//! | removes some files          | removed one of them, or changed the protocol        |
//! | removes the rows that match | also added rows that may match                      |
//! | merges                      | also added rows in the range of its keys, or        |
//! |                             | removed a file whose row was newer than its change  |
//! | merges with `--newest-by`   | also deleted one of its keys that had no row        |
//!
//! The ledger decides on rival loads.

use std::io;

use vivat_engine::delta_log::{Commit, DeltaLog, Removes, RivalChange};
use vivat_engine::table_files::TableDefinition;

use super::deleted_keys::KeyCommit;
use super::{DeltaTable, IfExists};

/// Why a commit must not be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conflict {
    Created,
    Deleted,
    Columns,
    Rival(RivalChange),
    Load,
    SourceTypes,
    DeletedKeys,
}

impl Conflict {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Created => "another writer has created it",
            Self::Deleted => "somebody has deleted it",
            Self::Columns => "another writer has given it other columns or types",
            Self::Rival(RivalChange::Unknown) => "somebody has cleaned or replaced its log",
            Self::Rival(RivalChange::Protocol) => "another writer has changed its protocol",
            Self::Rival(RivalChange::Rows) => "another writer has changed its rows",
            Self::Rival(RivalChange::RemovedFile) => "another writer has rewritten the same files",
            Self::Rival(RivalChange::MatchingRows) => {
                "another writer has added rows that may match the condition or a key"
            }
            Self::Load => "another load has written it",
            Self::SourceTypes => "another load has written it, and found other types in the source",
            Self::DeletedKeys => "another writer has changed its deleted keys",
        }
    }

    /// Returns true if no other attempt of the job can commit either, so that its files may go.
    pub(super) fn is_final(self) -> bool {
        // Types may change back. And another attempt may have read the log before its cleaning.
        !matches!(
            self,
            Self::Columns | Self::SourceTypes | Self::Rival(RivalChange::Unknown)
        )
    }
}

impl DeltaTable {
    /// Returns `None` if the commit may be the version after the one that `log` has read.
    pub(super) fn find_conflict(
        &self,
        log: &dyn DeltaLog,
        commit: &Commit,
    ) -> io::Result<Option<Conflict>> {
        if let Some(conflict) = self.find_conflict_over_rows(log, commit)? {
            return Ok(Some(conflict));
        }
        let has_conflict = KeyCommit::new(self, commit).has_conflict(log)?;
        Ok(has_conflict.then_some(Conflict::DeletedKeys))
    }

    fn find_conflict_over_rows(
        &self,
        log: &dyn DeltaLog,
        commit: &Commit,
    ) -> io::Result<Option<Conflict>> {
        let Some(found) = log.definition() else {
            return Ok(commit.planned.map(|_| Conflict::Deleted));
        };
        let rewrite = commit.rewrite();
        let needs_all_rows = commit.reads_table || matches!(commit.removes, Removes::All);
        let mut changes = Vec::new();
        match commit.planned {
            None if needs_all_rows || self.if_exists != IfExists::Append => {
                return Ok(Some(Conflict::Created));
            }
            Some(planned) if needs_all_rows => changes = log.changes(planned, None)?,
            None | Some(_) => {}
        }
        if let Some(rewrite) = rewrite {
            let all = log.changes(rewrite.version, Some(rewrite))?;
            changes.extend(
                all.into_iter()
                    .filter(|change| *change != RivalChange::Rows),
            );
        }
        if let Some(change) = changes.first() {
            return Ok(Some(Conflict::Rival(*change)));
        }
        Ok((!self.may_become(found, &commit.definition)?).then_some(Conflict::Columns))
    }

    /// Returns true if a job that has lost to a rival asks for a new plan, instead of failing.
    pub(super) fn plans_again_after(&self, conflict: Conflict) -> bool {
        if self.merges() {
            // Unless the conflict is final, a late attempt of the old plan could still commit.
            return conflict.is_final() && conflict != Conflict::Deleted;
        }
        self.if_exists == IfExists::Append && conflict == Conflict::Rival(RivalChange::Rows)
    }

    /// Returns true if the job's flags allow the step from one definition to the other.
    fn may_become(&self, mut found: TableDefinition, new: &TableDefinition) -> io::Result<bool> {
        if self.output.adds_columns {
            found.add_columns(new)?;
        }
        Ok(self.output.overwrites_schema || found == *new)
    }
}
