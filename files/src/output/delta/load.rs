//! The plan's part of a write: it inspects the table, and notes what the commit will depend on.

use std::io;

use vivat_engine::deleted_keys::SeenList;
use vivat_engine::delta_log::{self, DeltaLog, TableFolder};
use vivat_engine::{NewFiles, Target};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::LoadStart;
use vivat_shared::shown::shown;
use vivat_shared::table_output::Operation;

use super::history::Gap;
use super::key::has_key;
use super::ledger::{self, Ledger};
use super::loaded::LoadedFiles;
use super::{DeltaTable, FirstPlan, IfExists, MARKER, deleted_keys};
use crate::output::faults::point;

/// How often later loads may delete the ledgers that a plan is reading.
const READS_MAX: u32 = 4;

/// A write that is being planned.
#[derive(Debug)]
pub struct Load {
    table: DeltaTable,
    target: Target,
    first_plan: FirstPlan,
    /// An earlier run of this job has committed.
    pub is_committed: bool,
    /// That was a run of the same line with the same key.
    pub is_repeated: bool,
    /// Tells new inputs from loaded ones.
    pub files: LoadedFiles,
}

impl DeltaTable {
    /// Checks that the job may write the table, and reads its ledgers. It changes nothing.
    pub fn inspect(&self) -> Result<Load, FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let mut log = delta_log::open(self.store.clone()).map_err(failed)?;
        let mut reads = 0;
        loop {
            let (mut load, version) = self.inspect_log(log.as_mut())?;
            reads += 1;
            match self.read_ledgers(log.as_ref(), version) {
                Err(error) if error.kind() == io::ErrorKind::NotFound && reads < READS_MAX => {}
                Err(error) => return Err(failed(io::Error::other(error.to_string()))),
                Ok(chain) => {
                    load.files = LoadedFiles::new(self, chain);
                    return Ok(load);
                }
            }
        }
    }

    /// Also returns the table's newest version.
    fn inspect_log(&self, log: &mut dyn DeltaLog) -> Result<(Load, Option<u64>), FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let version = log.refresh().map_err(|error| match error.kind() {
            io::ErrorKind::NotADirectory => self.conflict("it is a file, and a table is a folder"),
            _ => failed(error),
        })?;
        if version.is_none() {
            self.check_is_empty(log)?;
        }
        let commits = log.transaction(&self.application()).map_err(failed)?;
        let commits = commits.unwrap_or(0);
        let noted = self.first_plan().map_err(failed)?;
        let is_committed = match noted {
            Some(noted) => commits > noted.commits,
            None => commits > 0 && self.past.may_have_run(),
        };
        let is_repeated = !is_committed && has_key(self, log)?;
        let is_committed = is_committed || is_repeated;

        if !is_committed && let Some(version) = version {
            self.check_past(version)?;
        }

        let definition = log.definition();
        if definition.is_some() && self.if_exists == IfExists::Refuse && !is_committed {
            return Err(self.exists_already());
        }
        if let Some(obstacle) = log.obstacle(self.needs()) {
            return Err(self.protected(&obstacle));
        }
        let load = Load {
            table: self.clone(),
            target: Target {
                replaced: definition.clone().filter(|_| self.output.overwrites_schema),
                definition: definition.filter(|_| !self.output.overwrites_schema),
                ..Target::default()
            },
            first_plan: noted.unwrap_or(FirstPlan { version, commits }),
            is_committed,
            is_repeated,
            files: LoadedFiles::default(),
        };
        Ok((load, version))
    }

    /// Keeps a job of a backup from removing rows that came after its end. It may have been
    /// cancelled since, or have found nothing to change. Neither leaves a commit.
    fn check_past(&self, version: u64) -> Result<(), FailureCause> {
        let removes_rows = matches!(self.if_exists, IfExists::Overwrite | IfExists::Rewrite)
            && self.output.operation != Some(Operation::Optimize);
        if !removes_rows || !self.past.is_restored() {
            return Ok(());
        }
        let last = self.store.stat(&format!("_delta_log/{version:020}.json"));
        let last = last.map_err(|error| self.cause(&error))?;
        if last.is_some_and(|last| self.past.was_submitted_after(last.modified_ms)) {
            return Ok(());
        }
        Err(self.protected(
            "the masters come from a backup, and the table has changed since this job was \
             submitted; `vivat job retry` runs the job anyway",
        ))
    }

    /// Refuses to create a table among other files, which a vacuum would delete.
    fn check_is_empty(&self, log: &mut dyn DeltaLog) -> Result<(), FailureCause> {
        let failed = |error: io::Error| self.cause(&error);
        let Some(name) = self.store.any_name().map_err(failed)? else {
            return Ok(());
        };
        // A rival may be creating the table. It writes the marker before any file.
        if self.store.stat(MARKER).map_err(failed)?.is_some()
            || log.refresh().map_err(failed)?.is_some()
        {
            return Ok(());
        }
        Err(self.conflict(&format!(
            "it has files (`{}`), but it is no Delta table",
            shown(&name)
        )))
    }
}

