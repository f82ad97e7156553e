//! Commits the files of a job as the next version of a Delta table.
//!
//! | An attempt finds                                   | It does                        |
//! |----------------------------------------------------|--------------------------------|
//! | its job's transaction id raised                    | nothing: the job has committed |
//! | another last ledger than its plan saw              | gives up: a rival load has won |
//! | other rows than its plan saw, and would overwrite  | gives up                       |
//! | only unrelated versions                            | tries the next version         |
//!
//! All of that is read from one version, and the commit takes the number after it. So two attempts
//! of one job may run at once. The requests that grow with the tasks come before that, and only
//! once: a rival must not have the time to take every version.

use std::collections::HashSet;
use std::time::Duration;
use std::{io, thread};

use vivat_engine::delta_log::{self, AddedFile, Commit, DeltaLog};
use vivat_engine::table_files::TableDefinition;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::LoadStart;
use vivat_shared::shown::shown;

use super::ledger::{self, Ledger};
use super::writer::Writer;
use super::{DeltaTable, Exclusion, FirstPlan, IfExists, PENDING_FOLDER};
use crate::output::AcceptedTask;
use crate::output::faults::point;
use crate::output::table_files::{check_partitions, join_journals};
use crate::output::tag::JOURNAL_SUFFIX;
use crate::results::Journal;

/// How often other writers may take the next version before an attempt fails.
const RACES_MAX: u64 = 50;
/// After each lost race, the longest pause grows by this much.
const PAUSE_STEP_MS: u64 = 10;
/// The notes of other jobs are deleted at this age. A job that still needs them then fails.
const NOTE_AGE_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// What a job has staged.
struct Staged {
    first_plan: FirstPlan,
    definition: TableDefinition,
    files: Vec<AddedFile>,
    /// The data files of the attempts that were not accepted.
    rejected: Vec<String>,
    ledger: StagedLedger,
}

enum StagedLedger {
    /// The job leaves the list of loaded files as it is.
    None,
    Written(i64, Ledger),
    /// A rival has committed first, and deleted it.
    Swept,
}

impl DeltaTable {
    /// Commits the files of these attempts, or finds that this has happened. `planned` is what
    /// [`Load::begin`](super::Load::begin) has returned.
    pub fn commit(&self, planned: LoadStart, tasks: &[AcceptedTask]) -> Result<(), FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        point("commit-begin").map_err(failed)?;
        let LoadStart { commits, ledger_id } = planned;
        // This comes first, because an attempt that commits meanwhile deletes the journals.
        let staged = self.staged(tasks, ledger_id);

