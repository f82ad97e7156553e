//! Adds a version with the files, the columns and the ledger of an earlier one.
//!
//! The job's plan checks that this is possible, and its commit does all the work. As any commit,
//! that raises the job's transaction id, so a second attempt changes nothing. It loses to a rival
//! that has changed rows since the plan, because the user has not seen those.

use std::io;

use percent_encoding::percent_decode_str;
use vivat_engine::delta_log::DeltaLog;
use vivat_engine::delta_restore::{Rollback, RollbackRefusal};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;
use vivat_shared::details::{Details, LoadStart, Restored};
use vivat_shared::job::JobSpec;
use vivat_shared::query::{DRY_RUN, PROGRAM, RESTORE_TIME_MS, RESTORE_VERSION};
use vivat_shared::shown::{shown, thousands};
use vivat_shared::table_output::{Operation, TableOutput};

use super::conflict::Conflict;
use super::intents::Intent;
use super::key::own_transactions;
use super::ledger::{self, Chain, Ledger};
use super::{CommitEnd, DeltaTable, PENDING_FOLDER, deleted_keys};
use crate::output::faults::point;

/// What a `restore` statement asks for.
#[derive(Debug, Clone, Copy)]
pub struct RestoreRequest {
    version: Option<u64>,
    time_ms: Option<i64>,
    is_dry_run: bool,
}

impl RestoreRequest {
    /// Returns `None` unless the job is a restore.
    pub fn from_spec(spec: &JobSpec) -> Option<Self> {
        if TableOutput::from_spec(spec)?.operation != Some(Operation::Restore) {
            return None;
        }
        let parameters = &spec.steps.last()?.parameters;
        let number = |name| parameters.get(name)?.trim().parse::<u64>().ok();
        Some(Self {
            version: number(RESTORE_VERSION),
            time_ms: number(RESTORE_TIME_MS).map(u64::cast_signed),
            is_dry_run: parameters
                .get(DRY_RUN)
                .is_some_and(|flag| flag.trim() != "false"),
        })
    }

    /// Checks that the table can be restored, and returns what would change. It writes nothing.
    pub fn plan(self, table: &DeltaTable) -> Result<Restored, FailureCause> {
        let restore = Restore {
            table,
            request: self,
        };
        let (log, newest) = table.open_existing()?;
        let (rollback, _) = restore.prepare(log.as_ref(), newest)?;
        restore.check_files(&rollback)?;
        Ok(Restored {
            dry_run: self.is_dry_run,
            ..rollback.report
        })
    }

    /// Restores the table, or finds that an earlier attempt has.
    pub fn commit(self, table: &DeltaTable, start: LoadStart) -> Result<CommitEnd, FailureCause> {
        point("commit-begin").map_err(|error| table.cause(&error))?;
        let restore = Restore {
            table,
            request: self,
        };
        table
            .race(|_| restore.try_commit(start.commits))
            .map(CommitEnd::Done)
            .map_err(|cause| table.gate.add_doubt(cause))
    }
}

struct Restore<'t> {
    table: &'t DeltaTable,
    request: RestoreRequest,
}