impl Load {
    /// Ends the listing of a load.
    ///
    /// # Errors
    ///
    /// The load could double or lose rows, or `--reload` names no file.
    pub fn check_listing(&mut self) -> Result<(), FailureCause> {
        if self.files.doubts_table() {
            self.forget_gap_without_rows()?;
        }
        self.files.check_listing()
    }

    /// Lets an overwrite forget all files, because its query reads the table only for its columns.
    pub fn truncate(&mut self) {
        if self.table.if_exists == IfExists::Overwrite && !self.table.reads_only_new() {
            self.files.overwrites = true;
            self.files.recorded.clear();
        }
    }

    /// Takes the ledger back to the version from whose rows the job overwrites the table.
    ///
    /// # Errors
    ///
    /// The ledger of that version is lost, or cannot be read.
    pub fn rewind(&mut self, version: u64) -> Result<(), FailureCause> {
        let table = &self.table;
        let is_earlier = Some(version) < self.first_plan.version;
        if table.if_exists != IfExists::Overwrite || table.reads_only_new() || !is_earlier {
            return Ok(());
        }
        match table.rewound_chain(version) {
            Ok(None) => {}
            Ok(Some(chain)) => {
                self.files.chain = chain;
                self.files.must_be_recorded = true;
            }
            Err(error) if ledger::is_lost(&error) => {
                return Err(table.protected(&format!(
                    "the list of the files in version {version} is lost, so later loads could \
                     miss rows: `restore` that version first"
                )));
            }
            Err(error) => return Err(table.cause(&error)),
        }
        Ok(())
    }

    /// A table without rows has none of unknown files. Finding that out reads its log again.
    fn forget_gap_without_rows(&mut self) -> Result<(), FailureCause> {
        let history = &mut self.files.chain.history;
        if history.gap != Some(Gap::UnknownRows) {
            return Ok(());
        }
        let failed = |error: io::Error| self.table.cause(&error);
        if self.first_plan.version.is_none() || !self.table.has_rows().map_err(failed)? {
            history.gap = None;
        }
        Ok(())
    }

    /// Returns what the query's plan must know.
    pub fn target(&self) -> Target {
        let files = if self.is_committed {
            Some(NewFiles::default())
        } else {
            self.table.reads_only_new().then_some(self.files.counts)
        };
        Target {
            files,
            source: self.files.source(),
            ..self.target.clone()
        }
    }

    /// Reads which keys the table remembers as deleted, if the job has versions to compare.
    pub fn deleted_keys(&self) -> Result<Option<SeenList>, FailureCause> {
        let is_idle = self.target().files.is_some_and(|files| files.new == 0);
        if is_idle || !self.table.has_newest_by() {
            return Ok(None);
        }
        deleted_keys::read_newest(&self.table).map(Some)
    }

    /// Writes down what the commit depends on. The commit gets the result, and with `None` it has
    /// nothing to do.
    pub fn begin(self) -> Result<Option<LoadStart>, FailureCause> {
        let is_idle = self.target().files.is_some_and(|files| files.new == 0);
        if is_idle && (self.is_committed || !self.files.must_be_recorded) {
            return Ok(None);
        }
        let table = self.table.clone();
        let failed = |error: io::Error| table.cause(&error);
        let folder: &dyn TableFolder = table.store.as_ref();

        self.note_first_plan()?;
        let commits = self.first_plan.commits;
        let ledger = self.into_ledger()?.map(|ledger| ledger.write(folder));
        let ledger = ledger.transpose().map_err(failed)?;
        point("ledger-written").map_err(failed)?;
        let ledger_id = ledger.unwrap_or(0);
        Ok(Some(LoadStart {
            commits,
            ledger_id,
            is_ledger_only: is_idle,
        }))
    }