        let mut log = delta_log::open(self.store.clone()).map_err(failed)?;
        for race in 0..RACES_MAX {
            let version = log.refresh().map_err(failed)?;
            let found = log.transaction(&self.application()).map_err(failed)?;
            if found.is_some_and(|found| found > commits) {
                self.store.sync_log().map_err(failed)?;
                self.sweep(Vec::new());
                return Ok(());
            }
            // The plan may have run on another worker, with another mount.
            let writer = self.claim(version)?;
            let staged = staged.as_ref().map_err(FailureCause::clone)?;
            if let Some(cause) = self.defeat(log.as_ref(), version, staged).map_err(failed)? {
                let files = staged.files.iter().map(|file| file.entry.name.clone());
                let ledger = (ledger_id > 0).then(|| ledger::name(ledger_id));
                self.sweep(files.chain(ledger).collect());
                return Err(cause);
            }
            self.check_fits(log.as_ref(), staged)?;
            // Without values all types are guessed as text, and they could never change.
            if version.is_none() && self.reads_only_new && staged.files.is_empty() {
                return Ok(());
            }

            if self
                .publish(log.as_mut(), staged, &writer, commits)
                .map_err(failed)?
            {
                return Ok(());
            }
            let pause_ms = rand::random_range(0..=race * PAUSE_STEP_MS);
            thread::sleep(Duration::from_millis(pause_ms));
        }
        let problem = format!("other writers were faster {RACES_MAX} times");
        Err(failed(io::Error::other(problem)))
    }

    /// Reads what the plan and the tasks have left, and checks that their files are there.
    fn staged(&self, tasks: &[AcceptedTask], ledger_id: i64) -> Result<Staged, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let Some(first_plan) = self.first_plan().map_err(failed)? else {
            if let Exclusion::Mount(mount) = self.store.exclusion().map_err(failed)? {
                return Err(failed(io::Error::other(format!(
                    "the mount {mount} does not show what the job's plan has written: turn its \
                     cache off, run the job on one worker, or name the bucket by its URL"
                ))));
            }
            return Err(FailureCause::table_changed(
                &self.display,
                "another job has written it",
            ));
        };
        let key = |attempt| self.attempt_key(attempt);
        let mut journal = join_journals(self.store.as_ref(), tasks, key).map_err(failed)?;
        let no_table = || failed(io::Error::other("a journal lacks the table's columns"));
        let definition = journal.table.take().ok_or_else(no_table)?;
        if let Err(cause) = check_partitions(&journal, &definition.partition_by) {
            self.sweep(journal.files().map(|file| file.name.clone()).collect());
            return Err(cause);
        }

        let ledger = match ledger_id {
            0 => StagedLedger::None,
            id => Ledger::read(self.store.as_ref(), id)
                .map_err(failed)?
                .map_or(StagedLedger::Swept, |ledger| {
                    StagedLedger::Written(id, ledger)
                }),
        };
        Ok(Staged {
            first_plan,
            definition,
            files: self.added_files(&journal).map_err(failed)?,
            rejected: self.rejected_files(tasks, &journal).map_err(failed)?,
            ledger,
        })
    }

    fn added_files(&self, journal: &Journal) -> io::Result<Vec<AddedFile>> {
        let names: Vec<&str> = journal.files().map(|file| file.name.as_str()).collect();
        let entries = self.store.stat_all(&names)?;
        journal
            .files()
            .zip(entries)
            .map(|(file, entry)| {
                let entry = entry.filter(|entry| entry.bytes == file.bytes);
                let (entry, facts) = entry.zip(file.facts.clone()).ok_or_else(|| {
                    let name = shown(&file.name);
                    io::Error::other(format!("`{name}` was deleted or changed while the job ran"))
                })?;
                Ok(AddedFile { entry, facts })
            })
            .collect()
    }

    /// Returns why no attempt of this job can commit, now or later.
    fn defeat(
        &self,
        log: &dyn DeltaLog,
        version: Option<u64>,
        staged: &Staged,
    ) -> io::Result<Option<FailureCause>> {
        let changed = |change| Ok(Some(FailureCause::table_changed(&self.display, change)));
        let has_lost_load = match &staged.ledger {
            StagedLedger::None => false,
            StagedLedger::Written(_, own) => log.transaction(ledger::APPLICATION)? != own.parent(),
            StagedLedger::Swept => true,
        };
        if has_lost_load {
            return changed("another load has written it");
        }
        match (self.if_exists, staged.first_plan.version, version) {
            (IfExists::Refuse | IfExists::Overwrite, None, Some(_)) => {
                changed("another writer has created it")
            }
            (_, Some(_), None) => changed("somebody has deleted it"),
            (IfExists::Overwrite, Some(planned), Some(_)) if log.has_changed_rows(planned)? => {
                changed("another writer has changed its rows")
            }
            _ => Ok(None),
        }
    }

    /// Checks that the table still takes the job's files.
    fn check_fits(&self, log: &dyn DeltaLog, staged: &Staged) -> Result<(), FailureCause> {
        if let Some(obstacle) = log.obstacle(self.needs()) {
            return Err(self.conflict(&obstacle));
        }
        match log.definition() {
            Some(found) if found != staged.definition => Err(FailureCause::table_changed(
                &self.display,
                "another writer has given it other columns or types",
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Tries to write the next version, and then cleans up. Returns false if that is taken.
    fn publish(
        &self,
        log: &mut dyn DeltaLog,
        staged: &Staged,
        writer: &Writer,
        commits: i64,
    ) -> io::Result<bool> {
        let mut transactions = vec![(self.application(), commits + 1)];
        let mut garbage = staged.rejected.clone();
        if let StagedLedger::Written(id, own) = &staged.ledger {
            transactions.push((ledger::APPLICATION.to_owned(), *id));
            // These were planned before this commit, so none of them can win after it. A rival's
            // plan may still be reading the parent's chain.
            let kept = own.earlier.iter().chain([id]);
            let kept: Vec<String> = kept.map(|id| ledger::name(*id)).collect();
            let all = self.store.list(ledger::FOLDER, "")?.into_iter();
            garbage.extend(
                all.map(|entry| entry.name)
                    .filter(|name| !kept.contains(name)),
            );
        }

        point("version-write")?;
        let commit = Commit {
            definition: &staged.definition,
            files: &staged.files,
            overwrites: self.if_exists == IfExists::Overwrite,
            transactions: &transactions,
        };
        if !log.commit(&commit)? {
            return Ok(false);
        }
        if let Err(error) = self.record_commit(writer) {
            tracing::warn!(output = self.display, error = %error, "cannot record the writer");
        }
        point("checkpoint-write")?;
        if let Err(error) = log.checkpoint() {
            // The rows are committed, and the next commit tries again.
            tracing::warn!(output = self.display, error = %error, "cannot write a checkpoint");
        }
        point("table-sweep")?;
        self.sweep(garbage);
        Ok(true)
    }

    /// Returns the data files of the job's attempts that were not accepted.
    fn rejected_files(
        &self,
        tasks: &[AcceptedTask],
        accepted: &Journal,
    ) -> io::Result<Vec<String>> {
        let known: HashSet<String> = tasks
            .iter()
            .map(|task| self.attempt_key(task.attempt) + JOURNAL_SUFFIX)
            .collect();
        let prefix = self.pending_prefix();
        let keys: Vec<String> = self
            .store
            .list(PENDING_FOLDER, &prefix)?
            .into_iter()
            .map(|entry| entry.name)
            .filter(|key| key.starts_with(&prefix) && key.ends_with(JOURNAL_SUFFIX))
            .filter(|key| !known.contains(key))
            .collect();

        let kept: HashSet<&String> = accepted.files().map(|file| &file.name).collect();
        let journals = self.store.read_journals(&keys)?;
        let names = journals
            .iter()
            .flat_map(Journal::files)
            .map(|file| &file.name);
        Ok(names.filter(|name| !kept.contains(name)).cloned().collect())
    }

    /// Deletes some files, and then the notes of this job and the old ones of others. What stays
    /// does no harm, so an error is only logged.
    fn sweep(&self, garbage: Vec<String>) {
        let prefix = self.pending_prefix();
        let swept = self.store.remove_all(garbage).and_then(|()| {
            let mut notes = self.store.list(PENDING_FOLDER, "")?;
            // The store's own clock tells their age.
            let newest_ms = notes.iter().map(|note| note.modified_ms).max();
            let old_ms = newest_ms.unwrap_or(0).saturating_sub(NOTE_AGE_MS_MAX);
            notes.retain(|note| note.name.starts_with(&prefix) || note.modified_ms < old_ms);
            let names = notes.into_iter().map(|note| note.name);
            self.store.remove_all(names.collect())
        });
        if let Err(error) = swept {
            tracing::warn!(output = self.display, error = %error, "cannot delete leftovers");
        }
    }
}
