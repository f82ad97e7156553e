//! Commits the files of a job as the next version of a Delta table.
//!
//! | An attempt finds                       | It does                                     |
//! |----------------------------------------|---------------------------------------------|
//! | its job's transaction id raised        | nothing: the job has committed              |
//! | a [conflict](super::conflict)          | gives up, or asks for a new plan            |
//! | another last ledger than its plan saw  | writes its own anew on top, or gives up     |
//! | only unrelated versions                | tries the next version                      |
//!
//! All of that is read from one version, and the commit takes the number after it. So two attempts
//! of one job may run at once. The requests that grow with the tasks come before that, and only
//! once: a rival must not have the time to take every version.

use std::collections::HashSet;
use std::io;

use serde::Deserialize;
use vivat_engine::deleted_keys::{self, KeyChange};
use vivat_engine::delta_log::{self, AddedFile, Commit, DeltaLog, Removes, RivalChange};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Details, LoadStart, RepeatedKey, TableCommit};
use vivat_shared::query::{PROGRAM, RELOAD};
use vivat_shared::shown::{shown, thousands};

use super::conflict::Conflict;
use super::deleted_keys::KeyCommit;
use super::history;
use super::key::{has_key, own_transactions};
use super::ledger::{self, Ledger};
use super::relist::commit_ledger;
use super::version::RACES_MAX;
use super::writer::Writer;
use super::written::empty_ledger;
use super::{DeltaTable, Exclusion, IfExists, PENDING_FOLDER};
use crate::output::AcceptedTask;
use crate::output::faults::point;
use crate::output::table_files::{check_partitions, join_journals};
use crate::output::tag::JOURNAL_SUFFIX;
use crate::results::Journal;

/// How an attempt to commit has ended.
#[derive(Debug)]
pub enum CommitEnd {
    /// The job is done, and has this to tell.
    Done(Details),
    /// The query has read rows that have changed since. Without a new plan, it fails with this.
    Outdated(FailureCause),
}

/// The statistics of a file, as far as a commit needs them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Statistics {
    num_records: u64,
}

/// What a job has staged.
struct Staged {
    commit: Commit,
    /// The data files of the attempts that were not accepted.
    rejected: Vec<String>,
    ledger: StagedLedger,
}

enum StagedLedger {
    /// The job leaves the list of loaded files as it is.
    None,
    Written(i64, Box<Ledger>),
    /// A rival of release 0.4.0 has committed first, and deleted it.
    Swept,
}

/// What has come of putting a job's ledger on top of the table's last one.
enum Rebase {
    /// It is there already, or the job has none.
    Needless,
    Done(Box<Ledger>),
    /// A write without `--only-new` commits without it.
    Dropped,
    Lost(Conflict),
}

impl Staged {
    /// Returns the files that only its commit would name. The rejected ones may be a later plan's.
    fn own_files(&self) -> Vec<String> {
        let mut names =
            Vec::from_iter(self.commit.files.iter().map(|file| file.entry.name.clone()));
        if let StagedLedger::Written(id, _) = self.ledger {
            names.push(ledger::name(id));
        }
        names
    }

    fn changes_nothing(&self) -> bool {
        self.commit
            .rewrite()
            .is_some_and(|rewrite| rewrite.removed.is_empty())
            && self.commit.files.is_empty()
            && !self
                .commit
                .deleted_keys
                .as_ref()
                .is_some_and(KeyChange::changes_list)
            && match &self.ledger {
                StagedLedger::None => true,
                StagedLedger::Written(_, ledger) => ledger.is_of_write,
                StagedLedger::Swept => false,
            }
    }
}

impl DeltaTable {
    /// Commits the files of these attempts, or finds that this has happened. `planned` is what
    /// [`Load::begin`](super::Load::begin) has returned.
    pub fn commit(
        &self,
        planned: LoadStart,
        tasks: &[AcceptedTask],
    ) -> Result<CommitEnd, FailureCause> {
        point("commit-begin").map_err(|error| self.cause(&error))?;
        let end = if planned.is_ledger_only {
            commit_ledger(self, planned)
        } else {
            self.try_commit(planned, tasks)
        };
        end.map_err(|cause| self.gate.add_doubt(cause))
    }