impl Restore<'_> {
    /// Returns what the job tells, or `None` if it must try again.
    fn try_commit(&self, commits: i64) -> Result<Option<Details>, FailureCause> {
        let table = self.table;
        let failed = |error: io::Error| table.cause(&error);
        // This comes first, because an attempt that commits meanwhile deletes the note.
        let first_plan = table.first_plan().map_err(failed)?;
        let (mut log, newest) = table.open_existing()?;
        if table
            .find_own_commit(log.as_ref(), commits)
            .map_err(failed)?
        {
            table.sweep(Vec::new());
            // The job then shows what its plan has found.
            return Ok(Some(Details::default()));
        }
        let Some(planned) = first_plan.and_then(|plan| plan.version) else {
            return Err(FailureCause::table_changed(
                &table.display,
                "another job has written it",
            ));
        };
        if !table.has_first_plan().map_err(failed)? {
            return Ok(None);
        }
        if let Some(change) = log.changes(planned, None).map_err(failed)?.first() {
            let conflict = Conflict::Rival(*change);
            if conflict.is_final() {
                table.abandon(Vec::new());
            }
            return Err(FailureCause::table_changed(&table.display, conflict.text()));
        }

        let (rollback, ledger) = self.prepare(log.as_ref(), planned)?;
        let has_won = self.publish(log.as_mut(), &rollback, ledger, commits)?;
        let restored = Restored {
            version: Some(newest + 1),
            ..rollback.report
        };
        Ok(has_won.then(|| Details::from_iter([restored])))
    }

    /// Tries to write the next version. Returns false if that is taken.
    fn publish(
        &self,
        log: &mut dyn DeltaLog,
        rollback: &Rollback,
        ledger: Option<Ledger>,
        commits: i64,
    ) -> Result<bool, FailureCause> {
        let table = self.table;
        let failed = |error: io::Error| table.cause(&error);
        let writer = table.claim(Some(rollback.report.previous_version))?;
        let intent = Intent::Restore {
            version: rollback.report.restored_version,
            next: writer.version,
        };
        let note = intent.announce(table).map_err(failed)?;
        if let Err(cause) = self.check_files(rollback) {
            table.store.remove_all(vec![note]).map_err(failed)?;
            return Err(cause);
        }

        let mut transactions = own_transactions(table, commits);
        if let Some(ledger) = ledger {
            let id = ledger.write(table.store.as_ref()).map_err(failed)?;
            transactions.push((ledger::APPLICATION.to_owned(), id));
        }
        if let Some(id) = rollback.deleted_keys {
            transactions.push((deleted_keys::APPLICATION.to_owned(), id));
        }
        table
            .write_version(log, &writer, commits, Vec::new(), |log| {
                log.commit_rollback(rollback, &transactions)
            })
            .map_err(failed)
    }

    /// Returns the next version's actions, and its ledger if that changes. `planned` is the newest
    /// version that the job's plan has seen.
    fn prepare(
        &self,
        log: &dyn DeltaLog,
        planned: u64,
    ) -> Result<(Rollback, Option<Ledger>), FailureCause> {
        let table = self.table;
        let failed = |error: io::Error| table.cause(&error);
        if let Some(obstacle) = log.obstacle(table.needs()) {
            return Err(table.protected(&obstacle));
        }
        let version = match (self.request.version, self.request.time_ms) {
            (Some(version), None) => version,
            (None, Some(time_ms)) => log
                .version_at_time(time_ms, planned)
                .map_err(failed)?
                .ok_or_else(|| self.no_version("has no version of that time or before"))?,
            (None, None) | (Some(_), Some(_)) => {
                return Err(self.no_version("is restored either to a version or to a time"));
            }
        };

        let mut rollback = match log.rollback(version).map_err(failed)? {
            Ok(rollback) => rollback,
            Err(RollbackRefusal::Protected(reason)) => return Err(table.protected(&reason)),
            Err(RollbackRefusal::NoVersion) if version > planned => {
                return Err(self.no_version(&format!(
                    "has no version {version}; the newest is {planned}"
                )));
            }
            Err(RollbackRefusal::NoVersion) => {
                return Err(table.protected(&format!(
                    "version {version} cannot be restored, because a vacuum or another tool has \
                     cleaned its log: `describe history` shows the later ones"
                )));
            }
        };
        let ledger = self
            .restored_ledger(log, &mut rollback.report)
            .map_err(failed)?;
        if rollback.report.lacks_ledger && !table.output.is_confirmed {
            // --yes is no help if the rows are gone, too.
            self.check_files(&rollback)?;
            return Err(table.protected(&format!(
                "the list of the files that version {version} had loaded is lost, to a vacuum or \
                 to a load of an earlier release: add --yes to restore only rows and columns, so \
                 that later files still count as loaded"
            )));
        }
        let has_keys = deleted_keys::restore(table, log, &mut rollback).map_err(failed)?;
        if !has_keys && !table.output.is_confirmed {
            self.check_files(&rollback)?;
            return Err(table.protected(&format!(
                "a vacuum or somebody else has removed the deleted keys that version {version} \
                 remembered: add --yes to restore it with those of the newest version"
            )));
        }
        Ok((rollback, ledger))
    }

    fn no_version(&self, problem: &str) -> FailureCause {
        FailureCause::InvalidParameter {
            program: PROGRAM.to_owned(),
            parameter: RESTORE_VERSION.to_owned(),
            detail: format!(
                "{} {problem}: look with `describe history`",
                self.table.display
            ),
        }
    }

    /// Returns a copy of the earlier ledger, unless the table's last one stays. Adds the
    /// differences to the report.
    fn restored_ledger(
        &self,
        log: &dyn DeltaLog,
        report: &mut Restored,
    ) -> io::Result<Option<Ledger>> {
        let last = log.transaction(ledger::APPLICATION)?;
        let earlier = log.transaction_at(report.restored_version, ledger::APPLICATION)?;
        if earlier == last {
            return Ok(None);
        }
        // A restore is also a way out if the last ledger is lost.
        let present = self.table.chain_unless_lost(last)?;
        let is_unused = present
            .as_ref()
            .is_some_and(|chain| chain.history.lacks_loads);
        let wanted = match self.table.chain_unless_lost(earlier)? {
            Some(wanted) => wanted,
            // Only a first load would miss it, and that one asks.
            None if is_unused => Chain::unknown(),
            None => {
                report.lacks_ledger = true;
                return Ok(None);
            }
        };

        report.changes_table |= present.is_none();
        if !is_unused && let Some(present) = present {
            for file in present.files().filter(|file| file.moved_to.is_none()) {
                match wanted.file(&file.path) {
                    None => report.new_inputs += 1,
                    Some(known) if known.has_same_contents(file) => {}
                    Some(_) => report.changed_inputs += 1,
                }
            }
            let forgotten = wanted
                .files()
                .filter(|file| present.file(&file.path).is_none());
            report.loaded_inputs = forgotten.count() as u64;
        }
        report.changes_table |=
            report.new_inputs + report.changed_inputs + report.loaded_inputs > 0;
        Ok(Some(Ledger {
            job: self.table.owner.tag(),
            ..wanted.restore(last)
        }))
    }

    /// Checks that the files which come back exist, and that no vacuum is about to delete them.
    fn check_files(&self, rollback: &Rollback) -> Result<(), FailureCause> {
        let (table, version) = (self.table, rollback.report.restored_version);
        let failed = |error: io::Error| table.cause(&error);
        let paths: Vec<_> = rollback
            .needed_uris
            .iter()
            .map(|uri| percent_decode_str(uri.trim_start_matches("./")).decode_utf8_lossy())
            .collect();
        let (inside, outside): (Vec<&str>, Vec<&str>) = paths
            .iter()
            .map(|path| &**path)
            .partition(|path| is_contained(path) && !path.split('/').next().is_some_and(is_scheme));

        // The notes come first, because a vacuum deletes its note after the files.
        let notes = table.store.list(PENDING_FOLDER, "").map_err(failed)?;
        let entries = table.store.stat_all(&inside).map_err(failed)?;
        if let Some(first) = entries.iter().position(Option::is_none) {
            let missing = entries.iter().filter(|entry| entry.is_none()).count();
            return Err(table.protected(&format!(
                "version {version} cannot be restored, because a vacuum or somebody else has \
                 deleted {} of its files, like `{}`: choose a later version",
                thousands(missing as u64),
                shown(inside[first])
            )));
        }
        for note in notes.iter().filter(|_| !paths.is_empty()) {
            if let Some(Intent::Vacuum { oldest_kept }) = Intent::from_note(note)
                && version < oldest_kept
            {
                return Err(table.protected(&format!(
                    "a vacuum is deleting the files of the versions before {oldest_kept}: if it \
                     was killed, delete {} in the table, and restore again",
                    shown(&note.name)
                )));
            }
        }
        match outside.first() {
            Some(path) if !table.output.is_confirmed => Err(table.protected(&format!(
                "version {version} names files outside the table's folder, like `{}`: check that \
                 they still exist, and then add --yes",
                shown(path)
            ))),
            Some(_) | None => Ok(()),
        }
    }
}

/// Returns true if the first part of a path is like `file:`, and not the folder of a partition.
fn is_scheme(part: &str) -> bool {
    part.ends_with(':') && !part.contains('=')
}