    /// Ends a plan that is a survey. Only a blind append may ignore the rows that come during it.
    pub fn postpone(self) -> Result<(), FailureCause> {
        if self.table.reads_table || self.table.if_exists == IfExists::Overwrite {
            self.note_first_plan()?;
        }
        Ok(())
    }

    fn note_first_plan(&self) -> Result<(), FailureCause> {
        let table = &self.table;
        let failed = |error: io::Error| table.cause(&error);
        let folder: &dyn TableFolder = table.store.as_ref();
        table.claim(self.first_plan.version)?;
        folder.put_new(MARKER, &[]).map_err(failed)?;
        let note = serde_json::to_vec(&self.first_plan).map_err(|error| failed(error.into()))?;
        let is_first = folder
            .put_new(&table.first_plan_name(), &note)
            .map_err(failed)?;
        if !is_first {
            self.check_rival_note()?;
        }
        Ok(())
    }

    /// Fails a plan that has read an earlier version than another plan of its job has noted.
    ///
    /// Two plans may run at once, and masters may accept either. The commit looks for conflicts
    /// only after the noted version, so it would miss those in between. The next plan reads the
    /// note first.
    fn check_rival_note(&self) -> Result<(), FailureCause> {
        let table = &self.table;
        if table.if_exists == IfExists::Append && !table.reads_table {
            return Ok(());
        }
        let noted = table.first_plan().map_err(|error| table.cause(&error))?;
        if noted.is_some_and(|noted| noted.version > self.first_plan.version) {
            let detail = format!("{} has changed between two plans of the job", table.display);
            return Err(FailureCause::Storage { detail });
        }
        Ok(())
    }

    /// Returns `None` if the commit leaves the list of loaded files as it is.
    fn into_ledger(mut self) -> Result<Option<Ledger>, FailureCause> {
        let is_new_table = self.first_plan.version.is_none();
        let ledger = if self.table.reads_only_new() {
            self.files.into_ledger()
        } else if self.table.output.operation.is_none() && self.files.records_write(is_new_table) {
            if self.files.chain.is_empty() && !self.table.forgets_files() {
                self.forget_gap_without_rows()?;
            }
            self.files.into_ledger_of_write(is_new_table)
        } else {
            return Ok(None);
        };
        Ok(Some(Ledger {
            job: self.table.owner.tag(),
            ..ledger
        }))
    }
}

#[cfg(test)]
mod tests {
    use vivat_shared::table_output::TableOutput;

    use super::*;
    use crate::output::delta::Place;
    use crate::output::{Directory, Durability, Owner, PlanTrace};

    fn plan(directory: &Directory, version: u64) -> Result<Option<LoadStart>, FailureCause> {
        let place = Place::Directory(directory.clone());
        let load = Load {
            table: DeltaTable::new(place, &TableOutput::default(), true),
            target: Target::default(),
            first_plan: FirstPlan {
                version: Some(version),
                commits: 0,
            },
            is_committed: false,
            is_repeated: false,
            files: LoadedFiles::default(),
        };
        load.begin()
    }

    fn table_in(folder: &tempfile::TempDir) -> Directory {
        let path = folder.path().join("lake/table");
        let mut directory = Directory::new(&path, "table", Owner::NOBODY).unwrap();
        directory.durability = Durability::Temporary;
        directory
    }

    #[test]
    fn plan_fails_if_another_plan_of_its_job_has_noted_a_later_version() {
        let folder = tempfile::tempdir().unwrap();
        let directory = table_in(&folder);
        for (version, is_safe) in [(6, true), (5, false), (6, true), (7, true)] {
            assert_eq!(plan(&directory, version).is_ok(), is_safe, "{version}");
        }
    }

    #[test]
    fn only_the_first_plan_creates_a_table() {
        let folder = tempfile::tempdir().unwrap();
        let first = table_in(&folder);
        let mut later = first.clone();
        later.plan_trace = Some(PlanTrace::Table);
        assert!(plan(&later, 0).is_err());
        assert_eq!(first.vacant_folders(PlanTrace::Table).len(), 3);

        plan(&first, 0).unwrap();
        plan(&later, 0).unwrap();
    }
}