    fn try_commit(
        &self,
        planned: LoadStart,
        tasks: &[AcceptedTask],
    ) -> Result<CommitEnd, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let LoadStart {
            commits, ledger_id, ..
        } = planned;
        // This comes first, because an attempt that commits meanwhile deletes the journals.
        let mut staged = self.staged(tasks, ledger_id);

        let mut log = delta_log::open(self.store.clone()).map_err(failed)?;
        let mut small_files = None;
        self.race(|race| {
            let version = log.refresh().map_err(failed)?;
            if self
                .find_own_commit(log.as_ref(), commits)
                .map_err(failed)?
            {
                let end = self.finish_earlier(version, staged.as_ref().ok());
                return end.map(Some).map_err(failed);
            }
            if staged.is_ok() && !self.has_first_plan().map_err(failed)? {
                // Another attempt may have committed just now, which the next turn finds.
                staged = self.staged(tasks, ledger_id);
                return Ok(None);
            }
            // The plan may have run on another worker, with another mount.
            let writer = self.claim(version)?;
            let staged = staged.as_ref().map_err(FailureCause::clone)?;
            if let Some(details) = self.end_without_commit(log.as_ref(), staged)? {
                return Ok(Some(CommitEnd::Done(details)));
            }
            if let Some(conflict) = self
                .find_conflict(log.as_ref(), &staged.commit)
                .map_err(failed)?
            {
                return self.give_up(conflict, staged).map(Some);
            }
            let rebased = match self.rebase(log.as_ref(), version, staged) {
                Ok(Rebase::Lost(conflict)) => return self.give_up(conflict, staged).map(Some),
                Ok(rebased) => rebased,
                // Still later loads have deleted the rival's ledger.
                Err(error) if error.kind() == io::ErrorKind::NotFound && race + 1 < RACES_MAX => {
                    return Ok(None);
                }
                Err(error) => return Err(failed(error)),
            };
            self.check_is_allowed(log.as_ref(), staged)?;
            // Without values all types are guessed as text, and the table would keep them.
            if version.is_none() && self.reads_only_new() && staged.commit.files.is_empty() {
                return self.end_without_table(log.as_mut(), staged).map(Some);
            }

            // Counting reads the checkpoint, which would make the job lose the next race, too.
            if race == 0 && (self.if_exists == IfExists::Append || self.merges()) {
                small_files = self.small_files(log.as_ref());
            }
            let mut details = self
                .describe(log.as_ref(), version, staged)
                .map_err(failed)?;
            if self
                .publish(log.as_mut(), staged, &rebased, &writer, commits)
                .map_err(failed)?
            {
                details.extend(small_files.take());
                return Ok(Some(CommitEnd::Done(details)));
            }
            Ok(None)
        })
    }

    /// Returns what the job tells, if it has nothing to commit.
    fn end_without_commit(
        &self,
        log: &dyn DeltaLog,
        staged: &Staged,
    ) -> Result<Option<Details>, FailureCause> {
        if has_key(self, log)? {
            // The same line has run beside this one, and was faster.
            self.abandon(staged.own_files());
            return Ok(Some(Details::from_iter([RepeatedKey {}])));
        }
        // The notes stay, because no transaction id would tell a second attempt of this.
        Ok(staged
            .changes_nothing()
            .then(|| Details::from_iter([self.summary(&staged.commit, None)])))
    }

    /// Ends a load that has no row with which to create its table. It may have had deletes.
    fn end_without_table(
        &self,
        log: &mut dyn DeltaLog,
        staged: &Staged,
    ) -> Result<CommitEnd, FailureCause> {
        let has_won = KeyCommit::new(self, &staged.commit).write_early_list(log);
        if has_won.map_err(|error| self.cause(&error))? {
            return Ok(CommitEnd::Done(Details::default()));
        }
        self.give_up(Conflict::DeletedKeys, staged)
    }

    /// Ends a job that an earlier attempt has committed. Unless that one has deleted the journals,
    /// the job can still say what it has removed.
    fn finish_earlier(
        &self,
        newest: Option<u64>,
        staged: Option<&Staged>,
    ) -> io::Result<CommitEnd> {
        let mut details = Details::default();
        if let (Some(newest), Some(Staged { commit, .. })) = (newest, staged)
            && (commit.rewrite().is_some() || self.merges())
            && let Some(version) = self.own_version(newest)?
        {
            details.add(&self.summary(commit, Some(version)));
        }
        self.sweep(Vec::new());
        Ok(CommitEnd::Done(details))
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
        if journal.rewrite.is_none()
            && let Err(cause) = check_partitions(&journal, &definition.partition_by)
        {
            self.abandon(journal.files().map(|file| file.name.clone()).collect());
            return Err(cause);
        }

        let ledger = match ledger_id {
            0 => StagedLedger::None,
            id => Ledger::read(self.store.as_ref(), id)
                .map_err(failed)?
                .map_or(StagedLedger::Swept, |ledger| {
                    StagedLedger::Written(id, Box::new(ledger))
                }),
        };
        let files = self.added_files(&journal).map_err(failed)?;
        let rows: u64 = files.iter().map(|file| file.rows).sum();
        let (new_rows, removes) = match journal.rewrite.take() {
            Some(rewrite) => (
                rows.saturating_sub(rewrite.copied_rows),
                Removes::Files(rewrite),
            ),
            None if self.if_exists == IfExists::Overwrite => (rows, Removes::All),
            None if self.if_exists == IfExists::Rewrite && first_plan.version.is_some() => {
                return Err(failed(io::Error::other(
                    "the journals lack the files to remove",
                )));
            }
            None => (rows, Removes::Nothing),
        };
        Ok(Staged {
            commit: Commit {
                planned: first_plan.version,
                reads_table: self.reads_table,
                spellings: self.spellings.clone(),
                removes,
                files,
                new_rows,
                deleted_keys: journal.deleted_keys.take(),
                definition,
            },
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
            // The log names no file of deleted keys. If one is missing, that fails below.
            .filter(|(file, entry)| !file.name.starts_with(deleted_keys::FOLDER) || entry.is_none())
            .map(|(file, entry)| {
                let entry = entry.filter(|entry| entry.bytes == file.bytes);
                let (entry, facts) = entry.zip(file.facts.clone()).ok_or_else(|| {
                    let name = shown(&file.name);
                    io::Error::other(format!("`{name}` was deleted or changed while the job ran"))
                })?;
                let rows = serde_json::from_str::<Statistics>(&facts.statistics)?.num_records;
                Ok(AddedFile { entry, facts, rows })
            })
            .collect()
    }

    /// Returns the job's ledger on top of the last one, if another load has committed meanwhile.
    fn rebase(
        &self,
        log: &dyn DeltaLog,
        version: Option<u64>,
        staged: &Staged,
    ) -> io::Result<Rebase> {
        let commit = &staged.commit;
        let has_no_rows = commit.files.is_empty() && !self.reads_only_new();
        let overwrites = matches!(commit.removes, Removes::All);
        if has_no_rows && overwrites && !self.reads_table {
            let last = log.transaction(ledger::APPLICATION)?;
            return Ok(Rebase::Done(Box::new(empty_ledger(self, last))));
        }
        let own = match &staged.ledger {
            StagedLedger::None => return Ok(Rebase::Needless),
            StagedLedger::Swept => return Ok(Rebase::Lost(Conflict::Load)),
            StagedLedger::Written(_, own) => own,
        };
        // A query like `limit 0` reads its files only for their columns.
        if has_no_rows && !overwrites {
            return Ok(Rebase::Dropped);
        }
        // The ledger would hide what another tool has done since the plan.
        if history::has_break_between(log, commit.planned, version)? {
            return Ok(if own.is_of_write {
                Rebase::Dropped
            } else {
                Rebase::Lost(Conflict::Rival(RivalChange::Rows))
            });
        }
        Ok(match log.transaction(ledger::APPLICATION)? {
            last if last == own.parent() => Rebase::Needless,
            Some(last) => match own.rebased(self.store.as_ref(), last)? {
                Ok(ledger) => Rebase::Done(Box::new(ledger)),
                Err(conflict) => Rebase::Lost(conflict),
            },
            None => Rebase::Lost(Conflict::Load),
        })
    }

    fn give_up(&self, conflict: Conflict, staged: &Staged) -> Result<CommitEnd, FailureCause> {
        let cause = FailureCause::table_changed(&self.display, conflict.text());
        if self.plans_again_after(conflict) {
            // The next plan's commit deletes these files, as those of rejected attempts. If it has
            // nothing to commit, they stay until a vacuum.
            return Ok(CommitEnd::Outdated(cause));
        }
        if conflict.is_final() {
            self.abandon(staged.own_files());
        }
        Err(cause)
    }

    /// Checks that the table's features, and the user, allow the commit.
    fn check_is_allowed(&self, log: &dyn DeltaLog, staged: &Staged) -> Result<(), FailureCause> {
        if let Some(obstacle) = log.obstacle(self.needs()) {
            return Err(self.protected(&obstacle));
        }
        if let Some(obstacle) = log.obstacle_to_columns(&staged.commit.definition) {
            self.abandon(staged.own_files());
            return Err(self.protected(&obstacle));
        }
        let removed = staged
            .commit
            .rewrite()
            .map_or(0, |rewrite| rewrite.deleted_rows);
        let added = staged.commit.new_rows;
        if self.output.reload.is_empty() || self.merges() || self.output.is_confirmed {
            return Ok(());
        }
        let doubt = if removed > added {
            let (removed, added) = (thousands(removed), thousands(added));
            format!("remove more rows ({removed}) than it adds ({added})")
        } else if removed == 0 && added > 0 {
            "remove no row and may double some".to_owned()
        } else {
            return Ok(());
        };

        self.abandon(staged.own_files());
        Err(FailureCause::InvalidParameter {
            program: PROGRAM.to_owned(),
            parameter: RELOAD.to_owned(),
            detail: format!(
                "it would {doubt}, so nothing was committed: check that --replace-where matches \
                 exactly the old rows of the reloaded files, then add --yes"
            ),
        })
    }

    /// Returns what the job tells if its commit becomes the version after `latest`.
    fn describe(
        &self,
        log: &dyn DeltaLog,
        latest: Option<u64>,
        staged: &Staged,
    ) -> io::Result<Details> {
        let (commit, version) = (&staged.commit, latest.map_or(0, |latest| latest + 1));
        let mut details = Details::default();
        if commit.rewrite().is_some() || self.merges() {
            details.add(&self.summary(commit, Some(version)));
        }
        let Some(mut before) = log.definition() else {
            return Ok(details);
        };

        if self.output.adds_columns {
            details.extend(before.add_columns(&commit.definition)?);
        }
        Ok(details)
    }

    /// Counts the rows and files that a commit adds and removes.
    fn summary(&self, commit: &Commit, version: Option<u64>) -> TableCommit {
        let mut summary = TableCommit {
            version,
            added_rows: commit.new_rows,
            added_files: commit.files.len() as u64,
            replaced_rows: self.merges().then_some(0),
            ..TableCommit::default()
        };
        if let Some(rewrite) = commit.rewrite() {
            summary.removed_rows = rewrite.deleted_rows;
            summary.removed_files = HashSet::<&String>::from_iter(&rewrite.removed).len() as u64;
            summary.replaced_rows = self.merges().then_some(rewrite.merged.replaced_rows);
            summary.late_keys = rewrite.merged.late_keys;
        }
        if let Some(change) = &commit.deleted_keys {
            summary.late_keys += change.late_keys;
        }
        summary
    }

    /// Tries to write the next version, and then cleans up. Returns false if that is taken.
    fn publish(
        &self,
        log: &mut dyn DeltaLog,
        staged: &Staged,
        rebased: &Rebase,
        writer: &Writer,
        commits: i64,
    ) -> io::Result<bool> {
        let mut transactions = own_transactions(self, commits);
        let mut garbage = staged.rejected.clone();
        let planned = match staged.ledger {
            StagedLedger::Written(id, _) => Some(id),
            StagedLedger::None | StagedLedger::Swept => None,
        };
        let id = match rebased {
            Rebase::Needless => planned,
            Rebase::Done(ledger) => Some(ledger.write(self.store.as_ref())?),
            Rebase::Dropped | Rebase::Lost(_) => None,
        };
        if id != planned {
            garbage.extend(planned.map(ledger::name));
        }
        transactions.extend(id.map(|id| (ledger::APPLICATION.to_owned(), id)));

        transactions.extend(KeyCommit::new(self, &staged.commit).transaction(log)?);

        self.write_version(log, writer, commits, garbage, |log| {
            log.commit(&staged.commit, &transactions)
        })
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
            .map(|file| &file.name)
            // An early list may name these, so they stay until a vacuum.
            .filter(|name| !name.starts_with(deleted_keys::FOLDER));
        Ok(names.filter(|name| !kept.contains(name)).cloned().collect())
    }
}
